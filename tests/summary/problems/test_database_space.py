"""A full database is one problem, whose advice follows the sizes."""

from dataclasses import replace

import pytest

from agent.cli.status.screen import screen
from agent.decide.upkeep.maintenance import HINT
from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.advice import Do, repair
from agent.model.decision.reasons import Reason
from agent.model.etcd.cluster import STOP_ALARM
from agent.summary.problem_kinds import Kind
from agent.summary.values import AgentState
from agent.telemetry.json_values import plain
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C
from tests.summary.scene import Scene

FULL, SMALL = 2 << 30, 1 << 20
ALERT = Decision(AlertOperator(HINT, Reason.DATABASE_FULL), "i-c raised NOSPACE", "nospace")


def with_alarm(scene, large_files=(A, B, C), in_use=FULL, alert=ALERT, **more):
    for name in (A, B, C):
        sizes = {"db_size_bytes": FULL if name in large_files else SMALL, "db_size_in_use_bytes": in_use}
        scene.reports(name, errors=("memberID:12 alarm:NOSPACE ",), **sizes, **more)
    if alert:
        scene.quiet_round(A, alert)
    return scene


@pytest.mark.parametrize(
    ("large_files", "in_use", "command"),
    [
        ((A, B, C), FULL, "snapshot take"),
        ((A, B, C), SMALL, "etcdctl defrag --member b"),
        ((A, C), SMALL, "etcdctl defrag --member c"),
        ((A,), SMALL, "etcdctl defrag --member a"),
        ((), SMALL, "etcdctl alarm disarm"),
    ],
)
def test_the_next_step(scene, large_files, in_use, command):
    (problem,) = with_alarm(scene, large_files, in_use).summary().problems
    assert problem.todo.startswith(f"Run `etcd-asg-agent {command}`")
    assert ("Delete" in problem.todo) == (in_use == FULL)
    assert ("a watcher that lags" in problem.todo) == (in_use == FULL)
    assert (problem.what == "the database is full") == bool(large_files)


def test_one_member_that_has_noticed_the_compaction_is_enough(scene):
    with_alarm(scene).reports(C, db_size_bytes=FULL, db_size_in_use_bytes=SMALL)
    scene.quiet_round(B, local=scene.answers[B])
    s = scene.summary()
    assert s.verdict == "Degraded: the database is full."
    assert "defrag" in s.todo


def test_a_member_with_an_unknown_quota_does_not_make_the_data_fit(scene):
    with_alarm(scene).states[C] = AgentState.UNKNOWN
    assert "Delete" in scene.summary().todo


def test_the_leaders_screen_has_no_second_recipe(scene):
    decision = {"because": ALERT.because, "details": {"hint": HINT}, "runbook": "docs/operate.md#database-full"}
    assert HINT not in str(list(screen({"summary": plain(with_alarm(scene).summary(A)), "decision": decision})))


def test_an_alert_does_not_outlast_the_alarm(scene):
    scene.quiet_round(A, ALERT)
    assert scene.summary().problems == ()


@pytest.mark.parametrize("other", [f"memberID:{int(STOP_ALARM.member)} alarm:NOSPACE ", "memberID:11 alarm:CORRUPT "])
def test_no_disarming_is_advised_that_would_end_another_alarm(scene, other):
    with_alarm(scene, (), SMALL).reports(C, errors=("memberID:12 alarm:NOSPACE ", other))
    (problem,) = filter(Kind.DATABASE_FULL.matches, scene.summary().problems)
    assert problem.todo == "Resolve the other alarm first: disarming would end that too."


def test_an_unknown_quota_is_not_taken_for_room(scene):
    with_alarm(scene, (C,), SMALL).states[C] = AgentState.UNKNOWN
    assert scene.summary().todo.startswith("Check that the database on i-c has room")


def test_no_member_is_defragmented_while_a_voter_is_missing(scene):
    with_alarm(scene, in_use=SMALL).loses(C)
    assert scene.summary().problems[1].todo == "Defragment one member at a time, once every voter works."


def test_no_member_is_defragmented_whose_version_may_corrupt_it(scene):
    assert with_alarm(scene, in_use=SMALL, version="3.5.5").summary().todo.startswith("Raise etcd.quota_backend_bytes")


def test_an_agent_that_failed_to_make_room_says_why(scene):
    failed = AlertOperator.advising(Reason.DATABASE_FULL, repair("fix that"))
    alert = Decision(failed, "i-c raised NOSPACE; no space is freed: timeout", "nospace")
    (problem,) = with_alarm(scene, alert=alert).summary().problems
    assert (problem.what, problem.todo) == (f"the database is full: {alert.because}", "Fix that.")


@pytest.mark.parametrize(("alert", "do"), [(None, Do.WAIT), (ALERT, Do.RUN)])
def test_the_agents_are_awaited_until_they_alert(alert, do):
    scene = Scene(first_rounds=False)
    for example in map(ex.a_healthy_three, (A, B, C)):
        scene.plays(replace(example, policy=replace(example.policy, nospace=True)))
    assert with_alarm(scene, alert=alert).summary().advice[0].do is do


def test_no_defragmentation_is_advised_that_would_leave_it_nearly_full(scene):
    assert "Delete" in with_alarm(scene, in_use=int(0.85 * FULL)).summary().todo


@pytest.mark.parametrize(("alert", "more"), [(None, ()), (ALERT, ("EtcdAgentNeedsHuman",))])
def test_the_metric_still_has_the_agents_alert(scene, alert, more):
    assert with_alarm(scene, alert=alert).exported() == {"database-full", *more}
