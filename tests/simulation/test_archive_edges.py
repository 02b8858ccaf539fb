"""The edge cases of `agent.archive`, on archives that a test builds. No agent runs a round."""

from collections.abc import Iterable
from dataclasses import replace
from datetime import timedelta
from functools import partial
from itertools import combinations

import pytest

from agent.archive.continuation import MOST_LISTED, continuation
from agent.archive.expiry import expired_chunks
from agent.archive.search import MAX_SKIPPED, archive_end, chunk_with, last_chunk
from agent.archive.stages import Replay
from agent.host.etcd_exit import exit_error
from agent.model.bucket.generation import FIRST_GENERATION as ONE
from agent.model.bucket.log_archive import AtRevision, AtTime, Chunk, ChunkHeader, Series, UnreadEnd
from agent.model.bucket.snapshot import Manifest, Rescued, SnapshotName
from agent.model.etcd.members import LogEnd, LogPosition
from agent.model.faults import Refused, Unusable
from agent.model.ids import GenerationNumber, InstanceId
from agent.model.policy import Policy
from tests.kit.examples.cluster import CLUSTER, manifest
from tests.simulation.scenes.archive_scenarios import archived, series_of, the_shipper
from tests.simulation.scenes.scenarios import Begin, a_replayer, archive
from tests.simulation.simulator.fakes.fake_archive import HARMS, Harm, SimChunks, SimDatabase, StoredChunk
from tests.simulation.simulator.fakes.fake_bucket import listing
from tests.simulation.simulator.logs import Entry
from tests.simulation.simulator.sim import Sim


class Built:
    """A raft log, and the snapshots and chunks that a test makes of it. Each of them takes a second."""

    def __init__(self, writes: Iterable[bool] = (True,) * 200) -> None:
        self.sim = Sim(0, 0)
        self.log = [Entry(1, 0, {}, 1, None)]
        self.append(writes)
        self.store = SimChunks(self.sim)
        self.headers: list[ChunkHeader] = []

    def append(self, writes: Iterable[bool], term: int = 1) -> None:
        for write in writes:
            last = self.log[-1]
            self.log.append(Entry(term, last.index + 1, {}, last.revision + write, last, write))

    def roll_back(self, to: int, *, writes: bool = True) -> None:
        del self.log[to + 1 :]
        self.append((writes,) * 100, term=2)

    def snapshot(
        self, index: int, *, has: int | None = None, skew: float = 0, is_corrupt: bool = False, revision_offset: int = 0
    ) -> Manifest:
        """Store a snapshot that began at `index`. By the time it was read, its database may have had more."""
        self.sim.skip(1)
        name = SnapshotName(ONE, self.log[index].revision + revision_offset, self.sim.now + timedelta(seconds=skew))
        made = manifest(name, sha256=f"{len(self.sim.contents):064x}", raft_term=self.log[index].term, raft_index=index)
        self.sim.contents[made.sha256] = self.log[has or index]
        self.sim.objects[name.data_key] = ("corrupt" if is_corrupt else made.sha256, self.sim.now)
        self.sim.objects[name.manifest_key] = (made.to_json(), self.sim.now)
        return made

    def ship(self, first: int, last: int, size: int = 10, *, after_rollback: bool = False) -> None:
        """Store a series: a chunk with the entry `first`, then chunks of `size` entries."""
        series = Series(len(self.headers) + 1, first, CLUSTER, "3.5.30", self.sim.now if after_rollback else None)
        ends = [*range(first, last, size), last]
        for after, end in zip([first - 1, *ends], ends, strict=False):
            self.sim.skip(1)
            entry, stored, number = self.log[end], self.sim.archive, len(self.headers) + 1
            facts = LogEnd(*entry.position), stored.digest(entry), entry.revision, self.sim.now, InstanceId("i-a")
            self.headers.append(ChunkHeader(ONE, number, series, after + 1, *facts))
            chunk = Chunk(self.headers[-1], [stored.encode(each) for each in self.log[after + 1 : end + 1]])
            stored.of(ONE)[number] = StoredChunk(chunk, self.sim.now)

    def harm(self, harm: Harm, *numbers: int) -> None:
        for number in numbers:
            self.sim.archive.harm(ONE, number, harm)

    def to_end(self) -> Replay[SimDatabase] | None:
        replay = a_replayer(self.sim).to_end(self.headers[-1])
        return None if replay is None else self._checked(replay)

    def reached(self) -> int | None:
        replay = self.to_end()
        return None if replay is None else replay.index

    def to(self, point: AtTime | AtRevision) -> Replay[SimDatabase]:
        return self._checked(a_replayer(self.sim).to_point(point))

    def _checked(self, replay: Replay[SimDatabase]) -> Replay[SimDatabase]:
        self.sim.archive_promises.at_replay(replay)
        return replay

    def expired(self, keep: int, generation: GenerationNumber = ONE) -> list[int]:
        policy, replayer = Policy("prod", keep_newest=keep, keep_hourly=0), a_replayer(self.sim)
        found = expired_chunks(self.store, listing(self.sim), replayer.manifest, generation, policy)
        return [number for each in found for number in each.numbers]


