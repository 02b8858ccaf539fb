"""A client that writes one key with each request, at an even rate or as fast as etcd takes them."""

from __future__ import annotations

import contextlib
import itertools
import math
import os
import random
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from agent.etcd.library import grpc
from agent.etcd.protobuf_fields import encode_bytes

KEYS = 10_000
IN_FLIGHT, IN_FLIGHT_BYTES = 200, 4_000_000
PATIENCE_S = 60.0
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


class Writer:
    """Overwrites `KEYS` keys in turn. It encodes the requests itself, because the stubs would limit the rate."""

    def __init__(self, channel: grpc.Channel) -> None:
        self._put: Any = channel.unary_unary("/etcdserverpb.KV/Put")
        self._keys = itertools.cycle(f"load/{number:05d}".encode() for number in range(KEYS))

    def write(self, count: int, value: Callable[[], bytes], per_second: float = math.inf) -> None:
        """Make this many writes, and return when all are acknowledged. A failed write ends the benchmark."""
        free, began = threading.Semaphore(min(IN_FLIGHT, IN_FLIGHT_BYTES // len(value()))), time.monotonic()
        calls = []
        for number in range(count):
            if (early := began + number / per_second - time.monotonic()) > 0:
                time.sleep(early)
            free.acquire()
            call = self._put.future(encode_bytes(1, next(self._keys)) + encode_bytes(2, value()), PATIENCE_S)
            call.add_done_callback(lambda _: free.release())
            calls.append(call)
        for call in calls:
            call.result()


@contextlib.contextmanager
def writer(address: str) -> Iterator[Writer]:
    with grpc.insecure_channel(f"{address}:2379", [("grpc.enable_http_proxy", 0)]) as channel:
        yield Writer(channel)
