"""A cause that only an operator can mend is in the first line of every instance's status, in place of a wait."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.aws.fleet import Transition
from agent.model.bucket.generation import ReportedData
from agent.model.bucket.snapshot import Origin
from agent.model.decision.actions import (
    AlertOperator,
    CompleteHook,
    Decision,
    HeartbeatHook,
    Outcome,
    PromoteMember,
    ProtectFromScaleIn,
    Result,
    Wait,
)
from agent.model.decision.advice import exclusion, repair
from agent.model.decision.reasons import Blocker, Reason
from agent.model.decision.tasks import TakeSnapshot, TaskEnded
from agent.model.etcd.members import Damaged
from agent.model.hold import Hold
from agent.model.host.disk import Data, Disk, EtcdRunning, EtcdStopped, Stage, StartFailure, StartFailureKind
from agent.model.host.tls import LocalTls, TlsFileContents
from agent.model.known import NOT_ASKED, Denial, Unknown, UnknownReason
from agent.model.memory import remember_result
from agent.model.memory.local_etcd import LocalEtcdMemory
from agent.summary.problems.quorum import with_ways_back
from agent.summary.values import AgentState, Problem
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B, C, D
from tests.kit.examples.memories import FILE_REPORT, START_ETCD
from tests.summary.scene import DONE, IDLE, Scene

EXACT = "the exact file, setting or permission"
LOCAL = Unknown(UnknownReason.OURS, EXACT)
DENIED = Unknown(UnknownReason.DENIED, EXACT, denial=Denial(role_can_help=True))
REFUSED = Unknown(UnknownReason.DENIED, EXACT)

FAULTS = {
    "an unreadable data root": {"disk": LOCAL},
    "an invalid identity file": {"disk": Unknown(UnknownReason.MALFORMED, EXACT)},
    "a missing unit": {"process": REFUSED},
    "a missing binary": {"etcd_version": LOCAL},
    "a closed database": {"obstacle": LOCAL},
    "a full disk": {"obstacle": StartFailure(StartFailureKind.FULL, EXACT)},
    "a taken port": {"obstacle": StartFailure(StartFailureKind.PORT, EXACT)},
    "a bad flag": {"obstacle": StartFailure(StartFailureKind.FLAGS, EXACT)},
    "a missing certificate": {"tls": LocalTls(TlsFileContents(unusable=EXACT))},
    "a foreign certificate": {"membership": LOCAL},
    "a file that only etcd misses": {"process": EtcdStopped(1, f"open {EXACT}: permission denied")},
    "a denied authority": {"authorities": DENIED},
    "a denied claim": {"claim": DENIED},
    "a denied bucket": {"head": DENIED, "hold": DENIED},
    "a denied listing": {"fleet": DENIED},
}


def is_down(scene: Scene, decision: Decision = IDLE, result: Result = DONE, rounds: int = 2, **seen: object) -> None:
    """Play rounds of C's agent while its etcd is down."""
    scene.answers[C] = ex.SILENT
    down = ex.a_healthy_three(C).seeing(**{"process": EtcdStopped(1), "local": NOT_ASKED, **seen})
    for _ in range(rounds):
        scene.passes(3)
        scene.plays(down.remembering(running_since=None, quick_exits=2), decision, result)


def assert_named(scene: Scene) -> None:
    for each in (A, B):
        s = scene.summary(each)
        assert s.verdict.startswith(f"Degraded: {C} ")
        assert EXACT in s.problems[0].what
        assert [(step.do, step.instances) for step in s.advice] == [("repair", (C,))]
        assert "Wait" not in "".join(problem.todo for problem in s.problems)


@pytest.mark.parametrize("fault", FAULTS)
def test_a_cause_is_named_until_it_is_mended(scene: Scene, fault: str) -> None:
    is_down(scene, **FAULTS[fault])
    assert_named(scene)
    is_down(scene, rounds=1, authorities=None, claim=None)
    assert scene.summary().advice[0].do == "wait"