def one_series() -> Built:
    """Return a snapshot at entry 10, and chunks 1 to 11 with the entries up to 110."""
    built = Built()
    built.snapshot(10)
    built.ship(10, 110)
    return built


# ---- searching


def is_up_to(number: int, header: ChunkHeader) -> bool:
    return header.number <= number


@pytest.mark.parametrize("harm", ["header", "missing"])
def test_bisection_finds_the_last_readable_chunk_with_any_three_lost(harm: Harm) -> None:
    for lost in combinations(range(1, 8), 3):
        built = Built((True,) * 8)
        built.ship(1, 8, size=1)
        built.harm(harm, *lost)
        for limit in range(9):
            found = last_chunk(built.store, built.headers[-1], partial(is_up_to, limit))
            assert (found and found.number) == max(set(range(1, limit + 1)) - set(lost), default=None)


def test_bisection_passes_expired_chunks_and_a_long_run_of_damaged_ones() -> None:
    built = Built()
    built.ship(1, 200, size=1)
    built.harm("missing", *range(1, 90))
    built.harm("header", *range(100, 130))
    assert [chunk_with(built.store, built.headers[-1], each) for each in (5, 95, 125, 140)] == [90, 95, 99, 140]
    assert built.sim.archive.requests["other"] < 400


def test_the_end_is_the_newest_readable_chunk_among_the_last_few() -> None:
    built = one_series()
    for damaged in range(MAX_SKIPPED + 1):
        end = archive_end(built.store, ONE)
        assert end is not None
        assert end.newest.number == 11
        assert (end.header and end.header.number) == (11 - damaged if damaged < MAX_SKIPPED else None)
        built.harm("header", 11 - damaged)


# ---- replaying


@pytest.mark.parametrize("index", [10, 11, 19, 20, 21, 109])
def test_a_replay_begins_at_any_place_in_a_chunk(index: int) -> None:
    built = one_series()
    base = built.snapshot(index)
    replay = built.to_end()
    assert replay is not None
    assert (replay.base, replay.index, replay.stopped) == (base, 110, "")


@pytest.mark.parametrize(("has", "reached"), [(57, 110), (110, None), (115, None)])
def test_a_snapshot_may_have_more_than_its_manifest_says(has: int, reached: int | None) -> None:
    built = one_series()
    built.snapshot(50, has=has)
    assert built.reached() == reached


@pytest.mark.parametrize("harm", HARMS)
def test_a_lost_chunk_before_the_snapshots_end_costs_nothing(harm: Harm) -> None:
    built = one_series()
    built.snapshot(50)
    built.harm(harm, 3, 5)
    assert built.reached() == 110


