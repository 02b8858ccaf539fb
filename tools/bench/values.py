"""The values that the benchmarks of the log archive and of recoveries write."""

import os
import random

LARGE_BYTES = 500_000


def small_json() -> bytes:
    """Return about 400 B like a lease of Kubernetes: fixed fields, with random names and IDs."""
    node, uid, holder = (f"{random.getrandbits(bits):x}" for bits in (40, 128, 128))
    return (
        f'{{"kind":"Lease","apiVersion":"coordination.k8s.io/v1","metadata":{{"name":"node-{node}",'
        f'"namespace":"kube-node-lease","uid":"{uid}","labels":{{"topology.kubernetes.io/zone":"eu-west-1a"}}}},'
        f'"spec":{{"holderIdentity":"node-{node}_{holder}","leaseDurationSeconds":40,"leaseTransitions":0,'
        f'"renewTime":"2026-01-01T00:00:00.{random.randrange(10**6):06d}Z"}}}}'
    ).encode()


def large_random() -> bytes:
    return os.urandom(LARGE_BYTES)


def document() -> bytes:
    """Return 1.7 kB that compress about sevenfold, as the objects of Kubernetes do."""
    return (b'{"uid":"%b",' % os.urandom(200).hex().encode()) + b'"imagePullPolicy":"IfNotPresent",' * 39
