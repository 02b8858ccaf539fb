"""An instance of the fleet without an agent would block a recovery, so it is named while the cluster still serves."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.cli.doctor import running_agent
from agent.cli.shared.finding import Level
from agent.model.aws.fleet import Group, InstanceState
from agent.summary.alarm import alarming
from agent.summary.values import AgentState, Health
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C, D
from tests.kit.examples.hazards import seen
from tests.summary.scene import Scene

LABEL = "instance-without-agent"
STOPPED = InstanceState.STOPPED
NO_GROUP = {"group": None, "lifecycle": None}


@pytest.fixture
def tagged() -> Scene:
    """A healthy cluster that finds its fleet by two tags, of which one has its name."""
    scene = Scene(first_rounds=False)
    for name in (A, B, C):
        example = ex.a_healthy_three(name).seeing(hold=None, snapshots=scene.listed)
        policy = replace(example.policy, discovery_tags=(("env", "live"), ("etcd-cluster", example.policy.cluster)))
        scene.plays(replace(example, policy=policy))
    scene.passes(60)
    return scene


def lists(scene: Scene, agent: AgentState = AgentState.DOWN, minutes_old: float = 60, **changes: object) -> None:
    """Add D to the fleet. It has no member."""
    further = replace(ex.instance(D), launched_at=scene.now - timedelta(minutes=minutes_old), **changes)
    groups = (*scene.listing.groups, Group("web", 0)) if further.group == "web" else scene.listing.groups
    scene.listing = replace(scene.listing, instances=(*scene.listing.instances, further), groups=groups)
    scene.states[D] = agent
    scene.summary()  # it lists the fleet, so that the next summary asks D's agent


@pytest.mark.parametrize(
    ("agent", "changes", "todo"),
    [
        (AgentState.DOWN, NO_GROUP, "emove the tag etcd-cluster from i-d,"),
        (AgentState.UNKNOWN, NO_GROUP, "emove the tag etcd-cluster from i-d,"),
        (AgentState.UNKNOWN, {**NO_GROUP, "state": STOPPED}, "emove the tag etcd-cluster from i-d,"),
        (AgentState.UNKNOWN, {"group": "web"}, "emove the tag etcd-cluster from i-d and from group web,"),
        (AgentState.DOWN, {}, "systemctl start etcd-asg-agent"),
        (AgentState.UNKNOWN, {"lifecycle": "Standby", "state": STOPPED}, "Start i-d"),
    ],
    ids=["a jump host", "behind a firewall", "stopped", "a second group", "in the own group", "stopped on standby"],
)
def test_status_and_doctor_name_the_instance_and_the_fix(tagged, agent, changes, todo):
    lists(tagged, agent, **changes)
    summary = tagged.summary()
    (problem,) = (problem for problem in summary.problems if problem.label != "standby")
    assert problem.label == LABEL
    assert D in problem.what
    assert todo in problem.todo
    assert summary.health is Health.HEALTHY, "scripts wait for `status --check`"

    (finding,) = running_agent.check(summary)
    assert finding.level is Level.WARNING
    assert todo in finding.fix


@pytest.mark.parametrize(
    "changes",
    [
        {**NO_GROUP, "minutes_old": 4},
        {**NO_GROUP, "state": InstanceState.SHUTTING_DOWN},
        {**NO_GROUP, "state": InstanceState.TERMINATED},
        {**NO_GROUP, "agent": AgentState.STARTING},
        {"minutes_old": 4},
        {"lifecycle": "Pending:Wait"},
        {"lifecycle": "Terminating:Wait"},
        {"lifecycle": "Warmed:Running"},
        {"lifecycle": "Warmed:Stopped", "state": STOPPED},
        {"state": STOPPED},  # its group replaces it
        {"agent": AgentState.UNKNOWN},  # in the members' group, its agent may well report through the bucket
    ],
    ids=str,
)
def test_an_instance_that_comes_or_goes_is_no_problem(tagged, changes):
    lists(tagged, **changes)
    assert LABEL not in {problem.label for problem in tagged.summary().problems}


def test_an_instance_that_was_found_only_by_its_id_has_no_tag_to_remove(tagged):
    lists(tagged, **NO_GROUP, outsider=True)
    summary = tagged.summary()
    assert D in {row.instance for row in summary.members}
    assert not summary.problems


def test_an_instance_that_was_not_asked_yet_is_no_problem(tagged):
    further = replace(ex.instance(D), launched_at=tagged.now - timedelta(hours=1), **NO_GROUP)
    tagged.listing = replace(tagged.listing, instances=(*tagged.listing.instances, further))
    assert not tagged.summary().problems
    assert tagged.summary().problems


@pytest.mark.parametrize(
    ("agents", "changes"),
    [(AgentState.DOWN, {}), (AgentState.DOWN, {"group": "web"}), (AgentState.UNKNOWN, {"group": "web"})],
    ids=["they listen on loopback", "so does a second group", "a firewall blocks their port"],
)
def test_silence_shows_nothing_while_the_agents_cannot_reach_each_other(tagged, agents, changes):
    observer = tagged.summary().instance
    tagged.passes(60)  # the fleet is then listed again
    tagged.states.update({name: agents for name in (A, B, C) if name != observer})
    lists(tagged, agents, **changes)
    assert LABEL not in {problem.label for problem in tagged.summary().problems}


def test_no_tag_is_to_be_removed_without_a_quorum(tagged):
    """The instance may be a detached member that the last known member list lacks."""
    lists(tagged, **NO_GROUP, state=STOPPED)
    tagged.loses(A)
    tagged.loses(C)
    assert LABEL not in {problem.label for problem in tagged.summary().problems}


def test_a_jump_host_is_not_awaited_as_a_missing_voter(tagged):
    lists(tagged, AgentState.UNKNOWN, **NO_GROUP)
    tagged.listing = replace(tagged.listing, groups=(replace(tagged.listing.groups[0], desired_capacity=5),))
    tagged.passes(20)
    lack, stray = tagged.summary().problems
    assert lack.what == "the cluster has 3 of 5 wanted voters"
    assert "launch an instance" in lack.todo
    assert stray.label == LABEL


def test_an_agent_that_never_started_may_lack_its_volume(scene: Scene) -> None:
    scene.listing = ex.fleet(*map(ex.instance, (A, B, C, D)), desired=5)
    scene.passes(20)
    scene.summary()  # it finds the instance, and the next one asks its agent
    assert "-u etcd-data-volume -u etcd-kept-volume`" in scene.summary().todo


def test_a_group_without_an_agent_is_one_problem(tagged):
    lists(tagged, group="web")
    tagged.listing = replace(tagged.listing, groups=(tagged.listing.groups[0], Group("web", 1, agentless=True)))
    tagged.passes(60)
    tagged.summary()
    assert [each.label for each in alarming(tagged.summary_with(seen(agentless=True)))] == [LABEL]
