"""A cluster's past in memory, made of events, for the searches of `give-back`.

Its chunks have real raft entries, and its states are real databases. Only the replay is a lookup.
"""

import struct
import tempfile
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from types import SimpleNamespace
from typing import NamedTuple

from agent.cli.give_back.source import Past, Place
from agent.cli.past.states import Copy
from agent.etcd.files.btree_writer import write_database
from agent.etcd.files.empty_database import BUCKETS
from agent.etcd.protobuf_fields import encode_bytes, encode_varint
from agent.model.bucket.log_archive import Chunk, ChunkHeader, ListedChunk, Series
from agent.model.bucket.snapshot import Manifest, SnapshotName
from agent.model.etcd.members import LogEnd, Missing
from agent.model.faults import Refused
from agent.model.known import UnknownReason
from tests.kit.examples.cluster import CLUSTER, NOW, B, a_snapshot, manifest
from tests.kit.examples.shop import ACTIVE, NAMESPACE, TERMINATING

PREFIX = b"/p/"


class Write(NamedTuple):
    revision: int
    key: bytes
    value: bytes | None  # None: a deletion
    created: int
    at: datetime


@dataclass(frozen=True)
class State:
    index: int = 1
    revision: int = 1
    compacted: int = 0
    writes: tuple[Write, ...] = ()  # also those that were compacted

    def newest(self, revision: int) -> dict[bytes, Write]:
        last = {write.key: write for write in self.writes if write.revision <= revision}
        return {key: write for key, write in last.items() if write.value is not None}

    @contextmanager
    def database(self) -> Iterator:
        def name(revision: int, place: int = 0) -> bytes:
            return struct.pack(">QcQ", revision, b"_", place)

        def record(place: int, write: Write) -> tuple[bytes, bytes]:
            if write.value is None:
                return name(write.revision, place) + b"t", encode_bytes(1, write.key)
            numbers = b"\x10" + encode_varint(write.created) + b"\x18" + encode_varint(write.revision)
            return name(write.revision, place), encode_bytes(1, write.key) + numbers + encode_bytes(5, write.value)

        kept = [
            *self.newest(self.compacted).values(),
            *(each for each in self.writes if each.revision > self.compacted),
        ]
        buckets = dict.fromkeys(BUCKETS, ()) | {
            b"key": sorted(record(place, write) for place, write in enumerate(kept)),
            b"meta": [(b"finishedCompactRev", name(self.compacted))],
        }
        with tempfile.TemporaryFile() as file:
            write_database(file, buckets, 4096)
            file.flush()
            yield file


