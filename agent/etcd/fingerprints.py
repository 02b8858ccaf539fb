"""Reads the fingerprint of a keyspace (key count and HashKV) at a revision, and compares two.

etcd applies nothing while it hashes or counts. So a serving member is asked only for a restore test or by an operator,
and only if the scan is brief.
"""

from __future__ import annotations

from contextlib import suppress
from datetime import timedelta
from pathlib import Path

from agent.etcd.client import EtcdClient, HashKv
from agent.model.bucket.snapshot import Fingerprint, Manifest
from agent.model.etcd.cluster import Keyspace
from agent.model.faults import Refused, Unavailable
from agent.model.ids import ClientUrl
from agent.model.known import Unknown, UnknownReason
from agent.model.units import counted

BRIEF_SCAN = timedelta(seconds=3)
"""Far below `STALLED_AFTER`, so a member that takes three times as long still counts as working."""
SCAN_PER_KEY, SCAN_PER_GB = timedelta(microseconds=2), timedelta(seconds=2)
"""HashKV's time on a slow processor, if the database is in the page cache."""
CACHED_SHARE = 4
"""A database stays in the page cache if the memory is this many times as large."""


def is_brief_to_scan(keyspace: Keyspace, memory_bytes: int) -> bool:
    """Return whether a serving member may be asked for its fingerprint, after `read_into_cache`."""
    takes = SCAN_PER_KEY * keyspace.key_count + SCAN_PER_GB * (keyspace.size_bytes / 1e9)
    return takes <= BRIEF_SCAN and keyspace.size_bytes * CACHED_SHARE <= memory_bytes


def read_into_cache(data_dir: Path) -> None:
    """Read the local member's database, if there is one. HashKV would read it page by page, for minutes per GB."""
    with suppress(OSError), (data_dir / "member" / "snap" / "db").open("rb", buffering=0) as file:
        while file.read(1 << 20):
            pass


def fingerprint_at(
    etcd: EtcdClient, endpoint: ClientUrl, revision: int, extra: timedelta = timedelta(0)
) -> Fingerprint | Unknown:
    """Return the fingerprint at a revision, or Unknown, e.g. after a compaction or if etcd rejects the agent."""
    try:
        hashed = _hash_at(etcd, endpoint, revision, extra)
        return Fingerprint(etcd.count_keys(endpoint, revision), hashed.hash, hashed.compact_revision)
    except (Unavailable, Refused) as trouble:
        return trouble.unknown


def _hash_at(etcd: EtcdClient, endpoint: ClientUrl, revision: int, extra: timedelta) -> HashKv:
    """Return HashKV at the revision, as an etcd restored from this data would compute it.

    In an idle cluster the revision may be exactly the last compacted one. There 3.4 refuses, and 3.5 returns a hash
    that it cached before the compaction. Only the hash of the current revision is usable then.
    """
    try:
        hashed = etcd.hash_kv(endpoint, revision, extra)
        etcd.require_revision(endpoint, max(hashed.compact_revision, 1))  # refused if more has been compacted since
    except Refused:
        hashed = etcd.hash_kv(endpoint, 0, extra)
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


def compare_with_cluster(restored: Fingerprint | Unknown, living: Fingerprint | Unknown) -> tuple[bool, str]:
    """Return whether a backup may equal the live cluster at one revision, and what was compared."""
    if _is_unauthenticated(restored):
        return True, "no keys were compared: etcd's authentication hides the keys"
    if isinstance(living, Unknown):
        return True, f"no keys were compared: {living.detail}"
    if isinstance(restored, Unknown):
        return False, f"its keys cannot be read: {restored}"
    if restored.key_count != living.key_count:
        return False, f"it has {counted(restored.key_count, 'key')}, and the cluster {living.key_count}"
    if restored.compact_revision != living.compact_revision:
        return True, "it has the cluster's key count (a compaction since then changes HashKV)"
    if restored.hash_kv != living.hash_kv:
        return False, f"its HashKV is {restored.hash_kv}, and the cluster's {living.hash_kv}"
    return True, "it has the cluster's key count and HashKV"


def _is_unauthenticated(seen: Fingerprint | Unknown) -> bool:
    """Return whether etcd's authentication rejected the read. The loopback client is never etcd's root user."""
    return isinstance(seen, Unknown) and seen.why is UnknownReason.OURS
