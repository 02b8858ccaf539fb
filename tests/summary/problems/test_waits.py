"""A wait has an end, and gives way when it cannot be relied on."""

import json
from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.aws.fleet import Group, InstanceState
from agent.model.decision.actions import AddLearner, CreateGeneration, Decision, Outcome, RemoveMember, Result
from agent.model.decision.tasks import FetchSource, TakeSnapshot
from agent.model.hold import Hold
from agent.model.known import Unknown, UnknownReason
from agent.summary.display.document import summary_in
from agent.summary.values import AgentState, Summary
from agent.telemetry.json_values import plain
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B, C, D
from tests.summary.scene import Scene

LIMIT = timedelta(minutes=10)
REMOVES = Decision(RemoveMember(ex.client(A), ex.voter(C).id), "EC2 says that i-c is terminated")
DENIED = Result(Outcome.REFUSED, "etcdserver: permission denied")


@pytest.fixture
def waiting(scene: Scene) -> Scene:
    scene.passes(20)
    scene.loses(C, InstanceState.TERMINATED)
    return scene


def goes_on(scene: Scene, seconds: int, *lookers: str) -> Summary:
    for _ in range(seconds // 30):
        scene.passes(30)
        for each in (A, B):
            scene.quiet_round(each)
        found = [scene.summary(each) for each in lookers or (B,)]
    return found[-1]


def test_a_wait_names_who_does_what_and_by_when(waiting: Scene) -> None:
    s, until = waiting.summary(), waiting.now + LIMIT
    (step,) = json.loads(json.dumps(plain(s)))["advice"]
    assert {name: step[name] for name in ("do", "who", "what", "seconds", "until")} == {
        "do": "wait",
        "who": "the agents",
        "what": "remove the member of i-c",
        "seconds": 600,
        "until": until.isoformat(),
    }
    assert summary_in({"summary": plain(s)}) == s
    assert goes_on(waiting, 600).advice[0].until == until


def test_past_its_end_every_instance_says_so(waiting: Scene) -> None:
    waiting.summary()
    goes_on(waiting, 630)
    for each in (B, A):  # A has made no summary so far, as after a restart
        s = waiting.summary(each)
        assert s.verdict.startswith("Degraded: the wait is overdue; i-c is")
        assert s.problems[0].detail == "after 10 min, the agents did not remove the member of i-c"
        assert [step.do for step in s.advice] == ["repair"]


def test_a_late_wait_gives_way_to_the_step_that_it_has_announced(scene: Scene) -> None:
    scene.listing = ex.fleet(*map(ex.instance, (A, B, C)), replace(ex.instance(D), launched_at=None), desired=5)
    goes_on(scene, 30)
    assert "If that does not happen, run `systemctl start etcd-asg-agent` on i-d" in goes_on(scene, 30).todo
    assert goes_on(scene, 630).todo.startswith("Run `systemctl start etcd-asg-agent` on i-d")


def test_no_launch_is_awaited_while_a_stopped_instance_without_a_member_fills_the_group(scene: Scene) -> None:
    stopped = (ex.instance(each, InstanceState.STOPPED) for each in (D, ex.E))
    scene.listing = ex.fleet(*map(ex.instance, (A, B, C)), *stopped, desired=5)
    assert goes_on(scene, 60).todo == "Start i-d and i-e."
    on_standby = (ex.instance(each, InstanceState.STOPPED, lifecycle="Standby") for each in (D, ex.E))
    scene.listing = ex.fleet(*map(ex.instance, (A, B, C)), *on_standby, desired=5)
    assert goes_on(scene, 60).advice[0].do == "wait"


def test_the_time_on_hold_does_not_count(waiting: Scene) -> None:
    waiting.summary()
    waiting.aws.put(Hold("an operator", "", NOW))
    assert goes_on(waiting, 900).advice[0].command == ("etcd-asg-agent", "hold", "off")
    waiting.aws.sim.release()
    assert goes_on(waiting, 30).advice[0].until == waiting.now + LIMIT


def test_a_step_of_the_clock_ends_no_wait(waiting: Scene) -> None:
    waiting.summary()
    waiting.passes(3600)
    assert waiting.summary().advice[0].until == waiting.now + LIMIT


def test_what_needs_an_operator_comes_before_a_wait(scene: Scene) -> None:
    five = ex.membership(*map(ex.voter, (A, B, C, D, ex.E)))
    scene.answers |= {each: ex.status(each) for each in (D, ex.E)}
    scene.listing = ex.fleet(*map(ex.instance, (A, B, C, D, ex.E)), desired=5)
    scene.quiet_round(B, membership=five)
    scene.loses(C, InstanceState.TERMINATED)
    scene.loses(D)
    scene.passes(20)
    s = scene.summary()
    assert s.verdict.startswith("Degraded: i-d is stopped")
    assert (s.problems[-1].what, s.problems[-1].advice) == ("i-c is terminated, silent", s.advice)


def fails(scene: Scene, decision: Decision, *results: Result, **seen: object) -> None:
    for each in results:
        scene.passes(15)
        scene.plays(ex.a_healthy_three(A).seeing(fleet=scene.listing, **seen), decision, each)


def test_a_step_that_keeps_failing_shows_its_error_on_every_instance(waiting: Scene) -> None:
    fails(waiting, REMOVES, DENIED, DENIED)
    assert waiting.summary().advice[0].do == "wait", "the agent tries again"
    fails(waiting, REMOVES, DENIED)
    for each in (A, B):
        s = waiting.summary(each)
        assert s.verdict.startswith("Degraded: the agent on i-a keeps failing: etcdserver: permission denied (EC2 says")
        assert [(step.do, step.instances) for step in s.advice] == [("repair", (A,))]
        assert "Wait" not in "".join(problem.todo for problem in s.problems)
    fails(waiting, REMOVES, Result(Outcome.DONE))
    assert waiting.summary().advice[0].do == "wait"


def test_a_step_that_is_no_longer_tried_no_longer_fails(waiting: Scene) -> None:
    fails(waiting, replace(REMOVES, action=CreateGeneration(ex.next_record())), DENIED, DENIED, DENIED)
    assert waiting.summary().advice[0].do == "repair"
    assert goes_on(waiting, 120).advice[0].do == "wait"


def test_etcd_may_refuse_a_learner_while_a_member_is_silent(waiting: Scene) -> None:
    adds = Decision(AddLearner(ex.client(A)), "it is no member")
    fails(waiting, adds, DENIED, DENIED, DENIED, answers=ex.answers(A, B, silent=(C,)))
    assert waiting.summary().advice[0].do == "wait"


@pytest.mark.parametrize(("task", "do"), [(FetchSource(ex.manifest()), "repair"), (TakeSnapshot(1), "wait")])
def test_a_failed_task_counts_if_a_repair_needs_it(waiting: Scene, task: object, do: str) -> None:
    for _ in range(3):
        ended = replace(ex.task_ended(task, Unknown(UnknownReason.DENIED, "kms:Decrypt")), at=waiting.now)
        fails(waiting, REMOVES, Result(Outcome.DONE), work=ended)
    assert waiting.summary().advice[0].do == do


def test_an_agent_restarts_a_stopped_etcd_and_leaves_a_running_one_alone(scene: Scene) -> None:
    scene.answers[C] = ex.SILENT
    scene.plays(ex.a_stopped_member(C))
    assert scene.summary().todo.startswith("Wait: the agent on i-c will bring its etcd back")
    scene.states[C] = AgentState.RUNNING
    scene.plays(ex.a_healthy_three(C))
    assert scene.summary().todo.startswith("Bring back i-c")


def test_no_launch_is_awaited_from_a_group_that_has_suspended_them(waiting: Scene) -> None:
    (group,) = waiting.listing.groups
    waiting.listing = replace(waiting.listing, groups=(replace(group, launches=False),))
    resume = f"aws autoscaling resume-processes --auto-scaling-group-name {group.name} --scaling-processes Launch"
    assert waiting.summary().todo == f"Run `{resume}`: it needs an operator's credentials."
    waiting.aws.put(Hold("an operator", "the launch template is broken", NOW))
    assert all(each.only_if for each in goes_on(waiting, 30).advice)


def test_a_suspended_group_that_lacks_no_instance_is_not_blamed(waiting: Scene) -> None:
    waiting.listing = replace(waiting.listing, groups=(*waiting.listing.groups, Group("old", 0, launches=False)))
    assert waiting.summary().advice[0].do == "wait"


@pytest.mark.parametrize(("pause", "left"), [(60, 480), (300, 600)])
def test_a_subject_keeps_its_time_only_through_a_short_pause(waiting: Scene, pause: int, left: int) -> None:
    def launch_due_in(summary: Summary) -> list[float]:
        steps = (step for each in summary.problems for step in each.advice if "launch" in step.what and step.until)
        return [(each.until - summary.at).total_seconds() for each in steps]

    full = waiting.listing
    short = waiting.listing = replace(full, groups=(replace(full.groups[0], desired_capacity=5),))
    assert launch_due_in(goes_on(waiting, 60, A, B)) == [570]
    waiting.listing = full
    assert launch_due_in(goes_on(waiting, pause, A, B)) == []
    waiting.listing = short
    assert launch_due_in(goes_on(waiting, 30, A, B)) == [left]


def test_another_problem_hides_no_failing_step(waiting: Scene) -> None:
    waiting.aws.put(Hold("an operator", "", NOW))
    fails(waiting, REMOVES, DENIED, DENIED, DENIED)
    s = waiting.summary()
    assert s.advice[0].command == ("etcd-asg-agent", "hold", "off")
    assert any("permission denied" in each.what for each in s.problems)


def test_the_hold_of_a_command_that_may_still_run_is_not_simply_ended(waiting: Scene) -> None:
    waiting.aws.put(Hold("an operator", "", NOW, stops_generation=1))
    assert waiting.summary().todo.startswith("If `recover` no longer runs, run `etcd-asg-agent hold off`")


@pytest.mark.parametrize("alarm", ["CORRUPT", "NOSPACE"])
def test_no_wait_hides_an_alarm(waiting: Scene, alarm: str) -> None:
    waiting.reports(A, errors=(f"memberID:1 alarm:{alarm}",))
    assert waiting.summary().advice[0].do == "repair"


def test_no_wait_relies_on_agents_that_are_stuck(waiting: Scene) -> None:
    waiting.states |= dict.fromkeys((A, B), AgentState.STUCK)
    assert waiting.summary().todo.startswith("Run `systemctl restart etcd-asg-agent` on i-a")


def test_a_terminating_instance_without_an_agent_ends_with_its_hooks_timeout(scene: Scene) -> None:
    scene.loses(C, InstanceState.RUNNING)
    scene.listing = ex.fleet(ex.instance(A), ex.instance(B), ex.instance(C, lifecycle="Terminating:Wait"))
    steps = [(each.do, each.seconds) for each in goes_on(scene, 30).advice]
    assert steps == [("wait", 1200), ("repair", None), ("terminate", None)]
