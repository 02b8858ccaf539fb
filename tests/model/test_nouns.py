"""Quorums, voter targets, member lists, fleets and unknown facts."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.aws.fleet import Fleet, Group, InstanceState, why_uncounted
from agent.model.etcd.cluster import Answers, quorum_of, voter_target
from agent.model.faults import Refused, Unavailable
from agent.model.host.disk import EtcdStopped
from agent.model.ids import InstanceId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.policy import Policy
from tests.kit.examples.cluster import (
    MEMBERS,
    SILENT,
    THROTTLED,
    A,
    B,
    C,
    D,
    a_healthy_three,
    answers,
    fleet,
    instance,
    learner,
    membership,
    peer,
    status,
    unstarted,
    voter,
)


class TestCluster:
    @pytest.mark.parametrize(("voters", "quorum"), [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (7, 4)])
    def test_a_quorum_is_more_than_half(self, voters: int, quorum: int) -> None:
        assert quorum_of(voters) == quorum

    @pytest.mark.parametrize(
        ("desired", "voters"), [(0, 1), (1, 1), (2, 2), (3, 3), (4, 3), (5, 5), (6, 5), (7, 7), (8, 7), (9, 7), (50, 7)]
    )
    def test_voters_are_odd_or_two_and_at_most_seven(self, desired: int, voters: int) -> None:
        assert voter_target(desired) == voters

    def test_a_list_is_searched_by_id_name_and_peer_url(self) -> None:
        members = membership(voter(A), voter(B), learner(C), unstarted(D))
        assert members.voters == (voter(A), voter(B))
        assert members.learners == (learner(C), unstarted(D))
        assert members.find(MEMBERS[B]) == voter(B)
        assert members.find(None) is None
        assert members.named(C) == (learner(C),)
        assert members.at(peer(D)) == (unstarted(D),)

    def test_a_member_has_no_name_before_it_started(self) -> None:
        assert (voter(A).started, unstarted(D).started) == (True, False)
        assert (str(voter(A)), str(unstarted(D))) == ("i-a (a)", "unstarted (d)")

    def test_silence_is_no_answer(self) -> None:
        said = answers(A, silent=(B,))
        assert said.answered(MEMBERS[A])
        assert not said.answered(MEMBERS[B])
        assert not said.answered(MEMBERS[C]), "it was not asked"
        assert not Answers().answered(MEMBERS[A])

    def test_a_member_leads_if_it_names_itself_as_leader(self) -> None:
        assert status(A, leader=A).leads
        assert not status(B, leader=A).leads
        assert not status(A, leader=None).leads


class TestFleet:
    def test_stopped_instances_are_live_but_not_up(self) -> None:
        listed = fleet(
            instance(A),
            instance(B, InstanceState.STOPPED),
            instance(C, InstanceState.TERMINATED),
            instance(D, lifecycle="Warmed:Running"),
        )
        assert [each.id for each in listed.up] == [A]
        assert [each.id for each in listed.live] == [A, B]
        assert listed.find(C) == instance(C, InstanceState.TERMINATED)
        assert listed.find("i-unlisted") is None

    def test_the_capacity_of_all_groups_counts(self) -> None:
        assert replace(fleet(), groups=(Group("a", 1), Group("b", 2))).desired_capacity == 3

    def test_a_capacity_in_other_units_is_not_counted(self) -> None:
        assert why_uncounted("", ["", "1"]) is why_uncounted("units", []) is None
        assert "counts vcpu, not instances" in str(why_uncounted("vcpu", []))
        assert "counts weights, not instances (WeightedCapacity 2, 4)" in str(why_uncounted("units", ["4", "1", "2"]))

    @pytest.mark.parametrize("names", [("i-b", "i-a"), ("i-a", "i-a")])
    def test_instances_are_unique_and_in_order(self, names: tuple[str, str]) -> None:
        with pytest.raises(AssertionError):
            Fleet(tuple(replace(instance(A), id=InstanceId(name)) for name in names), ())


class TestUnknown:
    def test_unknown_is_neither_true_nor_false(self) -> None:
        with pytest.raises(TypeError, match="isinstance"):
            assert not Unknown(UnknownReason.TIMEOUT)

    def test_it_says_why(self) -> None:
        assert str(THROTTLED) == "unknown (throttled: slow down)"
        assert str(NOT_ASKED) == "unknown (not read in this round)"

    def test_an_observation_lists_its_failed_reads(self) -> None:
        example = a_healthy_three().seeing(fleet=THROTTLED, head=NOT_ASKED)
        assert example.o.failed_reads() == {"fleet": THROTTLED}

    def test_the_local_member_is_leader_only_by_its_own_status(self) -> None:
        assert a_healthy_three(seen_by=A).o.local_is_leader
        assert not a_healthy_three(seen_by=B).o.local_is_leader
        assert not a_healthy_three(seen_by=A).seeing(local=SILENT).o.local_is_leader

    def test_each_call_error_has_its_own_reason(self) -> None:
        assert Unavailable(UnknownReason.TIMEOUT, "s3").unknown == Unknown(UnknownReason.TIMEOUT, "s3")
        assert Refused("403").unknown == Unknown(UnknownReason.DENIED, "403")
        assert Refused("403", UnknownReason.OURS).unknown.why is UnknownReason.OURS


def test_the_default_wait_for_all_initial_members() -> None:
    assert Policy(cluster="prod").founding_grace == timedelta(minutes=2)


@pytest.mark.parametrize(
    ("words", "is_damage"),
    [
        ("failed to Unmarshal lease proto item", True),
        ("failed to unmarshal 'authpb.User'", True),
        ("'put' with an unexpected smaller revision", True),
        ("range failed to find revision pair", True),
        ("8e9e05c52164694d state.commit 12 is out of range [3, 9]", True),
        ("failed to unmarshal Request", False),
        ("failed to read WAL, cannot be repaired: walpb: crc mismatch", True),
        ("failed to read WAL, cannot be repaired: unexpected block type 9", True),
        ("failed to read WAL, cannot be repaired: wal: snapshot mismatch", True),
        ("failed to read WAL, cannot be repaired: no space left on device", False),
        ("failed to repair WAL: unexpected EOF", False),
    ],
)
def test_etcd_reports_damaged_values_too(words, is_damage):
    assert EtcdStopped(2, words).found_damage is is_damage