@pytest.mark.parametrize("blocker", [Blocker.UPGRADE, Blocker.SAFETY_CHECK, Blocker.EXCEPTION])
def test_a_wait_that_may_keep_a_member_down_for_good_is_named(scene: Scene, blocker: Blocker) -> None:
    is_down(scene, Decision(Wait(blocker), EXACT))
    is_down(scene, Decision(FILE_REPORT, "it is due"), rounds=1)
    assert_named(scene)
    is_down(scene, Decision(Wait(Blocker.BACKOFF), EXACT))
    assert scene.summary().advice[0].do == "wait"


def test_an_agent_that_cannot_identify_its_instance_is_named(scene: Scene) -> None:
    scene.answers[C], scene.states[C] = ex.SILENT, AgentState.STARTING
    assert scene.summary().advice[0].do == "wait"
    scene.waits_for[C] = EXACT
    assert_named(scene)
    scene.answers[A] = ex.SILENT
    scene.reports(B, leader=None)
    assert scene.summary().verdict.startswith(f"No quorum: {C} needs an operator")
    assert "Wait" not in scene.summary().todo


def test_it_stays_while_etcd_runs_for_a_moment(scene: Scene) -> None:
    is_down(scene, obstacle=LOCAL)
    is_down(scene, rounds=1, process=EtcdRunning(7))
    assert_named(scene)


def exits(scene: Scene, times: int = 3, seconds_up: int | None = None, **seen: object) -> None:
    """Play two rounds of C's agent after this many exits of etcd. It is down, or has run for `seconds_up`."""
    scene.answers[C] = ex.SILENT
    process = EtcdStopped(1, EXACT) if seconds_up is None else EtcdRunning(7)
    for _ in range(2):
        scene.passes(3)
        example = ex.a_healthy_three(C).seeing(**{"process": process, "local": NOT_ASKED, **seen})
        since = None if seconds_up is None else scene.now - timedelta(seconds=seconds_up)
        etcd = LocalEtcdMemory(
            example.observed.etcd_version, running_since=since, quick_exits=times, unexplained_exits=times
        )
        etcd = replace(etcd, exited_without_data=example.observed.disk.data is Data.EMPTY)
        scene.plays(replace(example, memory=replace(example.memory, etcd=etcd)))


def test_repeated_exits_are_named_until_etcd_stays_up(scene: Scene) -> None:
    exits(scene, times=2)
    assert scene.summary().advice[0].do == "wait"
    exits(scene)
    assert_named(scene)
    exits(scene, seconds_up=10)
    assert_named(scene)
    exits(scene, seconds_up=30)
    assert EXACT not in scene.summary().verdict


@pytest.mark.parametrize(
    "seen",
    [{"pages": Damaged("page 7")}, {"process": EtcdStopped(2, "tocommit(9) is out of range")}],
    ids=["damaged", "rolled back"],
)
def test_exits_that_a_rejoin_ends_need_no_operator(scene: Scene, seen: dict[str, object]) -> None:
    exits(scene, **seen)
    assert scene.summary().advice[0].do == "wait"


@pytest.mark.parametrize(
    ("words", "todo"), [("cannot fetch cluster info from peer urls", "Open the peer port (2380)"), (EXACT, "Fix the")]
)
def test_failed_joins_are_named_through_a_long_try(scene: Scene, words: str, todo: str) -> None:
    empty = Disk(ex.identity(C, Stage.JOINING), Data.EMPTY)
    exits(scene, disk=empty, process=EtcdStopped(1, words))
    exits(scene, disk=empty, seconds_up=40)
    s = scene.summary()
    assert words in s.verdict
    assert s.todo.startswith(todo)


def test_a_join_that_keeps_failing_is_no_wait_even_without_a_cause(scene: Scene) -> None:
    joining = ex.membership(ex.voter(A), ex.voter(B), ex.unstarted(C))
    exits(scene, times=2, membership=joining)
    scene.quiet_round(A, membership=joining)
    s = scene.summary(A)
    assert s.verdict.startswith(f"Degraded: {C} cannot join: its etcd keeps exiting")
    assert s.advice[0].do == "repair"
    assert not any("is joining" in problem.what for problem in s.problems)


