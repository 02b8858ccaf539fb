"""The choice of the next leader for `switchover`."""

from dataclasses import replace
from typing import Any

import pytest

from agent.cli.switchover.plan import NoTransfer, Transfer, choose
from agent.decide.shared.fitness import Fitness
from agent.model.aws.fleet import InstanceState
from agent.model.ids import InstanceId, MemberId
from tests.kit.examples.cluster import MEMBERS, A, B, C, D, fleet, instance, learner, membership, status, voter

LED_BY_A = Fitness(
    membership(voter(A), voter(B), voter(C), learner(D)),
    {MEMBERS[each]: status(each) for each in (A, B, C, D)},
    fleet(*map(instance, (A, B, C, D))),
)
INDEX = status(A).committed_index


def answering(name: InstanceId, **changes: Any) -> Fitness:
    return replace(LED_BY_A, statuses={**LED_BY_A.statuses, MEMBERS[name]: replace(status(name), **changes)})


def silent(*names: InstanceId) -> Fitness:
    return replace(LED_BY_A, statuses={MEMBERS[each]: status(each) for each in (A, B, C, D) if each not in names})


def b_in_ec2(**how: Any) -> Fitness:
    return replace(LED_BY_A, fleet=fleet(instance(A), instance(B, **how), instance(C)))


def refusal(candidates: Fitness, wanted: str | None = None) -> str:
    found = choose(candidates, wanted)
    assert isinstance(found, NoTransfer)
    return found.why


def test_the_voter_that_has_applied_the_most_is_chosen() -> None:
    assert choose(LED_BY_A, None) == Transfer(voter(A), voter(B))
    assert choose(answering(B, applied_index=INDEX - 1), None) == Transfer(voter(A), voter(C))


UNFIT = {
    "does not answer": silent(B),
    "does not follow the leader": answering(B, leader=None),
    "is 1000 raft entries behind the leader": answering(B, applied_index=INDEX - 1000),
    "does not apply what the leader commits": answering(B, due_index=INDEX + 1),
    "has a spot interruption notice": replace(LED_BY_A, spot_interrupted=frozenset({MEMBERS[B]})),
    "is leaving its Auto Scaling group (Terminating:Wait)": b_in_ec2(lifecycle="Terminating:Wait"),
    "is leaving its Auto Scaling group (Warmed:Pending:Wait)": b_in_ec2(lifecycle="Warmed:Pending:Wait"),
    "is about to reboot (ReplacingRootVolume:Wait)": b_in_ec2(lifecycle="ReplacingRootVolume:Wait"),
    "is stopping according to EC2": b_in_ec2(state=InstanceState.STOPPING),
}


@pytest.mark.parametrize("why", UNFIT)
def test_an_unfit_voter_is_passed_over_and_refused(why: str) -> None:
    assert choose(UNFIT[why], None) == Transfer(voter(A), voter(C))
    assert refusal(UNFIT[why], B) == f"i-b (b) cannot lead: it {why}. Name another voter, or omit --to"


def test_a_voter_may_be_named_if_it_is_slightly_behind_or_unknown_to_ec2() -> None:
    for each in (answering(B, applied_index=INDEX - 999), *(replace(LED_BY_A, fleet=f) for f in (None, fleet()))):
        assert choose(each, B) == Transfer(voter(A), voter(B))


def test_a_learner_never_leads() -> None:
    assert "i-d (d) cannot lead: it is a learner" in refusal(LED_BY_A, D)
    assert refusal(silent(B, C)) == "no other voter can lead: i-b (b) does not answer; i-c (c) does not answer"
    alone = replace(LED_BY_A, membership=membership(voter(A), learner(D)))
    assert refusal(alone) == "no other voter can lead: i-a (a) is the only voter"


def test_naming_the_leader_changes_nothing_even_if_it_is_unfit() -> None:
    assert choose(replace(LED_BY_A, spot_interrupted=frozenset({MEMBERS[A]})), A) == Transfer(voter(A), voter(A))


def test_the_leader_must_answer_and_be_of_the_newest_term() -> None:
    assert "the leader does not answer" in refusal(silent(A))
    assert "an election is under way" in refusal(answering(B, leader=None, raft_term=status(A).raft_term + 1))
    assert answering(B, leader=MEMBERS[B], raft_term=status(A).raft_term + 1).leader == voter(B)


def test_a_member_is_named_by_either_id_or_a_unique_prefix() -> None:
    long = replace(voter(C), id=MemberId(0xB7F), name="i-b0c1")
    statuses = {**silent(C).statuses, long.id: replace(status(C), member_id=long.id)}
    three = replace(LED_BY_A, membership=membership(voter(A), voter(B), long), statuses=statuses)
    for text in ("i-b0c1", "i-b0", "b7f", "b7", " B7 "):
        assert choose(three, text) == Transfer(voter(A), long)
    for text in ("i-b", "b"):
        assert choose(three, text) == Transfer(voter(A), voter(B)), "a whole ID wins over a prefix"
    assert refusal(three, "i-") == "'i-' names several members: give one of i-a (a), i-b (b), i-b0c1 (b7f)"
    for text in ("i-z", "", " "):
        assert "names no member: give one of i-a (a), " in refusal(three, text)
