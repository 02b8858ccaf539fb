"""No advice terminates an instance that is to be left alone, and the advice still leads on."""

from dataclasses import replace

import pytest

from agent.model.aws.fleet import InstanceState
from agent.model.decision.actions import AlertOperator, Decision, FileReport, Outcome
from agent.model.decision.advice import Do, terminate
from agent.model.decision.reasons import Reason
from agent.model.hold import Hold
from agent.model.known import Unknown, UnknownReason
from agent.summary.problem_kinds import Kind
from agent.summary.values import AgentState, Summary
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B, C, D
from tests.kit.examples.hung_instances import listing
from tests.kit.examples.prerequisites import WELL, WITHOUT_IMAGE
from tests.kit.examples.revivals import after, two_stopped
from tests.summary.scene import Scene

DENIED = Unknown(UnknownReason.DENIED, "s3:GetObject")
UNFIT = Decision(AlertOperator.advising(Reason.UNFIT_INSTANCE, terminate(C)), "its etcd cannot run")


def tags(scene: Scene, name: str) -> None:
    tagged = (replace(each, hold=Hold("a tag", "")) if each.id == name else each for each in scene.listing.instances)
    scene.listing = replace(scene.listing, instances=tuple(tagged))


def terminates(summary: Summary) -> bool:
    every_step = (*summary.advice, *(step for problem in summary.problems for step in problem.advice))
    return any(step.do is Do.TERMINATE for step in every_step)


@pytest.mark.parametrize("has_quorum", [True, False])
@pytest.mark.parametrize("state", [InstanceState.STOPPED, InstanceState.RUNNING])
def test_an_instance_with_the_tag_is_given_up_only_after_its_hold(scene: Scene, state, has_quorum: bool) -> None:
    scene.loses(C, state)
    if not has_quorum:
        scene.loses(A)
    tags(scene, C)

    summary = scene.summary()
    assert not terminates(summary)
    assert (
        "beyond repair, and the hold is no longer needed, remove the tag etcd-asg-agent:hold from i-c" in summary.todo
    )


def test_the_tag_of_another_instance_withdraws_nothing(scene: Scene) -> None:
    scene.loses(C)
    tags(scene, A)
    assert terminates(scene.summary())


def test_an_agents_alert_terminates_nothing_on_hold(scene: Scene) -> None:
    scene.quiet_round(C, UNFIT)
    assert scene.summary().todo == "Terminate i-c."

    scene.aws.put(Hold("ann", "", NOW))
    scene.passes(20)
    summary = scene.summary()
    assert not terminates(summary)
    assert summary.todo.startswith("If the hold is no longer needed, run `etcd-asg-agent hold off`")


@pytest.mark.parametrize("lost", [(C,), (A, C)], ids=["with a quorum", "without"])
def test_no_member_is_given_up_while_another_problem_warns_against_that(scene: Scene, lost) -> None:
    for name in lost:
        scene.loses(name)
    scene.quiet_round(B, head=DENIED)
    summary = scene.summary()
    assert any("terminate no member" in problem.todo for problem in summary.problems)
    assert not terminates(summary)


def test_that_warning_takes_the_place_of_an_agents_order_to_terminate(scene: Scene) -> None:
    scene.quiet_round(C, UNFIT)
    scene.quiet_round(A, head=DENIED)
    assert scene.summary().todo.endswith("terminate no member until this is fixed.")


def test_an_instances_own_fault_does_not_keep_it_from_being_replaced(scene: Scene) -> None:
    scene.quiet_round(C, UNFIT, head=DENIED)
    assert scene.summary().todo == "Terminate i-c."


# ---- no recovery could follow

REFUSED_WRITE = after(two_stopped(), FileReport(1, ex.empty_report(D)), Outcome.REFUSED, DENIED)


def in_an_outage(example, prerequisites=WELL) -> Summary:
    """Return the summary of D, which reaches no other agent. Only the etcd of A answers."""
    scene = Scene(first_rounds=False)
    scene.answers = {A: ex.status(A, leader=None)}
    scene.states = dict.fromkeys((A, B, C), AgentState.UNKNOWN)
    scene.listing = example.observed.fleet
    scene.plays(example)
    return scene.agents[D].refresh(scene.witnesses_of(prerequisites), watched=False)


def test_the_last_resort_is_advised_if_the_agents_could_recover() -> None:
    summary = in_an_outage(two_stopped())
    assert terminates(summary)
    assert not any(map(Kind.RECOVERY_WOULD_FAIL.matches, summary.problems))


def test_what_would_stop_the_recovery_is_named_in_its_place() -> None:
    summary = in_an_outage(REFUSED_WRITE)
    assert not terminates(summary)
    assert summary.advice[0].do is Do.START
    (problem,) = filter(Kind.RECOVERY_WOULD_FAIL.matches, summary.problems)
    assert "i-d cannot write to the bucket (s3:GetObject)" in problem.what
    assert problem.todo.endswith("terminate no member until then.")


def test_no_recovery_follows_if_no_instance_stays_and_none_can_be_launched() -> None:
    leaving = listing(two_stopped(), D, lifecycle="Terminating:Wait")
    assert terminates(in_an_outage(leaving))
    assert terminates(in_an_outage(two_stopped(), WITHOUT_IMAGE))
    assert not terminates(in_an_outage(leaving, WITHOUT_IMAGE))


def test_the_obstacle_of_an_agent_that_is_cut_off_from_a_quorum_forbids_nothing(scene: Scene) -> None:
    scene.loses(C)
    scene.quiet_round(A, membership=ex.SILENT, bucket=ex.TIMEOUT)
    assert scene.agents[A].view(scene.now).recovery_obstacle
    assert terminates(scene.summary())
