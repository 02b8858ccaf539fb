"""Status says what the agents try for a stopped or hung majority, and advises an operator only once that has failed."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.aws.fleet import InstanceState
from agent.model.bucket.log_archive import ListedChunk
from agent.model.bucket.revival import Boot, BootAnswer
from agent.model.decision.actions import BootInstance, HeartbeatHookOf, Outcome, Result
from agent.model.decision.advice import Do
from agent.model.hold import Hold
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.observation import OPERATOR, Observation
from agent.summary.display.deciding_agent import deciding
from agent.summary.values import AgentState, Health
from agent.summary.without_agents import AwsState, summary_from_aws
from agent.telemetry.json_values import plain
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B, C, D
from tests.kit.examples.hung_instances import listing
from tests.kit.examples.prerequisites import LAUNCHING
from tests.kit.examples.revivals import (
    after,
    claimed,
    in_hooks,
    revival,
    two_hung,
    two_stopped,
    with_group,
    without_the_bucket,
)
from tests.summary.scene import DONE, Scene

DENIAL = Unknown(UnknownReason.DENIED, "ec2:StartInstances was denied")


def with_both(example, **changes):
    return listing(listing(example, B, **changes), C, **changes)


def tried(example, boot=Boot.START, **changes):
    return example.seeing(revivals=(revival(B, boot, **changes), revival(C, boot, **changes)))


def scene_of(example, result=DONE):
    """Return a scene in which D's agent has had this round, and only A's etcd answers."""
    scene = Scene(first_rounds=False)
    scene.answers = {A: ex.status(A, leader=None)}
    scene.states = dict.fromkeys((A, B, C), AgentState.UNKNOWN)
    scene.listing = example.observed.fleet
    scene.plays(example, example.checked, result)
    return scene


def summary(example):
    return scene_of(example).summary(D, watched=False)


def without_a_route(example, chunk=None):
    seen = example.observed
    facts = {name: getattr(seen, name) for name in ("fleet", "head", "reports", "revivals", "handover")}
    return summary_from_aws(AwsState(Observation(NOW, ex.OLD_NONCE, OPERATOR, **facts), chunk), example.policy)


# ---- before the call


def test_a_stop_that_the_group_has_not_noticed_announces_the_agents_start() -> None:
    found = summary(with_both(two_stopped(), lifecycle="InService", healthy=True))
    assert found.todo.startswith(
        "Start i-b and i-c, or wait: the agents will try that before AWS deletes their disks in about 10 min."
    )


@pytest.mark.parametrize(
    "example",
    [
        two_stopped().seeing(hold=Hold("alice", "a look", NOW)),
        two_stopped().seeing(revivals=NOT_ASKED),  # as with agents that start no instance
        with_both(two_stopped(), lifecycle="Standby"),
    ],
    ids=["hold", "not read", "standby"],
)
def test_no_start_is_announced_that_the_rule_would_not_make(example) -> None:
    found = summary(example)
    assert found.advice[0].do is Do.START
    assert "agents will try" not in found.todo


def test_no_start_is_announced_in_a_group_without_a_terminating_hook() -> None:
    scene = scene_of(with_both(two_stopped(), lifecycle="InService", healthy=True))
    found = scene.agents[D].refresh(scene.witnesses_of_hooks((LAUNCHING,), ()), watched=False)
    assert found.todo.startswith("Start i-b and i-c, or AWS deletes their disks within 2 min")


# ---- while a failure delays the boot


def with_heartbeats(example, outcome=Outcome.DONE):
    """EC2 lacks the capacity to boot the instances."""
    return with_hooks_kept(tried(example, answer=BootAnswer.REFUSED, age_seconds=5), outcome)


def with_hooks_kept(example, outcome=Outcome.DONE):
    for name in (B, C):
        example = after(example, HeartbeatHookOf(name, example.observed.fleet.find(name).group), outcome)
    return example


@pytest.mark.parametrize(
    ("example", "limit"),
    [
        (in_hooks(two_stopped()), f"until about {NOW + timedelta(seconds=59_900):%F %T} UTC"),
        (in_hooks(two_hung(), 3600), f"until about {NOW + timedelta(hours=48, seconds=-100):%F %T} UTC"),
        (two_stopped(), "for 100 timeouts of a hook, and at most 2 days"),
    ],
)
def test_kept_hooks_are_stated_with_their_limit_and_the_command_that_ends_the_wait(example, limit) -> None:
    found = summary(with_heartbeats(example))
    assert f"keep the terminating hooks of i-b and i-c waiting. AWS allows that {limit}" in found.problems[0].detail
    (end,) = (step for step in found.advice if step.has_deadline)
    assert end.by_hand[:6] == ("aws", "ec2", "terminate-instances", "--instance-ids", B, C)
    assert end.may_lose_writes
    assert "AWS deletes" not in found.todo


@pytest.mark.parametrize(
    ("example", "cause"),
    [
        (two_stopped().seeing(hold=Hold("alice", "a look", NOW)), "a hold"),
        (with_group(two_stopped(), replaces=False), "a suspended process of the group"),
        (without_the_bucket(two_stopped()), "a failure"),
    ],
)
def test_what_delays_the_boot_is_named(example, cause) -> None:
    found = summary(with_hooks_kept(example))
    assert any(f"{cause} delays the boot, so the agents keep" in problem.detail for problem in found.problems)
    assert "AWS deletes" not in found.todo


def test_the_kept_instances_are_not_given_up_while_the_recovery_would_wait_for_another() -> None:
    example = with_heartbeats(two_stopped()).seeing(reports=ex.fresh(ex.empty_report(D)))
    found = summary(example)
    assert "a recovery would also wait for i-a" in found.problems[0].detail
    assert all(A in step.instances for step in found.advice if step.do is Do.TERMINATE)


def every_step(found):
    return [*found.advice, *(step for problem in found.problems for step in problem.advice)]


@pytest.mark.parametrize(("answer", "loses"), [(BootAnswer.DENIED, True), (BootAnswer.WITHDRAWN, False)])
def test_the_end_of_a_hold_says_which_disks_it_deletes(answer, loses) -> None:
    held = tried(two_stopped(), answer=answer).seeing(hold=Hold("alice", "a look", NOW))
    releases = [step for step in every_step(summary(with_hooks_kept(held))) if step.command[1:] == ("hold", "off")]
    assert releases
    assert {step.may_lose_writes for step in releases} == {loses}
    assert {"the group then terminates i-b and i-c" in step.what for step in releases} == {loses}


def test_the_tag_of_the_survivor_comes_before_any_termination() -> None:
    found = summary(with_hooks_kept(listing(two_stopped(), A, hold=Hold("a tag", "a look"))))
    assert Do.TERMINATE not in [step.do for step in every_step(found)]
    assert "remove the tag etcd-asg-agent:hold from i-a" in found.todo


def test_the_kept_instances_are_not_given_up_while_a_quorum_may_serve() -> None:
    scene = scene_of(with_heartbeats(two_stopped()))
    scene.answers |= dict.fromkeys((B, C), Unknown(UnknownReason.OURS, "no certificate"))
    found = scene.summary(D, watched=False)
    assert found.health is Health.UNKNOWN
    assert Do.TERMINATE not in [step.do for step in every_step(found)]


def test_heartbeats_that_fail_leave_the_deadline_to_the_operator() -> None:
    found = summary(with_heartbeats(in_hooks(two_stopped()), Outcome.REFUSED))
    assert "keep the terminating hooks" not in found.problems[0].detail
    assert "AWS deletes their disks at about 12:08:20 UTC" in found.todo


def test_an_agent_that_has_stalled_keeps_no_hook() -> None:
    scene = scene_of(with_heartbeats(in_hooks(two_stopped())))
    scene.passes(180)
    assert not any("keep the terminating hooks" in each.what for each in scene.summary(D, watched=False).problems)


# ---- during the boot


@pytest.mark.parametrize(
    ("example", "does", "until"),
    [
        (tried(two_stopped()), "starting", "12:02:40"),  # EC2 still lists them as stopped
        (with_both(tried(two_stopped()), state=InstanceState.RUNNING, launched_at=NOW), "starting", "12:02:40"),
        (tried(two_hung(), Boot.REBOOT), "rebooting", "12:05:40"),
    ],
)
def test_the_advice_is_to_wait_until_the_boots_time_is_over(example, does, until) -> None:
    found = summary(example)
    assert f"1 of 3 voters answers, and the agents are {does} i-b and i-c; no leader" in found.verdict
    assert found.advice[0].do is Do.WAIT
    assert f"{until} UTC, this advice changes" in found.todo
    assert all(step.only_if == "you need more time" or step.has_deadline for step in found.advice[1:])
    assert not any(step.may_lose_writes for step in found.advice)


def test_a_terminated_instance_is_not_being_started_although_the_attempts_are_read_no_more() -> None:
    scene = scene_of(tried(two_stopped()))
    ended = with_both(two_stopped(), state=InstanceState.TERMINATED, lifecycle=None).seeing(revivals=NOT_ASKED)
    scene.listing = ended.observed.fleet
    scene.plays(ended, ended.checked, DONE)
    assert "are starting" not in scene.summary(D, watched=False).verdict


def test_the_first_line_counts_three_instances_because_their_ids_would_not_fit() -> None:
    example = listing(two_stopped(), A, state=InstanceState.STOPPED).seeing(reports=ex.fresh(ex.empty_report(D)))
    scene = scene_of(example.seeing(revivals=tuple(map(revival, (A, B, C)))))
    scene.answers = {}
    assert "the agents are starting 3 instances; no leader" in scene.summary(D, watched=False).verdict


def test_a_countdown_behind_a_reboot_is_stated_with_the_hold_that_stops_it() -> None:
    found = summary(tried(two_hung(), Boot.REBOOT))
    assert found.problems[0].detail.startswith("if the boot fails, in ")
    assert "hold on" in found.todo


def test_the_alert_of_an_agent_that_knows_of_no_reboot_is_left_out_meanwhile() -> None:
    unaware = two_hung().with_policy(hung_grace=timedelta(0)).seeing(revivals=NOT_ASKED)
    scene = scene_of(unaware)
    assert "needs an operator" in scene.summary(D, watched=False).verdict

    scene.plays(tried(two_hung(), Boot.REBOOT))
    scene.plays(unaware, unaware.checked)
    found = scene.summary(D, watched=False)
    assert "the agents are rebooting" in found.verdict
    assert not any("needs an operator" in problem.what for problem in found.problems)


def test_off_an_instance_the_agent_that_knows_of_the_reboots_decides() -> None:
    unaware, aware = ({"summary": plain(summary(each))} for each in (two_hung(), tried(two_hung(), Boot.REBOOT)))
    assert deciding([unaware, aware]) is aware


# ---- after a failure


def test_an_instance_that_stops_again_is_named_with_its_key() -> None:
    found = summary(tried(two_stopped(), age_seconds=70))
    assert "and i-b and i-c stopped again; no leader" in found.verdict
    assert "The cause may be a scheduler, or a volume's KMS key" in found.problems[0].detail
    assert found.todo.startswith("Start i-b and i-c, or AWS deletes their disks")


@pytest.mark.parametrize(
    ("answer", "detail"),
    [
        (BootAnswer.DENIED, "AWS does not allow the agents to start i-b and i-c"),
        (BootAnswer.REFUSED, "EC2 has refused to start i-b and i-c, and the agents try again (no capacity)"),
    ],
)
def test_a_call_without_effect_leaves_the_start_to_the_operator(answer, detail) -> None:
    found = summary(tried(two_stopped(), answer=answer, detail="no capacity", age_seconds=5))
    assert found.problems[0].detail == detail
    assert found.todo.startswith("Start i-b and i-c, or AWS deletes their disks")


def test_a_denied_call_is_no_fault_of_the_agents_own_instance() -> None:
    scene = scene_of(claimed(two_stopped()), Result(Outcome.REFUSED, DENIAL.detail, DENIAL))
    assert scene.agents[D].view().cause is None


def test_a_start_that_cures_nothing_gets_no_second_wait_as_a_launch() -> None:
    launched = NOW - timedelta(seconds=200)
    found = summary(with_both(tried(two_stopped(), age_seconds=200), state=InstanceState.RUNNING, launched_at=launched))
    assert found.todo.startswith("Bring back i-b and i-c")
    assert "start has not brought i-b and i-c back, and they do not repeat it" in found.problems[0].detail


def test_the_attempts_of_an_earlier_outage_are_not_stated() -> None:
    scene = scene_of(tried(two_stopped(), age_seconds=70))
    scene.passes(180)
    assert "stopped again" not in scene.summary(D, watched=False).problems[0].what


# ---- from a machine that reaches no agent


@pytest.mark.parametrize(("example", "boot"), [(two_stopped(), Boot.START), (two_hung(), Boot.REBOOT)])
def test_the_bucket_alone_shows_the_boots(example, boot) -> None:
    found = without_a_route(tried(example, boot))
    assert f"the agents are {boot}ing i-b and i-c, until 12:0" in found.problems[0].detail
    assert all(step.do is not Do.START for step in found.advice)


def test_a_backup_after_the_call_ends_the_wait_there() -> None:
    found = without_a_route(tried(two_hung(), Boot.REBOOT), ListedChunk(1, age_seconds=1))
    assert "rebooting" not in found.problems[0].what


def test_the_bucket_alone_shows_an_instance_that_stops_again() -> None:
    found = without_a_route(tried(two_stopped(), age_seconds=70))
    assert "KMS key" in found.problems[0].detail
    assert found.advice[0].do is Do.START


# ---- the history


@pytest.mark.parametrize(
    ("result", "answer"),
    [
        (DONE, "EC2 accepted"),
        (Result(Outcome.MAYBE, "timeout", ex.TIMEOUT), "EC2 did not answer"),
        (Result(Outcome.REFUSED, DENIAL.detail, DENIAL), "AWS denied that"),
        (Result(Outcome.REFUSED, "no capacity", replace(DENIAL, why=UnknownReason.FAILED)), "EC2 refused"),
    ],
)
def test_the_history_has_each_call_once_with_its_answer(result, answer) -> None:
    example = claimed(two_stopped())
    assert example.action_as(BootInstance)
    scene = scene_of(example, result)
    scene.passes(15)
    scene.plays(example, example.checked, result)
    calls = [text for text in scene.history(D) if "asked EC2" in text]
    assert calls == [f"i-d asked EC2 to start i-b, to bring the quorum back: {answer}"]
