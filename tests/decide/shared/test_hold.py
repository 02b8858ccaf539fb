"""On hold, agents change nothing: no joins, removals or recovery. etcd, fencing and snapshots continue."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide.polling.pauses import pause_after
from agent.decide.shared.hold import first_allowed
from agent.loop.facts import Reads, facts_to_read
from agent.model.aws.fleet import Fleet, Group, InstanceState, Transition
from agent.model.bucket.snapshot import Rescued
from agent.model.decision import actions
from agent.model.decision.advice import Step, repair, terminate
from agent.model.decision.reasons import Blocker, Reason
from agent.model.decision.tasks import RescueLog, RestoreTest, TakeSnapshot
from agent.model.etcd.cluster import Alarm, AlarmKind
from agent.model.hold import Hold
from agent.model.host.disk import Data, Disk, EtcdStopped, Stage
from agent.model.ids import MemberId
from agent.model.known import NOT_ASKED
from tests.kit.examples import cluster
from tests.kit.examples.cluster import MEMBERS, NOW, TIMEOUT, A, B, C, D, Example
from tests.kit.examples.memories import memory_with

HELD = Hold("anna", "we move the volumes", NOW - timedelta(minutes=5))
TERMINATING = {"lifecycle_target": "Terminated"}
A_MOMENT_AGO = NOW - timedelta(seconds=1)


def held(example: Example) -> Example:
    """The last read found a hold. It was not read in this round."""
    return example.remembering(hold=HELD)


def with_inherited_alarm() -> Example:
    return cluster.a_healthy_three().seeing(alarms=(Alarm(MemberId(0x99), AlarmKind.NOSPACE),))


def a_terminating_voter() -> Example:
    example = cluster.a_healthy_three(seen_by=B).remembering(group_terminates_since=A_MOMENT_AGO, heartbeat_at=NOW)
    return example.seeing(local=cluster.status(B), **TERMINATING)


def a_terminating_leader() -> Example:
    return (
        cluster.a_healthy_three()
        .remembering(group_terminates_since=A_MOMENT_AGO, heartbeat_at=NOW)
        .seeing(**TERMINATING)
    )


def a_launching_voter() -> Example:
    """B is a voter, and its launch hook is pending."""
    waiting = cluster.instance(B, lifecycle="Pending:Wait")
    fleet = cluster.fleet(cluster.instance(A), waiting, cluster.instance(C))
    example = cluster.a_healthy_three(seen_by=B).seeing(fleet=fleet, local=cluster.status(B))
    return example.remembering(fleet=fleet, launching_since=NOW, heartbeat_at=NOW)


CASES: dict[str, tuple[Example, type]] = {
    "removing": (
        cluster.with_member_down(cluster.a_healthy_three(), C, InstanceState.TERMINATED),
        actions.RemoveMember,
    ),
    "removing a stalled learner": (cluster.with_a_stalled_learner(60), actions.RemoveMember),
    "joining": (cluster.a_new_instance(D), actions.StampIdentity),
    "adding a learner": (cluster.about_to_join(D), actions.AddLearner),
    "promoting": (cluster.a_learner(D), actions.PromoteMember),
    "forming": (cluster.before_the_first_generation(), actions.CreateGeneration),
    "preparing an initial member": (cluster.an_initial_member(A), actions.StampIdentity),
    "claiming": (cluster.ready_to_claim(A), actions.WriteClaim),
    "starting an initial member": (cluster.with_its_claim(A), actions.StartEtcd),
    "restoring": (cluster.ready_to_restore(A), actions.BeginTask),
    "recovering": (cluster.a_lost_three(A), object),
    "clearing an alarm": (with_inherited_alarm(), actions.Disarm),
    "terminating": (a_terminating_voter(), actions.RemoveMember),
    "transferring leadership": (a_terminating_leader(), actions.MoveLeader),
    "completing the launch": (a_launching_voter(), actions.CompleteHook),
}


@pytest.mark.parametrize("name", CASES)
def test_the_action_is_taken_only_without_a_hold(name: str) -> None:
    example, kind = CASES[name]
    free = example.checked
    assert isinstance(free.action, kind)
    assert free.action != actions.Wait(Blocker.HOLD)
    left = held(example).checked
    assert left.action == actions.Wait(Blocker.HOLD), left
    assert left.rule == "hold"
    assert left.because.endswith(f", because {free.because}")
    assert "anna" in left.because
    assert held(example).checks_against(free.action) != ()
    assert held(example).seeing(hold=None).checked == free, "released, and resumed"


def test_a_moved_member_starts_without_updating_its_peer_url() -> None:
    moved = cluster.a_moved_member(B)
    assert isinstance(moved.action, actions.UpdatePeerUrl)
    assert isinstance(held(moved).action, actions.StartEtcd)


def test_a_stopped_etcd_is_restarted() -> None:
    stopped = cluster.a_stopped_member(B)
    assert isinstance(held(stopped).action, actions.StartEtcd)
    assert held(stopped).checked == stopped.checked


def test_fenced_data_is_stopped_and_quarantined() -> None:
    running, still = cluster.a_fenced_member(B, running=True), cluster.a_fenced_member(B, running=False)
    assert held(running).action == actions.StopEtcd(actions.StopReason.FENCED)
    assert isinstance(held(still).action, actions.Quarantine)


def test_snapshots_and_restore_tests_continue() -> None:
    dead = cluster.with_member_down(cluster.a_healthy_three(), C, InstanceState.TERMINATED)
    assert isinstance(dead.action, actions.RemoveMember)
    due = (
        held(dead)
        .seeing(snapshots=(cluster.a_snapshot(age_seconds=3600.0),))
        .remembering(behind_since=cluster.LONG_AGO)
    )
    assert due.action == actions.BeginTask(TakeSnapshot(cluster.record(A).generation))
    assert due.checks_against(actions.BeginTask(RestoreTest(cluster.snapshot_name()))) == ()


def test_a_rescue_is_rejected() -> None:
    rescued = Rescued(A, MEMBERS[A], cluster.POSITION)
    generation = cluster.record(A).generation
    for task in (RescueLog(generation, rescued), TakeSnapshot(generation, rescued=rescued)):
        assert held(cluster.a_healthy_three()).checks_against(actions.BeginTask(task)) != ()


def test_a_healthy_cluster_needs_no_action() -> None:
    assert held(cluster.a_healthy_three()).action == actions.NoAction()


@pytest.mark.parametrize(
    "action",
    [
        actions.PutInPlace(cluster.NONCE),
        actions.MarkBad(cluster.snapshot_name(), "no"),
        actions.CompleteHook(Transition.TERMINATING),
        actions.StopEtcd(actions.StopReason.RESCUE),
        actions.StopEtcd(actions.StopReason.LEAVE),
        actions.StampIdentity(cluster.identity(A, Stage.JOINING)),
    ],
    ids=lambda action: type(action).__name__,
)
def test_the_safety_check_rejects_other_changes_too(action: Any) -> None:
    assert any("is not on hold" in each for each in held(cluster.a_healthy_three()).checks_against(action))


def test_reports_and_heartbeats_continue() -> None:
    report = actions.FileReport(cluster.record(A).generation, cluster.empty_report(A))
    assert held(cluster.a_lost_three(A)).checks_against(report) == ()
    a_while_ago = NOW - timedelta(seconds=21)
    terminating = held(a_terminating_voter()).remembering(group_terminates_since=a_while_ago, heartbeat_at=a_while_ago)
    assert terminating.action == actions.HeartbeatHook()


class TestALaunchHook:
    """Auto Scaling terminates an instance whose hook times out."""

    def test_gets_heartbeats_until_it_is_completed(self) -> None:
        late = held(a_launching_voter()).remembering(heartbeat_at=None)
        assert late.action == actions.HeartbeatHook(Transition.LAUNCHING)
        assert held(a_launching_voter()).remembering(heartbeat_at=NOW - timedelta(seconds=20)).action == late.action
        assert held(a_launching_voter()).action == actions.Wait(Blocker.HOLD)
        done = held(a_launching_voter()).remembering(heartbeat_at=None, completed={Transition.LAUNCHING: NOW})
        assert done.action == actions.NoAction()


class TestATag:
    def test_on_the_group_holds_every_agent(self) -> None:
        example, _ = CASES["promoting"]
        assert isinstance(example.observed.fleet, Fleet)
        fleet = replace(example.observed.fleet, groups=(Group("group", 5, HELD),))
        assert example.seeing(fleet=fleet).action == actions.Wait(Blocker.HOLD)
        assert any("tag" in each for each in example.seeing(fleet=fleet).checks_against(example.action))
        assert example.seeing(fleet=TIMEOUT).remembering(fleet=fleet).action == actions.Wait(Blocker.HOLD), (
            "as last known"
        )

    def test_on_an_instance_holds_only_its_agent(self) -> None:
        example, _ = CASES["removing"]
        assert isinstance(example.observed.fleet, Fleet)
        fleet = example.observed.fleet

        def tagged(name: str) -> Example:
            marked = tuple(replace(each, hold=HELD) if each.id == name else each for each in fleet.instances)
            return example.seeing(fleet=replace(fleet, instances=marked))

        assert tagged(A).action == actions.Wait(Blocker.HOLD)
        assert tagged(B).checked == example.checked


class TestAnUnreadableHold:
    def test_the_last_value_stays_in_force(self) -> None:
        example, _ = CASES["removing"]
        assert held(example).seeing(hold=TIMEOUT).action == actions.Wait(Blocker.HOLD)
        assert example.seeing(hold=TIMEOUT).checked == example.checked

    @pytest.mark.parametrize("answer", [NOT_ASKED, TIMEOUT])
    def test_an_agent_that_never_read_it_waits(self, answer: Any) -> None:
        example, _ = CASES["removing"]
        never = example.seeing(hold=answer).remembering(hold=TIMEOUT)
        assert never.action == actions.Wait(Blocker.HOLD)
        assert "could not be read yet" in never.checked.because
        assert any("the hold state is known" in each for each in never.checks_against(example.action))

    def test_etcd_is_still_restarted(self) -> None:
        never = cluster.a_stopped_member(B).remembering(hold=TIMEOUT)
        assert isinstance(never.action, actions.StartEtcd)


def test_rounds_on_hold_use_the_normal_interval() -> None:
    example, _ = CASES["removing"]
    decision = held(example).checked
    pause = pause_after(
        decision, actions.Result(actions.Outcome.DONE), example.observed, example.memory, example.policy
    )
    assert pause == example.policy.loop_interval


@pytest.mark.parametrize(
    ("hold", "seconds", "asked"),
    [(NOT_ASKED, 5, True), (None, 899, False), (None, 900, True), (HELD, 14, False), (HELD, 15, True)],
)
def test_the_read_interval_of_an_idle_agent(hold: Any, seconds: int, asked: bool) -> None:
    example = cluster.a_healthy_three()
    memory = memory_with(example.memory, hold=hold, asked_at={"hold": NOW - timedelta(seconds=seconds)})
    assert (Reads.HOLD in facts_to_read(example.observed, memory, example.policy)) is asked


def test_a_joining_member_does_not_start() -> None:
    empty = Disk(cluster.identity(D, Stage.JOINING), Data.EMPTY)
    example = held(cluster.an_added_learner(D)).seeing(disk=empty, process=EtcdStopped())
    assert not isinstance(example.action, actions.StartEtcd)


@pytest.mark.parametrize(("step", "warns"), [(terminate(A), True), (repair("check the disk"), False)])
def test_an_alert_on_hold_orders_no_termination(step: Step, warns: bool) -> None:
    alert = actions.Decision(actions.AlertOperator.advising(Reason.UNFIT_INSTANCE, step), "its etcd cannot run")
    allowed = first_allowed(HELD, iter([alert]), Disk(None, Data.ABSENT), None)
    assert allowed.action.hint.startswith("Terminate no instance while the hold lasts.") == warns
