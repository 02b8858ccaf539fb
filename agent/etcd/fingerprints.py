"""Reads the fingerprint of a keyspace (key count and HashKV) at a revision, and compares it with a manifest."""

from __future__ import annotations

from agent.etcd.client import EtcdClient, HashKv
from agent.model.bucket.snapshot import Fingerprint, Manifest
from agent.model.faults import Refused, Unavailable
from agent.model.ids import ClientUrl
from agent.model.known import Unknown, UnknownReason


def fingerprint_at(etcd: EtcdClient, endpoint: ClientUrl, revision: int) -> Fingerprint | Unknown:
    """Return the fingerprint at a revision, or Unknown, e.g. after a compaction or if etcd rejects the agent."""
    try:
        hashed = _hash_at(etcd, endpoint, revision)
        return Fingerprint(etcd.count_keys(endpoint, revision), hashed.hash, hashed.compact_revision)
    except (Unavailable, Refused) as trouble:
        return trouble.unknown


def _hash_at(etcd: EtcdClient, endpoint: ClientUrl, revision: int) -> HashKv:
    """Return HashKV at the revision, as an etcd restored from this data would compute it.

    In an idle cluster the revision may be exactly the last compacted one. There 3.4 refuses, and 3.5 returns a hash
    that it cached before the compaction. Only the hash of the current revision is usable then.
    """
    try:
        hashed = etcd.hash_kv(endpoint, revision)
        etcd.count_keys(endpoint, max(hashed.compact_revision, 1))  # refused if more has been compacted since
    except Refused:
        hashed = etcd.hash_kv(endpoint, 0)
        if hashed.revision != revision:
            raise
    return hashed


def current_fingerprint(etcd: EtcdClient, endpoint: ClientUrl) -> Fingerprint | Unknown:
    """Return the fingerprint at the current revision of an etcd that receives no writes."""
    try:
        return fingerprint_at(etcd, endpoint, etcd.status(endpoint).revision)
    except (Unavailable, Refused) as trouble:
        return trouble.unknown


def differences(manifest: Manifest, revision: int, seen: Fingerprint | Unknown) -> list[str]:
    """List how a restored snapshot differs from its manifest. A higher revision is fine: writes may have gone on."""
    found = []
    if revision < manifest.name.revision:
        found.append(f"its revision is {revision}, expected at least {manifest.name.revision}")
    wanted = manifest.fingerprint
    if wanted is None or _is_unauthenticated(seen):
        return found
    if isinstance(seen, Unknown):
        return [*found, f"its keys at revision {manifest.name.revision} cannot be read: {seen}"]
    for what in ("key_count", "hash_kv"):
        actual, expected = getattr(seen, what), getattr(wanted, what)
        if actual != expected:
            found.append(f"its {what.replace('_', ' ')} is {actual}, expected {expected}")
    return found


def describe_match(manifest: Manifest, seen: Fingerprint | Unknown) -> str:
    """Describe what was compared with the manifest, for a restore test that passed."""
    if manifest.fingerprint is not None and isinstance(seen, Fingerprint):
        return "revision, key count and HashKV are as the manifest says"
    why = "etcd's authentication hides the keys" if _is_unauthenticated(seen) else "it has no fingerprint"
    return f"the revision is as the manifest says ({why})"


def compare_replay(replayed: Fingerprint | Unknown, living: Fingerprint | Unknown) -> tuple[bool, str]:
    """Return whether a replay may equal the living cluster at one revision, and what was compared."""
    if _is_unauthenticated(replayed):
        return True, "etcd's authentication hides the keys"
    if isinstance(living, Unknown):
        return True, f"the cluster's keys are {living}"
    if isinstance(replayed, Unknown):
        return False, f"its keys cannot be read: {replayed}"
    if replayed.key_count != living.key_count:
        return False, f"it has {replayed.key_count} keys, and the cluster {living.key_count}"
    if replayed.compact_revision != living.compact_revision:
        return True, "it has the cluster's key count (a compaction since then changes HashKV)"
    if replayed.hash_kv != living.hash_kv:
        return False, f"its HashKV is {replayed.hash_kv}, and the cluster's {living.hash_kv}"
    return True, "it has the cluster's key count and HashKV"


def _is_unauthenticated(seen: Fingerprint | Unknown) -> bool:
    """Return whether etcd's authentication rejected the read. The loopback client is never etcd's root user."""
    return isinstance(seen, Unknown) and seen.why is UnknownReason.OURS
