"""Reads the fingerprint of a keyspace (key count and HashKV) at a revision.

When an operator asks for a snapshot, the agent stores the member's fingerprint in the manifest. A restore test later
computes the fingerprint from the snapshot's file (`files.comparison`), and compares the two.

etcd applies nothing while it hashes or counts. So scheduled snapshots get no fingerprint, and neither does a keyspace
whose scan would take long.
"""

from contextlib import suppress
from datetime import timedelta
from pathlib import Path

from agent.etcd.client import EtcdClient, HashKv
from agent.model.bucket.snapshot import Fingerprint
from agent.model.etcd.cluster import Keyspace
from agent.model.faults import Refused, Unavailable
from agent.model.ids import ClientUrl
from agent.model.known import Unknown

BRIEF_SCAN = timedelta(seconds=3)
"""The longest scan that a serving member is asked for.

The agents take a member for stalled after 10 s (`memory.health.STALLED_AFTER`). So a scan does no harm even if it takes
three times as long as estimated.
"""

# HashKV's time on a slow processor, if the database is in the page cache.
SCAN_PER_KEY = timedelta(microseconds=2)
SCAN_PER_GB = timedelta(seconds=2)

MEMORY_FACTOR = 4
"""A database stays in the page cache if the memory is this many times as large."""


def is_brief_to_scan(keyspace: Keyspace, memory_bytes: int) -> bool:
    """Return whether the scan is estimated to fit in `BRIEF_SCAN`, and the database to fit in the page cache.

    The estimate assumes that the caller runs `read_into_cache` before the scan.
    """
    takes = SCAN_PER_KEY * keyspace.key_count + SCAN_PER_GB * (keyspace.size_bytes / 1e9)
    return takes <= BRIEF_SCAN and keyspace.size_bytes * MEMORY_FACTOR <= memory_bytes


def read_into_cache(data_dir: Path) -> None:
    """Read the local member's database into the page cache. Errors are ignored.

    Otherwise HashKV would read the disk page by page, which takes minutes per GB.
    """
    with suppress(OSError), (data_dir / "member" / "snap" / "db").open("rb", buffering=0) as file:
        while file.read(1 << 20):
            pass


def fingerprint_at(etcd: EtcdClient, endpoint: ClientUrl, revision: int) -> Fingerprint | Unknown:
    """Return the fingerprint at a revision, or Unknown, e.g. after a compaction or if etcd rejects the agent."""
    try:
        hashed = _hash_at(etcd, endpoint, revision)
        return Fingerprint(etcd.count_keys(endpoint, revision), hashed.hash, hashed.compact_revision)
    except (Unavailable, Refused) as trouble:
        return trouble.unknown


def _hash_at(etcd: EtcdClient, endpoint: ClientUrl, revision: int) -> HashKv:
    """Return HashKV at the revision, as an etcd restored from this data would compute it.

    In an idle cluster the revision may be exactly the one of the last compaction. Asked for that revision, etcd 3.4
    refuses, and 3.5 returns an outdated hash that it cached before the compaction. Both cases end in the `except`.
    """
    try:
        hashed = etcd.hash_kv(endpoint, revision)

        # Detect an outdated hash. It names an earlier compaction, whose revision can no longer be read, so this call
        # raises Refused. Before the first compaction etcd names -1, and the oldest revision is 1.
        etcd.require_revision(endpoint, max(hashed.compact_revision, 1))
    except Refused:
        # Ask for the hash of the current revision (0). That is the wanted revision, unless a write has come since.
        hashed = etcd.hash_kv(endpoint, 0)
        if hashed.revision != revision:
            raise
    return hashed
