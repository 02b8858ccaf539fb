"""The log archive in a recovery: when it is replayed, by which agent, and what the next record is built on."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.decide.recovery.turns import TURN
from agent.model.aws.archived_objects import Archived
from agent.model.bucket.log_archive import ArchiveEnd, ChunkHeader, ListedChunk, UnreadEnd
from agent.model.bucket.snapshot import Manifest, Rescued
from agent.model.decision.actions import AlertOperator, CreateGeneration
from agent.model.decision.reasons import Blocker, Reason
from agent.model.decision.tasks import (
    FetchBase,
    FetchSource,
    ReplayArchive,
    RescueLog,
    TakeSnapshot,
    TaskEnded,
    TaskRunning,
)
from agent.model.etcd.members import LogEnd, LogPosition
from agent.model.ids import InstanceId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from tests.kit.examples.cluster import (
    MEMBERS,
    NOW,
    POSITION,
    THROTTLED,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_lost_three,
    a_snapshot,
    all_terminated,
    data_report,
    empty_report,
    for_each,
    fresh,
    manifest,
    next_record,
    rescue_of,
    seed,
    snapshot_name,
    task_ended,
)
from tests.kit.examples.decisions import assert_waits, next_of, task_of
from tests.kit.examples.kept_volumes import VOLUMES, files_of, parked_report, with_two_parked
from tests.kit.examples.log_archive import (
    LAST,
    SERIES,
    ending_with,
    header,
    lost_with_archive,
    replay_of,
)
from tests.kit.examples.memories import proven_loss
from tests.kit.examples.next_generation import STREAM, fetched
from tests.kit.examples.recovery import excluded

REPLAY = ReplayArchive(LAST, snapshot_name())
DAMAGED = Unknown(UnknownReason.FAILED, "entry 851 is not in the archive")
UNUSED_ARCHIVE = "cannot confirm that the log archive has no more than the source"

BASE_FETCHED = task_ended(FetchBase(manifest()))
SECOND = lost_with_archive(E).seeing(work=BASE_FETCHED)  # it is D's turn


def with_newest(example: Example, newest: Manifest) -> Example:
    return example.seeing(snapshots=(a_snapshot(), a_snapshot(newest.name)), manifest=newest)


def after(ended: TaskEnded, example: Example) -> Example:
    """This agent's replay has ended, and another task may have run since."""
    return replace(example, memory=example.seeing(work=ended).after_round().memory)


def test_the_archive_is_replayed_before_a_snapshot_is_fetched() -> None:
    assert task_of(lost_with_archive()) == REPLAY
    assert_waits(
        lost_with_archive().seeing(work=TaskRunning(REPLAY, NOW)),
        Blocker.RESCUE,
        "index 1200",
        "replaying the log archive",
    )


def test_the_replayed_snapshot_becomes_the_source() -> None:
    made = replay_of(LAST)
    example = with_newest(lost_with_archive(E), made)
    assert task_of(example) == FetchSource(made)
    created = next_of(example.seeing(disk=fetched(made)))
    assert created.seed == seed(made)
    assert created.cause.evidence["log_archive"] == {
        "chunk": 40,
        "term": 7,
        "index": 1200,
        "at": LAST.at.isoformat(),
        "replayed_until": LAST.at.isoformat(),
        "stopped": "",
    }


def test_the_record_says_whether_the_replayed_chunk_was_behind() -> None:
    made = replay_of(header(is_behind=True))
    example = with_newest(lost_with_archive(E), made)
    assert next_of(example.seeing(disk=fetched(made))).provenance.archive_was_behind is True


@for_each(
    behind_the_snapshot=lost_with_archive(last=header(850)),
    longer_in_an_older_term=lost_with_archive(last=header(term=6)),
    of_another_cluster=lost_with_archive(last=header(series=replace(SERIES, cluster_id=0xBAD))),  # type: ignore[arg-type]
    stopped_before_a_marked_rollback=lost_with_archive().seeing(
        snapshots=(a_snapshot(), a_snapshot(snapshot_name(990), bad=True, undone=True, age_seconds=60))
    ),
    stopped_long_before_the_snapshot=lost_with_archive(last=header(at=NOW - timedelta(minutes=5))),
)
def test_an_archive_that_adds_nothing_is_not_replayed(example: Example) -> None:
    assert task_of(example) == FetchSource(manifest())
    assert next_of(example.seeing(disk=fetched(manifest()))).cause.evidence["log_archive"]["stopped"] == ""