@pytest.mark.parametrize("harm", HARMS)
def test_a_replay_says_whether_the_chunk_that_stops_it_is_missing_or_damaged(harm: Harm) -> None:
    built = one_series()
    built.harm(harm, 5)
    replay = built.to_end()
    assert replay is not None
    assert (replay.index, replay.lacks_a_chunk) == (40, harm == "missing")


def test_a_snapshot_is_not_continued_across_a_gap() -> None:
    built = one_series()
    built.ship(150, 200)
    replay = built.to_end()
    assert replay is not None
    assert (replay.index, replay.facts.chunk) == (110, built.headers[-1].number)
    assert replay.stopped == "no valid snapshot follows the gap before entry 150"
    assert replay.lacks_a_chunk


def test_a_corrupt_snapshot_in_a_gap_does_not_hide_the_entries_before_the_gap() -> None:
    built = one_series()
    built.snapshot(130, is_corrupt=True)
    built.ship(150, 200)
    assert built.reached() == 110


def test_a_sound_snapshot_in_a_gap_is_as_far_as_a_replay_gets() -> None:
    built = one_series()
    built.snapshot(130)
    built.ship(150, 200)
    assert built.reached() == 130


def test_a_snapshot_that_a_rollback_undid_gives_way_to_an_older_one() -> None:
    built = Built()
    built.snapshot(10)
    built.snapshot(50)
    built.roll_back(30)
    built.ship(10, 110)
    assert built.reached() == 110


def test_an_archive_that_a_rollback_undid_is_not_replayed_on_an_older_snapshot() -> None:
    built = one_series()
    built.roll_back(30)
    built.snapshot(50)
    with pytest.raises(Refused, match="different entries at index 50"):
        built.to_end()


def test_an_etcd_that_skips_entries_is_noticed() -> None:
    built = one_series()
    stored = built.sim.archive.of(ONE)[8]
    stored.chunk = replace(stored.chunk, header=replace(stored.chunk.header, revision=1000))
    built.sim.archive.stage_bytes = 2000
    with pytest.raises(Refused, match="after 70 cannot be applied: etcd reached revision 81") as raised:
        built.to_end()
    assert not isinstance(raised.value, Unusable), "another etcd may apply them"
    assert built.to(AtTime(built.sim.now)).index == 70


def test_a_snapshot_in_which_etcd_finds_damage_gives_way_to_an_older_one() -> None:
    built = one_series()
    damaged, replayer = built.snapshot(50), a_replayer(built.sim)

    def fail() -> None:
        raise exit_error("etcd exited", 2, b"panic: invalid page")

    def load(base: Manifest) -> SimDatabase:
        return replace(replayer.load(base), before_stage=fail) if base == damaged else replayer.load(base)

    replay = replace(replayer, load=load).to_end(built.headers[-1])
    assert (replay.index, replay.base.raft_index, replay.stopped) == (110, 10, "")

    built.harm("entries", 3)
    with pytest.raises(Refused, match="invalid page") as raised:
        replace(replayer, load=load).to_end(built.headers[-1])
    assert not isinstance(raised.value, Unusable), "another instance may get further on the newer one"


@pytest.mark.parametrize("is_archived", [False, True])
def test_a_replay_that_ends_behind_a_rescue_gives_no_snapshot(is_archived: bool) -> None:
    """Stored later with a lower revision, it would look like a rollback."""
    built = one_series()
    rescue = replace(built.snapshot(90), rescued=Rescued(InstanceId("i-a"), 1, LogPosition(1, 90, 90)))
    built.sim.objects[rescue.name.manifest_key] = (rescue.to_json(), built.sim.now)
    archive(built.sim, *[rescue.name.data_key] * is_archived)
    built.harm("entries", 5)
    replay = a_replayer(built.sim).to_end(built.headers[-1])
    assert (replay.header, replay.stopped) == (None, "entry 41 is not in the archive: chunk 5 is damaged")


