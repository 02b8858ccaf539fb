"""The instances for which `status` off an instance prints how to log in."""

from dataclasses import replace

from agent.cli.status.remote import instances_to_work_on
from agent.model.commands import PROGRAM
from agent.model.decision.advice import repair, run, terminate
from tests.kit.examples.cluster import A, B, C, D
from tests.summary.scene import Scene


def test_only_a_step_that_needs_a_shell_on_an_instance_names_it():
    from_here = repair("remove it", C, by_hand=(PROGRAM, "etcdctl", "member", "remove", "1"))
    advice = (run("etcd-asg-agent doctor", A), repair("free its disk", B, A), from_here, terminate(D))
    assert instances_to_work_on(replace(Scene().summary(), advice=advice)) == [A, B]


def test_a_stopped_instance_has_no_shell():
    summary = Scene().summary()
    members = tuple(replace(row, ec2="stopped") if row.instance == A else row for row in summary.members)
    assert instances_to_work_on(replace(summary, members=members, advice=(repair("check them", A, B),))) == [B]