def test_one_clock_alone_does_not_make_the_archive_look_undone() -> None:
    slow_clock = header(at=NOW - timedelta(minutes=10))
    assert task_of(
        lost_with_archive().seeing(log_archive=ArchiveEnd(ListedChunk(40, 120), slow_clock))
    ) == ReplayArchive(slow_clock, snapshot_name())
    assert task_of(lost_with_archive().seeing(snapshots=(a_snapshot(age_seconds=1),))) == REPLAY, "a slow upload"


@pytest.mark.parametrize("unread", [THROTTLED, NOT_ASKED])
def test_an_unread_archive_is_not_taken_for_none(unread: Unknown) -> None:
    ready = all_terminated().seeing(disk=fetched(manifest()))
    assert_waits(ready.seeing(log_archive=unread), Blocker.UNKNOWN_FACT, "log archive")
    assert UNUSED_ARCHIVE in ready.seeing(log_archive=unread).checks_against(ready.action)


def test_no_record_passes_over_the_archive() -> None:
    from_snapshot = all_terminated().seeing(disk=fetched(manifest()))
    from_survivor = a_lost_three(A).seeing(work=task_ended(STREAM, manifest=rescue_of(data_report(A, B, C))))
    for ready in (from_snapshot, from_survivor):
        action = ready.action_as(CreateGeneration)
        assert ready.seeing(log_archive=ending_with(LAST)).checks_against(action) == (UNUSED_ARCHIVE,)
    assert from_survivor.seeing(log_archive=ending_with(header(1000))).checks_against(from_survivor.action) == ()


def test_the_archive_wins_over_an_uncommitted_branch_of_a_later_term() -> None:
    branch = LogPosition(8, 996, 990, ends=(LogEnd(7, 995), LogEnd(8, 996)))
    reported = fresh(data_report(A, B, C, position=branch), empty_report(D), empty_report(E))
    example = a_lost_three(D).seeing(reports=reported, log_archive=ending_with(LAST))
    assert_waits(example.seeing(work=BASE_FETCHED), Blocker.RESCUE, "the turn of i-a to replay it")


class TestWithASurvivor:
    """Its log ends at term 7, index 1000."""

    @pytest.mark.parametrize("last", [header(1001), header(900, term=8)], ids=["longer", "later term"])
    def test_the_archive_wins_by_rafts_rule(self, last: ChunkHeader) -> None:
        example = a_lost_three(A).seeing(log_archive=ending_with(last))
        assert task_of(example) == ReplayArchive(last, snapshot_name())
        assert task_of(with_newest(example, replay_of(last))) == FetchSource(replay_of(last))

    def test_the_survivor_wins_a_tie(self) -> None:
        assert task_of(a_lost_three(A).seeing(log_archive=ending_with(header(1000)))) == STREAM

    def test_a_replay_that_ended_early_loses(self) -> None:
        example = a_lost_three(A).seeing(log_archive=ending_with(LAST))
        assert isinstance(task_of(with_newest(example, replay_of(LAST, 950, "damaged"))), TakeSnapshot)

    def test_the_record_does_not_claim_a_replay_that_lost(self) -> None:
        rescued = task_ended(STREAM, manifest=rescue_of(data_report(A, B, C)))
        example = with_newest(a_lost_three(A), replay_of(LAST, 950, "damaged"))
        evidence = next_of(example.seeing(log_archive=ending_with(LAST), work=rescued)).cause.evidence["log_archive"]
        assert (evidence["stopped"], "replayed_until" in evidence) == ("damaged", False)


def test_an_agent_fetches_the_base_of_anothers_replay() -> None:
    assert task_of(lost_with_archive(E)) == FetchBase(manifest())
    of_an_older_base = task_ended(FetchBase(manifest(snapshot_name(700))))
    assert task_of(SECOND.seeing(work=of_an_older_base)) == FetchBase(manifest())


@for_each(
    it_was_tried=SECOND,
    it_is_under_way=SECOND.seeing(work=TaskRunning(FetchBase(manifest()), NOW)),
    a_snapshot_is_fetched=lost_with_archive(E).seeing(disk=fetched(manifest(sha256="0" * 64))),
    a_task_has_failed=lost_with_archive(E).remembering(failures=1),
    the_disk_has_data=a_lost_three(A).seeing(
        log_archive=ending_with(header(series=replace(SERIES, etcd_version="3.6.1"))),
        reports=fresh(data_report(A, B, C), empty_report(D), empty_report(E, etcd_version="3.6.1")),
    ),
    s3_has_archived_it=lost_with_archive(E).seeing(
        snapshots=(
            a_snapshot(snapshot_name(700, minutes_ago=60)),
            replace(a_snapshot(), archived=(Archived("acme", snapshot_name().data_key, "GLACIER"),)),
        )
    ),
)
def test_no_base_is_fetched(example: Example) -> None:
    assert_waits(example, Blocker.RESCUE, "the turn of")


