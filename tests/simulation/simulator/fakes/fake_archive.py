"""The fakes on which the real `agent.archive` runs: the chunk store, a member's raft log, and a database to replay on.

An encoded entry is the serial number of an `Entry`. So every check knows exactly which entry a chunk or a replay has.
"""

import logging
from collections import Counter
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import takewhile
from typing import Literal

from agent.archive.chunk_maker import CHUNK_BYTES
from agent.archive.replay import Replayer
from agent.archive.search import valid_manifests
from agent.bucket.chunk_store import chunk_key
from agent.etcd.files.replay_log import require_version
from agent.interfaces import Bucket
from agent.model.aws.archived_objects import Archived
from agent.model.bucket.log_archive import Chunk, ChunkHeader, CommittedEntries, ListedChunk, NotInLog
from agent.model.bucket.snapshot import Manifest
from agent.model.etcd.members import Damaged, LogEnd, Missing
from agent.model.etcd.versions import dotted
from agent.model.faults import Refused, Unavailable, Unusable
from agent.model.ids import GenerationNumber
from agent.model.known import UnknownReason
from tests.simulation.simulator.fakes.fake_services import Fake
from tests.simulation.simulator.logs import DataDir, Entry
from tests.simulation.simulator.machines import Broken
lazy from tests.simulation.simulator.sim import Sim

logging.getLogger("agent.archive").addHandler(logging.NullHandler())  # the timeline has the same facts

ENTRY_BYTES = CHUNK_BYTES // 12
"""The size that an entry counts as, so that a backlog takes several chunks."""

Harm = Literal["header", "entries", "missing"]
HARMS: tuple[Harm, ...] = ("header", "entries", "missing")


@dataclass(slots=True)
class StoredChunk:
    chunk: Chunk
    at: datetime
    harm: Harm | None = None
    is_archived: bool = False  # it is intact, but needs an S3 restore


class StoredArchive:
    """The true content of `log/` in the bucket."""

    def __init__(self, sim: Sim) -> None:
        self.sim = sim
        self.chunks: dict[GenerationNumber, dict[int, StoredChunk]] = {}
        self.harmed: set[GenerationNumber] = set()
        self.deleted: dict[tuple[int, int], StoredChunk] = {}  # by `harm`, by generation and number
        self.requests: Counter[str] = Counter()
        self.is_read_only = False  # as for the instance role of the first release
        self.is_denied = False  # a policy denies the chunks themselves; their listing is a request on the bucket
        self.is_unreadable = False  # although the rest of the bucket is readable
        self.stage_bytes = 5000  # about 25 entries
        self._serials: dict[Entry, int] = {}
        self._entries: list[Entry] = []

    def encode(self, entry: Entry) -> bytes:
        if entry not in self._serials:
            self._serials[entry] = len(self._entries)
            self._entries.append(entry)
        return b"%d" % self._serials[entry]

    def decode(self, entry: bytes) -> Entry:
        return self._entries[int(entry)]

    def digest(self, entry: Entry) -> int:
        """Return a checksum of term and content. A new leader's empty entry is the same in every history."""
        is_empty = not entry.write and entry.before is not None and entry.members == entry.before.members
        return entry.term if is_empty else (1 + int(self.encode(entry))) << 16

    def of(self, generation: int) -> dict[int, StoredChunk]:
        return self.chunks.setdefault(GenerationNumber(generation), {})

    def harm(self, generation: int, number: int, harm: Harm) -> None:
        self.harmed.add(GenerationNumber(generation))
        if harm == "missing":
            self.deleted[generation, number] = self.of(generation).pop(number)
        else:
            self.of(generation)[number].harm = harm
        self.sim.tell(f"chunk {number} of generation {generation} is harmed: {harm}")


