"""An instance is a target while its member serves. It deregisters before its member leaves, but never as the last."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.loop.facts import Reads, facts_to_read
from agent.model.aws.fleet import InstanceState
from agent.model.aws.spot import SpotAction, SpotNotice
from agent.model.aws.targets import TargetGroup
from agent.model.decision.actions import (
    Decision,
    DeregisterTarget,
    NoAction,
    Outcome,
    RegisterTarget,
    RemoveMember,
    Result,
    Wait,
)
from agent.model.decision.reasons import Blocker
from agent.model.hold import Hold
from agent.model.ids import InstanceId
from agent.model.memory import remember, remember_result
from tests.kit.examples import cluster
from tests.kit.examples.cluster import MEMBERS, NOW, TIMEOUT, A, B, C, D, Example
from tests.kit.examples.memories import memory_with

TRY_AGAIN = timedelta(minutes=1)
GROUP, SECOND = "arn:first", "arn:second"
A_MOMENT = timedelta(seconds=1)


def group(*registered: InstanceId, sick: tuple[InstanceId, ...] = (), arn: str = GROUP) -> TargetGroup:
    return TargetGroup(arn, frozenset(registered), frozenset(registered) - frozenset(sick))


def configured(example: Example, *groups: TargetGroup) -> Example:
    """Two target groups are configured, and were last read as `groups`."""
    example = example.with_policy(target_groups=(GROUP, SECOND))
    return example.remembering(targets=groups, targets_read_at=NOW)


def serving(*groups: TargetGroup) -> Example:
    return configured(cluster.a_healthy_three(B), *groups)


def terminating(*groups: TargetGroup, seconds_ago: float = 1, **gone: Any) -> Example:
    """B is terminating."""
    listed = cluster.fleet(
        cluster.instance(A), cluster.instance(B, lifecycle="Terminating:Wait"), cluster.instance(C, **gone)
    )
    example = configured(cluster.a_healthy_three(B), *groups).seeing(
        lifecycle_target="Terminated", answers=cluster.answers(A, B, C)
    )
    since = NOW - timedelta(seconds=seconds_ago)
    example = example.remembering(group_terminates_since=since, heartbeat_at=NOW)
    return example.seeing(fleet=listed).remembering(fleet=listed, fleet_read_at=NOW)


def standby(*groups: TargetGroup) -> Example:
    """D is a standby learner beside three voters."""
    members = cluster.membership(cluster.voter(A), cluster.voter(B), cluster.voter(C), cluster.learner(D))
    listed = cluster.fleet(
        cluster.instance(A), cluster.instance(B), cluster.instance(C), cluster.instance(D), desired=4
    )
    example = configured(cluster.a_learner(), *groups).seeing(membership=members, answers=cluster.answers(A, B, C, D))
    return example.remembering(membership=members, fleet=listed, fleet_read_at=NOW)


def without_member(*groups: TargetGroup, minutes: float) -> Example:
    """D has an empty disk, and has waited `minutes` to join."""
    return configured(cluster.a_new_instance(D), *groups).remembering(unsettled_since=NOW - timedelta(minutes=minutes))


def changes_no_target(example: Example) -> bool:
    return not isinstance(example.decided.action, RegisterTarget | DeregisterTarget)


class TestRegistering:
    def test_a_serving_voter_registers(self) -> None:
        assert serving(group(A, C)).action == RegisterTarget(GROUP)
        assert serving(group()).action == RegisterTarget(GROUP), "the first one, too"
        assert serving(group(A, B, C)).action == NoAction()

    def test_one_group_after_another(self) -> None:
        assert serving(group(B), group(A, arn=SECOND)).action == RegisterTarget(SECOND)
        assert serving(group(A), group(A, arn=SECOND)).action == RegisterTarget(GROUP)

    @pytest.mark.parametrize(
        "change",
        [
            {"membership": TIMEOUT},
            {"local": TIMEOUT},
            {"local": replace(cluster.status(B), is_learner=True)},
            {"membership": cluster.membership(cluster.voter(A), cluster.voter(B), cluster.voter(C), via=C)},
        ],
        ids=["no-quorum", "no-status", "a-learner", "a-quorum-of-others"],
    )
    def test_not_unless_it_is_known_to_serve(self, change: dict[str, Any]) -> None:
        own = cluster.membership(cluster.voter(A), cluster.voter(B), cluster.voter(C), via=B)
        assert serving(group(A, C)).seeing(membership=own).action == RegisterTarget(GROUP)
        assert changes_no_target(serving(group(A, C)).seeing(**{"membership": own, **change}))

    @cluster.for_each(
        groups_not_read=serving().remembering(targets=None),
        terminating_and_groups_not_read=terminating().remembering(targets=None),
        terminating=terminating(group(A, C)),
        just_terminating=terminating(group(A, C), seconds_ago=0),
        standby_learner=standby(group(A, B, C)),
    )
    def test_no_change(self, example: Example) -> None:
        assert changes_no_target(example)


class TestDeregistering:
    def test_before_the_member_leaves(self) -> None:
        assert terminating(group(A, B, C)).action == DeregisterTarget(GROUP)
        assert terminating(group(A, C)).action == RemoveMember(MEMBERS[B])

    def test_only_on_a_read_made_since_the_termination(self) -> None:
        before = NOW - timedelta(seconds=2)
        assert terminating(group(A, B, C)).remembering(targets_read_at=before).action == RemoveMember(MEMBERS[B])
        assert terminating(group(A, B, C)).remembering(targets_read_at=None).action == RemoveMember(MEMBERS[B])

    def test_from_every_group(self) -> None:
        assert terminating(group(A, C), group(B, C, arn=SECOND)).action == DeregisterTarget(SECOND)

    @pytest.mark.parametrize(
        "example",
        [
            terminating(group(B)),
            terminating(group(A, B, C, sick=(A, C))),
            terminating(group(B, C), lifecycle="Terminating:Wait"),
        ],
        ids=["alone", "others-unhealthy", "other-terminating"],
    )
    def test_the_last_healthy_target_stays_registered_and_its_member_leaves(self, example: Example) -> None:
        assert example.action == RemoveMember(MEMBERS[B])

    def test_a_terminated_instance_is_no_healthy_target(self) -> None:
        assert terminating(group(B, C), state=InstanceState.TERMINATED).rule == "leave"

    def test_only_on_a_recent_listing(self) -> None:
        unread = terminating(group(A, B, C)).seeing(fleet=TIMEOUT)
        assert unread.action == DeregisterTarget(GROUP), "it was read a moment ago"
        assert unread.remembering(fleet_read_at=cluster.LONG_AGO).action == Wait(Blocker.UNKNOWN_FACT)

    @pytest.mark.parametrize("change", [{"membership": TIMEOUT}, {"local": TIMEOUT}])
    def test_not_on_unknown_facts(self, change: dict[str, Any]) -> None:
        assert changes_no_target(terminating(group(A, B, C)).seeing(**change))

    @pytest.mark.parametrize("change", [{"membership": TIMEOUT}, {"local": cluster.status(B, leader=None)}])
    def test_not_for_a_temporary_outage(self, change: dict[str, Any]) -> None:
        assert changes_no_target(serving(group(A, B, C)).seeing(**change))

    def test_a_standby_learner_deregisters_but_not_one_that_will_vote(self) -> None:
        assert standby(group(A, B, C, D)).action == DeregisterTarget(GROUP)
        assert changes_no_target(standby(group(D)))
        assert changes_no_target(configured(cluster.a_learner(), group(A, B, D)))

    def test_an_instance_without_a_member_deregisters_after_five_minutes(self) -> None:
        assert without_member(group(A, B, D), minutes=5).action == DeregisterTarget(GROUP)
        assert changes_no_target(without_member(group(A, B, D), minutes=4.9))
        assert changes_no_target(without_member(group(A, B, D), minutes=5).seeing(membership=TIMEOUT))
        assert changes_no_target(without_member(group(D), minutes=5))
        named = cluster.membership(cluster.voter(A), cluster.voter(B), cluster.voter(C), cluster.voter(D))
        assert changes_no_target(without_member(group(A, B, D), minutes=5).seeing(membership=named))
        assert changes_no_target(without_member(group(A, B, D), minutes=5).remembering(unsettled_since=None))

    def test_after_a_spot_notice_the_member_leaves_first(self) -> None:
        """Other agents cannot see the notice. If all three get one, the last voter must stay a target."""
        assert cluster.reclaimed(serving(group(A, B, C)), ago=1).action == RemoveMember(MEMBERS[B])
        assert cluster.reclaimed(without_member(group(A, B, D), minutes=0), ago=1).action == DeregisterTarget(GROUP)

    def test_not_for_a_spot_stop(self) -> None:
        assert changes_no_target(cluster.reclaimed(serving(group(A, B, C)), action=SpotAction.STOP))

    def test_also_on_hold(self) -> None:
        held = terminating(group(A, B, C)).seeing(hold=Hold("anna", "looking", cluster.LONG_AGO))
        assert held.action == DeregisterTarget(GROUP)
        assert held.remembering(targets=(group(A, C),)).rule == "hold"


class TestRetries:
    def test_a_retry_waits_a_minute_and_does_not_delay_termination(self) -> None:
        example = terminating(group(A, B, C))
        recently = example.remembering(registering_tried_at={DeregisterTarget(GROUP): NOW - TRY_AGAIN + A_MOMENT})
        assert recently.action == RemoveMember(MEMBERS[B])
        assert example.remembering(registering_tried_at={DeregisterTarget(GROUP): NOW - TRY_AGAIN}).action == (
            DeregisterTarget(GROUP)
        )
        assert serving(group(A)).remembering(registering_tried_at={RegisterTarget(GROUP): NOW}).action == NoAction()

    def test_another_group_and_the_other_direction_do_not_wait(self) -> None:
        tried = {RegisterTarget(GROUP): NOW}
        assert terminating(group(A, B, C)).remembering(registering_tried_at=tried).action == DeregisterTarget(GROUP)
        two = serving(group(A), group(A, arn=SECOND)).remembering(registering_tried_at=tried)
        assert two.action == RegisterTarget(SECOND)

    @pytest.mark.parametrize("outcome", Outcome)
    def test_the_groups_are_read_again_after_any_outcome(self, outcome: Outcome) -> None:
        example = serving(group(A)).remembering(asked_at={"targets": NOW, "fleet": NOW})
        decided = Decision(RegisterTarget(GROUP), "because")
        after = remember_result(example.memory, decided, Result(outcome), NOW)
        assert (after.routing.targets, after.polling.asked_at) == (None, {"fleet": NOW})
        assert after.attempts.last_at(RegisterTarget(GROUP)) == NOW


class TestSafetyChecks:
    def test_register(self) -> None:
        example = serving(group(A))
        assert example.checks_against(RegisterTarget(GROUP)) == ()
        assert terminating(group(A)).checks_against(RegisterTarget(GROUP))
        assert standby(group(A)).checks_against(RegisterTarget(GROUP))
        assert example.seeing(local=replace(cluster.status(B), is_learner=True)).checks_against(RegisterTarget(GROUP))
        assert example.seeing(membership=cluster.membership(cluster.voter(A), cluster.voter(C))).checks_against(
            RegisterTarget(GROUP)
        )
        for change in ({"membership": TIMEOUT}, {"local": TIMEOUT}):
            assert example.seeing(**change).checks_against(RegisterTarget(GROUP))

    def test_deregister(self) -> None:
        assert terminating(group(A, B, C)).checks_against(DeregisterTarget(GROUP)) == ()
        assert standby(group(A, D)).checks_against(DeregisterTarget(GROUP)) == ()
        assert without_member(group(A, D), minutes=5).checks_against(DeregisterTarget(GROUP)) == ()
        assert without_member(group(A, D), minutes=5).seeing(membership=TIMEOUT).checks_against(DeregisterTarget(GROUP))
        assert serving(group(A, B, C)).checks_against(DeregisterTarget(GROUP)), "a voter that stays"
        silent = serving(group(A, B, C)).seeing(local=TIMEOUT)
        assert silent.checks_against(DeregisterTarget(GROUP)), "a voter whose etcd does not answer"
        assert terminating(group(B)).checks_against(DeregisterTarget(GROUP)), "the last one"
        assert terminating(group(A, B), group(B, arn=SECOND)).checks_against(DeregisterTarget(SECOND))
        assert terminating().remembering(targets=None).checks_against(DeregisterTarget(GROUP))


class TestPolling:
    @staticmethod
    def asks(example: Example, seconds_ago: float | None) -> bool:
        asked_at = {} if seconds_ago is None else {"targets": NOW - timedelta(seconds=seconds_ago)}
        return Reads.TARGETS in facts_to_read(
            example.observed, memory_with(example.memory, asked_at=asked_at), example.policy
        )

    def test_seldom_while_nothing_changes(self) -> None:
        waiting = without_member(minutes=5).remembering(
            membership=cluster.membership(cluster.voter(A), cluster.voter(B))
        )
        for example in (serving(), standby(), waiting):
            assert self.asks(example, None)
            assert not self.asks(example, 299)
            assert self.asks(example, 300)

    def test_sooner_after_a_failed_read(self) -> None:
        unread = serving().remembering(targets=None)
        assert not self.asks(unread, 14)
        assert self.asks(unread, 15)

    def test_what_was_read_is_kept(self) -> None:
        example = serving(group(A)).remembering(targets_read_at=None)
        read = remember(example.memory, example.seeing(targets=(group(B),)).observed, example.policy)
        assert (read.routing.targets, read.routing.targets_read_at) == ((group(B),), NOW)
        unread = remember(example.memory, example.seeing(targets=TIMEOUT).observed, example.policy)
        assert (unread.routing.targets, unread.routing.targets_read_at) == ((group(A),), None)

    def test_not_without_settings_a_quorum_or_a_settled_member(self) -> None:
        assert not self.asks(cluster.a_healthy_three(B), None)
        assert not self.asks(serving().seeing(membership=TIMEOUT), None)
        assert not self.asks(configured(cluster.a_learner()), None)
        assert not self.asks(without_member(minutes=5).remembering(membership=None), None)

    def test_at_once_when_the_member_starts_to_serve_or_terminate(self) -> None:
        assert self.asks(serving().remembering(serving_since=NOW - A_MOMENT), 2)
        assert not self.asks(serving().remembering(serving_since=NOW - A_MOMENT), 1)
        assert self.asks(terminating(seconds_ago=1), 2)
        assert not self.asks(terminating(seconds_ago=9), 8)
        assert self.asks(terminating(seconds_ago=60), 15)

    @pytest.mark.parametrize(("left", "asks"), [(60, True), (59, False)])
    def test_not_shortly_before_aws_reclaims_the_instance(self, left: float, asks: bool) -> None:
        notice = SpotNotice(SpotAction.TERMINATE, NOW + timedelta(seconds=left))
        example = serving().remembering(spot=notice, spot_since=NOW - A_MOMENT)
        assert self.asks(example, 9999) is asks
        stops = replace(notice, action=SpotAction.STOP)
        assert self.asks(example.remembering(spot=stops), 9999)