def test_no_task_waits_for_the_base() -> None:
    fetching = SECOND.seeing(work=TaskRunning(FetchBase(manifest()), NOW))
    assert task_of(with_newest(fetching, replay_of(LAST))) == FetchSource(replay_of(LAST))
    assert task_of(fetching.remembering(proven_loss=proven_loss(NOW - 2 * TURN))) == REPLAY


class TestTurns:
    def test_the_next_agent_begins_if_no_snapshot_appears(self) -> None:
        assert_waits(SECOND, Blocker.RESCUE, f"the turn of {D}")
        late = SECOND.remembering(proven_loss=proven_loss(NOW - 2 * TURN))
        assert task_of(late) == REPLAY
        assert_waits(late.remembering(proven_loss=proven_loss(NOW - TURN / 2)), Blocker.RESCUE)
        assert_waits(late.remembering(proven_loss=None), Blocker.RESCUE)
        large = manifest(size_bytes=10**9)
        assert task_of(late.seeing(manifest=large)) == FetchBase(large)

    def test_a_turn_grows_with_the_log(self) -> None:
        long = lost_with_archive(E, header(1_000_000)).remembering(proven_loss=proven_loss(NOW - 10 * TURN))
        assert_waits(long.seeing(work=BASE_FETCHED), Blocker.RESCUE, f"the turn of {D}")
        assert isinstance(task_of(long.remembering(proven_loss=proven_loss(NOW - 12 * TURN))), ReplayArchive)

    def test_an_older_etcd_has_no_turn(self) -> None:
        newer = header(series=replace(SERIES, etcd_version="3.6.1"))
        reports = fresh(empty_report(D), empty_report(E, etcd_version="3.6.1"))
        older = lost_with_archive(D, newer).seeing(reports=reports, work=BASE_FETCHED)
        assert_waits(older, Blocker.RESCUE, f"the turn of {E}")
        assert task_of(lost_with_archive(E, newer).seeing(reports=reports, etcd_version="3.6.1")) == ReplayArchive(
            newer, snapshot_name()
        )

    def test_a_series_that_seems_too_new_for_every_instance_is_tried(self) -> None:
        """Release 0.2.0 named the shipper's version, which may be newer than the cluster's."""
        newer = header(series=replace(SERIES, etcd_version="3.6.1"))
        task = ReplayArchive(newer, snapshot_name())
        assert task_of(lost_with_archive(D, newer)) == task
        refused = task_ended(task, Unknown(UnknownReason.OURS, "it needs etcd 3.6"), seconds_ago=0)
        alert = failing_twice(lost_with_archive(D, newer), refused).action_as(AlertOperator)
        assert alert.reason is Reason.NEWER_SNAPSHOT


def failing_twice(example: Example, ended: TaskEnded) -> Example:
    earlier = replace(ended, at=ended.at - timedelta(seconds=5))
    return example.seeing(work=earlier).after_round().seeing(work=ended).after_round()