class SimChunks:
    """`agent.interfaces.ChunkStore`. Each request has the faults of `via`; without it, there are none."""

    def __init__(self, sim: Sim, via: Fake | None = None, counted_as: str = "other") -> None:
        self._sim, self._archive, self._via, self._counted_as = sim, sim.archive, via, counted_as

    def _read(self) -> None:
        self._archive.requests[self._counted_as] += 1
        if self._via is not None:
            self._via.read()
        if self._archive.is_unreadable:
            raise Unavailable(UnknownReason.TIMEOUT, "s3 does not answer below log/")

    def _write(self, effect: Callable[[], None]) -> None:
        self._archive.requests.update((self._counted_as, "write"))
        if self._archive.is_read_only or self._archive.is_denied:
            raise Refused("s3 denies writes below log/")
        effect() if self._via is None else self._via.write(effect)

    def now(self) -> datetime:
        self._read()
        return self._sim.now

    def generations(self) -> Sequence[GenerationNumber]:
        self._read()
        return sorted(generation for generation, chunks in self._archive.chunks.items() if chunks)

    def listed(
        self, generation: GenerationNumber, up_to: int | None = None, page_size: int = 1000
    ) -> Iterator[ListedChunk]:
        while True:
            self._read()
            stored, now = self._archive.of(generation), self._sim.now
            left = sorted((each for each in stored if up_to is None or each <= up_to), reverse=True)
            page = [(each, stored[each].at) for each in left[:page_size]]
            yield from (ListedChunk(each, (now - at).total_seconds(), at) for each, at in page)
            if len(left) <= page_size:
                return
            up_to = left[page_size - 1] - 1

    def header(
        self, generation: GenerationNumber, number: int, *, trust_404: bool = False
    ) -> ChunkHeader | Damaged | Archived | None:
        self._read()
        if self._archive.is_denied:
            raise Refused("s3 denies reads below log/")
        found = self._archive.of(generation).get(number)
        if found is None:
            return None
        if found.is_archived:
            return _archived(found)
        return Damaged(f"chunk {number} is damaged") if found.harm == "header" else found.chunk.header

    def expect(self, generation: int, numbers: Sequence[int]) -> None:
        pass

    def chunks(self, generation: GenerationNumber, numbers: range) -> Generator[Chunk | Damaged | Archived]:
        for number in numbers:
            self._read()
            found = self._archive.of(generation).get(number)
            if found is not None and found.is_archived:
                yield _archived(found)
            elif found is None or found.harm:
                yield Missing(f"chunk {number} is missing") if found is None else Damaged(f"chunk {number} is damaged")
            else:
                yield found.chunk

    def put(self, chunk: Chunk) -> bool:
        header, won = chunk.header, list[bool]()
        offset = self._sim.archive_promises.unnoticed_offset(header.instance)  # now, because the write may land late

        def effect() -> None:
            stored = self._archive.of(header.generation)
            if header.number in stored and not self._sim.honours_preconditions:
                raise Broken(f"{header.instance} overwrites {header}: the bucket ignores conditional writes")
            if header.number not in stored:
                self._sim.archive_promises.at_put(chunk, offset)
                stored[header.number] = StoredChunk(chunk, self._sim.now)
                won.append(True)
                anew = ", a new series" * (header.number == header.series.first_chunk)
                self._sim.tell(f"{header.instance} ships {header}: {header.first_index} to {header.end.index}{anew}")

        self._write(effect)
        return bool(won)

    def delete(self, generation: GenerationNumber, numbers: Sequence[int]) -> None:
        def effect() -> None:
            for number in numbers:
                self._archive.of(generation).pop(number, None)
            self._sim.tell(f"expired chunks of generation {generation}: {numbers[0]} to {numbers[-1]}")

        self._write(effect)


def _archived(stored: StoredChunk) -> Archived:
    header = stored.chunk.header
    return Archived("acme", f"etcd/prod/{chunk_key(header.generation, header.number)}", "GLACIER")