def test_an_instance_whose_failed_learner_was_removed_is_not_called_joining(scene: Scene) -> None:
    two = ex.membership(ex.voter(A), ex.voter(B))
    exits(scene, times=2, membership=two)
    scene.quiet_round(A, membership=two)
    problems = [problem.what for problem in scene.summary(A).problems]
    assert "the cluster has 2 of 3 wanted voters" in problems


def test_damage_that_was_reported_in_an_earlier_outage_does_not_fail_a_join(scene: Scene) -> None:
    joining = ex.membership(ex.voter(A), ex.voter(B), ex.unstarted(C))
    filed = replace(FILE_REPORT, report=replace(FILE_REPORT.report, data=ReportedData.DAMAGED))
    example = ex.a_healthy_three(C).seeing(membership=joining, local=NOT_ASKED).remembering(running_since=scene.now)
    scene.answers[C] = ex.SILENT
    scene.plays(replace(example, memory=remember_result(example.memory, Decision(filed, ""), DONE, scene.now)))
    scene.quiet_round(A, membership=joining)
    assert scene.summary(A).verdict.startswith(f"Degraded: {C} is joining")


def test_the_last_words_of_an_etcd_whose_data_was_deleted_need_no_operator(scene: Scene) -> None:
    ended = EtcdStopped(1, "failed to purge wal file: open data/member/wal: no such file or directory")
    is_down(scene, process=ended, disk=Disk(ex.identity(C), Data.EMPTY))
    assert scene.summary().advice[0].do == "wait"


def test_a_file_that_is_missing_once_and_a_timeout_need_no_operator(scene: Scene) -> None:
    is_down(scene, claim=ex.TIMEOUT)
    is_down(scene, rounds=1, etcd_version=LOCAL)
    assert scene.summary().advice[0].do == "wait"


@pytest.mark.parametrize(
    ("action", "trouble"), [(START_ETCD, REFUSED), (FILE_REPORT, DENIED), (CompleteHook(Transition.LAUNCHING), LOCAL)]
)
def test_a_refused_step_is_named(scene: Scene, action: object, trouble: Unknown) -> None:
    is_down(scene, Decision(action, "it is due"), Result(Outcome.REFUSED, EXACT, trouble))
    assert_named(scene)


@pytest.mark.parametrize(("action", "trouble"), [(PromoteMember(ex.MEMBERS[C]), REFUSED), (HeartbeatHook(), LOCAL)])
def test_an_everyday_refusal_is_not(scene: Scene, action: object, trouble: Unknown) -> None:
    is_down(scene, Decision(action, "it is due"), Result(Outcome.REFUSED, EXACT, trouble))
    assert scene.summary().advice[0].do == "wait"


def test_a_denial_that_no_repair_depends_on_leaves_the_wait(scene: Scene) -> None:
    is_down(scene, Decision(ProtectFromScaleIn(True), "it is due"), Result(Outcome.REFUSED, EXACT, DENIED))
    assert [each.advice[0].do for each in scene.summary().problems] == ["wait", "repair"]


@pytest.mark.parametrize(
    ("seen", "verdict"),
    [
        ({"dns": DENIED}, f"Healthy, but {A} and {C} need an operator"),
        ({"snapshots": DENIED}, "Degraded: S3 denies the snapshots"),
        ({"work": TaskEnded(TakeSnapshot(1, Origin.SCHEDULE), NOW, NOW, DENIED)}, "Degraded: S3 denies the snapshots"),
    ],
)
def test_a_denial_in_a_whole_cluster_is_one_problem_that_ends_by_itself(scene: Scene, seen, verdict: str) -> None:
    for each in (A, C):
        scene.quiet_round(each, **seen)
    s = scene.summary()
    assert (s.verdict, len(s.problems)) == (f"{verdict}: {EXACT}.", 1)
    scene.passes(100)
    for each in (A, B, C):
        scene.quiet_round(each)
    assert scene.summary().problems == ()


