"""The launching hook is completed once the cluster can rely on this instance."""

from dataclasses import replace

import pytest

from agent.decide.lifecycle.launch import complete_launch
from agent.decide.shared.hooks import COMPLETE_EVERY
from agent.decide.situation import Situation
from agent.model.aws.fleet import Transition
from agent.model.decision.actions import CompleteHook, HeartbeatHook, NoAction, PromoteMember, Wait
from agent.model.decision.reasons import Blocker
from agent.model.ids import InstanceId
from tests.kit.examples.cluster import (
    LONG_AGO,
    MEMBERS,
    NOW,
    THROTTLED,
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_healthy_three,
    a_learner,
    a_new_instance,
    answers,
    fleet,
    instance,
    learner,
    membership,
    stalled,
    status,
    voter,
)
from tests.kit.examples.lifecycle import at_the_hook

WAIT = Wait(Blocker.TERMINATING)
COMPLETE_TERMINATION = CompleteHook(Transition.TERMINATING)
COMPLETE_LAUNCH = CompleteHook(Transition.LAUNCHING)
JUST_COMPLETED = {Transition.TERMINATING: NOW}


class TestCompletingTheLaunch:
    def test_a_voter_completes_the_hook_once(self) -> None:
        assert at_the_hook(a_healthy_three(seen_by=B)).action == COMPLETE_LAUNCH
        completed = at_the_hook(a_healthy_three(seen_by=B)).remembering(completed={Transition.LAUNCHING: NOW})
        assert completed.action == NoAction()

    def test_a_hook_that_is_still_pending_is_completed_again(self) -> None:
        """An instance passes the hook once into the warm pool, and once into service."""
        entered_pool_at = {Transition.LAUNCHING: NOW - COMPLETE_EVERY}
        assert at_the_hook(a_healthy_three(seen_by=B)).remembering(completed=entered_pool_at).action == COMPLETE_LAUNCH

    def test_termination_from_the_warm_pool_is_completed_at_once(self) -> None:
        ends = at_the_hook(a_new_instance(), "Warmed:Terminating:Wait").seeing(lifecycle_target="Warmed:Terminated")
        assert ends.action == COMPLETE_TERMINATION
        assert ends.remembering(completed=JUST_COMPLETED).action == WAIT
        assert at_the_hook(a_new_instance(), "Warmed:Terminating").action != COMPLETE_TERMINATION, (
            "its hook does not wait yet"
        )

    def test_an_instance_bound_for_the_warm_pool_completes_both_hooks_without_joining(self) -> None:
        in_warm_pool = at_the_hook(a_new_instance(), "Warmed:Pending:Wait").seeing(lifecycle_target="Warmed:Stopped")
        assert in_warm_pool.action == CompleteHook(Transition.TERMINATING), "if it comes from its group"
        asked = in_warm_pool.remembering(completed={Transition.TERMINATING: NOW})
        assert asked.action == COMPLETE_LAUNCH, "and if it is new"
        both = dict.fromkeys(Transition, NOW)
        assert in_warm_pool.remembering(completed=both).action == WAIT
        assert in_warm_pool.seeing(lifecycle_target="InService").checks_against(COMPLETE_LAUNCH)
        assert in_warm_pool.seeing(disk=a_healthy_three().observed.disk).checks_against(COMPLETE_LAUNCH)

    @pytest.mark.parametrize("listed", ["Pending:Wait", "Warmed:Pending:Wait", "InService", None])
    def test_without_imds_the_listing_must_show_that_a_member_enters_service(self, listed: str | None) -> None:
        """An instance that was in service at the last listing may be on its way to the warm pool."""
        example = at_the_hook(a_healthy_three(seen_by=B), listed).seeing(lifecycle_target=TIMEOUT)
        assert (example.checks_against(COMPLETE_LAUNCH) == ()) is (listed == "Pending:Wait")

    def test_nothing_is_done_without_a_pending_hook(self) -> None:
        assert at_the_hook(a_healthy_three(seen_by=B), "InService").action == NoAction()
        assert a_healthy_three(seen_by=B).remembering(fleet=fleet(instance(A))).action == NoAction()

    def test_a_learner_that_is_needed_as_a_voter_is_promoted_first(self) -> None:
        """Otherwise an instance refresh could terminate the next voter before this one votes."""
        wanted = at_the_hook(a_learner())
        assert wanted.action == PromoteMember(MEMBERS[D])
        unread = wanted.seeing(fleet=THROTTLED).remembering(fleet_read_at=LONG_AGO)
        assert unread.action == Wait(Blocker.UNKNOWN_FACT)

    def test_a_standby_learner_completes_the_hook_once_in_sync(self) -> None:
        standby = at_the_hook(a_learner()).seeing(membership=membership(*map(voter, (A, B, C)), learner(D)))
        assert isinstance(standby.observed.local, type(status(D)))
        assert standby.action == COMPLETE_LAUNCH
        behind = standby.seeing(local=replace(standby.observed.local, applied_index=1))
        assert behind.action != COMPLETE_LAUNCH

    @staticmethod
    def behind_a_standby() -> Example:
        """The capacity is four: three voters and standby learner D. E is launched before one of them is terminated."""
        listed = fleet(*map(instance, (A, B, C, D)), instance(E, lifecycle="Pending:Wait"), desired=4)
        members = membership(*map(voter, (A, B, C)), learner(D))
        return (
            a_new_instance(E)
            .seeing(fleet=listed, membership=members, answers=answers(A, B, C, D))
            .remembering(fleet=listed, launching_since=NOW)
        )

    def test_an_instance_that_waits_for_the_learner_slot_completes_the_hook(self) -> None:
        """Otherwise no instance would be terminated in exchange, and the slot would never be free."""
        assert self.behind_a_standby().action == COMPLETE_LAUNCH
        assert self.behind_a_standby().seeing(disk=a_healthy_three().observed.disk).checks_against(COMPLETE_LAUNCH)

    def test_an_instance_with_data_does_not_wait_for_that_slot(self) -> None:
        """It restarts its member, and its hook waits for that."""
        with_data = self.behind_a_standby().seeing(disk=a_healthy_three().observed.disk)
        situation = Situation(*with_data.values, with_data.observed.disk, with_data.observed.process)
        assert complete_launch(situation) is None

    @pytest.mark.parametrize("version", ["3.4.23", "3.6.2", "3.7.5"])
    def test_it_does_not_with_an_etcd_that_could_not_join(self, version: str) -> None:
        """The group would terminate a member in exchange."""
        refused = self.behind_a_standby().seeing(etcd_version=version, data_version=None)
        assert refused.action != COMPLETE_LAUNCH
        assert version in refused.decided.because

    @pytest.mark.parametrize("why", ["a voter is silent", "the learner lags", "a voter is wanted", "unread"])
    def test_it_does_not_while_the_cluster_needs_every_member(self, why: str) -> None:
        example = self.behind_a_standby()
        waits = instance(E, lifecycle="Pending:Wait")
        outside = {
            "a voter is silent": example.seeing(answers=answers(A, B, D, silent=(C,))),
            "the learner lags": example.answering(D, stalled(D)),
            "a voter is wanted": example.seeing(fleet=fleet(*map(instance, (A, B, C, D)), waits, desired=5)),
            "unread": example.seeing(fleet=THROTTLED),
        }[why]
        assert outside.action == HeartbeatHook(Transition.LAUNCHING), "it is kept until then"

    def test_only_one_such_instance_completes_the_hook_at_a_time(self) -> None:
        """The group may terminate a voter for each."""
        example = self.behind_a_standby()
        old, waits = tuple(map(instance, (A, B, C, D))), instance(E, lifecycle="Pending:Wait")
        first = InstanceId("i-aa")
        for state in ("Pending:Wait", "Pending:Proceed", "InService"):
            other = replace(waits, id=first, lifecycle=state)
            assert example.seeing(fleet=fleet(*old, other, waits, desired=4)).action != COMPLETE_LAUNCH
            later = replace(other, id=InstanceId("i-f"))
            decided = example.seeing(fleet=fleet(*old, later, waits, desired=4)).action
            assert (decided == COMPLETE_LAUNCH) is (state == "Pending:Wait"), "the first of those that wait"

    @pytest.mark.parametrize("why", ["no quorum", "no leader", "not listed"])
    def test_a_member_that_does_not_serve_does_not_complete_the_hook(self, why: str) -> None:
        example = at_the_hook(a_healthy_three(seen_by=B))
        assert isinstance(example.observed.local, type(status(B)))
        outside = {
            "no quorum": example.seeing(membership=TIMEOUT),
            "no leader": example.seeing(local=replace(example.observed.local, leader=None)),
            "not listed": example.seeing(membership=membership(voter(A), voter(C))),
        }[why]
        assert outside.action != COMPLETE_LAUNCH
        assert at_the_hook(a_new_instance()).checks_against(COMPLETE_LAUNCH)