class TestFailures:
    def test_a_passing_failure_is_retried_and_never_skipped(self) -> None:
        failed = task_ended(REPLAY, THROTTLED, seconds_ago=0)
        assert_waits(lost_with_archive().seeing(work=failed).after_round(), Blocker.RESCUE, "slow down")
        assert task_of(lost_with_archive().seeing(work=task_ended(REPLAY, THROTTLED)).after_round()) == REPLAY
        full = replace(failed, trouble=Unknown(UnknownReason.OURS, "no space"))
        assert failing_twice(lost_with_archive(), full).action_as(AlertOperator).reason is Reason.RECOVERY_STUCK

    @pytest.mark.parametrize("earlier_failures", [0, 9])
    def test_a_killed_etcd_gets_a_retry_whatever_other_tasks_failed_before(self, earlier_failures: int) -> None:
        killed = task_ended(REPLAY, Unknown(UnknownReason.OURS, "etcd exited (-9)"), seconds_ago=0)
        before = lost_with_archive().remembering(failures=earlier_failures, failed_kinds=frozenset({"TakeSnapshot"}))
        assert_waits(before.seeing(work=killed).after_round(), Blocker.RESCUE, "etcd exited (-9)")

    @for_each(
        again_and_again=lost_with_archive()
        .seeing(work=task_ended(REPLAY, THROTTLED, seconds_ago=0))
        .remembering(failures=3),
        denied=lost_with_archive().seeing(log_archive=Unknown(UnknownReason.DENIED)),
    )
    def test_a_lasting_failure_names_the_way_out(self, example: Example) -> None:
        assert 'archive_interval = "0s"' in example.action_as(AlertOperator).hint

    def test_a_permanent_failure_leaves_the_snapshot_and_is_recorded(self) -> None:
        example = after(task_ended(REPLAY, DAMAGED, final=True), lost_with_archive())
        assert task_of(example) == FetchSource(manifest())
        created = next_of(example.seeing(disk=fetched(manifest())))
        assert created.cause.evidence["log_archive"]["stopped"] == DAMAGED.detail

    def test_a_replay_that_ended_early_is_used_and_recorded(self) -> None:
        made = replay_of(LAST, 950, "chunk 30 is damaged")
        created = next_of(with_newest(lost_with_archive(E), made).seeing(disk=fetched(made)))
        assert created.cause.evidence["log_archive"]["stopped"] == "chunk 30 is damaged"

    def test_a_doubt_about_the_replay_is_recorded(self) -> None:
        exact = replay_of(LAST, 1000)
        made = replace(exact, replayed=replace(exact.replayed, doubt="entry 9 is refused"))
        created = next_of(with_newest(lost_with_archive(E), made).seeing(disk=fetched(made)))
        assert created.provenance.replay_doubt == "entry 9 is refused"

    @pytest.mark.parametrize("was_rescued", [True, False])
    def test_a_stored_rescue_is_recorded_as_one(self, was_rescued: bool) -> None:
        made = replace(manifest(), rescued=Rescued(A, MEMBERS[A], POSITION) if was_rescued else None)
        example = with_newest(lost_with_archive(E), made).seeing(log_archive=None, disk=fetched(made))
        assert bool(next_of(example).provenance.from_a_rescue) == was_rescued

    def test_damage_at_the_end_is_recorded(self) -> None:
        example = lost_with_archive().seeing(
            log_archive=ArchiveEnd(ListedChunk(42, 120), header(850)), disk=fetched(manifest())
        )
        assert next_of(example).cause.evidence["passed_over"] == ["the log archive: the chunks after 40 are damaged"]
        assert "SKIPPED the log archive" in example.checked.because

    @for_each(
        damaged=lost_with_archive().seeing(log_archive=ArchiveEnd(ListedChunk(42, 120), None)),
        archived=lost_with_archive().seeing(
            log_archive=ArchiveEnd(ListedChunk(42, 120), header(850), has_archived=True)
        ),
    )
    def test_an_end_that_cannot_be_read_is_searched_for(self, example: Example) -> None:
        search, ready = ReplayArchive(UnreadEnd(1, 42), snapshot_name()), example.seeing(disk=fetched(manifest()))
        assert task_of(ready) == search
        searched = after(task_ended(search), ready)
        assert next_of(searched).cause.evidence["log_archive"]["stopped"] == "its newest chunks are damaged"
        assert ready.checks_against(searched.action) == (UNUSED_ARCHIVE,)

    def test_a_replay_is_repeated_if_the_snapshot_that_it_relied_on_is_bad(self) -> None:
        newer = snapshot_name(900)
        example = lost_with_archive().seeing(snapshots=(a_snapshot(), a_snapshot(newer, bad=True)))
        assert task_of(after(task_ended(ReplayArchive(LAST, newer)), example)) == REPLAY

    def test_the_record_has_the_reason_of_a_replay_that_another_snapshot_has_followed(self) -> None:
        rescued = rescue_of(data_report(A, B, C))
        short = replay_of(LAST, 950, "chunk 30 is damaged")
        listed = tuple(a_snapshot(each.name) for each in (short, rescued))
        example = a_lost_three(A).seeing(log_archive=ending_with(LAST), snapshots=listed, manifest=rescued)
        created = next_of(after(task_ended(REPLAY, manifest=short), example))
        assert created.cause.evidence["passed_over"] == ["the log archive: chunk 30 is damaged"]

    def test_the_record_says_that_an_archive_had_no_snapshot_to_follow(self) -> None:
        second = replace(next_record(manifest()), founders=lost_with_archive().observed.head.founders)
        example = lost_with_archive(last=header(generation=2)).seeing(
            head=second, disk=fetched(manifest()), earlier_records=()
        )
        lines = next_of(example).cause.evidence["passed_over"]
        assert lines == ["the log archive: generation 2 has no valid snapshot to replay it on"]

    def test_the_record_names_each_newer_snapshot_that_is_unusable(self) -> None:
        faults = [{"bad": True}, {"stored_bytes": None}, {"committed": False}, {"bad": True, "undone": True}]
        newer = [replace(a_snapshot(snapshot_name(900 - at)), **each) for at, each in enumerate(faults)]
        listed = (a_snapshot(snapshot_name(700), bad=True), a_snapshot(), *newer)
        lines = next_of(all_terminated().seeing(snapshots=listed, disk=fetched(manifest()))).cause.evidence[
            "passed_over"
        ]
        said = ["it is marked as bad", "its data is missing", "it has no manifest"]
        assert lines == [f"{each.name}: {why}" for each, why in zip(newer, said, strict=False)]

    def test_an_archived_snapshot_is_awaited_unless_an_older_one_can_be_replayed_on(self) -> None:
        archived = replace(a_snapshot(), archived=(Archived("acme", snapshot_name().data_key, "GLACIER"),))
        assert (
            lost_with_archive().seeing(snapshots=(archived,)).action_as(AlertOperator).reason
            is Reason.ARCHIVED_SNAPSHOT
        )
        assert task_of(lost_with_archive().seeing(snapshots=(a_snapshot(snapshot_name(700)), archived))) == REPLAY

    def test_a_replay_is_repeated_for_a_late_chunk_or_if_its_snapshot_is_bad(self) -> None:
        made, late = replay_of(LAST), header(1210, number=41)
        done = task_ended(REPLAY, manifest=made)
        assert task_of(after(done, with_newest(lost_with_archive(last=late), made))) == ReplayArchive(late, made.name)
        assert (
            task_of(after(done, lost_with_archive().seeing(snapshots=(a_snapshot(), a_snapshot(made.name, bad=True)))))
            == REPLAY
        )
        assert task_of(after(task_ended(REPLAY), lost_with_archive())) == FetchSource(manifest()), (
            "the snapshot had all entries"
        )


