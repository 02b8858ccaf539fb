"""The history of a cluster like Kubernetes' etcd, as formulas: any second's chunk and snapshot is computed on demand.

A time is a *second*, counted from the cluster's beginning. Chunk N has the ten raft entries of second N:

- Six renew a lease object each.
- Four are transactions that write nothing, so only etcd can tell which revision an entry has. The two deletions and
  the compactions take the places of some.

Every five minutes the history is compacted, and then a snapshot is taken. So only the log archive shows a deletion.
Real etcd restores these snapshots, and replays these chunks.
"""

import hashlib
import random
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import IO

import zstandard

from agent.bucket import chunk_format
from agent.etcd.files import btree
from agent.etcd.files.btree_writer import Pair, append_to_bucket, replace_buckets, write_database
from agent.etcd.files.empty_database import BUCKETS, PAGE_SIZE
from agent.etcd.protobuf_fields import encode_bytes, encode_varint
from agent.model.bucket.generation import FIRST_GENERATION
from agent.model.bucket.log_archive import Chunk, ChunkHeader, Series
from agent.model.bucket.snapshot import SnapshotName
from agent.model.etcd.members import LogEnd
from agent.model.ids import ClusterId, InstanceId
from tools.bench import bare

HOUR, DAY = 3600, 86_400
SNAPSHOT_EVERY = 300
ENTRIES, LEASES = 10, 6
TERM, CLUSTER_ID, INSTANCE = 7, ClusterId(0xC1), InstanceId("i-0123456789abcdef0")
FIRST_REVISION = 10_000_000
"""The revision at second 0. The keys that exist from the beginning have lower ones."""

PREFIX, NAMESPACE = "/config/", "shop"
CONFIG = (b"/config/a", b"/config/b")
NAMESPACE_KEY, CONFIG_MAP = b"/registry/namespaces/shop", b"/registry/configmaps/shop/a"

FILLER_BYTES = PAGE_SIZE // 2
"""What each of the keys that only make the database large takes in it."""


def lease_key(number: int) -> bytes:
    return b"/registry/leases/kube-node-lease/node-%d" % number


def lease_value(second: int) -> bytes:
    return b"renewed at %010d " % second + b"holderIdentity=node;leaseDurationSeconds=40;" * 9


