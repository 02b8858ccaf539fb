"""The advice and the facts in another agent's view."""

from dataclasses import replace
from datetime import timedelta

import msgspec
import pytest

from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.advice import Do, Step, exclusion, run, terminate
from agent.model.decision.reasons import Reason
from agent.model.hold import Hold
from agent.model.policy import Policy
from agent.summary.evidence import Evidence
from agent.summary.intake.rounds import Roster
from agent.summary.views import AgentAnswer, Recovery
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B, C
from tests.summary.scene import Scene


def alerts(scene: Scene, step: Step) -> None:
    scene.quiet_round(C, Decision(AlertOperator.advising(Reason.UNFIT_INSTANCE, step), "it is unfit"))


@pytest.mark.parametrize(
    ("command", "do"),
    [
        ("etcd-asg-agent recover --exclude i-a --exclude vol-0a", "run"),
        ("etcd-asg-agent recover --exclude --yes", "repair"),
        ("etcd-asg-agent recover --from empty --yes --replace-living-cluster", "repair"),
        ("aws s3api restore-object --bucket file:///etc/shadow", "repair"),
        ("echo anything", "repair"),
    ],
)
def test_only_a_known_command_becomes_a_step_to_run(scene: Scene, command: str, do: str) -> None:
    alerts(scene, run(command))
    (step,) = scene.summary().advice
    assert (step.do, bool(step.command)) == (do, do == "run")
    assert command in str(step)


def test_an_empty_start_always_warns_of_its_loss(scene: Scene) -> None:
    alerts(scene, run("etcd-asg-agent recover --from empty"))
    assert scene.summary().todo.endswith("Writes may be lost.")


def test_a_termination_from_an_old_round_is_not_advised(scene: Scene) -> None:
    alerts(scene, terminate(C))
    assert scene.summary().todo == "Terminate i-c."
    scene.passes(60)
    assert scene.summary().todo == "Check the clock and the agent on i-c: its alert may be outdated."


def test_nor_is_one_that_relied_on_a_quorum_that_is_gone(scene: Scene) -> None:
    alerts(scene, terminate(C))
    scene.loses(A)
    scene.reports(B, leader=None)
    scene.reports(C, leader=None)
    assert [each.do for each in scene.summary().advice] == [Do.START, Do.REPAIR]


def test_nor_is_an_exclusion_from_an_old_proof(scene: Scene) -> None:
    view = scene.agents[B].view()
    steps = (exclusion([A]),)
    old = replace(view, recovery=Recovery(False, advice=steps, way_out=steps))
    e = Evidence(view.at, Policy("prod"), C, Roster(), view.facts, {}, {B: AgentAnswer("running", old)})
    assert e.proofs == [old.recovery]
    assert replace(e, now=view.at + timedelta(minutes=1)).proofs == [Recovery(False)]


def test_an_alert_hides_no_instance_that_the_quorum_lacks(scene: Scene) -> None:
    scene.passes(20)
    scene.loses(A)
    scene.reports(B, leader=None)
    scene.answers[C] = ex.SILENT
    crashes = Decision(AlertOperator("fix the cause", Reason.ETCD_CRASHES), "etcd exits")
    scene.plays(ex.a_stopped_member(C).seeing(fleet=scene.listing, membership=ex.SILENT), crashes)
    assert scene.summary().todo == "Start i-a, or AWS deletes its disk in about 10 min. Fix the cause."


def test_an_absurd_wait_makes_a_view_invalid() -> None:
    with pytest.raises(msgspec.ValidationError):
        msgspec.convert({"do": Do.WAIT, "seconds": 10**15}, Step)


def test_a_copy_of_a_fact_that_lacks_a_field_erases_nothing(scene: Scene) -> None:
    scene.passes(20)
    scene.aws.put(Hold("an operator", "", NOW, stops_generation=1))
    scene.summary(B)
    view = scene.agents[B].view()
    stripped = replace(view.facts.hold, hold=replace(view.facts.hold.hold, stops_writes=False))
    other = AgentAnswer("running", replace(view, instance=A, facts=replace(view.facts, hold=stripped)))
    found = scene.agents[B].refresh(replace(scene.witnesses, agent=lambda _: other), watched=False)
    assert found.holds[0].stops_writes
