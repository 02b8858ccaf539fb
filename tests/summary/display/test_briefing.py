"""Which steps the screen shows, and which commands are ready to paste."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.cli.status.screen import screen
from agent.model.aws.fleet import InstanceState
from agent.model.aws.location import Location
from agent.model.commands import Options
from agent.model.decision.advice import Do, Step, exclusion, repair, run, start, terminate, wait
from agent.summary.display.briefing import Instruction, briefings
from agent.summary.problem_kinds import Kind
from agent.summary.steps import if_late
from agent.telemetry.json_values import plain
from agent.telemetry.page import page
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C

OPERATOR = "# with the AWS credentials of an operator"
ANYWHERE = "# as root on an instance, or with --cluster NAME and the AWS credentials of an operator"
LOCAL = Options()
REMOTE = Options(("--cluster", "prod"), ("--profile", "ops"))
ALTERNATIVES = [repair("try", only_if=f"case {number} holds") for number in (1, 2, 3)]


def briefed(scene, *advice, reader=LOCAL):
    """Return the briefings for one problem with each advice."""
    problems = tuple(Kind.NO_QUORUM.problem("it fails").advising(*steps) for steps in advice)
    return list(briefings(replace(scene.summary(), problems=problems, advice=problems[0].advice), reader))


def sentences(briefing):
    return [each.sentence for each in (*briefing.steps, *briefing.alternatives)]


def test_a_stopped_majority_in_the_terminal_and_on_the_page(scene):
    scene.loses(A)
    scene.loses(C)
    me = replace(ex.a_healthy_three(B).observed.me, location=Location("1", "eu-west-1"))
    last_round = {"action": "Rest", "rule": "rest", "because": "a quorum answers (2 of 3 voters needed)"}
    status = plain({"summary": scene.summary(), "observation": {"me": me}, "decision": last_round})
    lines = [line.text for line in screen(status)]
    command = "aws ec2 start-instances --region eu-west-1 --instance-ids i-a i-c"
    assert lines[1:9] == [
        "Start the 2 stopped instances, or AWS deletes their disks in about 10 min.",
        "",
        f"    {OPERATOR}",
        f"    {command}",
        "",
        "Writes and linearizable reads fail.",
        "If they are beyond repair, terminate them: the agents then recover. Writes may be lost.",
        "More: etcd-asg-agent runbook EtcdNoQuorum",
    ]
    assert "a quorum answers" not in str(lines)
    assert f"\n{command}</pre>" in page((True, ""), (True, ""), status, paused=True)


def test_a_start_waits_only_for_the_instance_that_is_still_stopping(scene):
    scene.loses(A, InstanceState.STOPPING)
    scene.loses(C)
    assert next(briefings(scene.summary(), REMOTE)).steps[0].script[1:] == (
        "aws ec2 start-instances --profile ops --instance-ids i-c",
        "aws ec2 wait instance-stopped --profile ops --instance-ids i-a",
        "aws ec2 start-instances --profile ops --instance-ids i-a",
    )


@pytest.mark.parametrize("step", [exclusion([C]), terminate(C), start("--dry-run"), repair("run `this`")], ids=str)
def test_no_command_is_ready_for(scene, step):
    assert briefed(scene, [step])[0].steps == (Instruction(str(step)),)


@pytest.mark.parametrize(
    ("step", "reader", "comment", "options"),
    [
        (run("etcd-asg-agent space"), LOCAL, ANYWHERE, ""),
        (run("etcd-asg-agent space"), REMOTE, OPERATOR, " --cluster prod"),
        (run("etcd-asg-agent space", A), REMOTE, "# as root on that instance", ""),
        (run("etcd-asg-agent space", as_operator=True), LOCAL, OPERATOR, ""),
    ],
)
def test_a_command_says_who_runs_it(scene, step, reader, comment, options):
    assert briefed(scene, [step], reader=reader)[0].steps[0].script == (comment, f"etcd-asg-agent space{options}")


@pytest.mark.parametrize("command", ["hold on --why keep-a-disk", "restart"])
def test_the_instance_role_is_enough_for(scene, command):
    assert briefed(scene, [run(f"etcd-asg-agent {command}")])[0].steps[0].script[0] == ANYWHERE


def test_two_alternatives_show_and_every_usual_step(scene):
    (first,) = briefed(scene, [repair("look"), if_late(repair("ask")), *ALTERNATIVES, repair("it may be cut off")])
    assert sentences(first) == [
        "Look.",
        "It may be cut off.",
        "If case 1 holds, try.",
        "If case 2 holds, try.",
        "`status --json` has 1 further alternative.",
    ]


def test_a_deadline_shows_also_for_a_further_problem(scene):
    deadline = Step(Do.RUN, command=("aws", "beat"), only_if="you need more time", has_deadline=True)
    assert "aws beat" in str(briefed(scene, [repair("look")], [*ALTERNATIVES, deadline])[1])


def test_a_waits_limit_has_no_date_if_it_is_today(scene):
    step = replace(wait("the agents", "add a voter", timedelta(minutes=5)), until=scene.now + timedelta(minutes=5))
    (briefing,) = briefed(scene, [step])
    assert sentences(briefing) == [
        "Wait: the agents will add a voter. If that is not done by 12:06:00 UTC, this advice changes."
    ]


def test_no_step_shows_twice(scene):
    beat = Step(Do.RUN, command=("aws", "beat"), only_if="you need more time", has_deadline=True)
    earlier = [start(C), repair("it is gone: restore it"), beat]
    later = [start(C), repair("restore it"), repair("look"), replace(beat, only_if="noon is too early")]
    assert sentences(briefed(scene, earlier, later)[1]) == ["Look."]


def test_an_alternative_for_other_instances_names_them(scene):
    (first,) = briefed(scene, [start(C), repair("check i-b", B), terminate(C, only_if="it is broken")])
    assert sentences(first)[-1] == "If it is broken, terminate i-c."