@dataclass(frozen=True)
class History:
    """The cluster until the second `end`, with `hours` of log archive. Its second 0 begins an hour."""

    etcd_version: str
    hours: int
    began: int  # Unix time
    end: int

    @classmethod
    def until(cls, now: datetime, hours: int, etcd_version: str) -> History:
        """Return a history that has ended in the last five minutes, just before a snapshot was due."""
        began = (int(now.timestamp()) // HOUR - hours) * HOUR - 10 * DAY  # long enough for `keep_daily`
        last_due = (int(now.timestamp()) - began) // SNAPSHOT_EVERY * SNAPSHOT_EVERY
        return cls(etcd_version, hours, began, last_due - 10)

    def before_an_hourly_snapshot(self, hours_ago: int) -> int:
        """Return the second that is furthest from a kept snapshot, at least so many hours before the end."""
        wanted = self.end - hours_ago * HOUR
        return wanted - (wanted + SNAPSHOT_EVERY + 10) % HOUR

    @property
    def prefix_deleted(self) -> int:
        return self.end - 50 * 60

    @property
    def days_ago(self) -> int:
        """The worst second of four days ago, or one near the beginning of a shorter archive."""
        return self.before_an_hourly_snapshot(min(4 * 24, self.hours - 4))

    @property
    def namespace_deleted(self) -> int:
        return self.days_ago + 1

    def time(self, second: int) -> datetime:
        return datetime.fromtimestamp(self.began + second, UTC)

    def index(self, second: int) -> int:
        return ENTRIES * second

    def revision(self, second: int) -> int:
        """Return the revision at the end of this second."""
        deletions = sum(len(requests) for at, requests in self._deletions().items() if at <= second)
        return FIRST_REVISION + LEASES * second + deletions

    def snapshot_name(self, second: int) -> SnapshotName:
        return SnapshotName(FIRST_GENERATION, self.revision(second), self.time(second))

    def chunk(self, second: int) -> bytes:
        first_index = self.index(second - 1) + 1
        header = ChunkHeader(
            generation=FIRST_GENERATION,
            number=second,
            series=Series(1, 1, CLUSTER_ID, self.etcd_version),
            first_index=first_index,
            end=LogEnd(TERM, self.index(second)),
            digest=0,
            revision=self.revision(second),
            at=self.time(second),
            instance=INSTANCE,
            is_behind=False,
        )
        entries = [_entry(index, request) for index, request in enumerate(self._requests(second), first_index)]
        return chunk_format.encode(Chunk(header, entries))

    def _requests(self, second: int) -> list[bytes]:
        """Return the `InternalRaftRequest` of each of this second's entries."""
        requests = [_put(lease_key(number), lease_value(second)) for number in range(LEASES)]
        requests += self._deletions().get(second, ())
        is_absent = encode_bytes(3, lease_key(0)) + _number(4, 0)  # its version is 0
        failing = encode_bytes(6, encode_bytes(1, is_absent) + encode_bytes(2, bare.put(lease_key(0), b"never")))
        requests += [failing] * (ENTRIES - len(requests))
        if second % SNAPSHOT_EVERY == 0:
            requests[-1] = encode_bytes(7, _number(1, self.revision(second)))
        return requests

    def _deletions(self) -> dict[int, tuple[bytes, ...]]:
        """Return the requests by their second. Each raises the revision by one."""
        terminating = _put(NAMESPACE_KEY, _object(b"namespace", self.began + self.namespace_deleted))
        return {
            self.prefix_deleted: (_delete(b"/config/", b"/config0"),),
            self.namespace_deleted: (terminating, _delete(CONFIG_MAP), _delete(NAMESPACE_KEY)),
        }

    def records(self, second: int) -> list[Pair]:
        """Return the records of etcd's bucket `key` after a compaction at this second, without the fillers."""
        kept = [(key, b"value") for key in CONFIG if second < self.prefix_deleted]
        if second < self.namespace_deleted:
            kept += [(NAMESPACE_KEY, _object(b"namespace")), (CONFIG_MAP, _object(b"config map"))]
        revisions = {key: FIRST_REVISION - 10 + at for at, key in enumerate((*CONFIG, NAMESPACE_KEY, CONFIG_MAP))}
        first_renewal = self.revision(second - 1) + 1
        return [
            *(_record(key, value, revisions[key], revisions[key], 1) for key, value in kept),
            *(
                _record(lease_key(number), lease_value(second), FIRST_REVISION + 1 + number, revision, second)
                for number, revision in enumerate(range(first_renewal, first_renewal + LEASES))
            ),
        ]


@dataclass(frozen=True)
class Snapshot:
    """A snapshot as the bucket has it."""

    frames: tuple[bytes, ...]  # compressed; the large one is shared with all other snapshots
    size_bytes: int
    sha256: str


class Snapshots:
    """Makes a history's snapshots. They differ only in their first and last pages, so the rest is compressed once."""

    def __init__(self, history: History, fillers: int, file: IO[bytes]) -> None:
        """`file` is an empty temporary file."""
        self._history, self._file = history, file
        buckets = dict.fromkeys(BUCKETS, ()) | {b"cluster": [(b"clusterVersion", history.etcd_version.encode())]}
        write_database(file, buckets | {b"key": _fillers(fillers)}, PAGE_SIZE)
        file.seek(0)
        self._meta_pages = file.read(btree.META_PAGES * PAGE_SIZE)
        self._middle = file.read()
        self._packed_middle = zstandard.compress(self._middle, 1)
        self._digests: dict[bytes, hashlib._Hash] = {}  # up to the end of the middle, by the meta pages, which are few

    def at(self, second: int) -> Snapshot:
        file, history = self._file, self._history
        compacted = _revision_key(history.revision(second))
        meta = {
            b"confState": b'{"voters":[1],"auto_leave":false}',
            b"consistent_index": struct.pack(">Q", history.index(second)),
            b"finishedCompactRev": compacted,
            b"scheduledCompactRev": compacted,
            b"storageVersion": history.etcd_version.encode(),
            b"term": struct.pack(">Q", TERM),
        }

        # Both changes append pages, and rewrite the meta pages. With the first meta pages, the earlier ones are gone.
        file.seek(0)
        file.write(self._meta_pages)
        file.flush()
        append_to_bucket(file, b"key", history.records(second))
        replace_buckets(file, {b"meta": meta.items()})
        file.seek(0)
        first = file.read(len(self._meta_pages))
        file.seek(len(first) + len(self._middle))
        last = file.read()

        if first not in self._digests:
            self._digests[first] = hashlib.sha256(first)
            self._digests[first].update(self._middle)
        digest = self._digests[first].copy()
        digest.update(last)
        last += digest.digest()
        frames = (zstandard.compress(first), self._packed_middle, zstandard.compress(last))
        return Snapshot(frames, len(first) + len(self._middle) + len(last), digest.hexdigest())


# ---- etcd's and Kubernetes' messages -------------------------------------------------------------------------------


def _number(field: int, value: int) -> bytes:
    return encode_varint(field << 3) + encode_varint(value)


def _entry(index: int, request: bytes) -> bytes:
    request_id = encode_bytes(100, _number(1, index))
    return _number(1, 0) + _number(2, TERM) + _number(3, index) + encode_bytes(4, request + request_id)


def _put(key: bytes, value: bytes) -> bytes:
    return encode_bytes(4, encode_bytes(1, key) + encode_bytes(2, value))


def _delete(key: bytes, range_end: bytes = b"") -> bytes:
    return encode_bytes(5, encode_bytes(1, key) + (range_end and encode_bytes(2, range_end)))


def _object(uid: bytes, deleted_at: int | None = None) -> bytes:
    """Return an object of Kubernetes that has only its metadata."""
    deletion = b"" if deleted_at is None else encode_bytes(9, _number(1, deleted_at))
    return b"k8s\0" + encode_bytes(2, encode_bytes(1, encode_bytes(5, uid) + deletion))


def _revision_key(revision: int) -> bytes:
    return struct.pack(">QcQ", revision, b"_", 0)


def _record(key: bytes, value: bytes, created: int, revision: int, version: int) -> Pair:
    numbers = _number(2, created) + _number(3, revision) + _number(4, version)
    return _revision_key(revision), encode_bytes(1, key) + numbers + encode_bytes(5, value)


def _fillers(count: int) -> Iterator[Pair]:
    """Yield records whose values compress to a half."""
    chance = random.Random(0)
    for revision in range(2, 2 + count):
        value = chance.randbytes(FILLER_BYTES * 2 // 5).hex().encode()
        yield _record(b"/registry/pods/default/%012d" % revision, value, revision, revision, 1)
