"""`status` never asks for the return of an instance that AWS has forgotten."""

from dataclasses import replace

from agent.model.decision.advice import Do
from agent.summary.values import AgentState
from tests.kit.examples import cluster as ex
from tests.kit.examples.aged_cluster import UNNAMED, an_old_loss, back_from_zero, with_a_stale_report
from tests.kit.examples.cluster import A, B, C, D, E
from tests.summary.scene import Scene


def first_problem(example, seen_by_e=None):
    scene = Scene(first_rounds=False)
    scene.answers, scene.listing = {}, example.observed.fleet
    scene.states = dict.fromkeys((A, B, C), AgentState.UNKNOWN)
    scene.plays(example)
    scene.plays((seen_by_e or example).seeing(me=ex.me(E)))
    return scene.summary(D).problems[0]


def test_it_says_until_when_the_recovery_waits():
    problem = first_problem(back_from_zero())
    assert problem.what.startswith("the recovery waits until 12:04:00 UTC; ")
    assert problem.detail == "it waits for i-a, i-b and i-c, which EC2 does not know"
    wait, exclusion = problem.advice
    assert wait.do is Do.WAIT
    assert exclusion.only_if == "you know that they are terminated, and cannot wait"


def test_it_promises_no_recovery_that_needs_an_operator_too():
    last = ex.manifest(members=(*ex.manifest().members, replace(UNNAMED, peer_urls=(ex.peer(A),))))
    problem = first_problem(back_from_zero().seeing(manifest=last, served_manifest=last))
    assert problem.detail == "a recovery also waits until 12:04:00 UTC for i-a, i-b and i-c, which EC2 does not know"
    assert [step.command[1:] for step in problem.advice] == [("recover", "--exclude", str(UNNAMED.id))]


def test_a_new_agent_calls_back_no_instance_before_it_has_asked_ec2():
    lost = an_old_loss()
    problem = first_problem(lost.seeing(fleet=replace(lost.observed.fleet, unheard_of=frozenset())))
    assert [step.do for step in problem.advice] == [Do.WAIT]


def test_it_names_the_way_out_for_an_agent_that_could_not_drop_a_former_member():
    lost = with_a_stale_report(UNNAMED).seeing(head=ex.record(A, B, C), formed=ex.formed(A, B, C))
    wait, exclusion = first_problem(lost, seen_by_e=lost.seeing(served_manifest=None)).advice
    assert wait.do is Do.WAIT
    assert str(exclusion).startswith("If that does not happen, run `etcd-asg-agent recover --exclude f2`")