def test_an_archive_that_a_rollback_undid_is_not_replayed_when_its_end_is_damaged() -> None:
    built = one_series()
    built.harm("header", 11)
    unread = UnreadEnd(ONE, 11)
    assert a_replayer(built.sim).to_end(unread).index == 100
    built.sim.skip(60)
    built.snapshot(30)
    assert a_replayer(built.sim).to_end(unread) is None


def test_an_archived_end_of_an_earlier_series_is_awaited() -> None:
    built = one_series()
    built.ship(150, 200)
    built.sim.archive.of(ONE)[11].is_archived = True
    with pytest.raises(Refused, match="S3 has archived chunks"):
        built.to_end()


def test_a_point_in_time_is_found_before_any_number_of_damaged_chunks() -> None:
    built = one_series()
    built.harm("header", *range(3, 12))
    assert built.to(AtRevision(15)).database.revision == 15


@pytest.mark.parametrize("every", [1, 2, 7, 400])
def test_each_revision_is_reached_exactly_and_in_few_stages(every: int) -> None:
    """Only every nth entry is a write. The others may be leases, or transactions that change nothing."""
    built = Built([index % every == 0 for index in range(1, 8 * every + 1)] + [True] * 8 + [False] * 50)
    built.sim.archive.stage_bytes = 10**9
    built.snapshot(1)
    built.ship(1, built.log[-1].index, size=50)
    for revision in range(built.log[1].revision, built.log[-1].revision + 1):
        built.sim.archive.requests.clear()
        replay = built.to(AtRevision(revision))
        assert (replay.database.revision, replay.stopped) == (revision, "")
        assert replay.index == next(each.index for each in built.log[1:] if each.revision == revision)
        assert built.sim.archive.requests["stage"] <= 1


def test_a_snapshot_with_more_than_the_wanted_revision_gives_way_to_an_older_one() -> None:
    built = one_series()
    built.snapshot(50, has=57)
    replay = built.to(AtRevision(55))
    assert (replay.database.revision, replay.base.raft_index, replay.stopped) == (55, 10, "")


def test_a_revision_beyond_the_archive_is_not_passed_off_as_reached() -> None:
    assert one_series().to(AtRevision(112)).stopped == "the archive has no entry after revision 111"


def test_a_time_gives_the_last_chunk_that_was_complete_by_then() -> None:
    built = one_series()
    built.snapshot(55)
    for header in built.headers:
        assert built.to(AtTime(header.at + timedelta(seconds=0.9))).index == header.end.index
    with pytest.raises(Refused, match="does not reach back"):
        built.to(AtTime(built.headers[0].at - timedelta(seconds=1)))


def test_no_other_generation_stands_in_for_the_one_of_a_time() -> None:
    built = one_series()
    with pytest.raises(Refused, match="does not reach back"):
        a_replayer(built.sim).to_point(AtTime(built.sim.now), GenerationNumber(2))


# ---- checking


@pytest.mark.parametrize(("index", "first_needed"), [(10, 2), (49, 5), (50, 6), (109, 11)])
@pytest.mark.parametrize("checked_before", [False, True])
def test_a_check_misses_exactly_the_chunks_after_the_snapshot(
    index: int, first_needed: int, checked_before: bool
) -> None:
    for number in range(1, 12):
        built = one_series()
        check = partial(continuation, built.store, built.snapshot(index), built.headers[-1])
        last = check(None) if checked_before else None
        built.harm("missing", number)
        found = check(last)
        assert found is not None
        assert found.is_whole is (number < first_needed)


