"""The agents start or reboot the members of a lost quorum: which ones, once, and what the grace makes of it."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide.lifecycle.revival.progress import Progress, may_have_revivals, revival_states
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.generation import Exclusion, LeaderView
from agent.model.bucket.handover import Phase
from agent.model.bucket.revival import Boot, BootAnswer, Revival
from agent.model.decision.actions import (
    AlertOperator,
    BootInstance,
    ClaimRevival,
    HeartbeatHookOf,
    LetGroupReplace,
    NoteRevival,
    Outcome,
    Wait,
)
from agent.model.decision.reasons import Blocker
from agent.model.etcd.members import LogEnd
from agent.model.hold import Hold
from agent.model.ids import Nonce
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.settings.shared_settings import ServingMember, SharedSettings
from tests.kit.examples import cluster, handover, log_archive
from tests.kit.examples.cluster import NOW, TIMEOUT, A, B, C, D, E, Example
from tests.kit.examples.hung_instances import GRACE, SINCE, listing, reporting
from tests.kit.examples.kept_volumes import VOLUMES, ledger
from tests.kit.examples.revivals import (
    after,
    called,
    claimed,
    invalid,
    revival,
    two_hung,
    two_stopped,
    unanswered_start,
)

STOPPED, HUNG = two_stopped(), two_hung()
START_B, REBOOT_B = STOPPED.action_as(ClaimRevival), HUNG.action_as(ClaimRevival)
HOLD = Hold("alice", "a look", NOW)
(GROUP,) = STOPPED.observed.fleet.groups
SURVIVOR, OWN = cluster.data_report(A, B, C), cluster.empty_report(D)
INVALID = Unknown(UnknownReason.MALFORMED, "no JSON")
SERVING = {"state": InstanceState.RUNNING, "lifecycle": "InService", "healthy": True}
DENIED = Unknown(UnknownReason.DENIED, "UnauthorizedOperation")


def with_group(example: Example, **changes: Any) -> Example:
    return example.seeing(fleet=replace(example.observed.fleet, groups=(replace(GROUP, **changes),)))


def with_reports(example: Example, *reports: Any) -> Example:
    return reporting(example.seeing(reports=cluster.fresh(*reports)))


def with_chunk(example: Example, age_seconds: float) -> Example:
    archive = log_archive.ending_with(log_archive.header())
    return example.seeing(log_archive=replace(archive, newest=replace(archive.newest, age_seconds=age_seconds)))


def claimed_instance(example: Example) -> str | None:
    action = example.decided.action
    return action.claim.instance if isinstance(action, ClaimRevival) else None


# ---- which instance

EARLIER = replace(cluster.record(A, E), created_at=NOW - timedelta(days=30))
UNLISTED = with_reports(STOPPED, OWN).seeing(head=EARLIER, manifest=None).remembering(head=EARLIER)


def test_a_stopped_member_is_started_and_a_hung_one_rebooted() -> None:
    assert START_B.claim == Revival(B, Boot.START, D, STOPPED.observed.nonce)
    assert REBOOT_B.claim == Revival(B, Boot.REBOOT, D, HUNG.observed.nonce)


@cluster.for_each(
    it_hangs_in_its_hook=listing(HUNG, B, lifecycle="Terminating:Wait"),
    the_grace_is_off=HUNG.with_policy(hung_grace=None),
    only_a_snapshot_names_it=with_reports(STOPPED, OWN)
    .seeing(head=cluster.record(A))
    .remembering(head=cluster.record(A)),
    only_the_record_names_it=with_reports(STOPPED, OWN).seeing(manifest=None, snapshots=()),
    it_has_joined_after_the_last_list=listing(UNLISTED, B, launched_at=EARLIER.created_at + timedelta(seconds=1)),
    instances_without_members_are_silent=with_reports(
        listing(listing(STOPPED, E, **SERVING), A, **SERVING), replace(OWN, members=cluster.data_report(B, C).members)
    ),
    the_newest_manifest_is_invalid=STOPPED.seeing(manifest=INVALID),
    the_last_chunk_is_old=with_chunk(HUNG, 60),
    it_reported_minutes_ago=HUNG.seeing(
        reports=(*HUNG.observed.reports, *cluster.fresh(cluster.data_report(B, A, C), age_seconds=61))
    ),
)
def test_the_boot_is_claimed(example: Example) -> None:
    assert example.action_as(ClaimRevival).claim.instance == B


def never(example: Example) -> dict[str, Example]:
    """Return the cases in which no kind of boot may happen."""
    leading = replace(SURVIVOR, sight=LeaderView.LEADER)
    excluded = Exclusion(B, "it is compromised", "alice", NOW, LogEnd(0, 0))
    serving = ServingMember(A, SharedSettings(("off",), 2379, "prod", ""))
    stranger = replace(cluster.record(A, E), created_at=example.observed.fleet.find(B).launched_at)
    return {
        "a quorum answers": example.seeing(membership=cluster.membership(*map(cluster.voter, (A, B, C)))),
        "an agent reports a leader": with_reports(example, leading, OWN),
        "an agent serves": example.seeing(serving=(serving,)),
        "this agent sees a leader": example.seeing(leader_seen=True),
        "this agent has just lost its leader": with_reports(
            example.remembering(leaderless_since=NOW), SURVIVOR, replace(OWN, sight=LeaderView.LEADERLESS)
        ),
        "chunks arrive": with_chunk(example, 2),
        "on hold": example.seeing(hold=HOLD),
        "the group has a hold tag": with_group(example, hold=HOLD),
        "another instance has a hold tag": listing(example, C, hold=HOLD),
        "a handover is open": example.seeing(handover=handover.handover(Phase.SHARED)),
        "replacements are suspended": with_group(example, replaces=False),
        "the group retains instances": with_group(example, retains=True),
        "the group runs no agent": with_group(example, agentless=True),
        "there is no record": example.seeing(head=None),
        "it is excluded": example.seeing(exclusions=(excluded,)),
        "its kept volume is excluded": example.seeing(
            exclusions=(replace(excluded, instance=VOLUMES[B]),), volumes=ledger()
        ),
        "it is in standby": listing(example, B, lifecycle="Standby"),
        "it is retained": listing(example, B, lifecycle="Terminating:Retained"),
        "its hook has ended": listing(example, B, lifecycle="Terminating:Proceed"),
        "it is in no group": listing(example, B, group=None),
        "it is stopping": listing(example, B, state=InstanceState.STOPPING),
        "it is of an earlier generation": with_reports(example, OWN)
        .seeing(head=stranger, manifest=None)
        .remembering(head=stranger),
        "the groups were read earlier": example.remembering(groups_read_at=SINCE),
        **{
            f"{fact} is unknown": example.seeing(**{fact: TIMEOUT})
            for fact in (
                "head",
                "fleet",
                "reports",
                "exclusions",
                "volumes",
                "revivals",
                "snapshots",
                "log_archive",
                "hold",
                "handover",
            )
        },
    }


@pytest.mark.parametrize("case", never(HUNG))
@pytest.mark.parametrize("parent", [STOPPED, HUNG], ids=["stopped", "hung"])
def test_the_rule_and_the_safety_check_each_forbid_the_claim_and_the_call(parent: Example, case: str) -> None:
    before_the_claim = never(parent)[case]
    assert claimed_instance(before_the_claim) != B
    assert before_the_claim.checks_against(parent.action)

    before_the_call = never(claimed(parent))[case]
    assert not isinstance(before_the_call.decided.action, BootInstance)
    assert before_the_call.checks_against(claimed(parent).action)


@pytest.mark.parametrize(
    ("example", "action"),
    [
        pytest.param(listing(STOPPED, B, lifecycle="InService"), START_B, id="stopped in service"),
        pytest.param(listing(STOPPED, B, lifecycle="Terminating"), START_B, id="stopped, and still deregistering"),
        pytest.param(listing(HUNG, B, healthy=True), REBOOT_B, id="silent and healthy"),
        pytest.param(listing(HUNG, B, healthy=None), REBOOT_B, id="of unknown health"),
        pytest.param(with_reports(HUNG, SURVIVOR, OWN, cluster.data_report(B, A, C)), REBOOT_B, id="it reports"),
    ],
)
def test_only_an_instance_that_its_group_has_given_up_is_booted(example: Example, action: ClaimRevival) -> None:
    assert claimed_instance(example) != B
    assert example.checks_against(action)


@cluster.for_each(
    it_is_older_than_the_record=listing(UNLISTED, B, launched_at=EARLIER.created_at),
    an_agent_cannot_tell_whether_it_has_a_leader=with_reports(
        STOPPED, replace(SURVIVOR, sight=LeaderView.UNKNOWN), OWN
    ),
    the_others_may_be_a_quorum=with_reports(listing(STOPPED, C, **SERVING), OWN),
    only_the_invalid_manifest_may_name_a_quorum=with_reports(
        listing(listing(STOPPED, E, **SERVING), A, **SERVING), OWN
    ).seeing(manifest=INVALID),
    the_next_snapshot_is_not_overdue=HUNG.seeing(snapshots=(cluster.a_snapshot(age_seconds=200),)),
    an_operator_has_just_started_it=listing(HUNG, B, launched_at=NOW - timedelta(minutes=2)),
    status_still_advises_to_wait_for_its_boot=listing(HUNG, B, launched_at=NOW - timedelta(minutes=4)),
    its_agent_may_only_restart=HUNG.seeing(
        reports=(*HUNG.observed.reports, *cluster.fresh(cluster.data_report(B, A, C), age_seconds=50))
    ),
    a_later_record_is_lost=STOPPED.seeing(
        snapshots=(cluster.a_snapshot(cluster.snapshot_name(generation=2), age_seconds=900),)
    ),
    the_claim_has_just_failed=after(STOPPED, START_B, Outcome.REFUSED),
)
def test_the_rule_leaves_the_instance_alone(example: Example) -> None:
    assert claimed_instance(example) != B


def test_the_revivals_are_read_only_while_an_instance_may_have_one() -> None:
    assert may_have_revivals(STOPPED.observed.fleet)
    assert not may_have_revivals(cluster.a_lost_three().observed.fleet)


# ---- once in an outage


def test_the_claim_is_followed_by_the_call_and_its_answer() -> None:
    assert claimed(STOPPED).action == BootInstance(START_B.claim)
    note = called(STOPPED).action_as(NoteRevival).answered
    assert note == replace(START_B.claim, answer=BootAnswer.ACCEPTED)
    assert note.version == '"2"'


@pytest.mark.parametrize(
    ("trouble", "answer", "is_lasting"),
    [
        (DENIED, BootAnswer.DENIED, True),
        (Unknown(UnknownReason.FAILED, "no capacity"), BootAnswer.REFUSED, False),
        (Unknown(UnknownReason.OURS, "IncorrectInstanceState"), BootAnswer.REFUSED, True),
    ],
)
def test_a_refusal_is_written_with_its_reason(trouble: Unknown, answer: BootAnswer, is_lasting: bool) -> None:
    note = called(STOPPED, Outcome.REFUSED, trouble).action_as(NoteRevival).answered
    assert (note.answer, note.detail, note.is_lasting) == (answer, trouble.detail, is_lasting)


def test_a_failed_write_of_the_answer_leaves_rounds_to_the_other_rules() -> None:
    example = called(STOPPED)
    assert after(example, example.action, Outcome.MAYBE).rule != "revive"


@pytest.mark.parametrize("outcome", [Outcome.DONE, Outcome.MAYBE])
def test_a_call_that_may_have_had_an_effect_is_neither_repeated_nor_freed(outcome: Outcome) -> None:
    example = called(STOPPED, outcome, TIMEOUT if outcome is Outcome.MAYBE else None)
    assert not isinstance(example.decided.action, BootInstance)
    assert example.action_as(NoteRevival if outcome is Outcome.DONE else ClaimRevival)
    assert example.checks_against(BootInstance(START_B.claim))
    assert example.checks_against(NoteRevival(START_B.generation, replace(START_B.claim, answer=BootAnswer.REFUSED)))


def test_a_restarted_agent_does_not_make_the_call_of_its_earlier_claim() -> None:
    example = STOPPED.seeing(revivals=claimed(STOPPED).observed.revivals)
    assert claimed_instance(example) == C
    assert example.checks_against(BootInstance(START_B.claim))


def test_an_agent_whose_claim_has_lost_makes_no_call() -> None:
    example = after(STOPPED, START_B, Outcome.STALE).seeing(revivals=(revival(B, answer=BootAnswer.NONE),))
    assert claimed_instance(example) == C
    assert example.checks_against(BootInstance(START_B.claim))
    assert example.checks_against(NoteRevival(START_B.generation, replace(START_B.claim, answer=BootAnswer.WITHDRAWN)))


def test_a_claim_without_a_reply_is_repeated_with_its_nonce_and_counts_if_it_arrives() -> None:
    example = after(STOPPED, START_B, Outcome.MAYBE)
    for name in (B, C):
        example = after(example, HeartbeatHookOf(name, GROUP.name))
    later = NOW + timedelta(seconds=10)
    again = example.seeing(now=later, nonce=Nonce("another")).remembering(groups_read_at=later, reported_at=later)
    assert again.action == START_B
    assert example.seeing(revivals=(START_B.claim,)).action == BootInstance(START_B.claim)

    taken = again.seeing(revivals=(revival(B),))
    assert taken.action_as(ClaimRevival).claim.nonce == "another"


@pytest.mark.parametrize("answer", [BootAnswer.ACCEPTED, BootAnswer.NONE])
@pytest.mark.parametrize("example", [STOPPED, HUNG], ids=["stopped", "hung"])
def test_no_agent_boots_an_instance_a_second_time(example: Example, answer: BootAnswer) -> None:
    again = example.seeing(revivals=(revival(B, answer=answer, age_seconds=4000),))
    assert claimed_instance(again) == C
    assert again.checks_against(replacing_it(example.action))


def replacing_it(action: ClaimRevival) -> ClaimRevival:
    return replace(action, claim=replace(action.claim, version='"1"'))


def with_claims(example: Example, *revivals: Revival) -> Example:
    """Return the example after the heartbeat that a delayed boot gets first."""
    return after(example.seeing(revivals=revivals), HeartbeatHookOf(B, GROUP.name))


@pytest.mark.parametrize("answer", [BootAnswer.NONE, BootAnswer.ACCEPTED])
def test_a_start_is_repeated_if_the_instance_is_stopped_as_before_a_minute_later(answer: BootAnswer) -> None:
    claim = with_claims(STOPPED, replace(unanswered_start(B), answer=answer)).action_as(ClaimRevival).claim
    assert (claim.instance, claim.launched_at) == (B, STOPPED.observed.fleet.find(B).launched_at)


@pytest.mark.parametrize(
    ("example", "action"),
    [
        pytest.param(with_claims(STOPPED, unanswered_start(B, 59)), START_B, id="too early"),
        pytest.param(with_claims(listing(STOPPED, B, launched_at=NOW), unanswered_start(B)), START_B, id="it has run"),
        pytest.param(with_claims(STOPPED.seeing(hold=TIMEOUT), unanswered_start(B)), START_B, id="the hold is unread"),
        pytest.param(with_claims(HUNG, unanswered_start(B, 400)), REBOOT_B, id="it runs"),
        pytest.param(with_claims(STOPPED, replace(unanswered_start(B), boot=Boot.REBOOT)), START_B, id="a reboot"),
        pytest.param(with_claims(STOPPED, invalid(B, 59)), START_B, id="an invalid start"),
        pytest.param(with_claims(HUNG, invalid(B, 299)), REBOOT_B, id="an invalid reboot"),
    ],
)
def test_no_other_call_is_repeated(example: Example, action: ClaimRevival) -> None:
    assert claimed_instance(example) != B
    assert example.checks_against(replacing_it(action))


@pytest.mark.parametrize(("example", "seconds"), [(STOPPED, 60), (HUNG, 360)], ids=["stopped", "hung"])
def test_an_invalid_revival_is_replaced_and_delays_no_other_instance(example: Example, seconds: int) -> None:
    assert with_claims(example, invalid(B, seconds - 1)).action_as(ClaimRevival).claim.instance == C
    assert with_claims(example, invalid(B, seconds)).action_as(ClaimRevival).claim.instance == B


def test_a_boot_from_before_an_hour_of_service_does_not_count() -> None:
    served = cluster.manifest()
    example = HUNG.seeing(served_manifest=served, revivals=(revival(B, age_seconds=900 + 3600),))
    assert example.action_as(ClaimRevival).claim.instance == B
    assert claimed_instance(example.seeing(revivals=(revival(B, age_seconds=900 + 3599),))) == C


@pytest.mark.parametrize(
    ("answer", "seconds"), [(BootAnswer.REFUSED, 15), (BootAnswer.WITHDRAWN, 15), (BootAnswer.DENIED, 120)]
)
def test_a_call_without_an_effect_is_repeated_after_a_pause(answer: BootAnswer, seconds: int) -> None:
    assert claimed_instance(with_claims(STOPPED, revival(B, answer=answer, age_seconds=seconds - 1))) == C
    due = with_claims(STOPPED, revival(B, answer=answer, age_seconds=seconds))
    claim = due.action_as(ClaimRevival).claim
    assert (claim.instance, claim.version) == (B, '"1"')
    assert due.checks_against(START_B), "it must replace the version that was read"


@pytest.mark.parametrize("hold", [None, HOLD])
def test_a_claim_whose_call_was_not_made_in_time_is_withdrawn(hold: Hold | None) -> None:
    example = after(claimed(STOPPED, age_seconds=30), HeartbeatHookOf(B, GROUP.name)).seeing(hold=hold)
    example = after(example, HeartbeatHookOf(C, GROUP.name))
    assert example.action_as(NoteRevival).answered.answer is BootAnswer.WITHDRAWN


@pytest.mark.parametrize("step", [START_B, HeartbeatHookOf(B, GROUP.name)], ids=["claim", "heartbeat"])
def test_each_step_makes_the_next_listing_due(step) -> None:
    """Otherwise heartbeats could take every round with a listing, and no claim would get its call."""
    listed = STOPPED.after_round()
    assert "fleet" in listed.memory.polling.asked_at
    assert "fleet" not in after(listed, step).memory.polling.asked_at


# ---- progress


@pytest.mark.parametrize(
    ("example", "tried", "progress"),
    [
        (STOPPED, revival(B, age_seconds=59), Progress.BOOTING),
        (STOPPED, revival(B, age_seconds=60), Progress.STOPPED_AGAIN),
        (STOPPED, revival(B, age_seconds=60, answer=BootAnswer.NONE), Progress.NOT_CURED),
        (STOPPED, unanswered_start(B), Progress.REFUSED),
        (with_chunk(STOPPED, 100), revival(B, age_seconds=500), Progress.BACK),
        (STOPPED, revival(B, answer=BootAnswer.REFUSED), Progress.REFUSED),
        (STOPPED, revival(B, answer=BootAnswer.DENIED), Progress.DENIED),
        (HUNG, revival(B, age_seconds=180), Progress.NOT_CURED),
        (HUNG, revival(B, Boot.REBOOT, age_seconds=359), Progress.BOOTING),
        (HUNG, revival(B, Boot.REBOOT, age_seconds=360), Progress.NOT_CURED),
        (HUNG, revival(A, Boot.REBOOT), Progress.BACK),
        (listing(STOPPED, A, state=InstanceState.STOPPED), revival(A, age_seconds=120), Progress.BACK),
    ],
)
def test_what_has_come_of_a_revival(example: Example, tried: Revival, progress: Progress) -> None:
    (state,) = revival_states(example.seeing(revivals=(tried,)).observed, example.memory)
    assert state.progress is progress
    assert state.since == NOW - timedelta(seconds=tried.age_seconds)
    assert state.until - state.since == timedelta(minutes=3 if tried.boot is Boot.START else 6)


@cluster.for_each(
    it_was_withdrawn=STOPPED.seeing(revivals=(revival(B, answer=BootAnswer.WITHDRAWN),)),
    it_is_terminated=listing(STOPPED, B, state=InstanceState.TERMINATED).seeing(revivals=(revival(B),)),
    the_reports_are_unread=STOPPED.seeing(revivals=(revival(B),), reports=NOT_ASKED),
)
def test_a_revival_has_no_state(example: Example) -> None:
    assert revival_states(example.observed, example.memory) == ()


@pytest.mark.parametrize(
    ("listed_ago", "progress"), [(10, Progress.REFUSED), (11, Progress.BOOTING), (None, Progress.BOOTING)]
)
def test_only_a_listing_of_a_minute_later_shows_that_a_start_had_no_effect(listed_ago, progress) -> None:
    example = STOPPED.seeing(fleet=TIMEOUT, revivals=(replace(unanswered_start(B, 70), answer=BootAnswer.ACCEPTED),))
    example = example.remembering(fleet_read_at=listed_ago and NOW - timedelta(seconds=listed_ago))
    assert revival_states(example.observed, example.memory)[0].progress is progress


def test_a_revival_survives_the_bucket() -> None:
    tried = revival(B, answer=BootAnswer.REFUSED, detail="no capacity", is_lasting=True, launched_at=NOW)
    stored = Revival.from_json(tried.to_json())
    assert (stored, stored.detail, stored.is_lasting, stored.launched_at) == (tried, "no capacity", True, NOW)


# ---- the grace


def rebooted(seconds_ago: float, past_the_grace: float = 60, **changes: Any) -> Example:
    since = NOW - GRACE - timedelta(seconds=past_the_grace)
    tried = tuple(revival(name, Boot.REBOOT, age_seconds=seconds_ago, **changes) for name in (B, C))
    old_snapshot = cluster.a_snapshot(age_seconds=3000)
    return HUNG.seeing(revivals=tried, snapshots=(old_snapshot,)).remembering(unhealthy_since={B: since, C: since})


def test_the_grace_waits_for_a_reboot() -> None:
    example = rebooted(300)
    assert example.action == Wait(Blocker.HUNG_INSTANCES)
    assert example.decided.because.startswith("in 60 s ")


def test_the_grace_waits_if_it_cannot_read_whether_there_is_a_reboot() -> None:
    assert rebooted(360).seeing(revivals=TIMEOUT).action == Wait(Blocker.HUNG_INSTANCES)


@cluster.for_each(
    the_reboot_has_cured_nothing=rebooted(360),
    the_reboot_was_denied=rebooted(10, answer=BootAnswer.DENIED),
    the_reboot_came_late=rebooted(10, past_the_grace=280),
    the_revivals_stay_unknown=rebooted(10, past_the_grace=280).seeing(revivals=TIMEOUT),
)
def test_the_grace_ends_less_than_five_minutes_late(example: Example) -> None:
    assert example.action_as(LetGroupReplace).hung == (B, C)


def test_without_the_grace_the_alert_follows_a_reboot_that_cures_nothing() -> None:
    assert not isinstance(rebooted(359).with_policy(hung_grace=None).action, AlertOperator)
    assert isinstance(rebooted(360).with_policy(hung_grace=None).action, AlertOperator)


@pytest.mark.parametrize("answer", [BootAnswer.DENIED, BootAnswer.REFUSED])
def test_the_repetition_of_a_refused_call_interrupts_no_alert(answer: BootAnswer) -> None:
    refused = rebooted(120, answer=answer).with_policy(hung_grace=None)
    claim = refused.action_as(ClaimRevival).claim
    claim = Revival.from_json(claim.to_json())

    def as_another_agent_sees_it(age_seconds: float) -> Example:
        revivals = (
            replace(claim, by=A, age_seconds=age_seconds),
            revival(C, Boot.REBOOT, answer=answer, age_seconds=1),
        )
        return refused.seeing(revivals=revivals)

    assert isinstance(as_another_agent_sees_it(2).action, AlertOperator)
    assert not isinstance(as_another_agent_sees_it(40).action, AlertOperator), "its reply is lost, so it may boot"
