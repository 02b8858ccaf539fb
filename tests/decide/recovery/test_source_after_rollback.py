"""All disks were rolled back to an older copy: how snapshots are then ordered, and compared with logs."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.cli.recover.plan.choice import plan_recovery
from agent.cli.recover.plan.result import RecoveryPlan
from agent.cli.recover.plan.source import Source
from agent.decide.recovery.exclusions import excluded_ids, known_log_end
from agent.loop.facts import Reads, facts_to_read
from agent.model.bucket.generation import FIRST_GENERATION, FiledReport
from agent.model.bucket.retention import expired
from agent.model.bucket.rollback import above_revision
from agent.model.bucket.snapshot import IMPORTED_GENERATION, Manifest, SnapshotName
from agent.model.decision.actions import BeginTask, CreateGeneration
from agent.model.decision.tasks import TakeSnapshot
from agent.model.host.disk import Data, Disk
from agent.model.ids import InstanceId
from agent.model.policy import Policy
from tests.kit.examples.cluster import (
    LONG_AGO,
    NOW,
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_healthy_three,
    a_snapshot,
    all_terminated,
    data_report,
    fleet,
    instance,
    manifest,
    record,
    snapshot_name,
)
from tests.kit.examples.recovery import excluded, recovery_report_of

HEAD, TAKES = record(A, B, C), BeginTask(TakeSnapshot(FIRST_GENERATION))
UNDONE = a_snapshot(snapshot_name(2800, minutes_ago=5), bad=True, undone=True)


def with_the_newest(example: Example, newest: Manifest) -> Example:
    facts = {"snapshots": (a_snapshot(newest.name),), "manifest": newest}
    return example.seeing(**facts).remembering(**facts, snapshots_read_at=NOW, behind_since=LONG_AGO)


def restoring() -> Example:
    verified = Disk(None, Data.ABSENT, frozenset({manifest().sha256}))
    return all_terminated().seeing(snapshots=(a_snapshot(), UNDONE), disk=verified)


@pytest.mark.parametrize("ahead", [manifest(snapshot_name(901)), manifest(raft_index=1001), manifest(raft_term=8)])
def test_a_leader_behind_the_newest_snapshot_takes_one_at_once(ahead: Manifest) -> None:
    leader = with_the_newest(a_healthy_three(A), ahead)
    assert leader.action == TAKES
    assert Reads.SNAPSHOTS in facts_to_read(*leader.values)
    follower = with_the_newest(a_healthy_three(B), ahead)
    assert follower.remembering(serving_since=NOW).action != TAKES, "the leader's agent goes first"
    assert follower.remembering(failures=3).action != TAKES
    assert (follower.action == TAKES) is (ahead.name.revision == 901)


def test_a_follower_behind_the_newest_snapshot_takes_one_at_its_turn() -> None:
    ahead = manifest(snapshot_name(2800, minutes_ago=20), raft_index=2850)
    assert with_the_newest(a_healthy_three(B), ahead).action == TAKES


@pytest.mark.parametrize(("name", "minutes_ago"), [(A, 0), (B, 20), (C, 20)])
@pytest.mark.parametrize("marked", [False, True])
def test_a_snapshot_stays_due_until_the_undone_ones_are_marked(
    name: InstanceId, minutes_ago: int, marked: bool
) -> None:
    living = manifest(snapshot_name(900, minutes_ago=minutes_ago), raft_index=1000)
    undone = manifest(snapshot_name(2800, minutes_ago=60))
    listed = (a_snapshot(living.name), a_snapshot(undone.name, bad=marked, undone=marked))
    example = with_the_newest(a_healthy_three(name), living if marked else undone).seeing(snapshots=listed)
    example = example.after_round()
    assert (example.action == TAKES) is not marked
    assert (example.remembering(failures=3).action == TAKES) is (not marked and minutes_ago > 0)
    later = example.seeing(now=NOW + timedelta(seconds=15))
    assert (Reads.SNAPSHOTS in facts_to_read(*later.values)) is not marked


def test_only_a_higher_revision_of_the_same_generation_is_undone() -> None:
    names = [snapshot_name(*each) for each in ((900, 1), (901, 1), (999, 2), (999, 0, 60), (1, 0))]
    listed = [a_snapshot(each) for each in names]
    assert above_revision([*listed, UNDONE], FIRST_GENERATION, 900) == [names[1]]
    assert above_revision(listed, IMPORTED_GENERATION, 1) == []


def test_revisions_are_raised_beyond_the_undone_ones() -> None:
    example = restoring()
    assert isinstance(example.action, CreateGeneration)
    assert example.action.record.seed is not None
    manual = plan_recovery(
        recovery_report_of(example, listed=example.observed.snapshots),
        Source.of_snapshot(manifest()),
        (),
        tool_bumps=True,
    )
    assert isinstance(manual, RecoveryPlan)
    assert example.action.record.seed.bump_revision == manual.bump_revision == 10**9 + 2000


def test_an_operator_may_return_to_the_undone_state() -> None:
    source = replace(Source.of_snapshot(manifest(UNDONE.name)), marked_bad=True)
    found = plan_recovery(recovery_report_of(restoring(), listed=(UNDONE,)), source, (), tool_bumps=True)
    assert isinstance(found, RecoveryPlan)
    assert "was undone" in found.warnings[-1]


@pytest.mark.parametrize(("minutes_ago", "holds"), [(6, False), (1, True)])
def test_a_rollback_ends_earlier_exclusions(minutes_ago: int, holds: bool) -> None:
    exclusions = (replace(excluded(A), at=NOW - timedelta(minutes=minutes_ago)),)
    listed = fleet(instance(A), instance(D), instance(E), ended_by_group=frozenset({B, C}))
    example = restoring().seeing(fleet=listed, exclusions=exclusions)
    assert bool(excluded_ids(exclusions, example.observed)) is holds
    assert bool(example.checks_against(restoring().action)) is not holds
    unread = example.seeing(snapshots=TIMEOUT)
    assert not excluded_ids(exclusions, unread.observed)
    assert any("every live instance has reported" in each for each in unread.checks_against(restoring().action))


def test_a_report_of_the_undone_history_does_not_prolong_an_exclusion() -> None:
    assert (
        known_log_end(restoring().seeing(reports=(FiledReport(data_report(A, B, C), 600),)).observed) == manifest().end
    )


def test_a_bucket_without_a_generation_has_no_rollback() -> None:
    assert excluded_ids((excluded(A),), restoring().seeing(head=None).observed) == {A}


def test_retention_keeps_the_last_undone_snapshot() -> None:
    old = [a_snapshot(snapshot_name(each, minutes_ago=9000 - each), bad=True, undone=True) for each in (1, 2)]
    assert expired([*old, a_snapshot()], HEAD, Policy(cluster="prod")) == (old[0].name,)


def test_retention_compares_each_snapshot_a_few_times() -> None:
    compared = []

    class Revision(int):
        __hash__ = int.__hash__

        def __eq__(self, other: object) -> bool:
            compared.append(other)
            return super().__eq__(other)

    listed = [a_snapshot(SnapshotName(FIRST_GENERATION, Revision(each), NOW)) for each in range(500)]
    expired(listed, HEAD, Policy(cluster="prod"))
    assert 500 < len(compared) < 20 * 500