def test_a_check_of_a_long_archive_is_bounded_and_still_misses_its_oldest_chunks() -> None:
    built = Built((False,) * 3 * MOST_LISTED)
    base = built.snapshot(1)
    built.ship(1, 3 * MOST_LISTED, size=1)
    whole = continuation(built.store, base, built.headers[-1], None)
    built.sim.archive.requests.clear()
    assert continuation(built.store, base, built.headers[-1], whole) == whole
    assert built.sim.archive.requests["other"] == 5
    built.harm("missing", 1, 2)
    found = continuation(built.store, base, built.headers[-1], whole)
    assert (whole and whole.is_whole, found and found.is_whole) == (True, False)


# ---- expiring


def test_an_invalid_manifest_does_not_stop_the_expiry() -> None:
    built = one_series()
    built.sim.objects[built.snapshot(25).name.manifest_key] = ("{", built.sim.now)
    built.snapshot(45)
    built.sim.skip(60)
    assert built.expired(keep=2) == [1, 2, 3, 4]


def test_chunks_expire_up_to_the_oldest_kept_snapshot_once_they_are_a_minute_old() -> None:
    built = one_series()
    built.snapshot(45)
    built.snapshot(200)
    assert built.expired(keep=2) == []
    built.sim.skip(60)
    assert [built.expired(keep) for keep in (3, 2, 1)] == [[], [1, 2, 3, 4], list(range(1, 11))]


def test_a_series_that_s3_has_archived_stays_while_a_kept_snapshot_may_need_it() -> None:
    built = one_series()
    for each in built.sim.archive.of(ONE).values():
        each.is_archived = True
    built.ship(150, 200)
    built.snapshot(150)
    built.sim.skip(60)
    assert [built.expired(keep) for keep in (2, 1)] == [[], list(range(1, 12))]


def test_nothing_expires_for_a_generation_without_a_snapshot() -> None:
    built = one_series()
    built.snapshot(45)
    built.sim.skip(60)
    assert built.expired(1, GenerationNumber(2)) == []


def test_snapshots_of_one_revision_keep_their_chunks_whatever_the_clocks_say() -> None:
    built = Built((False,) * 200)
    built.ship(10, 110)
    built.snapshot(25, skew=20)
    built.snapshot(75)
    built.sim.skip(60)
    assert built.expired(keep=2) == [1, 2]


def test_a_snapshot_where_two_series_meet_keeps_the_time_before_the_later_one() -> None:
    built = one_series()
    taken = built.snapshot(110).name.taken_at
    built.sim.skip(600)
    built.ship(110, 130)  # as after an upgrade, with no entry in between
    built.sim.skip(60)

    expired = built.expired(keep=1)
    assert expired == list(range(1, 11))

    built.store.delete(ONE, expired)
    assert built.to(AtTime(taken + timedelta(seconds=300))).index == 110


def with_a_rollback(skew: float, *, writes: bool = True) -> Built:
    """Return a snapshot at entry 55 and chunks 1 to 11. After a rollback to entry 30, chunks 12 to 22 reach 130."""
    built = Built()
    built.ship(10, 110)
    built.snapshot(55, skew=skew)
    built.roll_back(30, writes=writes)
    built.ship(30, 130, after_rollback=True)
    return built


def test_a_revision_that_both_histories_have_comes_from_the_present_one_if_that_reaches_it() -> None:
    built = with_a_rollback(skew=-1)  # the abandoned snapshot is a second older than the rollback
    built.snapshot(40)  # it is further from the revision than the abandoned one
    replay = built.to(AtRevision(70))
    assert (replay.base.raft_index, replay.warnings) == (40, ())


def test_a_revision_from_before_a_rollback_is_refused_and_a_time_reaches_it() -> None:
    built = with_a_rollback(skew=-1)
    built.snapshot(125)
    with pytest.raises(Refused, match="revision 70 is only in backups from before a rollback"):
        built.to(AtRevision(70))

    before = built.to(AtTime(built.headers[10].at))
    assert (before.index, before.is_before_rollback) == (110, True)
    assert not built.to(AtTime(built.sim.now)).is_before_rollback


