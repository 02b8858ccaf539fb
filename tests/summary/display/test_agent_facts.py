"""Which of its own lines an agent shows below the verdict."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.advice import repair, wait
from agent.model.decision.reasons import Reason
from agent.model.hold import Hold
from agent.summary.problem_kinds import Kind
from agent.summary.values import AgentState
from agent.telemetry.json_values import plain
from tests.kit.examples.cluster import NOW, A, C
from tests.kit.screens import agent_lines

IDLE = {"action": "Rest", "rule": "rest", "because": "a quorum answers (2 of 3 voters needed)"}
HAZARDS = {
    "found": [
        {"fact": "judged by ELB", "consequence": "all are terminated", "command": "aws a", "severe": True},
        {"fact": "no deletion protection", "consequence": "it can go", "command": "aws b", "severe": False},
    ],
    "unknown": {"the group's lifecycle hooks": {"why": "denied", "detail": "it is not allowed"}},
}


def shown(scene, *, verbose=False, **fields):
    return "\n".join(agent_lines({"summary": plain(scene.summary()), **fields}, verbose=verbose))


def test_an_idle_agent_shows_its_decision_only_on_request(scene):
    scene.loses(C)
    assert "decision" not in shown(scene, decision=IDLE)
    assert "a quorum answers" not in shown(scene, decision=IDLE)
    assert "decision  no action is needed" in shown(scene, decision=IDLE, verbose=True)


@pytest.mark.parametrize("action", ["Wait", "RemoveMember", "CallHuman"])
def test_an_agent_that_does_or_awaits_something_says_why(scene, action):
    assert "because  it is so" in shown(scene, decision={"action": action, "because": "it is so"})


def test_an_alert_that_the_verdict_states_is_not_repeated(scene):
    because = "etcd keeps exiting; its disk is full"
    scene.quiet_round(C, Decision(AlertOperator(hint="make room", reason=Reason.DISK_FAILS), because))
    lines = shown(scene, decision={"action": "CallHuman", "because": because, "details": {"hint": "make room"}})
    assert "its disk is full" not in lines
    assert "make room" not in lines


def test_a_decision_from_before_the_loss_of_the_quorum_is_not_shown(scene):
    scene.loses(A)
    scene.loses(C)
    assert "decision  none since the quorum was lost" in shown(scene, decision=IDLE, verbose=True)


@pytest.mark.parametrize(
    ("kind", "step", "shows"),
    [
        (Kind.FORMING, wait("the agents", "restore", timedelta(minutes=10)), False),
        (Kind.FORMING, repair("see the logs"), True),
        (Kind.NO_QUORUM, wait("the agents", "recover", timedelta(minutes=10)), True),
    ],
)
def test_no_recovery_is_said_to_wait_while_a_generation_forms_in_time(scene, kind, step, shows):
    summary = replace(scene.summary(), problems=(kind.problem("it is so").advising(step),), advice=(step,))
    recovery = {"proven_lost": False, "blockers": [{"who": A, "why": "it has not reported"}]}
    assert ("recovery waits" in "\n".join(agent_lines({"summary": plain(summary), "recovery": recovery}))) == shows


def hold(scene):
    scene.aws.put(Hold("anna", "maintenance", NOW))


def stop_an_agent(scene):
    scene.states[C] = AgentState.DOWN


def lose_a_voter(scene):
    scene.loses(C)


def lose_the_quorum(scene):
    scene.loses(A)
    scene.loses(C)


@pytest.mark.parametrize(
    ("event", "unread_shows", "mild_shows", "left_out"),
    [
        (hold, True, True, None),
        (stop_an_agent, False, False, "1 hazard has"),
        (lose_a_voter, True, False, "1 hazard has"),
        (lose_the_quorum, True, False, "1 hazard has"),
    ],
)
def test_an_incident_hides_only_the_mild_hazards_of_an_older_agent(scene, event, unread_shows, mild_shows, left_out):
    event(scene)
    lines = shown(scene, hazards=HAZARDS)
    assert "judged by ELB" in lines
    assert ("it is not allowed" in lines) == unread_shows
    assert ("no deletion protection" in lines) == mild_shows
    assert f"{left_out} no bearing on this incident" in lines if left_out else "other hazards" not in lines

    all_lines = shown(scene, hazards=HAZARDS, verbose=True)
    assert all(text in all_lines for text in ("judged by ELB", "no deletion protection", "it is not allowed"))
    assert "other hazards" not in all_lines
