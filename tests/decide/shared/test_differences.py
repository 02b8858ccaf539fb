"""Wrong data does not spread: which member leads, joins, votes and leaves while one differs. A leads."""

from dataclasses import replace

import pytest

from agent.decide.shared.differences import admits_a_learner
from agent.model.aws.fleet import Transition
from agent.model.aws.spot import SpotAction
from agent.model.decision.actions import HeartbeatHook, MoveLeader, PromoteMember, RemoveMember, Wait
from agent.model.decision.reasons import Blocker
from agent.model.ids import InstanceId
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import MEMBERS, NOW, A, B, C, D, Example, a_healthy_three, voter
from tests.kit.examples.differences import at_revision, differing, marked
from tests.kit.examples.kept_volumes import after
from tests.kit.examples.kept_volumes import terminating as moving

WAIT = Wait(Blocker.DIFFERENCE)


def at_the_hook(example: Example, *names: InstanceId, state: str = "Terminating:Wait") -> Example:
    """These instances have waited in their hooks for longer than a voter waits for its replacement."""
    fleet = ex.fleet(*(ex.instance(each, lifecycle=state if each in names else "InService") for each in (A, B, C)))
    example = example.seeing(fleet=fleet).remembering(fleet=fleet)
    if example.observed.me.instance not in names:
        return example
    example = example.seeing(lifecycle_target="Terminated")
    return example.remembering(group_terminates_since=ex.LONG_AGO, heartbeat_at=NOW)


def without_c(example: Example) -> Example:
    return example.seeing(membership=ex.membership(voter(A), voter(B)))


def told_of(example: Example, name: InstanceId) -> Example:
    return example.seeing(said_to_differ=frozenset({MEMBERS[name]}))


B_DIFFERS = differing(a_healthy_three(), B)


class TestTheLeadership:
    @ex.for_each(
        terminates=at_the_hook(B_DIFFERS, A),
        reboots=at_the_hook(B_DIFFERS, A, state="ReplacingRootVolume:Wait"),
        moves_with_its_volume=differing(moving(A), B),
        is_stopped=ex.reclaimed(B_DIFFERS, action=SpotAction.STOP),
        is_out_of_time=ex.reclaimed(at_the_hook(B_DIFFERS, C), left=5, ago=115),
    )
    def test_a_leader_that_goes_passes_over_the_member_that_differs(self, example: Example) -> None:
        assert example.action == MoveLeader(MEMBERS[C])
        assert example.checks_against(MoveLeader(MEMBERS[B])) == ("cannot confirm that the new leader does not differ",)

    def test_it_waits_if_only_that_member_stays(self) -> None:
        assert "voters with the right data are terminating too" in at_the_hook(B_DIFFERS, A, C).checked.because

    @pytest.mark.parametrize(("agent", "leader"), [(A, None), (B, ex.client(A)), (C, ex.client(A))])
    def test_every_agent_takes_it_from_that_member(self, agent: InstanceId, leader: str | None) -> None:
        assert differing(a_healthy_three(agent), A).action == MoveLeader(MEMBERS[B], leader)

    def test_a_voter_at_its_hook_is_the_second_choice(self) -> None:
        example = marked(differing(a_healthy_three(), A))
        assert at_the_hook(example, B).action == MoveLeader(MEMBERS[C])
        assert at_the_hook(example, B, C).action == MoveLeader(MEMBERS[B])
        assert at_the_hook(example, B, C, state="Terminating:Proceed").rule == "rest"

    def test_another_agents_word_moves_nothing(self) -> None:
        example = told_of(a_healthy_three(), A)
        assert example.rule == "rest"
        assert example.checks_against(MoveLeader(MEMBERS[B]))


class TestJoining:
    @ex.for_each(add=ex.about_to_join(), start=ex.an_added_learner(), promote=ex.a_learner())
    def test_each_step_waits_only_while_that_member_leads(self, example: Example) -> None:
        step = example.action
        assert admits_a_learner(step)
        assert told_of(example, A).action == WAIT
        assert told_of(example, A).checks_against(step)
        assert told_of(example, B).action == step

    def test_a_restart_does_not_wait(self) -> None:
        restart = ex.a_stopped_member().action
        assert not admits_a_learner(restart)
        assert told_of(ex.a_stopped_member(), A).action == restart

    def test_a_deposed_leader_delays_nothing(self) -> None:
        example = ex.about_to_join().answering(B, replace(ex.status(B, leader=B), raft_term=8))
        assert told_of(example, A).action == example.action

    def test_the_launching_hook_is_kept_meanwhile(self) -> None:
        launching = ex.about_to_join().remembering(launching_since=ex.A_MINUTE_AGO)
        assert told_of(launching, A).action == HeartbeatHook(Transition.LAUNCHING)

    def test_a_learner_that_differs_gets_no_vote(self) -> None:
        assert told_of(ex.a_learner(), D).action == WAIT
        assert told_of(ex.a_learner(), D).checks_against(PromoteMember(MEMBERS[D]))

    def test_nor_does_a_copy_that_no_agent_has_compared_yet(self) -> None:
        copy = replace(ex.a_learner().observed.local, revision=895)
        assert told_of(at_revision(ex.a_learner(), B, 895), B).answering(D, copy).action == WAIT

    def test_a_terminating_voter_leaves_without_promoting_it(self) -> None:
        members = ex.membership(voter(A), voter(B), voter(C), ex.learner(D))
        example = moving(B).seeing(
            disk=a_healthy_three(B).observed.disk, membership=members, answers=ex.answers(A, B, C, D)
        )
        assert example.action == PromoteMember(MEMBERS[D])
        assert told_of(example, D).action == RemoveMember(MEMBERS[B])


class TestLeaving:
    def test_at_capacity_zero_it_leaves_before_the_others_stop_with_their_volumes(self) -> None:
        at_zero = moving(B, A, C, desired=0)
        assert marked(differing(at_zero, B)).action == RemoveMember(MEMBERS[B])
        assert differing(at_zero, C).action == WAIT

    def test_they_wait_only_while_it_works_and_there_is_time(self) -> None:
        at_zero = moving(B, A, C, desired=0)
        assert differing(at_zero, C).seeing(answers=ex.answers(A, B, silent=(C,))).action == at_zero.action
        assert differing(at_zero, C).remembering(group_terminates_since=ex.LONG_AGO).action == at_zero.action

    @pytest.mark.parametrize("name", [B, C])
    def test_a_difference_keeps_neither_follower(self, name: InstanceId) -> None:
        example = differing(a_healthy_three(name), B)
        assert at_the_hook(marked(example) if name == B else example, name).action == RemoveMember(MEMBERS[name])

    @ex.for_each(
        leads=at_the_hook(B_DIFFERS, A),
        leads_and_reboots=at_the_hook(B_DIFFERS, A, state="ReplacingRootVolume:Wait"),
        is_out_of_time=ex.reclaimed(B_DIFFERS, left=5, ago=115),
        follows=after(at_the_hook(differing(a_healthy_three(B), A), B), MoveLeader(MEMBERS[B])),
    )
    def test_the_last_voter_with_the_right_data_stays(self, example: Example) -> None:
        example = without_c(example)
        assert example.action == WAIT
        removal = RemoveMember(MEMBERS[example.observed.me.instance])
        assert "cannot confirm that the right data remains" in example.checks_against(removal)