@pytest.mark.parametrize(
    ("action", "verdict"),
    [(CompleteHook(Transition.LAUNCHING), "Degraded:"), (ProtectFromScaleIn(True), "Healthy, but")],
)
def test_a_denied_hook_degrades_a_whole_cluster(scene: Scene, action: object, verdict: str) -> None:
    scene.plays(ex.a_healthy_three(C), Decision(action, "it is due"), Result(Outcome.REFUSED, EXACT, DENIED))
    assert scene.summary().verdict.startswith(f"{verdict} {C} needs an operator")


def test_no_agent_is_said_to_bring_back_an_etcd_that_runs(scene: Scene) -> None:
    scene.answers[C] = ex.SILENT
    scene.summary()
    scene.passes(6)
    scene.plays(ex.a_healthy_three(C).remembering(running_since=NOW))
    s = scene.summary()
    assert s.verdict.startswith(f"Degraded: {C} runs etcd, but is cut off from {B}")
    assert s.todo.startswith("Check the security groups")


@pytest.mark.parametrize("ahead", [2, 60])
def test_an_etcd_that_was_just_killed_is_not_cut_off_because_its_clock_is_ahead(scene: Scene, ahead: int) -> None:
    scene.clocks[C] = timedelta(seconds=ahead)
    scene.plays(ex.a_healthy_three(C).remembering(running_since=ex.LONG_AGO))
    scene.passes(1)
    scene.answers[C] = ex.SILENT
    assert "cut off" not in scene.summary().verdict


def test_a_last_resort_after_a_cause_keeps_the_harmless_step_before_it() -> None:
    mend, network = repair("allow that call", A), repair("check the network", A, B)
    give_up = exclusion([B], only_if="that brings no leader")
    no_leader = Problem("no leader").advising(network, give_up)
    assert with_ways_back(Problem("denied").advising(mend), [no_leader]).advice == (mend, network, give_up)


def test_a_full_database_needs_its_alarm_disarmed(scene: Scene) -> None:
    scene.reports(C, errors=("memberID:12 alarm:NOSPACE ",))
    assert "`etcd-asg-agent etcdctl alarm disarm`" in scene.summary().todo


@pytest.mark.parametrize(("launched_at", "do"), [(NOW, "wait"), (ex.LONG_AGO, "run")])
def test_an_agent_is_awaited_only_while_its_instance_boots(launched_at: object, do: str) -> None:
    scene = Scene(first_rounds=False)
    scene.listing = ex.fleet(ex.instance(A), ex.instance(B), replace(ex.instance(D), launched_at=launched_at))
    members = ex.membership(ex.voter(A), ex.voter(B))
    for name in (A, B):
        scene.plays(ex.a_healthy_three(name).seeing(membership=members, fleet=scene.listing, answers=ex.answers(A, B)))
    assert scene.summary().advice[0].do == do


ALERT = Decision(AlertOperator("install a newer etcd", Reason.DOWNGRADE), "the installed etcd is too old")


@pytest.mark.parametrize("entry", [(), (ex.unstarted(C),)], ids=["without a member", "with an unstarted learner"])
@pytest.mark.parametrize("obstacle", ["none", "alert", "hold", "stuck", "no answer", "no first round"])
def test_only_an_instance_without_an_obstacle_is_called_joining(scene: Scene, entry, obstacle: str) -> None:
    members = ex.membership(ex.voter(A), ex.voter(B), *entry)
    scene.answers[C] = ex.SILENT
    scene.quiet_round(C, ALERT if obstacle == "alert" else IDLE, membership=members, local=NOT_ASKED)
    states = {"stuck": AgentState.STUCK, "no answer": AgentState.UNKNOWN, "no first round": AgentState.STARTING}
    scene.states[C] = states.get(obstacle, AgentState.RUNNING)
    scene.waits_for[C] = "its data volume" if obstacle == "no first round" else ""
    scene.passes(1)
    scene.quiet_round(A, membership=members, hold=Hold("ops", "work", scene.now) if obstacle == "hold" else None)

    problems = [problem.what for problem in scene.summary(A, watched=False).problems]
    assert any("is joining" in what for what in problems) == (obstacle == "none"), problems
