"""The agents keep the terminating hook of a stopped or hung member waiting, but only while that may save its disk."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.loop.facts import Reads, facts_to_read
from agent.model.aws.fleet import InstanceState, TerminatingHook
from agent.model.bucket.generation import Exclusion
from agent.model.bucket.handover import Phase
from agent.model.bucket.revival import Boot, BootAnswer
from agent.model.decision.actions import FileReport, HeartbeatHookOf, NoteRevival, Outcome, Wait
from agent.model.decision.reasons import Blocker
from agent.model.etcd.members import LogEnd
from agent.model.hold import Hold
from agent.model.memory.failing_calls import NEEDED_FOR_A_BOOT
from tests.kit.examples import cluster, handover
from tests.kit.examples.cluster import NOW, TIMEOUT, A, B, C, D, Example
from tests.kit.examples.hung_instances import listing
from tests.kit.examples.kept_volumes import ledger
from tests.kit.examples.revivals import (
    after,
    after_reading,
    for_a_while,
    in_hooks,
    invalid,
    later,
    revival,
    started_late,
    two_hung,
    two_stopped,
    unanswered_start,
    with_group,
    without_the_bucket,
)

STOPPED, HUNG = in_hooks(two_stopped()), in_hooks(two_hung())
(GROUP,) = STOPPED.observed.fleet.groups
HEARTBEAT = HeartbeatHookOf(B, GROUP.name)
HOLD = Hold("alice", "a look", NOW)
NO_CAPACITY = revival(B, answer=BootAnswer.REFUSED, age_seconds=5)
UNANSWERED_REBOOT = revival(B, Boot.REBOOT, answer=BootAnswer.NONE, age_seconds=400)


# ---- a failure or an operator delays the boot

AS_LAST_LISTED = listing(two_hung(), B, healthy=True).remembering(membership=cluster.membership(cluster.voter(B)))


@pytest.mark.parametrize("fact", sorted(NEEDED_FOR_A_BOOT))
@pytest.mark.parametrize("example", [STOPPED, HUNG], ids=["stopped", "hung"])
def test_a_failed_read_that_blocks_the_boot_keeps_the_hook_once_it_lasts(example: Example, fact: str) -> None:
    failed = example.seeing(**{fact: TIMEOUT}).after_round()
    assert later(failed, 19).after_round().decided.action != HEARTBEAT
    assert later(failed, 20).after_round().action == HEARTBEAT


@cluster.for_each(
    nothing_of_the_bucket_is_known=without_the_bucket(STOPPED.remembering(head=None, formed=None)),
    the_report_is_refused=for_a_while(after(STOPPED, FileReport(1, cluster.empty_report(D)), Outcome.REFUSED)),
    the_claim_gets_no_reply=for_a_while(after(STOPPED, STOPPED.action, Outcome.MAYBE)),
    the_answer_cannot_be_written=for_a_while(after(STOPPED, NoteRevival(1, revival(C)), Outcome.REFUSED)),
    there_is_no_capacity=STOPPED.seeing(revivals=(NO_CAPACITY,)),
    the_reboot_was_throttled=HUNG.seeing(revivals=(replace(NO_CAPACITY, boot=Boot.REBOOT),)),
    the_refused_call_is_being_repeated=HUNG.seeing(
        revivals=(replace(NO_CAPACITY, boot=Boot.REBOOT, answer=BootAnswer.NONE, previous=BootAnswer.REFUSED),)
    ),
    the_bucket_fails_after_a_refusal=after_reading(STOPPED, revivals=(replace(NO_CAPACITY, age_seconds=900),)),
    the_start_has_no_answer=STOPPED.seeing(revivals=(unanswered_start(B, 10),)),
    the_start_was_lost=STOPPED.seeing(revivals=(unanswered_start(B),)),
    its_revival_is_invalid=HUNG.seeing(revivals=(invalid(B, 359),)),
    it_may_have_entered_its_hook_since_the_last_listing=for_a_while(two_hung().seeing(fleet=TIMEOUT)),
    it_may_have_stopped_since_the_last_listing=for_a_while(AS_LAST_LISTED.seeing(fleet=TIMEOUT)),
    it_may_have_been_booted_in_an_earlier_outage=after_reading(HUNG, revivals=(revival(B, age_seconds=3600),)),
    the_bucket_fails_after_the_claim=after_reading(HUNG, revivals=(UNANSWERED_REBOOT,)),
    on_hold=STOPPED.seeing(hold=HOLD),
    on_hold_while_the_bucket_fails=after_reading(STOPPED, hold=HOLD),
    on_hold_after_a_denied_boot=HUNG.seeing(hold=HOLD, revivals=(revival(B, answer=BootAnswer.DENIED),)),
    it_has_a_hold_tag=listing(STOPPED, B, hold=HOLD),
    its_group_has_a_hold_tag=with_group(STOPPED, hold=HOLD),
    replacements_are_suspended=with_group(STOPPED, replaces=False),
)
def test_the_hook_is_kept(example: Example) -> None:
    assert example.action == HEARTBEAT


@cluster.for_each(
    nothing_fails=STOPPED,
    another_agents_claim_came_first=after(STOPPED, STOPPED.action, Outcome.STALE),
    a_quorum_answers=without_the_bucket(STOPPED).seeing(membership=cluster.membership(*map(cluster.voter, (A, B, C)))),
    it_is_excluded=after_reading(STOPPED, exclusions=(Exclusion(B, "compromised", "alice", NOW, LogEnd(0, 0)),)),
    it_is_excluded_on_hold=STOPPED.seeing(hold=HOLD, exclusions=(Exclusion(B, "gone", "alice", NOW, LogEnd(0, 0)),)),
    its_boot_was_denied=after_reading(STOPPED, revivals=(revival(B, answer=BootAnswer.DENIED),)),
    it_has_stopped_again=after_reading(STOPPED, revivals=(revival(B, age_seconds=70),)),
    its_reboot_has_cured_nothing=after_reading(HUNG, revivals=(revival(B, Boot.REBOOT, age_seconds=400),)),
    its_reboot_got_no_answer=HUNG.seeing(revivals=(UNANSWERED_REBOOT,)),
    its_denied_call_is_being_repeated=after_reading(
        HUNG, revivals=(replace(UNANSWERED_REBOOT, previous=BootAnswer.DENIED),)
    ),
    an_accepted_start_did_nothing=STOPPED.seeing(revivals=(replace(unanswered_start(B), answer=BootAnswer.ACCEPTED),)),
    it_is_healthy=without_the_bucket(listing(HUNG, B, healthy=True, lifecycle="InService")),
    no_listing_is_known=without_the_bucket(STOPPED.remembering(fleet=None).seeing(fleet=TIMEOUT)),
)
def test_the_rule_and_the_safety_check_each_forbid_the_heartbeat(example: Example) -> None:
    assert example.decided.action != HEARTBEAT
    assert example.checks_against(HEARTBEAT)


@cluster.for_each(
    the_start_has_just_been_claimed=STOPPED.seeing(revivals=(unanswered_start(B, 9),)),
    it_is_stuck_in_stopping=without_the_bucket(listing(STOPPED, B, state=InstanceState.STOPPING)),
    a_handover_is_open=after_reading(STOPPED, handover=handover.handover(Phase.SHARED)),
    the_group_retains_instances=without_the_bucket(with_group(STOPPED, retains=True)),
    the_group_runs_no_agent=without_the_bucket(with_group(STOPPED, agentless=True)),
    its_volume_is_kept=after_reading(STOPPED, volumes=ledger()),
    it_is_still_in_service=without_the_bucket(two_hung()),
    its_agent_sends_the_heartbeats=without_the_bucket(listing(HUNG, B, healthy=True)),
    the_failure_has_ended=later(without_the_bucket(STOPPED), 90).seeing(head=STOPPED.observed.head).after_round(),
    ec2_objects_to_the_request_itself=STOPPED.seeing(revivals=(replace(NO_CAPACITY, is_lasting=True),)),
    no_agent_repeats_the_refused_call=STOPPED.seeing(revivals=(replace(NO_CAPACITY, age_seconds=90),)),
    no_agent_replaces_the_invalid_revival=HUNG.seeing(revivals=(invalid(B, 450),)),
)
def test_the_rule_lets_the_hook_time_out(example: Example) -> None:
    assert example.decided.action != HEARTBEAT


@pytest.mark.parametrize(
    ("example", "seconds"),
    [(STOPPED, 60), (in_hooks(STOPPED, timeout_seconds=90), 30), (two_stopped(), 15)],
    ids=["usual", "short hook", "unknown hook"],
)
def test_the_heartbeats_are_paced_by_the_hooks_timeout(example: Example, seconds: int) -> None:
    sent = after(without_the_bucket(example), HEARTBEAT)
    assert later(sent, seconds - 1).decided.action != HEARTBEAT
    assert later(sent, seconds).action == HEARTBEAT


def test_a_hook_that_is_shorter_than_the_boot_gets_its_heartbeats_at_the_same_pace() -> None:
    sent = after(in_hooks(started_late(), timeout_seconds=120), HEARTBEAT)
    assert later(sent, 39).decided.action != HEARTBEAT
    assert later(sent, 40).action == HEARTBEAT


def test_a_failing_heartbeat_leaves_a_round_to_the_other_rules_and_then_one_to_the_next_instance() -> None:
    failed = after(without_the_bucket(STOPPED), HEARTBEAT, Outcome.REFUSED)
    assert failed.decided.rule != "keep-disks"
    assert after(failed, failed.decided.action).action == HeartbeatHookOf(C, GROUP.name)


@pytest.mark.parametrize(("example", "is_due"), [(STOPPED, True), (two_hung(), False)])
def test_a_new_hold_is_soon_read_while_a_hook_waits(example: Example, is_due: bool) -> None:
    example = example.remembering(hold=None, asked_at={"hold": NOW - timedelta(seconds=15)})
    assert (Reads.HOLD in facts_to_read(*example.values)) is is_due


def test_a_quorum_ends_the_memory_of_the_outage() -> None:
    outage = after_reading(STOPPED, revivals=(NO_CAPACITY,))
    served = outage.seeing(membership=cluster.membership(*map(cluster.voter, (A, B, C)))).after_round()
    assert outage.memory.revivals.revivals_at(NOW + timedelta(seconds=10))[0].age_seconds == 15
    assert served.memory.revivals.revivals_at(NOW) == ()


# ---- the boot waits until the next snapshot is overdue


def awaiting_a_snapshot(hook_left: int = 119, age_seconds: float = 200, outage_seconds: float = 150) -> Example:
    example = in_hooks(two_stopped(), timeout_seconds=100 + hook_left)
    example = example.seeing(snapshots=(cluster.a_snapshot(age_seconds=age_seconds),))
    return example.remembering(no_quorum_since=NOW - timedelta(seconds=outage_seconds))


def test_a_hook_is_kept_that_would_time_out_before_the_boot_may_be_tried() -> None:
    assert awaiting_a_snapshot().action == HEARTBEAT
    assert after(awaiting_a_snapshot(), HEARTBEAT).action == HeartbeatHookOf(C, GROUP.name)


def test_an_agent_whose_clock_is_behind_keeps_the_hook_once_and_then_knows_its_end() -> None:
    hook = TerminatingHook("terminating", 600, NOW + timedelta(minutes=38))
    example = listing(awaiting_a_snapshot(hook_left=120), B, hook=hook)
    assert example.action == HEARTBEAT
    assert after(example, HEARTBEAT).decided.action != HEARTBEAT


@cluster.for_each(
    there_is_time_left=awaiting_a_snapshot(hook_left=120),
    it_has_just_got_one=after(awaiting_a_snapshot(hook_left=1), HEARTBEAT),
    the_snapshot_is_overdue=awaiting_a_snapshot(age_seconds=900),
    the_log_archive_was_not_read=awaiting_a_snapshot().seeing(log_archive=TIMEOUT),
    a_snapshot_shows_that_a_quorum_serves=awaiting_a_snapshot(outage_seconds=201),
    its_boot_was_denied=awaiting_a_snapshot().seeing(revivals=(revival(B, answer=BootAnswer.DENIED),)),
    it_is_stuck_in_stopping=listing(awaiting_a_snapshot(), B, state=InstanceState.STOPPING),
)
def test_no_other_hook_is_kept_for_that_wait(example: Example) -> None:
    assert example.decided.action != HEARTBEAT


# ---- the boot is under way


def test_the_agent_that_has_booted_an_instance_sends_one_heartbeat_if_its_hook_would_end() -> None:
    assert started_late(159).action == HEARTBEAT
    assert after(started_late(), HEARTBEAT).seeing(now=NOW + timedelta(seconds=11)).decided.rule != "keep-disks"


@cluster.for_each(
    the_hook_outlasts_the_boot=started_late(160),
    the_end_of_the_hook_is_unknown=listing(started_late(), B, hook=None),
    it_may_still_fall_back=listing(started_late(), B, state=InstanceState.PENDING),
    it_has_stopped_again=listing(started_late(), B, state=InstanceState.STOPPED),
    the_call_was_refused_for_good=started_late().seeing(
        revivals=(revival(B, by=D, answer=BootAnswer.REFUSED, is_lasting=True),)
    ),
    its_time_is_over=started_late().seeing(revivals=(revival(B, by=D, age_seconds=180),)),
    the_listing_has_failed=started_late().seeing(fleet=TIMEOUT).after_round(),
    it_has_just_failed=after(after(started_late(), HEARTBEAT, Outcome.MAYBE), Wait(Blocker.QUORUM)),
)
def test_no_other_heartbeat_is_sent(example: Example) -> None:
    assert not isinstance(example.decided.action, HeartbeatHookOf)


@cluster.for_each(
    the_hook_has_just_begun=started_late(590),
    no_agent_has_booted_it=started_late(590).seeing(revivals=(revival(C),)),
    its_boot_was_denied=started_late().seeing(revivals=(revival(B, answer=BootAnswer.DENIED),)),
    the_boot_was_long_ago=started_late().seeing(revivals=(revival(B, by=D, age_seconds=500),)),
)
def test_the_safety_check_rejects_a_heartbeat_that_only_prolongs_the_outage(example: Example) -> None:
    assert example.checks_against(HEARTBEAT)
