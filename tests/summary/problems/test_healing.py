"""What status says if a replacement or a recovery would not work."""

from dataclasses import replace

import pytest

from agent.cli.doctor import healing as doctor
from agent.cli.status.screen import verdict_lines
from agent.daemon.account_check import AccountCheck
from agent.model.aws.fleet import InstanceState
from agent.model.aws.hazards import AwsSettings, GroupSettings
from agent.model.commands import Options
from agent.model.hold import Hold
from agent.summary.problem_kinds import Kind
from agent.summary.values import Health
from agent.summary.wording import impact
from agent.telemetry.json_values import plain
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C
from tests.kit.examples.prerequisites import SUSPENDED, WELL, WITHOUT_IMAGE, with_group


def summary_after(scene, *states):
    """Return B's summary, for an operator who has looked in each of these states of the account."""
    remaining = list(states)
    mild = AwsSettings((GroupSettings("prod", 3),))  # it has no deletion protection
    check = AccountCheck(tuple, lambda _: remaining.pop(0), lambda _: None, lambda: scene.now, look=lambda _: mild)
    for _ in states:
        scene.passes(15)
        summary = scene.agents[B].refresh(replace(scene.witnesses, account=check), watched=True)
    assert scene.exceptions == []
    return summary


def test_a_finding_is_the_verdict_of_a_healthy_cluster_also_beside_a_mild_hazard(scene):
    s = summary_after(scene, WITHOUT_IMAGE)
    assert s.health is Health.HEALTHY
    assert s.verdict.startswith("Healthy, but image ami-1 ")
    assert s.todo == "As an AWS administrator, give the group a launch template with an available image."
    assert [each.label for each in s.problems] == ["EtcdCannotHeal"]


def test_clients_of_a_detached_target_group_are_not_called_served(scene):
    assert "may not reach it" in impact(summary_after(scene, WELL, with_group(target_groups=())))


@pytest.mark.parametrize(
    ("state", "resumes"),
    [(InstanceState.STOPPED, False), (InstanceState.RUNNING, False), (InstanceState.TERMINATED, True)],
)
def test_resuming_is_not_advised_while_a_silent_member_has_an_instance(scene, state, resumes):
    scene.loses(C, state)
    (problem,) = filter(Kind.CANNOT_HEAL.matches, summary_after(scene, SUSPENDED).problems)
    assert ("resume-processes" in problem.todo) == resumes


def test_a_suspension_during_a_hold_is_no_finding(scene):
    scene.aws.put(Hold("ann", "a planned stop", scene.now))
    assert [each.label for each in summary_after(scene, SUSPENDED).problems] == [Kind.ON_HOLD.label]


def test_doctor_makes_the_same_exception(scene):
    scene.aws.put(Hold("ann", "a planned stop", scene.now))
    status = {"summary": plain(scene.summary())}
    assert [each.check for each in doctor.check(SUSPENDED, status)] == ["lifecycle-hooks", "healing"]


@pytest.mark.parametrize(("account", "promises"), [(WELL, True), (WITHOUT_IMAGE, False), (SUSPENDED, False)])
def test_a_termination_promises_a_successor_only_if_one_can_come(scene, account, promises):
    scene.loses(C)
    todo = summary_after(scene, account).todo
    assert "beyond repair, terminate i-c" in todo
    assert ("the group then replaces it" in todo) == promises


def test_the_repair_precedes_the_wait_for_a_replacement(scene):
    scene.loses(C, InstanceState.TERMINATED)
    s = summary_after(scene, WITHOUT_IMAGE)
    assert s.health is Health.DEGRADED
    assert "image ami-1" in s.advice[0].what
    assert str(verdict_lines(s, Options())).count("ami-1") == 1
    assert "EtcdCannotHeal" in [each.label for each in s.problems]


@pytest.mark.parametrize(("account", "waits"), [(WELL, True), (WITHOUT_IMAGE, False)])
def test_a_launch_is_awaited_only_if_it_can_succeed(scene, account, waits):
    scene.loses(C, InstanceState.TERMINATED)
    scene.confirmed = ex.membership(ex.voter(A), ex.voter(B))
    scene.quiet_round(B, membership=scene.confirmed)
    first = summary_after(scene, account).problems[0]
    assert (first.label, first.entry) == ("EtcdInstanceCannotJoin", "EtcdCannotHeal")
    assert ("Wait: " in first.todo) == waits
    assert ("aws autoscaling describe-scaling-activities" in first.todo) == waits