class SmallPast:
    """Each public method without a result is an event. It is also the bucket and the store of chunks."""

    def __init__(self) -> None:
        self.now = NOW
        self.generation = 1
        self.state = State()
        self.stored: dict[SnapshotName, tuple[Manifest, State]] = {}
        self.archive: dict[int, dict[int, Chunk]] = {1: {}}
        self.after: dict[bytes, State] = {}  # by raft entry
        self.invalid: set[SnapshotName] = set()
        self.ends: dict[int, int] = {}
        self.reads = Counter()
        self._shipped = 0  # the number of the generation's last chunk
        self._waiting: list[bytes] = []
        self._series: Series | None = None
        self._rolled_back_at: datetime | None = None
        self.snapshot()

    # ---- what clients do

    def put(self, key: bytes, value: bytes = b"v") -> None:
        old = self.state.newest(self.state.revision).get(key)
        revision = self.state.revision + 1
        write = Write(revision, key, value, old.created if old else revision, self.now)
        self._apply(encode_bytes(4, encode_bytes(1, key) + encode_bytes(2, value)), write)

    def delete(self, prefix: bytes) -> None:
        keys = [key for key in self.state.newest(self.state.revision) if key.startswith(prefix)]
        writes = (Write(self.state.revision + 1, key, None, 0, self.now) for key in keys)
        self._apply(encode_bytes(5, encode_bytes(1, prefix) + encode_bytes(2, prefix + b"\xff")), *writes)

    def compact(self) -> None:
        self.state = replace(self.state, compacted=self.state.revision)
        self._apply(encode_bytes(7, b"\x08" + encode_varint(self.state.revision)))

    def write_elsewhere(self, count: int = 21) -> None:
        for _ in range(count):
            self.put(b"/elsewhere")

    def lose_keys(self) -> None:
        self.put(PREFIX + b"a")
        self.put(PREFIX + b"b")
        self.delete(PREFIX)

    def change_namespace(self) -> None:
        """Create it, begin its deletion, or finish that."""
        old = self.state.newest(self.state.revision).get(NAMESPACE)
        if old is not None and old.value == TERMINATING:
            self.delete(NAMESPACE)
        else:
            self.put(NAMESPACE, ACTIVE if old is None else TERMINATING)

    def _apply(self, request: bytes, *writes: Write) -> None:
        state = self.state
        revision = state.revision + bool(writes)
        self.state = replace(state, index=state.index + 1, revision=revision, writes=state.writes + writes)
        self._log(request)

    def _log(self, request: bytes) -> None:
        unique = encode_bytes(100, b"\x08" + encode_varint(len(self.after)))
        entry = b"\x08\x00\x10\x07\x18" + encode_varint(self.state.index) + encode_bytes(4, request + unique)
        self.after[entry] = self.state
        self._waiting.append(entry)
        self.now += timedelta(milliseconds=300)

    # ---- what the agents do, and what befalls them

    def ship(self) -> None:
        entries, self._waiting = self._waiting, []
        if entries and self._series is not None:
            self._shipped += 1
            state = self.state
            place = (self.generation, self._shipped, self._series, state.index - len(entries) + 1)
            header = ChunkHeader(*place, LogEnd(7, state.index), 0, state.revision - self._shipped % 2, self.now, B)
            self.archive[self.generation][self._shipped] = Chunk(header, entries)

    def snapshot(self) -> None:
        if self._series is None:  # a series begins with the last entry of a snapshot
            self._waiting = []
            self._apply(b"")
            self._series = Series(self._shipped + 1, self.state.index, CLUSTER, "3.5.30", self._rolled_back_at)
            self.ship()
        self.now += timedelta(seconds=1)
        name = SnapshotName(self.generation, self.state.revision, self.now.replace(microsecond=0))
        self.stored[name] = (manifest(name, raft_index=self.state.index), self.state)
        self.now += timedelta(seconds=1)

    def wait_for_hours(self) -> None:
        self.ship()
        self.now += timedelta(hours=2)

    def set_the_clock_back(self) -> None:
        self.now -= timedelta(hours=3)

    def stop_shipping(self) -> None:
        self._series = None

    def lose_a_chunk(self) -> None:
        self.ship()
        self.archive[self.generation].pop(self._shipped, None)

    def spoil_a_manifest(self) -> None:
        self.invalid.add(next(reversed(self.stored)))

    def roll_back(self) -> None:
        self.ship()
        self.now = max(self.now, *(name.taken_at for name in self.stored)) + timedelta(seconds=2)
        self._rolled_back_at = self.now
        self._begin_from(next(state for name, (_, state) in self.stored.items() if name.generation == self.generation))

    def recover(self, *, undoes: bool = False) -> None:
        self.ship()
        _, state = next(reversed(self.stored.values()))
        if undoes:
            self.ends[self.generation] = state.revision
        self.generation += 1
        self.archive[self.generation] = {}
        self._shipped, self._rolled_back_at = 0, None
        self._begin_from(replace(state, compacted=state.revision))

    def recover_to_a_snapshot(self) -> None:
        self.recover(undoes=True)

    def _begin_from(self, state: State) -> None:
        self.state, self._series = state, None
        self.snapshot()

    # ---- the bucket

    def head(self) -> SimpleNamespace:
        return SimpleNamespace(generation=self.generation)

    def snapshots(self) -> list:
        return [a_snapshot(name) for name in sorted(self.stored)]

    def manifest(self, name: SnapshotName) -> Manifest | None:
        return None if name in self.invalid else self.stored[name][0]

    def readable_manifests(self, names: list[SnapshotName]) -> list[Manifest]:
        self.reads["manifests"] += len(names)
        return list(filter(None, map(self.manifest, names)))

    def listed(self, generation: int, up_to: int | None = None, page_size: int = 0) -> Iterator[ListedChunk]:
        numbers = reversed(self.archive[generation])
        return (ListedChunk(number, 0) for number in numbers if up_to is None or number <= up_to)

    def header(self, generation: int, number: int) -> ChunkHeader | None:
        chunk = self.archive[generation].get(number)
        return chunk and chunk.header

    def expect(self, generation: int, numbers: list[int]) -> None:
        pass

    def chunks(self, generation: int, numbers: range) -> Iterator[Chunk | Missing]:
        for number in numbers:
            self.reads["chunks"] += 1
            yield self.archive[generation].get(number, Missing("it is lost"))

    # ---- a full scan, which shares no code with the searches

    def all_states(self) -> Iterator[tuple[int, int, State]]:
        """Yield the generation, the last revision that counts, and each state that can be opened and may be offered."""
        for name, (base, first) in self.stored.items():
            chunks = list(self.archive[name.generation].values())
            rollback = chunks[-1].header.series.rolled_back_at if chunks else None
            if name in self.invalid or (rollback is not None and name.taken_at < rollback):
                continue

            states = [first]
            series = next((each.header.series for each in chunks[::-1] if each.header.series.continues(base)), None)
            for entry in (entry for each in chunks if each.header.series == series for entry in each.entries):
                if self.after[entry].index == states[-1].index + 1:
                    states.append(self.after[entry])
            for state in states:
                yield name.generation, min(state.revision, self.ends.get(name.generation, state.revision)), state


class Searched(Past):
    """What a command sees of a `SmallPast`."""

    def __init__(self, world: SmallPast) -> None:
        super().__init__(SimpleNamespace(bucket=world, chunks=world, store=None))
        self.world = world

    def ends(self, newest: int = 0) -> dict[int, int]:
        return dict(self.world.ends)

    @contextmanager
    def download(self, snapshot: Manifest) -> Iterator[Copy]:
        self.world.reads["snapshots"] += 1
        with self.world.stored[snapshot.name][1].database() as file:
            yield Copy(snapshot, file, snapshot.raft_index)

    @contextmanager
    def open(self, place: Place) -> Iterator[Copy]:
        if place.entry is None:
            with super().open(place) as copy:
                yield copy
            return

        reached = {index: (entry, chunk) for index, entry, chunk in place.stretch.entries(self.world)}
        if place.entry not in reached:
            raise Refused(f"entry {place.entry} is not in the archive", UnknownReason.FAILED)
        entry, chunk = reached[place.entry]
        with self.world.after[entry].database() as file:
            yield NamedCopy(place.stretch.base, file, place.entry, chunk.at)


class NamedCopy(Copy):
    def option(self, revision: int) -> str:
        """Name the generation too, as a snapshot's option does."""
        return f"--from {self.base.name}@{revision}"
