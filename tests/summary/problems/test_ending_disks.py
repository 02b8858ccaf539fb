"""Status says about when a group ends a disk, how to gain time, and the quick way out of a hung majority."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.cli.status.screen import verdict_lines
from agent.model.aws.fleet import InstanceState, TerminatingHook
from agent.model.commands import Options
from agent.model.decision.advice import Do
from agent.model.hold import Hold
from agent.model.host.disk import Data, Disk
from agent.model.known import NOT_ASKED
from agent.model.observation import OPERATOR, Observation
from agent.summary import wording
from agent.summary.values import AgentState
from agent.summary.without_agents import AwsState, summary_from_aws
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B, C, D
from tests.kit.examples.hung_instances import all_hang, listing, two_hang
from tests.kit.examples.kept_volumes import VOLUMES, ledger
from tests.kit.examples.prerequisites import LAUNCHING, TERMINATING
from tests.kit.examples.recovery import excluded
from tests.summary.scene import Scene

HOOK = TerminatingHook("leave", 900, NOW + timedelta(minutes=9))
STOPPED = {"state": InstanceState.STOPPED, "healthy": True}
ENDING = {"lifecycle": "Terminating:Wait", "hook": HOOK}
LONG = replace(TERMINATING, name="long", timeout_s=3600)
LOGS = replace(TERMINATING, name="logs", timeout_s=120, default_result="ABANDON")
GROUP = ex.instance(A).group
QUICK_WAY = "use `aws ec2 terminate-instances --instance-ids {} --skip-os-shutdown`"


def heartbeat(name, hook="leave"):
    options = f"--auto-scaling-group-name {GROUP} --instance-id {name} --lifecycle-hook-name {hook}"
    return f"run `aws autoscaling record-lifecycle-action-heartbeat {options}`"


def with_both(example=None, **changes):
    return listing(listing(example or two_hang(), B, **changes), C, **changes)


def with_group(example, **changes):
    fleet = replace(example.observed.fleet, groups=(replace(example.observed.fleet.groups[0], **changes),))
    return example.seeing(fleet=fleet).remembering(fleet=fleet)


def summary(example, *, counts_down=False, hooks=NOT_ASKED, named_hooks=(), foreign_hooks=()):
    scene = Scene(first_rounds=False)
    witnesses = scene.witnesses_of_hooks(hooks, named_hooks, foreign_hooks)
    scene.answers = {A: ex.status(A, leader=None)} if example.observed.fleet.find(A).healthy else {}
    scene.states = dict.fromkeys((A, B, C), AgentState.UNKNOWN)
    scene.listing = example.observed.fleet
    scene.plays(example, *[example.checked] * counts_down)
    return scene.agents[D].refresh(witnesses, watched=False)


def test_without_any_agent_an_instance_that_boots_in_its_hook_keeps_the_deadline() -> None:
    fleet = ex.fleet(*(replace(ex.instance(name), launched_at=NOW, **ENDING) for name in (A, B, C)))
    state = AwsState(Observation(NOW, ex.OLD_NONCE, OPERATOR, fleet=fleet))
    todo = summary_from_aws(state, ex.a_healthy_three(A).policy).todo
    assert todo.startswith("Wait: systemd")
    assert "before AWS deletes their disks at about 12:09:00 UTC" in todo


def test_a_stopped_majority_gets_the_time_and_a_heartbeat_for_each() -> None:
    todo = summary(with_both(**STOPPED, **ENDING)).todo
    assert todo.startswith("Start i-b and i-c, or AWS deletes their disks at about 12:09:00 UTC.")
    for name in (B, C):
        assert f"If you need more time, {heartbeat(name)}: each call gives 15 min" in todo


def test_the_deadline_is_that_of_the_next_hook_to_time_out() -> None:
    def with_hook_of_c(minutes):
        hook = replace(HOOK, times_out_at=NOW + timedelta(minutes=minutes))
        return summary(listing(with_both(**STOPPED, **ENDING), C, hook=hook)).todo

    assert "at about 12:03:00 UTC" in with_hook_of_c(3)
    assert "at about 12:09:00 UTC" in with_hook_of_c(-1)


def test_a_deadline_for_only_one_of_them_names_it() -> None:
    todo = summary(listing(with_both(**STOPPED), C, lifecycle="Standby")).todo
    assert todo.startswith("Start i-b and i-c, or AWS deletes the disk of i-b in about 10 min.")


def test_a_hold_does_not_stop_the_clock_of_hung_instances() -> None:
    todo = summary(with_both(**ENDING).seeing(hold=Hold("alice", "a look", NOW))).todo
    assert "terminate i-" not in todo
    assert heartbeat(B) in todo


def test_no_time_in_the_past_is_named() -> None:
    beaten = with_both(**STOPPED, lifecycle="Terminating:Wait", hook=replace(HOOK, times_out_at=NOW))
    assert "their disks 15 min after its last heartbeat" in summary(beaten).todo


def test_a_hook_that_could_not_be_read_gets_the_default() -> None:
    todo = summary(with_both(**STOPPED, lifecycle="Terminating")).todo
    by_hand = heartbeat(B, "HOOK").replace("run", "send a heartbeat as an operator with", 1)
    assert f"when the hook times out (10 min by default). If you need more time, {by_hand}" in todo


def test_a_stop_that_the_group_has_not_noticed_gets_a_warning() -> None:
    assert "AWS deletes their disks in about 10 min" in summary(with_both(**STOPPED)).todo


def test_the_warning_counts_with_the_groups_own_hook() -> None:
    todo = summary(with_both(**STOPPED), hooks=(LAUNCHING, replace(TERMINATING, timeout_s=180))).todo
    assert "AWS deletes their disks in about 3 min" in todo


def test_a_hook_whose_begin_is_unknown_still_has_the_groups_timeout() -> None:
    ending = with_both(**STOPPED, lifecycle="Terminating")
    todo = summary(ending, hooks=(LAUNCHING, replace(TERMINATING, timeout_s=180))).todo
    assert "when the hook times out (3 min after it began)" in todo


@pytest.mark.parametrize("lifecycle", ["InService", "Terminating"])
def test_without_a_terminating_hook_no_time_is_promised_and_no_heartbeat_offered(lifecycle) -> None:
    todo = summary(with_both(**STOPPED, lifecycle=lifecycle), hooks=(LAUNCHING,)).todo
    assert "AWS deletes their disks within 2 min, because the group has no terminating hook" in todo
    assert "heartbeat" not in todo


def test_a_hook_that_the_settings_do_not_name_may_exist() -> None:
    todo = summary(with_both(**STOPPED), hooks=(LAUNCHING,), named_hooks=(LAUNCHING.name,)).todo
    assert "their disks within 2 min, unless a hook of other software delays that" in todo


@pytest.mark.parametrize(("result", "minutes"), [("ABANDON", 2), ("CONTINUE", 10)])
def test_another_programs_hook_shortens_the_time_only_if_its_timeout_ends_the_instance(result, minutes) -> None:
    logs = replace(LOGS, default_result=result)
    todo = summary(with_both(**STOPPED), hooks=(TERMINATING,), foreign_hooks=(logs,)).todo
    assert f"AWS deletes their disks in about {minutes} min" in todo


def test_another_programs_hook_alone_promises_no_time() -> None:
    todo = summary(with_both(**STOPPED), hooks=(LAUNCHING,), named_hooks=("launching",), foreign_hooks=(LOGS,)).todo
    assert "their disks within 2 min, unless" in todo


def test_a_heartbeat_is_advised_for_each_hook_that_can_end_the_instance() -> None:
    waits = {**ENDING, "hook": replace(HOOK, name="logs", timeout_seconds=120)}
    harmless = replace(LOGS, name="metrics", default_result="CONTINUE")
    advice = summary(with_both(**STOPPED, **waits), hooks=(TERMINATING,), foreign_hooks=(LOGS, harmless)).advice
    extended = [step.command[-1] for step in advice if step.do is Do.RUN and B in step.command]
    assert extended == ["logs", "terminating"]


@ex.for_each(
    a_process_is_suspended=with_group(with_both(**STOPPED), replaces=False),
    the_group_retains_them=with_group(with_both(**STOPPED, **ENDING), retains=True),
    they_are_excluded=with_both(**STOPPED, **ENDING).seeing(exclusions=(excluded(B), excluded(C))),
    they_are_in_standby=with_both(**STOPPED, lifecycle="Standby"),
    their_volumes_are_kept=with_both(**STOPPED, **ENDING).seeing(volumes=ledger()),
)
def test_no_end_is_announced_of_a_disk_that_stays(example) -> None:
    todo = summary(example).todo
    assert "deletes" not in todo
    assert "more time" not in todo


def test_a_machine_that_reaches_no_agent_gets_the_same_advice() -> None:
    fleet = listing(with_both(**STOPPED, **ENDING), A, **STOPPED, **ENDING).observed.fleet
    observed = Observation(NOW, ex.OLD_NONCE, OPERATOR, fleet=fleet, head=ex.record(A, B, C), handover=None)
    todo = summary_from_aws(AwsState(observed), two_hang().policy).todo
    assert todo.startswith("Start i-a, i-b and i-c, or AWS deletes their disks at about 12:09:00 UTC")
    assert heartbeat(A) in todo


def test_beside_a_quorum_the_wait_names_the_time(scene: Scene) -> None:
    scene.loses(C)
    scene.listing = ex.fleet(ex.instance(A), ex.instance(B), replace(ex.instance(C), **STOPPED, **ENDING))
    first_step = verdict_lines(scene.summary(), Options())[1].text
    assert first_step.endswith("will terminate i-c when its hook times out (at about 12:09:00 UTC).")


@pytest.mark.parametrize(
    ("hooks", "when", "seconds"),
    [
        (NOT_ASKED, " when its hook times out (10 min by default)", 1200),
        ((LONG,), " when its hook times out (60 min after it began)", 4200),
        ((replace(TERMINATING, timeout_s=180), LONG), " when its hook times out (3 min after it began)", 4200),
        ((LAUNCHING,), "", 1200),
    ],
    ids=["unread", "long", "two", "none"],
)
def test_beside_a_quorum_the_wait_counts_with_the_groups_own_hook(scene: Scene, hooks, when, seconds) -> None:
    scene.loses(C)
    scene.listing = ex.fleet(
        ex.instance(A), ex.instance(B), replace(ex.instance(C), **STOPPED, lifecycle="Terminating")
    )
    wait = scene.agents[B].refresh(scene.witnesses_of_hooks(hooks), watched=True).advice[0]
    assert (wait.what, wait.seconds) == (f"terminate i-c{when}", seconds)


def test_beside_a_quorum_the_wait_allows_for_another_programs_hook(scene: Scene) -> None:
    scene.loses(C)
    scene.listing = ex.fleet(ex.instance(A), ex.instance(B), replace(ex.instance(C), **STOPPED, **ENDING))
    witnesses = scene.witnesses_of_hooks((TERMINATING,), foreign_hooks=(LONG,))
    wait = scene.agents[B].refresh(witnesses, watched=True).advice[0]
    assert wait.what == "terminate i-c when its hooks have ended, also another program's (long)"
    assert wait.seconds == 4200
    assert not wait.is_dated


def without_c(*, replace_unhealthy: bool) -> Scene:
    scene = Scene(first_rounds=False)
    for each in (A, B, C):
        example = ex.a_healthy_three(each).seeing(hold=None, snapshots=scene.listed)
        scene.plays(replace(example, policy=replace(example.policy, replace_unhealthy=replace_unhealthy)))
    scene.passes(60)
    for each in (A, B, C):
        scene.quiet_round(each)
    scene.loses(C)
    return scene


def test_a_quorum_that_is_terminating_is_not_said_to_serve_and_gets_the_quick_way() -> None:
    scene = without_c(replace_unhealthy=True)
    scene.listing = ex.fleet(*(replace(ex.instance(each), **ENDING) for each in (A, B, C)))
    s = scene.summary()
    assert "clients of a load balancer may not be served" in wording.impact(s)
    assert f"If you cannot wait, terminate i-c: {QUICK_WAY.format(C)}" in s.todo
    assert "hold on" not in s.todo, "no agent completes its hook"


@pytest.mark.parametrize("replace_unhealthy", [True, False])
def test_beside_a_quorum_a_disk_can_be_kept(replace_unhealthy: bool) -> None:
    """A heartbeat does not stop another agent from completing the hook."""
    scene = without_c(replace_unhealthy=replace_unhealthy)
    scene.listing = ex.fleet(ex.instance(A), ex.instance(B), replace(ex.instance(C), **STOPPED, **ENDING))
    todo = scene.summary().todo
    assert heartbeat(C) in todo
    before_it = todo.partition(heartbeat(C))[0]
    assert ("as soon as a replacement runs, run `etcd-asg-agent hold on" in before_it) == replace_unhealthy
    assert "REASON" not in before_it, "a command to paste has no placeholder"


def test_a_disk_that_the_agents_give_up_early_gets_the_shorter_deadline() -> None:
    start, hold = (step for step in without_c(replace_unhealthy=True).summary().advice if step.has_deadline)
    assert str(start) == "Start i-c, or AWS deletes its disk as soon as a replacement runs (1 to 3 min)."
    assert hold.command[1:3] == ("hold", "on")


def test_the_hold_that_keeps_a_disk_does_not_hide_its_deadline() -> None:
    scene = without_c(replace_unhealthy=True)
    scene.listing = ex.fleet(ex.instance(A), ex.instance(B), replace(ex.instance(C), **STOPPED, **ENDING))
    scene.aws.put(Hold("alice", "a look", NOW))
    assert f"before AWS deletes its disk at about 12:09:00 UTC, {heartbeat(C)}" in scene.summary().todo


def test_the_countdown_shows_the_quick_way_and_the_time_of_a_hook_that_already_waits() -> None:
    s = summary(listing(two_hang(), B, **ENDING).remembering(unhealthy_since={}), counts_down=True)
    assert heartbeat(B) in s.todo
    assert f"If you cannot wait, terminate i-b and i-c: {QUICK_WAY.format('i-b i-c')}" in s.todo
    assert s.todo.endswith("without the writes that no other disk and no backup has. Writes may be lost.")


def test_the_quick_way_is_not_offered_while_the_silent_members_store_backups() -> None:
    example = two_hang()
    just_stored = tuple(replace(each, age_seconds=1) for each in example.observed.snapshots)
    s = summary(example.seeing(snapshots=just_stored), counts_down=True)
    assert "lets its group terminate" in s.problems[0].detail
    assert Do.TERMINATE not in [each.do for each in s.advice]


def test_with_kept_volumes_the_quick_way_loses_nothing() -> None:
    reports = ex.fresh(ex.data_report(A, B, C, volume=VOLUMES[A]), ex.empty_report(D))
    kept = two_hang().seeing(volumes=ledger(), reports=reports).remembering(unhealthy_since={})
    (step,) = [each for each in summary(kept, counts_down=True).advice if each.do is Do.TERMINATE]
    assert step.instances == (B, C)
    assert not step.may_lose_writes


@pytest.mark.parametrize("is_verified", [True, False])
def test_after_the_countdown_the_quick_way_needs_a_known_source(is_verified: bool) -> None:
    seeds = frozenset({ex.manifest().sha256} if is_verified else ())
    ending = listing(with_both(all_hang(), **ENDING), A, **ENDING).seeing(disk=Disk(None, Data.ABSENT, seeds=seeds))
    assert (QUICK_WAY.format("i-a i-b i-c") in summary(ending).todo) == is_verified


def test_a_stop_shows_although_ec2_was_read_just_before(scene: Scene) -> None:
    scene.summary()
    scene.passes(2)
    scene.loses(C, InstanceState.STOPPING)
    scene.states[C] = AgentState.DOWN
    scene.summary(watched=False)
    assert scene.summary().advice[0].do is Do.START
