"""The guarantees of the log archive, checked against the true logs. They share no code with `agent.archive`.

1. A chunk has only committed entries of its generation, as its header says. A series has one history and no hole.
2. A replay gives a state that the cluster really had.
3. A recovery has every acknowledged write that intact chunks add to a snapshot, or to the generation's start
   (`best_state`).
4. Expiry deletes no chunk that follows a kept snapshot, and leaves no old chunk before the first of those.
   A generation whose first chunk is younger than the hourly snapshots keeps all.
   If a series loses its first chunk and goes on, one that another agent begins under that number is not needed.
5. Without faults, the archive catches up in bounded time, one agent ships, and an idle cluster costs no request.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from agent.archive.stages import Replay
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.log_archive import Chunk, ChunkHeader, Series, Shipping, ShippingState
from agent.model.bucket.snapshot import Manifest, SnapshotName
from agent.model.ids import InstanceId, Nonce
from agent.model.policy import Policy
from tests.simulation.simulator.fakes.fake_archive import SimDatabase, StoredChunk
from tests.simulation.simulator.fakes.fake_bucket import manifest_of
from tests.simulation.simulator.logs import Entry, acknowledged, holds
from tests.simulation.simulator.machines import Broken
lazy from tests.simulation.simulator.sim import Sim

ChunkId = tuple[int, int]
"""A generation, and a chunk's number."""

RETRY_AFTER_DENIAL_S = 300
"""An agent that was denied notices the end of that fault within this time."""

OLD_ENOUGH = timedelta(minutes=1)
"""Younger chunks need not expire."""


@dataclass(frozen=True, slots=True)
class Needs:
    """What the kept snapshots need at one moment."""

    needed: frozenset[ChunkId]
    superfluous: frozenset[ChunkId]