@pytest.mark.parametrize(("index", "named"), [(999, ["the raft log of i-a: crc mismatch"]), (1000, None)])
def test_a_damaged_raft_log_is_named_if_it_had_more_than_the_source(index: int, named: list[str] | None) -> None:
    source = manifest(raft_index=index)
    reports = fresh(data_report(A, B, C, trouble="crc mismatch"), empty_report(D), empty_report(E))
    example = a_lost_three(D).seeing(reports=reports, manifest=source, disk=fetched(source))
    assert next_of(example).cause.evidence.get("passed_over") == named


@pytest.mark.parametrize(("bad", "counted"), [(1, []), (12, []), (15, ["older unusable snapshots: 3 more"])])
def test_no_kind_of_unused_data_displaces_another(bad: int, counted: list[str]) -> None:
    names = [InstanceId(f"i-{each}") for each in range(10, 24)]
    newer = [a_snapshot(snapshot_name(900 - each), bad=True) for each in range(bad)]
    source = manifest(raft_index=999)
    example = a_lost_three(D).seeing(
        reports=fresh(data_report(A, B, C, trouble="crc mismatch"), empty_report(D), empty_report(E)),
        exclusions=tuple(map(excluded, names)),
        snapshots=(a_snapshot(), *newer),
        manifest=source,
        disk=fetched(source),
    )
    assert next_of(example).cause.evidence["passed_over"] == [
        "the raft log of i-a: crc mismatch",
        *(f"{each.name}: it is marked as bad" for each in newer[:12]),
        *counted,
        *(f"any data of {each}: an operator excluded it" for each in names[:12]),
        "exclusions: 2 more",
    ]


def test_unreadable_chunks_matter_only_without_a_majority_of_the_raft_logs() -> None:
    unread = ArchiveEnd(ListedChunk(42, 120), None, has_archived=True)
    assert isinstance(task_of(a_lost_three(A).seeing(log_archive=unread)), ReplayArchive)
    longest = parked_report(B, D, position=replace(POSITION, last_index=1001))
    reports = data_report(A, B, C, volume=VOLUMES[A]), longest, parked_report(C, E)
    example = with_two_parked(*reports).seeing(
        log_archive=unread, survey=replace(files_of(B, A, C), position=longest.position)
    )
    rescue = task_of(example)
    assert isinstance(rescue, RescueLog)
    made = rescue_of(longest)
    assert "passed_over" not in next_of(example.seeing(work=task_ended(rescue, manifest=made))).cause.evidence
