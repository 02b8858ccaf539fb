"""Backups that leave the bucket although retention keeps them."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.aws.fleet import InstanceState
from agent.model.bucket.snapshot import ListedSnapshot
from agent.model.hold import Hold
from agent.model.known import Unknown, UnknownReason
from agent.summary.evidence import Target
from agent.summary.problems.vanished.chunks import ChunkId, must_exist, needed_chunks, time_before_failed_test
from agent.summary.problems.vanished.retention import retention_in_fleet
from agent.summary.problems.vanished.snapshots import DELETION_TAKES, Listing, lost_snapshots, time_before_loss
from agent.summary.values import AgentState, Health, Vanished
from agent.summary.views import LEAST_POSSIBLE, AgentAnswer
from agent.telemetry.metrics import Metrics
from agent.telemetry.reporter import Reporter
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B, C
from tests.summary.scene import Scene

POLICY = ex.a_healthy_three(A).policy
OLD, MIDDLE, NEW = (ex.a_snapshot(ex.snapshot_name(800 - each, minutes_ago=each)) for each in (14, 9, 4))
ALL = (OLD, MIDDLE, NEW)


def aged(seconds: float, *listed: ListedSnapshot) -> tuple[ListedSnapshot, ...]:
    return tuple(replace(each, age_seconds=each.age_seconds + seconds) for each in listed)


def lost(*listed: ListedSnapshot, seconds: float = 300, keep_newest: int = 24) -> list[ListedSnapshot]:
    """Compare a listing of ALL with this later one."""
    then = NOW + timedelta(seconds=seconds)
    listings = Listing(ALL, NOW, NOW, NOW, 1), Listing(aged(seconds, *listed), then, then, then, 1)
    names = lost_snapshots(*listings, replace(POLICY, keep_newest=keep_newest))
    return [each for each in ALL if each.name in names]


@pytest.mark.parametrize(
    "changes",
    [{"committed": False}, {"stored_bytes": None}, {"stored_bytes": 7}, {"age_seconds": -100}, {"bad": True}],
    ids=["no manifest", "no data", "another size", "written again", "marked"],
)
def test_a_snapshot_is_lost_however_it_is_hidden(changes: dict[str, object]) -> None:
    assert lost(*ALL) == []
    assert lost(OLD, replace(MIDDLE, **changes), NEW) == [MIDDLE]


def test_only_what_retention_keeps_is_lost() -> None:
    assert lost() == list(ALL)
    assert lost(NEW, keep_newest=2) == [MIDDLE]


def test_a_snapshot_may_have_expired_for_one_that_is_bad_by_now() -> None:
    newer = ex.a_snapshot(ex.snapshot_name(900, minutes_ago=1), bad=True)
    assert lost(MIDDLE, NEW, keep_newest=3) == [OLD]
    assert lost(MIDDLE, NEW, newer, keep_newest=3) == []


def test_a_rollback_marks_snapshots_but_never_all() -> None:
    undone = [replace(each, bad=True, undone=True) for each in ALL]
    assert lost(OLD, *undone[1:]) == []
    assert lost(*undone) == list(ALL)


def test_listings_that_are_a_day_apart_are_not_compared() -> None:
    assert lost(NEW, seconds=86_399) == [OLD, MIDDLE]
    assert lost(NEW, seconds=86_400) == []


def test_a_chunk_counts_only_while_replays_start_from_a_snapshot_before_it() -> None:
    first_chunks = {MIDDLE.name: ChunkId(1, 10), NEW.name: ChunkId(1, 20)}

    def missed(keep_newest: int, *listed: ListedSnapshot) -> list[int]:
        policy = replace(POLICY, keep_newest=keep_newest, keep_hourly=0)
        needed = needed_chunks(first_chunks, listed, policy)
        return [each for each in (9, 10, 19, 20) if must_exist(ChunkId(1, each), needed)]

    assert missed(2, *ALL) == [10, 19, 20]
    assert missed(1, *ALL) == missed(2, OLD, replace(MIDDLE, bad=True), NEW) == [20]


@pytest.mark.parametrize(
    ("archive_seconds", "age_seconds", "seconds"), [(1, 3600, -300), (1, 60, -58), (1, 0, 1), (0, 3600, 1)]
)
def test_the_time_precedes_a_deletion_of_the_chunks_and_follows_the_snapshot(
    archive_seconds: int, age_seconds: int, seconds: int
) -> None:
    before = Listing((replace(OLD, age_seconds=age_seconds),), NOW, NOW, NOW, 1)
    policy = replace(POLICY, archive_interval=timedelta(seconds=archive_seconds))
    assert time_before_loss(before, OLD.name, policy) == NOW + timedelta(seconds=seconds)


@pytest.mark.parametrize(("shipped_seconds", "seconds"), [(200, 200), (-10, -10), (-7 * 86_400, -300)])
def test_the_shippers_last_check_gives_the_time_unless_it_was_long_ago(shipped_seconds: int, seconds: int) -> None:
    shipped_at = NOW + timedelta(seconds=shipped_seconds)
    assert time_before_failed_test(NOW, shipped_at) == NOW + timedelta(seconds=seconds)


# ---- in the summary


def lists(scene: Scene, *listed: ListedSnapshot) -> Vanished | None:
    """Let B list these a minute later, and return its finding."""
    scene.passes(60)
    scene.quiet_round(B, snapshots=aged((scene.now - NOW).total_seconds(), *listed))
    return scene.summary(watched=False).backups.vanished


def restarts(scene: Scene, name: str, **settings: int) -> None:
    del scene.agents[name]
    scene.plays(ex.a_healthy_three(name).with_policy(**settings))


@pytest.fixture
def whole() -> Scene:
    scene = Scene(first_rounds=False)
    for each in (A, B, C):
        scene.plays(ex.a_healthy_three(each).seeing(hold=None))
    assert lists(scene, *ALL) is None
    return scene


def test_status_names_a_time_at_which_they_were_whole(whole: Scene) -> None:
    lists(whole, *ALL)
    before = whole.now - DELETION_TAKES
    whole.quiet_round(B, snapshots=Unknown(UnknownReason.TIMEOUT))
    assert whole.summary(watched=False).problems == ()
    lists(whole, MIDDLE, NEW)
    lists(whole, NEW)
    s = whole.summary(watched=False)
    assert (s.health, s.problems[0].entry) == (Health.HEALTHY, "EtcdBackupsVanished")
    assert s.verdict.endswith(f"were deleted, overwritten or marked as bad: one is {OLD.name}.")
    assert s.advice[0].command == ("etcd-asg-agent", "snapshot", "list", "--as-of", f"{before:%FT%TZ}")


def test_it_hides_no_hold(whole: Scene) -> None:
    lists(whole, MIDDLE, NEW)
    whole.quiet_round(B, hold=Hold("ann", "a test", whole.now))
    s = whole.summary(watched=False)
    assert [each.entry == "EtcdBackupsVanished" for each in s.problems] == [False, True]


@pytest.mark.parametrize("stray", [{"generation": 2}, {"minutes_ago": -60}], ids=str)
def test_a_snapshot_that_cannot_be_this_clusters_may_be_removed(whole: Scene, stray: dict[str, int]) -> None:
    lists(whole, *ALL, ex.a_snapshot(ex.snapshot_name(900, **stray), age_seconds=0))
    assert lists(whole, *ALL) is None


def test_snapshots_count_that_are_deleted_after_the_records(whole: Scene) -> None:
    whole.quiet_round(B, head=None, snapshots=aged(60, *ALL))
    assert lists(whole) is not None


def test_it_outlasts_a_restart_and_ends_a_day_after_the_last_finding(whole: Scene) -> None:
    lists(whole, MIDDLE, NEW)
    found = lists(whole, NEW)
    assert whole.summary(C).backups.vanished == found
    restarts(whole, B)
    whole.passes(86_399)
    assert whole.summary(B).backups.vanished == found
    whole.passes(1)
    assert [whole.summary(each).backups.vanished for each in (B, C)] == [None, None]


def test_it_is_logged_once_and_has_a_gauge(whole: Scene, caplog: pytest.LogCaptureFixture) -> None:
    metrics = Metrics(version="1", rules=[], blockers=[])
    reporter = Reporter(POLICY, metrics)
    reporter.report_summary(whole.summary())
    assert b"\netcd_asg_agent_backups_vanished 0.0\n" in metrics.exposition()[0]
    lists(whole, MIDDLE, NEW)
    for summary in (whole.summary(), None, whole.summary()):
        reporter.report_summary(summary)
    assert b"\netcd_asg_agent_backups_vanished 1.0\n" in metrics.exposition()[0]
    assert caplog.messages == ["backups have vanished"]


def gauge(scene: Scene, name: str = B) -> str:
    metrics = Metrics(version="1", rules=[], blockers=[])
    Reporter(POLICY, metrics).report_summary(scene.summary(name, watched=False))
    return metrics.exposition()[0].decode().partition("\netcd_asg_agent_backups_vanished ")[2].split()[0]


def test_the_gauge_is_unknown_while_the_bucket_is_not_listed_unless_a_loss_is_known(whole: Scene) -> None:
    whole.quiet_round(B)
    assert (gauge(whole), gauge(whole, C)) == ("0.0", "NaN")
    whole.quiet_round(B, snapshots=ex.TIMEOUT)
    whole.quiet_round(B)
    assert gauge(whole) == "NaN"
    lists(whole, *ALL)
    assert gauge(whole) == "0.0"
    lists(whole, MIDDLE, NEW)
    whole.quiet_round(B, snapshots=ex.TIMEOUT)
    assert (gauge(whole), gauge(whole, C)) == ("1.0", "1.0")


def test_the_least_retention_counts_until_the_bucket_was_listed_without_it(whole: Scene) -> None:
    restarts(whole, C, keep_newest=2)
    assert lists(whole, *ALL) is None
    restarts(whole, C)
    assert lists(whole, *ALL) is None  # the round may have listed before C's last deletion
    assert lists(whole, MIDDLE, NEW) is None
    assert lists(whole, NEW) is not None


@pytest.mark.parametrize("state", [AgentState.OLDER, AgentState.STARTING, AgentState.UNKNOWN])
def test_an_agent_that_does_not_tell_may_keep_only_the_newest(whole: Scene, state: AgentState) -> None:
    whole.states[C] = state
    assert lists(whole, NEW) is None
    assert lists(whole).example == str(NEW.name)


def test_an_agent_that_does_not_run_expires_nothing(whole: Scene) -> None:
    whole.states[A] = AgentState.DOWN
    whole.loses(C, InstanceState.STOPPED)
    whole.quiet_round(B, fleet=whole.listing)
    assert lists(whole, MIDDLE, NEW) is not None


def test_the_retention_is_unknown_without_members(whole: Scene) -> None:
    view = whole.agents[A].view()
    member = Target(A, None, whole.agents[A]._roster.members[0], None)
    told = AgentAnswer(AgentState.RUNNING, view)
    assert retention_in_fleet([member], {A: told}) == view.retention
    assert retention_in_fleet([], {A: told}) == LEAST_POSSIBLE