class SimRaftLog:
    """`agent.interfaces.RaftLog`. Like the files, it also has entries that are not committed."""

    def __init__(self, host: Fake) -> None:
        self._host, self._archive = host, host.sim.archive

    def _data(self) -> DataDir:
        self._host.read()
        data = self._host.machine.data
        if data is None or data.damaged:
            raise Unavailable(UnknownReason.OURS, "the raft log cannot be read")
        return data

    def cluster_version(self) -> str | None:
        version = self._data().version
        return None if version == (0, 0) else f"{dotted(version)}.0"

    def applied(self) -> tuple[LogEnd, int]:
        last = self._data().stored
        return (LogEnd(0, 0), 1) if last is None else (LogEnd(*last.position), last.revision)

    def archived_digest(self, entry: bytes) -> int:
        return self._archive.digest(self._archive.decode(entry))

    def ends_with(self, index: int, last_digest: int) -> bool:
        data = self._data()
        last = data.appended
        return last is not None and last.index == index >= data.oldest and self._archive.digest(last) == last_digest

    def read(self, first: int, applied: LogEnd, most_bytes: int) -> CommittedEntries | NotInLog | None:
        data, archive = self._data(), self._archive
        if first < data.oldest:
            return NotInLog()
        there = list(takewhile(lambda each: each.index >= first, data.own_entries()))[::-1]
        if applied.index < first or all(each.term != applied.term for each in there[applied.index - first :]):
            return None
        found = there[: 1 + min(applied.index - first, -(-most_bytes // ENTRY_BYTES))]
        end, digests = LogEnd(*found[-1].position), (archive.digest(found[0]), archive.digest(found[-1]))
        return CommittedEntries([archive.encode(each) for each in found], end, *digests)


@dataclass(slots=True)
class SimDatabase:
    """`agent.interfaces.Database`. Like etcd, it applies any entry that it is given, and notices no wrong one."""

    archive: StoredArchive
    content: Entry  # the last entry that it has applied; an empty database has one with index 0
    index: int
    revision: int
    is_real: bool = True  # each entry followed the one before it
    is_discarded: bool = False
    before_stage: Callable[[], None] = lambda: None

    def skipping_reads(self) -> SimDatabase:
        return self  # the simulation has no transactions

    def ends_with(self, entry: bytes) -> bool:
        return self.archive.decode(entry).term == self.content.term

    def has_corrupt_alarm(self) -> bool:
        return False

    def stage_bytes(self, *, short: bool = True) -> int:
        return self.archive.stage_bytes

    def with_entries(
        self, entries: Iterable[bytes], more: Callable[[int], Iterable[bytes] | None] = lambda _: None
    ) -> SimDatabase:
        if self.is_discarded:
            raise Broken("a replay continues on a database that it has deleted")
        self.before_stage()
        self.archive.requests["stage"] += 1
        copy = replace(self, index=1)  # the scratch etcd's indexes are its own
        step: Iterable[bytes] | None = entries
        while step is not None:
            for entry in map(self.archive.decode, step):
                copy.is_real &= entry.before is (copy.content if copy.content.index else None)
                copy.content, copy.revision = entry, copy.revision + entry.write
            step = more(copy.revision)
        return copy

    def discard(self) -> None:
        self.is_discarded = True


def stored_for(base: Manifest, bucket: Bucket) -> Manifest | None:
    """Return the snapshot that a replay on this base downloads, as `ArchiveTasks.replayer` finds it. None: none."""
    if base.start is None or base.start.source is None:
        return base if base.start is None else None
    source = next(valid_manifests(bucket.manifest, [base.start.source]), None)
    if source is None or source.sha256 != base.sha256:
        raise Unusable(f"{base.start.source} is no longer the snapshot that the generation began from")
    return source


def content_of(base: Manifest, sim: Sim) -> Entry:
    """Return the base's last entry. A generation's start has the true one only if it is made as the members made it."""
    if base.start is None:
        return sim.contents[base.sha256]
    if base.start.source is None:
        return Entry(0, 0, {}, 1, None)
    source = sim.contents[base.sha256]
    made = Entry(1, base.raft_index, {}, source.revision + base.start.bump_revision, source)
    firsts = (each.first for each in sim.lineages.values() if each.cluster_id == base.cluster_id)
    return next((e for e in firsts if (e.before, e.index, e.revision) == (source, made.index, made.revision)), made)


def replayer(
    sim: Sim,
    store: SimChunks,
    bucket: Bucket,
    etcd_version: str,
    request: Callable[[], None] = lambda: None,
    run_etcd: Callable[[], None] = lambda: None,
) -> Replayer[SimDatabase]:
    """Return the real replayer. `request` is called before each download and stage, and `run_etcd` in a stage."""

    def before_stage() -> None:
        request()
        run_etcd()

    def load(base: Manifest) -> SimDatabase:
        request()
        if (stored := stored_for(base, bucket)) is not None:
            if stored.name.data_key in sim.archived:
                raise Refused(f"{stored.name}: InvalidObjectState", UnknownReason.OURS)
            if sim.objects.get(stored.name.data_key, ("",))[0] != stored.sha256:
                raise Unusable(f"{stored.name} does not match its manifest")
        require_version(base.etcd_version, etcd_version)
        content = content_of(base, sim)
        index = 1 if base.rescued or base.replayed else content.index
        return SimDatabase(sim.archive, content, index, content.revision, before_stage=before_stage)

    return Replayer(store, bucket.snapshots(), bucket.manifest, load, bucket.record)
