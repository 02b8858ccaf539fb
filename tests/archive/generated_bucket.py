"""A bucket with a generated year of writes, as a retention policy has left it."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

from agent.archive.replay import Replayer
from agent.model.bucket.log_archive import Chunk, ChunkHeader
from agent.model.bucket.retention import kept_bases, kept_for
from agent.model.bucket.snapshot import Manifest, SnapshotName
from agent.model.policy import Policy
from tests.archive.versioned_store import VersionedStore, snapshot_in
from tests.kit.examples.cluster import A, a_snapshot, record

HOUR, DAY = 3600, 86_400
INTERVAL = 300
EMPTY_ENTRY = b"\x08\x00\x10\x07\x18\x01"
DEFAULT = Policy("prod")
ONE_DAY = replace(DEFAULT, keep_hourly=24)


@dataclass
class Bucket(VersionedStore):
    """Clients have written in every second for a year. Its `requests` include those for manifests and chunks."""

    _remembered: set | None = None

    def keep(self, policy: Policy) -> None:
        stored = [snapshot_in(each) for each in range(self.newest - 7 * DAY - INTERVAL, self.newest, INTERVAL)]
        kept = kept_for((a_snapshot(each.name) for each in stored), record(A), policy)
        self._manifests = {each.name: each for each in stored if each.name in kept}
        self.snapshots = [a_snapshot(name) for name in self._manifests]
        # The first of the generated snapshots stands for none: the generation is a year old.
        first = next(name for name in kept_bases(self.snapshots, policy) if name != stored[0].name)
        self.oldest = self._manifests[first].raft_index // 10

    def as_for_a_command(self) -> None:
        """From now on, read each header and manifest once, and also the headers that a search only expects."""
        self._remembered = set()

    def _count(self, key: object) -> None:
        self.requests += self._remembered is None or key not in self._remembered
        if self._remembered is not None:
            self._remembered.add(key)

    def manifest(self, name: SnapshotName) -> Manifest:
        self._count(name)
        return self._manifests[name]

    def readable_manifests(self, names: list[SnapshotName]) -> list[Manifest]:
        return list(map(self.manifest, names))

    def header(self, generation: int, number: int) -> ChunkHeader | None:
        self._count(number)
        return self.intact(number) if self.oldest <= number <= self.newest else None

    def expect(self, generation: int, numbers: list[int]) -> None:
        for number in () if self._remembered is None else numbers:
            self._count(number)

    def chunks(self, generation: int, numbers: range) -> Iterator[Chunk]:
        for number in numbers:
            self.requests += 1
            yield Chunk(self.intact(number), (EMPTY_ENTRY,) * 10)

    def replayer(self) -> Replayer:
        return Replayer(self, self.snapshots, self.manifest, lambda base: Database(base.raft_index))

    def all_manifests(self) -> list[Manifest]:
        return [self.manifest(each.name) for each in self.snapshots]


@dataclass
class Database:
    """Each entry is one write."""

    index: int

    @property
    def revision(self) -> int:
        return self.index

    def ends_with(self, entry: bytes) -> bool:
        return True

    def stage_bytes(self, *, short: bool) -> int:
        return 1 << 30

    def with_entries(self, entries: Iterable[bytes]) -> Database:
        return Database(self.index + len(list(entries)))

    def discard(self) -> None:
        pass


def a_bucket(policy: Policy, minute: int = 0) -> Bucket:
    bucket = Bucket(1, 365 * DAY + 60 * minute)
    bucket.keep(policy)
    return bucket
