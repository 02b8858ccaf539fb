"""An agent that is older than 0.9.0 is named, and the cluster is not called healthy beside it."""

from dataclasses import replace

import pytest

from agent.model.aws.fleet import InstanceState
from agent.model.hold import Hold
from agent.summary.problems.verdict import with_older_agents
from agent.summary.values import AgentState, Health
from agent.telemetry.json_values import plain
from agent.telemetry.page import page
from tests.kit.examples.cluster import NOW, A, C


def labels(summary):
    return [problem.label for problem in summary.problems]


def showing(summary, version):
    """Return the summary as an agent of 0.9.0 makes it, which reads the view of C's agent whatever its version."""
    rows = (replace(row, agent_version=version) if row.instance == C else row for row in summary.members)
    return replace(summary, members=tuple(rows))


def test_one_problem_names_them_all(scene):
    scene.states[C] = AgentState.OLDER
    summary = scene.summary()
    assert summary.verdict == "Degraded: the agent on i-c is older than 0.9.0."
    assert summary.todo == "Upgrade it to 0.9.0 first, and only then to a later release."

    scene.states[A] = AgentState.OLDER
    summary = scene.summary()
    assert summary.verdict == "Degraded: the agents on i-a and i-c are older than 0.9.0."
    assert labels(summary) == ["older-agent"]
    assert summary.advice[0].instances == (A, C)


def test_the_page_and_the_metric_show_it(scene):
    scene.states[C] = AgentState.OLDER
    shown = page((True, ""), (True, ""), {"summary": plain(scene.summary())}, paused=True).partition("<details")[0]
    assert "is older than 0.9.0" in shown
    assert "runbook#older-agent" in shown
    assert scene.exported() == {"older-agent"}


def test_a_repair_comes_first_and_keeps_its_advice(scene):
    scene.loses(A, InstanceState.TERMINATED)
    alone = scene.summary()
    scene.states[C] = AgentState.OLDER
    beside = scene.summary()
    assert (beside.verdict, beside.todo) == (alone.verdict, alone.todo)
    assert "older-agent" in labels(beside)


def test_an_agent_at_the_address_of_a_terminated_instance_is_not_ours(scene):
    scene.loses(C, InstanceState.TERMINATED)
    scene.states[C] = AgentState.OLDER
    assert "older-agent" not in labels(scene.summary())


def test_a_command_adds_the_problem_to_a_summary_that_only_shows_the_version(scene):
    scene.aws.put(Hold("ada", "", NOW))
    scene.passes(20)
    completed = with_older_agents(showing(scene.summary(), "0.8.0"))
    assert (completed.health, labels(completed)) == (Health.DEGRADED, ["older-agent", "waiting-hold"])
    assert completed.verdict == "Degraded: the agent on i-c is older than 0.9.0."
    assert with_older_agents(completed) == completed


def test_it_leaves_a_more_urgent_verdict_alone(scene):
    scene.loses(A)
    summary = showing(scene.summary(), "0.8.0")
    completed = with_older_agents(summary)
    assert (completed.verdict, completed.advice) == (summary.verdict, summary.advice)
    assert labels(completed) == [*labels(summary), "older-agent"]


@pytest.mark.parametrize("version", ["0.9.0", "0.10.0", None])
def test_it_adds_nothing_for_other_versions(scene, version):
    summary = showing(scene.summary(), version)
    assert with_older_agents(summary) == summary
