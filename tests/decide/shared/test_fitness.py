"""Whether the cluster can spare a member. The tests of `switchover` have each reason why a member is unfit."""

import pytest

from agent.decide.shared.fitness import REPLACE, Fitness
from tests.kit.examples.cluster import MEMBERS, A, B, C, membership, status, voter


def cluster(voters=(A, B, C), silent=()):
    answers = {MEMBERS[each]: status(each) for each in voters if each not in silent}
    return Fitness(membership(*map(voter, voters)), answers, None)


@pytest.mark.parametrize(
    ("found", "member", "reasons"),
    [
        (cluster(), voter(A), []),
        (cluster(silent=[B]), voter(B), []),
        (cluster(silent=[B]), voter(C), [f"{voter(B)} does not answer"]),
        (cluster(silent=[A]), voter(A), ["the leader does not answer, or an election is under way"]),
        (cluster([A, B]), voter(B), [f"only {voter(A)} would be left to vote"]),
        (cluster([A, B]), None, []),
        (cluster([A]), voter(A), [f"{voter(A)} is the only voter"]),
    ],
)
def test_a_member_is_needed_unless_two_other_voters_remain_and_all_are_fit(found, member, reasons):
    assert found.why_needed(member, REPLACE) == reasons
