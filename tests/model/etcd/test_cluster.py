"""Quorums, voter targets, member lists and the answers of members."""

from dataclasses import replace

import pytest

from agent.model.etcd.cluster import Answers, quorum_of, voter_target
from tests.kit.examples.cluster import MEMBERS, A, B, C, D, answers, learner, membership, peer, status, unstarted, voter


@pytest.mark.parametrize(("voters", "quorum"), [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (7, 4)])
def test_a_quorum_is_more_than_half(voters: int, quorum: int) -> None:
    assert quorum_of(voters) == quorum


@pytest.mark.parametrize(
    ("desired", "voters"), [(0, 1), (1, 1), (2, 2), (3, 3), (4, 3), (5, 5), (6, 5), (7, 7), (8, 7), (9, 7), (50, 7)]
)
def test_voters_are_odd_or_two_and_at_most_seven(desired: int, voters: int) -> None:
    assert voter_target(desired) == voters


def test_a_list_is_searched_by_id_name_and_peer_url() -> None:
    members = membership(voter(A), voter(B), learner(C), unstarted(D))
    assert members.voters == (voter(A), voter(B))
    assert members.learners == (learner(C), unstarted(D))
    assert members.find(MEMBERS[B]) == voter(B)
    assert members.find(None) is None
    assert members.named(C) == (learner(C),)
    assert members.at(peer(D)) == (unstarted(D),)


def test_a_member_has_no_name_before_it_started() -> None:
    assert (voter(A).started, unstarted(D).started) == (True, False)
    assert (str(voter(A)), str(unstarted(D))) == ("i-a (a)", "unstarted (d)")


def test_silence_is_no_answer() -> None:
    said = answers(A, silent=(B,))
    assert said.answered(MEMBERS[A])
    assert not said.answered(MEMBERS[B])
    assert not said.answered(MEMBERS[C]), "it was not asked"
    assert not Answers().answered(MEMBERS[A])


def test_a_member_leads_if_it_names_itself_as_leader() -> None:
    assert status(A, leader=A).leads
    assert not status(B, leader=A).leads
    assert not status(A, leader=None).leads


@pytest.mark.parametrize(("applied", "has_unapplied"), [(6, True), (7, False), (8, False)])
def test_a_member_has_unapplied_entries_only_below_its_commit_index(applied: int, has_unapplied: bool) -> None:
    assert replace(status(A), committed_index=7, applied_index=applied).has_unapplied is has_unapplied