class ArchivePromises:
    def __init__(self, sim: Sim) -> None:
        self.sim = sim
        self.series: dict[tuple[int, Series], dict[int, Entry]] = {}  # every entry ever shipped, by index
        self.decided_at: dict[Nonce, datetime] = {}  # when the round began that wrote this record
        self.decided_blindly: set[Nonce] = set()  # by an agent without the archive

    def _entries(self, chunk: Chunk) -> list[Entry]:
        return [self.sim.archive.decode(each) for each in chunk.entries]

    # ---- (1) and (2): chunks and replays

    def unnoticed_offset(self, shipper: InstanceId) -> int:
        """Return by how many revisions its member is too high, if a walk's faults have hidden that from its agent."""
        agent = self.sim.agents.get(shipper)
        data = None if agent is None else agent.machine.data
        if data is None or self.sim.promises.no_other_faults or data.member in agent.memory.cluster.differing:
            return 0
        return max(0, data.revision_offset)

    def at_put(self, chunk: Chunk, unnoticed_offset: int) -> None:
        header, entries = chunk.header, self._entries(chunk)
        lineage, last = self.sim.lineage_of(self.sim.records[header.generation]), entries[-1]
        if lineage is None or lineage.cluster_id != header.series.cluster_id or not holds(last, lineage.first):
            raise Broken(f"{header} has entries of another generation")
        if not all(each.was_committed or each is lineage.first for each in entries):
            raise Broken(f"{header} has an entry that was not committed")
        if (header.first_index, header.end.term, header.end.index) != (entries[0].index, *last.position):
            raise Broken(f"{header} has other entries than its header says")
        if header.revision > last.revision + unnoticed_offset:
            raise Broken(f"{header} promises revision {header.revision}, and ends at {last.revision}")
        key = header.generation, header.series
        shipped = self.series.setdefault(key, {})
        for entry in entries:
            if entry.index != header.series.first_index and shipped.get(entry.index - 1) is not entry.before:
                raise Broken(f"{header} does not continue its series at entry {entry.index}")
            if shipped.get(entry.index, entry) is not entry and header.generation not in self.sim.archive.harmed:
                raise Broken(f"{header} forks its series at entry {entry.index}")
            shipped[entry.index] = entry  # after a rollback, it may replace one of a lost chunk

    def at_replay(self, replay: Replay[SimDatabase]) -> None:
        database = replay.database
        if not database.is_real or database.is_discarded:
            raise Broken(f"the replay on {replay.base.name} gives a state that the cluster never had")
        if replay.index != database.content.index:
            raise Broken(f"a replay claims entry {replay.index}, and has {database.content.index}")

    # ---- (3): a recovery

    def is_too_late(self, name: SnapshotName, record: GenerationRecord) -> bool:
        """Return whether this is a replay that ended while the record was being written."""
        text, stored_at = self.sim.objects[name.manifest_key]
        return manifest_of(text).replayed is not None and stored_at >= self.decided_at.get(record.nonce, self.sim.now)

    def restorable(self, generation: int, before: datetime | None = None) -> set[Entry]:
        """Return the acknowledged writes in the sound snapshots or the start that the archive continues, and after.

        With `before`, only what was stored earlier counts. Leave it out for the present bucket: requests take no
        virtual time, so an object that is stored already may have the time `sim.now`.
        """
        before = before or datetime.max.replace(tzinfo=UTC)
        stored = [each for _, each in sorted(self.sim.archive.of(generation).items())]
        if not stored:
            return set()
        intact = [each for each in stored if each.harm is None and each.at < before]
        last_rollback = stored[-1].chunk.header.series.rolled_back_at
        found = set[Entry]()
        for series, content in self._from_start(generation):
            if series.rolled_back_at == last_rollback and self._is_after_rollbacks(generation, series):
                reached = self._reached(content, intact, series)
                found |= set() if reached is content else acknowledged(reached)
        for name, content in self.sim.sound_snapshots():
            text, at = self.sim.objects[name.manifest_key]
            if name.generation == generation and at < before:
                for series in self._continuing(manifest_of(text)):
                    if series.rolled_back_at == last_rollback and self._is_after_rollbacks(generation, series):
                        found |= acknowledged(self._reached(content, intact, series))
        return found

    def _from_start(self, generation: int) -> Iterator[tuple[Series, Entry]]:
        """Yield the series with the generation's very first entry, and the state before it, if that can be made."""
        record = self.sim.records[generation]
        lineage = self.sim.lineage_of(record)
        if (
            lineage is None
            or record.cause.kind == "adopted"
            or "rewritten" in (record.cause.kind, *record.cause.evidence)
        ):
            return
        source = lineage.first.before
        sound = {name.manifest_key: content for name, content in self.sim.sound_snapshots()}
        if record.seed is not None and (sound.get(record.seed.manifest), lineage.first.index) != (
            source,
            record.start_index,
        ):
            return
        start = Entry(0, 0, {}, 1, None) if record.seed is None else lineage.first
        for at, series in self.series:
            if (at, series.cluster_id, series.first_index) == (generation, lineage.cluster_id, start.index + 1):
                yield series, start

    def _continuing(self, manifest: Manifest) -> Iterator[Series]:
        """Yield the series that have the snapshot's last entry. After a rollback, the clocks must agree, too."""
        content = self.sim.contents[manifest.sha256]
        if manifest.rescued is None and manifest.replayed is None:
            for (_, series), shipped in self.series.items():
                is_later = series.rolled_back_at is None or manifest.name.taken_at >= series.rolled_back_at
                if shipped.get(content.index) is content and is_later:
                    yield series

    def _is_after_rollbacks(self, generation: int, series: Series) -> bool:
        """Return whether only earlier series have undone entries. A rollback that undoes no chunk needs no new one."""
        return not any(
            each.undone
            for (at, other), shipped in self.series.items()
            if at == generation and other.first_chunk >= series.first_chunk
            for each in shipped.values()
        )

    def _reached(self, content: Entry, intact: Iterable[StoredChunk], series: Series) -> Entry:
        for each in intact:
            header = each.chunk.header
            if header.first_index - 1 <= content.index < header.end.index and header.series == series:
                content = self.sim.archive.decode(each.chunk.entries[-1])
        return content

    # ---- (4): the expiry of chunks

    def needs(self, policy: Policy, generation: int) -> Needs:
        """Return what an expiry after a snapshot of this generation must keep, and what it must delete."""
        kept, needed, superfluous = self._kept(policy), set[ChunkId](), set[ChunkId]()
        for older, stored in self.sim.archive.chunks.items():
            own = [each for each in kept if each.name.generation == older]
            headers = [each.chunk.header for each in stored.values() if each.harm is None]
            begun_at = {each.series.first_chunk: each.series for each in sorted(headers, key=lambda each: each.number)}
            headers = [each for each in headers if each.series == begun_at[each.series.first_chunk]]  # see (4)
            useful = self._replayed_on(own, headers)
            needed.update((older, number) for number in (stored if older > generation else useful))
            if 1 in stored and self.sim.now - stored[1].at < timedelta(hours=policy.keep_hourly):
                needed.update((older, number) for number in stored)
                continue
            old = [number for number, each in stored.items() if self.sim.now - each.at >= OLD_ENOUGH]
            is_readable = older not in self.sim.archive.harmed and not any(each.is_archived for each in stored.values())
            is_plain = is_readable and len({each.series for each in headers}) == 1
            if older < generation and not own:
                superfluous.update((older, number) for number in old)
            elif older <= generation and is_plain and useful and not self._was_rolled_back(older):
                superfluous.update((older, number) for number in old if number < min(useful))
        has_start = any(each.name.generation == generation for each in kept)
        return Needs(frozenset(needed), frozenset(superfluous if has_start else ()))

    def _replayed_on(self, snapshots: list[Manifest], headers: list[ChunkHeader]) -> list[int]:
        """Return the numbers of the chunks that a replay on one of these snapshots reads."""
        starts = [(series, each.raft_index) for each in snapshots for series in self._continuing(each)]
        return [
            each.number
            for each in headers
            if any(each.end.index >= index and each.series == series for series, index in starts)
        ]

    def _was_rolled_back(self, generation: int) -> bool:
        lineage = self.sim.lineage_of(next(each for each in self.sim.records.values() if each.generation == generation))
        return lineage is not None and lineage.was_rolled_back

    def _kept(self, policy: Policy) -> list[Manifest]:
        """Return the newest snapshots, the last of each hour and the first of recent generations, if they are sound."""
        objects = self.sim.objects
        names = [
            each
            for each in self.sim.snapshot_names()
            if each.manifest_key in objects and each.data_key in objects and each.bad_key not in objects
        ]
        latest_first = sorted(names, key=lambda each: (each.taken_at, each), reverse=True)
        hourly = {each.taken_at.replace(minute=0, second=0): each for each in reversed(latest_first)}
        kept = {*names[-1:], *latest_first[: policy.keep_newest], *list(hourly.values())[::-1][: policy.keep_hourly]}
        for generation in {each.generation for each in names} - {0}:
            first = min(each for each in names if each.generation == generation)
            if first.taken_at + timedelta(hours=policy.keep_hourly) > latest_first[0].taken_at:
                kept.add(first)
        return [manifest_of(objects[each.manifest_key][0]) for each in sorted(kept)]

    def at_expiry(self, gone: set[ChunkId], before: Needs, now: Needs) -> None:
        """Check a deletion. A need counts if it was there when the expiry began, and still is."""
        wrong = gone & before.needed & now.needed
        if wrong:
            raise Broken(f"chunk {min(wrong)} expires, and a kept snapshot needs it")

    def after_expiry(self, before: Needs, now: Needs) -> None:
        left = before.superfluous & now.superfluous
        if left:
            raise Broken(f"chunk {min(left)} has not expired, and no kept snapshot needs it")

    # ---- (5): without any faults

    def shippers(self) -> list[str]:
        """Return the agents that believe that they ship."""
        return sorted(self._in_state(ShippingState.SHIPPING))

    def _in_state(self, wanted: ShippingState) -> dict[str, Shipping]:
        states = {str(name): each.shipper.state() for name, each in self.sim.agents.items() if each.shipper}
        return {name: each for name, each in states.items() if each.state is wanted}

    def _was_replaced_without_a_write(self, header: ChunkHeader | None) -> bool:
        """Return whether a new series began at this chunk's last entry and has no other. Only a write reveals that."""
        if header is None or not (stored := self.sim.archive.of(header.generation)):
            return False
        last = stored[max(stored)].chunk.header
        return last.series != header.series and last.end == header.end

    def catches_up(self, within: float, can_ship=lambda: True) -> None:
        """Run until a recovery would have all writes so far."""
        sim, began = self.sim, self.sim.elapsed
        wanted = sim.kept()
        while can_ship() and not wanted <= self.restorable(max(sim.records)):
            if sim.elapsed - began > within:
                raise Broken(f"the log archive has not caught up after {within:.0f} s")
            sim.run(2)

    def comes_to_rest(self, within: float) -> None:
        """End the clients' writes. Check that at most one agent ships after that time, and that shippers then rest."""
        sim = self.sim
        sim.run_until(lambda: not self._in_state(ShippingState.DENIED), within=RETRY_AFTER_DENIAL_S + within)
        sim.raft.idle = True
        sim.run(within / 2)
        committed = self._committed()
        sim.run(within / 2)
        before = sim.archive.requests["shipper"]
        sim.run(within)
        if self._committed() != committed and len(self._rivals()) > 1:  # a new voter may have just taken over
            sim.run(within)
        sim.raft.idle = False
        if len(names := self._rivals()) > 1:
            raise Broken(f"{' and '.join(names)} ship at once")
        if sim.archive.requests["shipper"] != before and self._committed() == committed:
            raise Broken("an idle cluster makes requests for the log archive")

    def _rivals(self) -> list[str]:
        shipping = self._in_state(ShippingState.SHIPPING)
        return sorted(name for name, each in shipping.items() if not self._was_replaced_without_a_write(each.newest))

    def _committed(self) -> list[object]:
        """Return each disk's last committed entry. A join that keeps failing adds entries without any client."""
        return [each.data.committed for each in self.sim.machines.values() if each.data is not None]