def test_a_revision_that_only_the_abandoned_history_has_reached_is_not_taken_from_it() -> None:
    built = with_a_rollback(skew=-1, writes=False)
    built.snapshot(40)
    replay = built.to(AtRevision(70))
    assert replay.base.raft_index == 40
    assert replay.stopped


@pytest.mark.parametrize("skew", [0, 30])
def test_a_snapshot_before_a_rollback_keeps_its_chunks_whatever_its_clock_says(skew: float) -> None:
    built = with_a_rollback(skew)
    built.sim.skip(60)
    assert built.expired(keep=1) == [1, 2, 3, 4, 5]


def test_a_snapshot_before_a_rollback_keeps_its_chunks_beside_a_later_one_with_a_lower_revision() -> None:
    built = with_a_rollback(0, writes=False)
    built.snapshot(125)
    built.sim.skip(60)
    assert built.expired(keep=2) == [1, 2, 3, 4, 5]


@pytest.mark.parametrize("offsets", [(50, 0), (0, -50)], ids=["too high", "too low"])
def test_a_snapshot_of_a_member_that_differs_costs_no_snapshot_its_chunks(offsets: tuple[int, int]) -> None:
    built = Built()
    built.ship(10, 110)
    built.snapshot(55, revision_offset=offsets[0])
    built.snapshot(85, revision_offset=offsets[1])
    built.sim.skip(60)
    assert built.expired(keep=2) == [1, 2, 3, 4, 5]


def test_chunks_before_a_rollback_expire_once_no_kept_snapshot_can_precede_them() -> None:
    built = with_a_rollback(0)
    built.snapshot(125)
    built.sim.skip(60)
    assert built.expired(keep=1) == list(range(1, 22))


# ---- shipping


@pytest.mark.parametrize(("damaged", "series"), [(3, 1), (MAX_SKIPPED + 2, 2)])
def test_a_shipper_repeats_a_few_damaged_chunks_and_starts_anew_after_many(
    begin: Begin, damaged: int, series: int
) -> None:
    sim = archived(begin, 0, 1)
    sim.run(20)
    for number in sorted(sim.archive.of(1))[-damaged:]:
        sim.archive.harm(1, number, "header")
    written = sim.current().committed
    sim.kill_agent(the_shipper(sim))
    sim.run(30)
    end = archive_end(SimChunks(sim), ONE)
    assert end is not None
    assert end.header is not None
    replay = a_replayer(sim).to_end(end.header)
    assert replay is not None
    sim.archive_promises.at_replay(replay)
    assert (replay.index > written.index, replay.stopped, len(series_of(sim))) == (True, "", series)


def test_shippers_that_all_begin_at_once_make_one_chain(begin: Begin) -> None:
    sim = archived(begin, 0, 5, interleave=0.9)
    for _ in range(5):
        for name in sim.live():
            sim.kill_agent(name, after=0)
        sim.run(3)
    sim.run(8)
    assert sim.archive.requests["write"] > len(sim.archive.of(1)), "no agent has lost a race"
    assert len(sim.archive_promises.shippers()) == len(series_of(sim)) == 1


def test_a_shipper_that_was_suspended_does_not_write_where_chunks_have_expired(begin: Begin) -> None:
    sim = archived(begin, 0)
    suspended = sim.agents[the_shipper(sim)]
    suspended.ships_at = sim.now + timedelta(seconds=30)
    sim.run(29)
    stored = sim.archive.of(1)
    newest = max(stored)
    SimChunks(sim).delete(ONE, range(1, newest))
    sim.run(5)
    assert min(stored) == newest


def test_the_chunks_of_a_long_snapshot_interval_expire_at_once() -> None:
    """Chunks expire only after a snapshot, so any that were left over would pile up."""
    count = 7 * 3600
    built = Built((False,) * count)
    built.ship(1, count, size=1)
    built.snapshot(count - 100)
    assert built.expired(keep=1) == list(range(1, count - 100))
