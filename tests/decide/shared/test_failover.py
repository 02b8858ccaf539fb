"""Other agents take over the work of an agent that is down."""

from dataclasses import replace
from datetime import timedelta

from agent.decide.polling.services import needs_every_status
from agent.decide.shared.failover import has_unhealthy_member, polls_other_members
from agent.loop.facts import Reads, facts_to_read
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.member_instance import instance_of
from agent.model.decision.actions import NoAction, Outcome, PromoteMember, RemoveMember, Result
from agent.model.etcd.cluster import Answers
from agent.model.hold import Hold
from agent.model.memory import remember_result
from agent.model.memory.learners import Track
from tests.kit.examples.cluster import (
    LONG_AGO,
    MEMBERS,
    NOW,
    TIMEOUT,
    A,
    B,
    C,
    D,
    Example,
    a_healthy_three,
    a_lost_three,
    answers,
    fleet,
    formed,
    instance,
    learner,
    membership,
    record,
    status,
    voter,
    with_a_stalled_learner,
    with_member_down,
)


def silent_for(seconds: int) -> Example:
    """B sees that A leads, and that C is terminated and has been silent for `seconds`."""
    example = with_member_down(a_healthy_three(B), C, InstanceState.TERMINATED)
    return example.remembering(silent_since={MEMBERS[C]: NOW - timedelta(seconds=seconds)})


def test_a_follower_gives_the_leaders_agent_twenty_seconds() -> None:
    assert (silent_for(19).action, silent_for(20).action) == (NoAction(), RemoveMember(MEMBERS[C]))
    assert [Reads.FLEET in facts_to_read(*silent_for(each).values) for each in (19, 20)] == [False, True]


def test_a_follower_that_cannot_read_the_hold_does_not_stand_in() -> None:
    assert silent_for(20).seeing(hold=TIMEOUT).action == NoAction()


def test_a_follower_checks_the_others_every_fifteen_seconds_and_while_one_is_silent() -> None:
    def checks(example: Example) -> int:
        moments = (NOW + timedelta(seconds=each) for each in range(0, 60, 3))
        rounds = (example.seeing(now=at).remembering(as_of=at - timedelta(seconds=3)) for at in moments)
        return sum(polls_other_members(each.observed, each.memory) for each in rounds)

    assert (checks(a_healthy_three(B)), checks(silent_for(1))) == (4, 20)


def test_a_follower_needs_every_status_only_to_protect_voters_or_to_reload() -> None:
    follower = a_healthy_three(B)
    assert not needs_every_status(*follower.values)
    for example in (
        a_healthy_three(A),
        follower.with_policy(protect_voters=True),
        follower.remembering(must_reload=True),
    ):
        assert needs_every_status(*example.values)


def test_a_follower_removes_a_silent_learner_that_never_started() -> None:
    stalled = with_a_stalled_learner().seeing(local=status(A, leader=B))
    stalled = stalled.remembering(silent_since={MEMBERS[D]: LONG_AGO})
    assert stalled.action == RemoveMember(MEMBERS[D])
    assert stalled.seeing(membership=membership(voter(A), voter(B), voter(C), learner(D))).action == NoAction()


def with_a_started_learner(minutes: float) -> Example:
    members = membership(voter(A), voter(B), voter(C), learner(D))
    return with_a_stalled_learner(minutes).seeing(local=status(A, leader=B), membership=members)


def test_a_follower_removes_a_silent_learner_that_has_started_only_if_ec2_says_stopped() -> None:
    silent = with_a_started_learner(3).seeing(answers=answers(A, B, C, silent=(D,)))
    stopped = silent.seeing(fleet=fleet(instance(A), replace(instance(D), state=InstanceState.STOPPED)))
    assert stopped.action == RemoveMember(MEMBERS[D])
    assert stopped.seeing(hold=TIMEOUT).action == NoAction()
    assert silent.seeing(fleet=fleet(instance(A), instance(D))).action == NoAction()
    assert silent.seeing(fleet=TIMEOUT).action == NoAction()


def test_a_follower_watches_a_learner_that_answers_without_progress_and_removes_it() -> None:
    def removed_after(behind: int) -> int | None:
        stuck = replace(status(D), is_learner=True, applied_index=5, committed_index=5 + behind)
        said, example = Answers({**answers(A, B, C).of, MEMBERS[D]: stuck}), with_a_started_learner(0)
        for seconds in range(0, 180, 3):
            example = example.seeing(now=NOW + timedelta(seconds=seconds))
            kept = polls_other_members(example.observed, example.memory) and has_unhealthy_member(said)
            example = example.seeing(answers=said if kept else Answers())
            example = example.after_round()
            if example.action == RemoveMember(MEMBERS[D]):
                return seconds
        return None

    assert removed_after(behind=1000) in range(140, 180)
    assert removed_after(behind=3) is None


def test_the_leaders_agent_promotes_a_learner_that_is_left_waiting() -> None:
    waiting = a_healthy_three().seeing(membership=membership(voter(A), voter(B), learner(C)))
    waiting = waiting.remembering(tracks={MEMBERS[C]: Track(NOW, answers_since=NOW - timedelta(minutes=1))})
    assert waiting.action == PromoteMember(MEMBERS[C])
    assert waiting.seeing(hold=TIMEOUT).action == NoAction()
    assert waiting.remembering(members_since=NOW).action == NoAction()
    assert waiting.seeing(answers=answers(A, B, silent=(C,))).action == NoAction()
    lapsed = replace(instance(C), hold=Hold("a tag", "adopt"))
    assert waiting.seeing(fleet=fleet(instance(A), instance(B), lapsed)).action == PromoteMember(MEMBERS[C])
    held = replace(instance(C), hold=Hold("a tag", "a test", NOW))
    for unfit in (held, instance(C, lifecycle="Terminating:Wait")):
        assert waiting.seeing(fleet=fleet(instance(A), instance(B), unfit)).action == NoAction()


def test_an_initial_member_without_a_name_is_found_by_its_address() -> None:
    nameless = replace(voter(C), name="")
    assert silent_for(20).seeing(membership=membership(voter(A), voter(B), nameless)).action == RemoveMember(MEMBERS[C])
    later = replace(nameless, id=MEMBERS[D])
    assert instance_of(later, record(A, B, C), formed(A, B, C)) == ""


def test_a_failed_report_leaves_one_round_to_the_other_rules() -> None:
    example = a_lost_three().seeing(reports=TIMEOUT)
    rules = []
    for _ in range(3):
        rules.append(example.rule)
        example = replace(example, memory=remember_result(example.memory, example.decided, Result(Outcome.MAYBE), NOW))
    assert rules == ["file-report", "wait-for-quorum", "file-report"]
