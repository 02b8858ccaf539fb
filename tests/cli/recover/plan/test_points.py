"""Manual recovery and the log archive: plans for a point in time, gaps, and what the other plans say of the archive."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.cli.past.points import end_beyond, gap_warnings, newest_before, oldest_after, oldest_hint, unusable_snapshots
from agent.cli.recover.plan.choice import plan_recovery
from agent.cli.recover.plan.forecast import describe_outlook
from agent.cli.recover.plan.locks import Keep
from agent.cli.recover.plan.report import AgentCondition, Obstacle, RecoveryReport
from agent.cli.recover.plan.result import RecoveryPlan, Refusal
from agent.cli.recover.plan.source import Source
from agent.cli.recover.plan.stop import with_stop
from agent.model.bucket.log_archive import ArchiveEnd, AtRevision, AtTime, ChunkHeader, ListedChunk, UnreadEnd
from agent.model.bucket.snapshot import Manifest, Replayed, SnapshotName
from agent.model.etcd.members import LogEnd
from agent.model.ids import GenerationNumber, InstanceId
from agent.model.known import Unknown
from tests.cli.recover.plan.outcomes import checked, text_of
from tests.kit.examples import cluster
from tests.kit.examples.cluster import NOW, SILENT, TIMEOUT, A, B, C, a_snapshot, snapshot_name
from tests.kit.examples.points import LAST, OF_THE_POINT, POINT, SERIES, living, seeing_too, with_archive
from tests.kit.examples.recovery import recovery_report_of

LOST = with_archive(recovery_report_of(cluster.all_terminated()))
AT = Source.of_point(POINT)


def planned(report: RecoveryReport, source: Source = AT) -> RecoveryPlan:
    plan = plan_recovery(report, source, (), None)
    assert isinstance(plan, RecoveryPlan), plan
    return with_stop(plan, report, None, Keep())


def said(report: RecoveryReport, source: Source = AT) -> str:
    plan = checked(report, source)
    return plan.why if isinstance(plan, Refusal) else text_of(with_stop(plan, report, None, Keep()))


# ---- a point in time -------------------------------------------------------------------------------------------------


def test_a_living_cluster_is_stopped_first() -> None:
    plan = planned(living())
    assert (plan.generation, plan.stops, plan.bump_revision) == (2, living().observed.membership, 900 - 820 + 10**9)
    assert plan.risk
    text = said(living(), Source.of_point(replace(POINT, keys=(5, 7), warnings=("a gap",))))
    for part in (
        "COMES BACK: the data of revision 820 of generation 1, which was archived by 2026-01-01 11:57:00 UTC\n",
        "LOST: every later write: at least 80 revisions (up to revision 900), written in the 3 min or more until now",
        "WRITES STOP once you confirm",
        "TO UNDO: run the `recover --at` command that this one prints at its end",
        "the cluster had 5 keys then, and has 7 now",
        "`hold off` lets it serve again",
        "a gap",
    ):
        assert part in text


def test_a_state_from_before_a_rollback_is_neither_named_nor_compared_by_its_revision() -> None:
    abandoned = Source.of_point(replace(POINT, asked="noon", asked_time=NOW, revision=950, is_before_rollback=True))
    assert "LOST: every later write, including all since the rollback" in said(living(), abandoned)
    assert "`snapshot take --at 2026-01-01T11:57:00" in said(seeing_too(living(), log_archive=None), abandoned)


def test_a_time_is_shown_beside_the_state_that_it_selects() -> None:
    at_noon = said(living(), Source.of_point(replace(POINT, asked="noon", asked_time=NOW)))
    assert (
        "as of 2026-01-01 11:57:00 UTC (revision 820 of generation 1), the last state that was archived by noon"
        in at_noon
    )
    assert "written in the 3 min until now" in at_noon


FOLLOWS = AgentCondition()
BLIND = replace(FOLLOWS, obstacle=Obstacle("the agent cannot read the bucket", "see `status`"))


def test_a_cluster_with_working_agents_gets_no_warning() -> None:
    assert planned(replace(living(), agents=dict.fromkeys((A, B, C), FOLLOWS))).warnings == ()


@pytest.mark.parametrize("agent", [BLIND, TIMEOUT], ids=["without the bucket", "not asked"])
def test_an_agent_that_may_leave_the_leader_its_quorum_is_named(agent: AgentCondition | Unknown) -> None:
    text = said(replace(living(), agents={A: FOLLOWS, B: FOLLOWS, C: agent}))
    assert f"the agents of {C} are not known to stop their members" in text


def test_a_single_voter_takes_deletes_unless_it_has_a_corrupt_alarm() -> None:
    alone = replace(seeing_too(living(), membership=cluster.membership(cluster.voter(A))), agents={A: FOLLOWS})
    assert "a single voter refuses puts" in said(alone)
    assert "changes to users and roles until it is replaced" in said(alone)
    corrupt = replace(cluster.status(A), errors=("memberID:1 alarm:CORRUPT",))
    assert "takes deletes" not in "".join(planned(replace(alone, answers={A: corrupt})).warnings)


@pytest.mark.parametrize(
    "changes",
    [
        {"membership": SILENT},
        {"formed": None},
        {"formed": replace(cluster.formed(A), cluster_id=cluster.OTHER_CLUSTER)},
    ],
)
def test_only_a_quorum_of_the_newest_generation_can_be_stopped(changes: dict[str, Any]) -> None:
    report = seeing_too(living(), **changes)
    assert (planned(report).stops, bool(planned(report).risk)) == (None, True)
    assert "writes cannot be stopped from here" in said(report)


def test_a_lost_cluster_is_undone_up_to_the_end_of_its_archive() -> None:
    assert (planned(LOST).stops, planned(LOST).risk, planned(LOST).warnings) == (None, "", ())
    assert "70 revisions (up to revision 890), written in the 2 min or more until the log archive ends" in said(LOST)
    assert "LOST: every later write; none is known so far\n" in said(seeing_too(LOST, log_archive=None))


def test_a_living_cluster_whose_last_writes_cannot_be_archived_is_refused() -> None:
    off = replace(living(), policy=replace(living().policy, archive_interval=timedelta(0)))
    for report in (off, with_archive(living(), None), seeing_too(living(), log_archive=TIMEOUT)):
        assert "would be lost for good" in said(report)
    planned(replace(LOST, policy=off.policy))


def test_a_point_that_needs_a_newer_etcd_than_an_instances_is_refused() -> None:
    newer = Source.of_point(replace(POINT, etcd_version="3.6.0"))
    for report in (living(), LOST, replace(LOST, filed=())):
        assert "etcd 3.5.30 is installed, and the source needs 3.6.0" in checked(report, newer).why


def running(version: str, *instances: InstanceId) -> RecoveryReport:
    changed = {each: replace(cluster.status(each), version=version) for each in instances}
    return replace(living(), answers={**living().answers, **changed})


@pytest.mark.parametrize(
    "stored", [OF_THE_POINT, cluster.manifest()], ids=["a point", "a snapshot from before a downgrade"]
)
def test_a_snapshot_that_no_quorum_can_read_replaces_no_living_cluster(stored: Manifest) -> None:
    def saying(report: RecoveryReport) -> str:
        listing = replace(report, listed=(*report.listed, cluster.a_snapshot(stored.name)))
        return said(listing, Source.of_snapshot(replace(stored, etcd_version="3.6.0")))

    warning = f"{C}, etcd 3.5.30 is installed, and the source needs 3.6.0 or later"
    for report in (living(), running("3.6.0", A), replace(living(), answers={})):
        assert saying(report).startswith("refusing to replace the cluster")
        assert warning in saying(report)
    assert f"\non {warning}" in saying(running("3.6.0", A, B))
    assert "the source needs" not in saying(running("3.6.0", A, B, C))
    assert saying(LOST).startswith("no cluster would start")
    assert "needs 3.6.0 or later" in saying(LOST)


@pytest.mark.parametrize("source", [AT, Source.of_snapshot(cluster.manifest()), Source.of_unread_file("s3://b/k")])
def test_revisions_are_raised_only_if_every_initial_member_can(source: Source) -> None:
    assert planned(living(), source).bump_revision
    assert not planned(running("3.5.9", C), source).bump_revision


def test_a_living_cluster_whose_archive_continues_no_snapshot_is_refused() -> None:
    after_a_gap = replace(LAST, series=replace(SERIES, first_index=cluster.manifest().raft_index + 1))
    for report in (with_archive(living(), after_a_gap), seeing_too(living(), manifest=TIMEOUT)):
        assert "does not continue the newest snapshot: run `snapshot take`" in said(report)
    planned(with_archive(LOST, after_a_gap))


def test_a_point_belongs_to_its_own_generation() -> None:
    """Its snapshot is stored under generation 0."""
    head = replace(cluster.record(A, B, C, generation=3), seed=cluster.seed(cluster.manifest(), bump=2 * 10**9))
    report = seeing_too(living(), head=head, earlier_records=(cluster.record(A, B, C, generation=2),))
    report = replace(report, head=head, listed=(*living().listed, cluster.a_snapshot(OF_THE_POINT.name)))
    for source in (AT, replace(AT, stored=OF_THE_POINT), Source.of_snapshot(OF_THE_POINT)):
        assert planned(report, source).bump_revision == 800 - 820 + 3 * 10**9
    assert "every later write of generation 1, and all of the generations up to 3" in said(report)
    assert "a replay of the log archive, as of 2026-01-01 11:57:00 UTC" in said(
        report, Source.of_snapshot(OF_THE_POINT)
    )
    assert (
        planned(replace(report, answers={}), Source.of_point(replace(POINT, etcd_version="3.5.9"))).bump_revision == 0
    )
    stored = replace(living(), listed=report.listed)
    assert "not in the history" not in said(stored, Source.of_snapshot(OF_THE_POINT))
    assert "not in the bucket any more" in said(living(), replace(AT, stored=OF_THE_POINT))


# ---- gaps ------------------------------------------------------------------------------------------------------------

USED = replace(LAST, at=NOW - timedelta(minutes=10))
SOON, LATE = (replace(LAST, number=51, at=NOW + timedelta(seconds=each)) for each in (1, 600))
ANEW = replace(SOON, series=replace(SERIES, first_chunk=51))
BETWEEN = cluster.snapshot_name(895, minutes_ago=4)


def gaps(following: ChunkHeader | None, revision: int = 895, minutes_ago: float = 4, *, damaged: bool = False) -> str:
    listed = [cluster.a_snapshot(cluster.snapshot_name(revision, minutes_ago=minutes_ago))]
    return "\n".join(gap_warnings(AtTime(NOW), USED, 890, following, listed, damaged=damaged))


def test_a_pause_alone_is_no_gap() -> None:
    assert [gaps(LATE, revision=890), gaps(None, revision=890), gaps(LATE, minutes_ago=-1), gaps(SOON)] == [""] * 4


def test_a_new_series_or_a_damaged_chunk_after_the_point_may_hide_writes() -> None:
    assert "has a gap until 2026-01-01 12:00:01 UTC" in gaps(ANEW, revision=890)
    assert "damaged" in gaps(None, revision=890, damaged=True)


@pytest.mark.parametrize("following", [None, LATE, ANEW])
def test_a_snapshot_in_the_gap_is_offered(following: ChunkHeader | None) -> None:
    assert f"`--from {BETWEEN}` is nearer" in gaps(following)


def test_the_time_of_a_chunk_names_its_end_even_before_a_gap() -> None:
    assert gap_warnings(AtTime(USED.at), USED, 890, ANEW, ()) == ()
    assert replace(POINT, is_before_rollback=True).selector == f"{POINT.at:%FT%T.%fZ}"


@pytest.mark.parametrize(("chunk_age", "may_lack"), [(50, True), (110, True), (200, False)])
@pytest.mark.parametrize("readable", [None, replace(LAST, end=cluster.manifest().end)])
def test_only_a_clearly_later_snapshot_has_the_entries_of_an_unreadable_chunk(
    readable: ChunkHeader | None, chunk_age: int, *, may_lack: bool
) -> None:
    newest = cluster.manifest()
    listed = [replace(a_snapshot(newest.name), age_seconds=100)]
    archive = ArchiveEnd(ListedChunk(LAST.number + 1, chunk_age), readable)
    unread = UnreadEnd(LAST.generation, LAST.number + 1)
    assert end_beyond(newest, LAST.generation, archive, listed) == (unread if may_lack else None)
    assert end_beyond(None, LAST.generation, archive, listed) == unread


@pytest.mark.parametrize(("stopped", "end"), [("", None), ("a chunk is missing", LAST)])
def test_the_archive_goes_on_after_a_stored_replay_that_ended_early(stopped: str, end: ChunkHeader | None) -> None:
    newest = cluster.manifest(replayed=Replayed(snapshot_name(), LAST.number, NOW, stopped))
    assert end_beyond(newest, LAST.generation, ArchiveEnd(ListedChunk(LAST.number, 0), LAST), ()) == end


@pytest.mark.parametrize(
    ("state", "counts"),
    [
        ({"bad": True}, True),
        ({"stored_bytes": None}, True),
        ({}, False),
        ({"committed": False}, False),
        ({"bad": True, "undone": True}, False),
    ],
)
def test_a_later_snapshot_that_was_lost_shows_missing_writes(state: dict[str, Any], *, counts: bool) -> None:
    listed = [replace(a_snapshot(BETWEEN), **state)]
    assert bool(unusable_snapshots(listed, BETWEEN.generation, 890, USED.at, NOW)) == counts
    assert not unusable_snapshots(listed, BETWEEN.generation, BETWEEN.revision, USED.at, NOW)


# ---- the other plans -------------------------------------------------------------------------------------------------


def replays(report: RecoveryReport) -> bool:
    return "the agents replay the log archive" in describe_outlook(report)[0]


def test_the_outlook_names_the_archive_only_if_the_agents_would_replay_it() -> None:
    assert "replay the log archive to 2026-01-01 11:59:40 UTC (at least revision 890)" in describe_outlook(LOST)[0]
    survivor = recovery_report_of(cluster.a_lost_three(A))
    assert replays(with_archive(survivor, replace(LAST, end=LogEnd(7, 1001))))
    assert not replays(with_archive(survivor))
    assert not replays(replace(LOST, policy=replace(LOST.policy, archive_interval=timedelta(0))))
    assert not replays(seeing_too(LOST, manifest=cluster.manifest(raft_index=1000)))
    assert not replays(seeing_too(LOST, manifest=cluster.manifest(replayed=Replayed(POINT.base, 50, NOW, "damaged"))))


def test_an_unreadable_archive_is_not_taken_for_none() -> None:
    report = seeing_too(LOST, log_archive=TIMEOUT)
    assert "the log archive may have later writes" in describe_outlook(report)[-1]
    assert "the log archive may have later writes" in said(report, Source.of_snapshot(cluster.manifest()))


def test_a_snapshot_that_the_archive_extends_comes_with_the_way_to_keep_more() -> None:
    assert "`recover --at 2026-01-01T11:59:40.000000Z` would keep it" in said(
        LOST, Source.of_snapshot(cluster.manifest())
    )
    assert "the log archive has more" not in said(LOST, Source.of_snapshot(cluster.manifest(raft_index=1000)))


def test_the_snapshots_around_a_point_are_of_the_clusters_own_past() -> None:
    imported, first, undone, second, third = names = [
        SnapshotName(GenerationNumber(generation), revision, cluster.NOW + timedelta(minutes=minute))
        for generation, revision, minute in ((0, 15, 9), (1, 10, 1), (1, 30, 2), (2, 20, 4), (2, 40, 5))
    ]
    listed = [replace(cluster.a_snapshot(), name=each) for each in names]
    assert newest_before(AtTime(imported.taken_at), listed) == third
    assert newest_before(AtTime(imported.taken_at), listed, first.generation) == undone
    assert [newest_before(AtRevision(each), listed) for each in (9, 15, 30)] == [None, first, second]
    assert oldest_after(AtRevision(30), second, listed) == third
    assert oldest_after(AtRevision(9), None, listed) == second
    assert oldest_after(AtRevision(41), third, listed) is None


def test_an_import_is_not_offered_as_the_oldest_snapshot() -> None:
    imported, old = a_snapshot(snapshot_name(generation=0)), a_snapshot(snapshot_name(700, minutes_ago=60))
    assert oldest_hint([imported]) == "the cluster has no snapshot"
    assert oldest_hint([a_snapshot(), imported, old]).startswith(f"the oldest snapshot is {old.name}")
