"""The target lifecycle state, derived from IMDS and checked against the Auto Scaling group's listing."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.decide.lifecycle.state import end_is_outdated, must_read_own_group, with_lifecycle_from_group
from agent.decide.polling.fleet import fleet_every
from agent.model.aws.fleet import FleetDescription, Transition
from agent.model.aws.partial_listing import Unlisted
from agent.model.decision.actions import CompleteHook, Wait
from agent.model.decision.reasons import Blocker
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.memory import groups_are_due, remember
from tests.kit.examples.cluster import (
    LONG_AGO,
    NOW,
    TIMEOUT,
    A,
    B,
    C,
    Example,
    a_healthy_three,
    a_new_instance,
    fleet,
    instance,
)

IMDS_ANSWERS = ("Terminated", "InService", "RootVolumeReplaced", None, TIMEOUT)
"""What IMDS may answer during a root volume replacement. AWS does not document it."""


def listed(lifecycle: str | None, target: object = "Terminated") -> Example:
    """The group lists B in this state in this round."""
    here = instance(B) if lifecycle is None else instance(B, lifecycle=lifecycle)
    found = fleet(instance(A), here, instance(C)) if lifecycle else fleet(instance(A), instance(C))
    return a_healthy_three(B).seeing(lifecycle_target=target, fleet=found)


def target_of(example: Example) -> object:
    return with_lifecycle_from_group(example.observed, example.memory).lifecycle_target


@pytest.mark.parametrize("target", IMDS_ANSWERS)
@pytest.mark.parametrize(
    "lifecycle", ["ReplacingRootVolume", "ReplacingRootVolume:Wait", "ReplacingRootVolume:Proceed"]
)
def test_a_root_volume_replacement_counts_as_terminating(lifecycle: str, target: object) -> None:
    assert target_of(listed(lifecycle, target)) == "Terminated"


def test_a_listed_root_volume_replacement_lasts_while_aws_is_silent() -> None:
    replaced = listed("ReplacingRootVolume:Wait").observed.fleet
    silent = a_healthy_three(B).seeing(lifecycle_target="InService", fleet=TIMEOUT)
    assert target_of(silent.remembering(fleet=replaced, fleet_read_at=LONG_AGO)) == "Terminated"
    assert target_of(silent) == "InService"


@pytest.mark.parametrize("lifecycle", ["RootVolumeReplaced", "Pending", "Pending:Wait", "Pending:Proceed"])
def test_a_launching_instance_ignores_an_outdated_termination(lifecycle: str) -> None:
    assert target_of(listed(lifecycle)) == "InService"
    assert target_of(listed(lifecycle, TIMEOUT)) == TIMEOUT


def test_a_detached_instance_is_not_terminating() -> None:
    detached = listed(None, "Detached").remembering(fleet=None, lifecycle_state="ReplacingRootVolume:Wait")
    assert target_of(detached) == "Detached"


def test_a_remembered_launch_hides_no_termination() -> None:
    launching = listed("Pending:Wait")
    assert target_of(launching.seeing(fleet=TIMEOUT).remembering(fleet=launching.observed.fleet)) == "Terminated"


def test_a_termination_from_before_a_launch_is_outdated_until_a_new_state_is_read() -> None:
    def outdated(example: Example, before: bool) -> bool:
        return end_is_outdated(example.observed, example.remembering(termination_outdated=before).memory)

    launching = listed("RootVolumeReplaced")
    assert outdated(launching, before=False)
    assert not outdated(listed("InService"), before=False)
    for unread in (TIMEOUT, NOT_ASKED):
        assert not outdated(launching.seeing(fleet=unread).remembering(fleet=launching.observed.fleet), before=False)
    assert outdated(listed("InService"), before=True)
    assert outdated(listed("InService", TIMEOUT), before=True)
    assert not outdated(listed("InService", "InService"), before=True)
    assert not outdated(listed("Terminating:Wait"), before=True)


@pytest.mark.parametrize(("before", "leaves"), [("InService", False), ("Terminating:Wait", True)])
def test_the_group_refutes_a_termination_unless_it_confirmed_it_before(before: str, leaves: bool) -> None:
    memory = listed(before).remembering(group_terminates_since=LONG_AGO).memory
    for seen in map(listed, (before, "InService", "InService", "InService")):
        memory = remember(memory, with_lifecycle_from_group(seen.observed, memory), seen.policy)
    assert memory.lifecycle.group_terminates_since == (LONG_AGO if leaves else None)


@pytest.mark.parametrize("lifecycle", ["Terminating", "Terminating:Wait", "Terminating:Retained", None])
def test_imds_counts_if_the_group_agrees_or_lacks_the_instance(lifecycle: str | None) -> None:
    assert target_of(listed(lifecycle)) == "Terminated"


@pytest.mark.parametrize("lifecycle", ["InService", "Standby", "Detaching", "Quarantined"])
def test_the_target_is_unknown_if_the_group_disagrees(lifecycle: str) -> None:
    assert isinstance(target_of(listed(lifecycle)), Unknown)
    assert target_of(listed(lifecycle, "Standby")) == "Standby"


@pytest.mark.parametrize(
    ("lifecycle", "target"),
    [
        ("Terminating", "Terminated"),
        ("Terminating:Wait", "Terminated"),
        ("Warmed:Pending:Wait", "Warmed:Pending:Wait"),
        ("Warmed:Terminating:Wait", "Warmed:Terminating:Wait"),
        ("Pending:Wait", None),
        ("InService", None),
        (None, None),
    ],
)
def test_the_listing_counts_if_imds_has_no_state(lifecycle: str | None, target: str | None) -> None:
    assert target_of(listed(lifecycle, None)) == target


@pytest.mark.parametrize("later", ["InService", None])
def test_a_lagging_listing_does_not_undo_a_termination_that_imds_lacks(later: str | None) -> None:
    memory = listed("InService", None).memory
    for seen in (listed("Terminating:Wait", None), listed(later, None), listed(later, None)):
        memory = remember(memory, with_lifecycle_from_group(seen.observed, memory), seen.policy)
    assert memory.lifecycle.group_terminates_since == NOW


def test_an_older_listing_does_not_refute_imds() -> None:
    example = a_healthy_three(B).seeing(lifecycle_target="Terminated", fleet=NOT_ASKED)
    since = NOW - timedelta(seconds=3)
    assert isinstance(target_of(example), Unknown), "it was read a moment ago, and is read again soon"
    assert isinstance(target_of(example.remembering(group_terminates_since=since)), Unknown), "it was read since then"
    assert target_of(example.remembering(group_terminates_since=since, fleet_read_at=LONG_AGO)) == "Terminated"
    assert target_of(example.remembering(group_terminates_since=since, fleet_read_at=None)) == "Terminated"
    assert target_of(example.seeing(fleet=TIMEOUT)) == "Terminated"


def test_the_groups_state_counts_while_a_zone_is_impaired() -> None:
    """EC2 then lists no instances, but Auto Scaling still describes them by ID."""
    seen = Unlisted(UnknownReason.FAILED, "", FleetDescription((instance(B, lifecycle="InService"),), ()))
    example = a_healthy_three(B).seeing(lifecycle_target="Terminated", fleet=seen)
    assert isinstance(target_of(example), Unknown)
    assert isinstance(target_of(example.remembering(fleet=None)), Unknown)
    others = Unlisted(UnknownReason.FAILED, "", FleetDescription((instance(A),), ()))
    assert target_of(example.seeing(fleet=others)) == "Terminated", "nothing is known of this one"
    later = example.seeing(fleet=NOT_ASKED).remembering(
        group_terminates_since=NOW, fleet_read_at=LONG_AGO, described_at=NOW
    )
    assert isinstance(target_of(later.remembering(described=seen.described)), Unknown)
    assert target_of(later.remembering(described=others.described)) == "Terminated"


def test_a_member_in_the_impaired_zone_completes_its_launching_hook_if_its_tags_were_read_before() -> None:
    example = FleetDescription((instance(A), instance(C)), (), undescribed=((B, "Pending:Wait"),))
    launching = a_healthy_three(B).seeing(fleet=Unlisted(UnknownReason.FAILED, "", example))
    launching = launching.remembering(described=example, described_at=NOW, heartbeat_at=NOW)
    assert launching.action == CompleteHook(Transition.LAUNCHING)
    assert launching.remembering(fleet=None).action == Wait(Blocker.HOLD)


def test_a_state_that_was_not_read_stays_unread() -> None:
    assert target_of(listed("ReplacingRootVolume:Wait", NOT_ASKED)) == NOT_ASKED


def test_imds_counts_if_there_never_was_a_listing() -> None:
    assert target_of(listed("InService").seeing(fleet=TIMEOUT).remembering(fleet=None)) == "Terminated"


def asks(example: Example) -> bool:
    return must_read_own_group(example.observed, example.memory, example.policy)


def test_the_group_is_read_as_soon_as_imds_reports_a_termination() -> None:
    example = a_healthy_three(B).seeing(lifecycle_target="Terminated", fleet=NOT_ASKED).remembering(unsettled_since=NOW)
    assert not asks(example), "just read"
    again = example.remembering(fleet_read_at=NOW - example.policy.trouble_interval)
    assert asks(again)
    assert asks(example.remembering(fleet_read_at=None))
    assert not asks(again.remembering(group_terminates_since=NOW)), "a terminating instance reads it anyway"
    assert not asks(again.seeing(fleet=TIMEOUT)), "once a round"


def test_a_listing_without_the_groups_does_not_count_as_that_read() -> None:
    """While a member is silent, the leader's agent reads EC2 every few seconds, but not Auto Scaling."""
    example = listed("InService").remembering(groups_read_at=NOW - timedelta(minutes=1))
    assert asks(example)
    assert asks(example.seeing(fleet=NOT_ASKED))
    assert not asks(example.seeing(fleet=TIMEOUT))
    assert not asks(example.remembering(groups_read_at=LONG_AGO)), "they were due, and this listing has them"


def test_a_settled_member_reads_its_group_periodically() -> None:
    settled = a_healthy_three(B).seeing(fleet=NOT_ASKED)
    assert not asks(settled)
    due = {"groups_read_at": NOW - max(settled.policy.groups_interval, settled.policy.head_interval)}
    assert asks(settled.remembering(**due))
    assert not asks(settled.remembering(groups_read_at=None))
    tried = {**due, "asked_at": {"fleet": NOW - settled.policy.fleet_interval / 2}}
    assert not asks(settled.remembering(**tried)), "AWS did not answer: it is not asked again in every round"
    assert asks(settled.remembering(**due, asked_at={"fleet": NOW - settled.policy.fleet_interval}))
    assert not asks(a_new_instance().seeing(fleet=NOT_ASKED).remembering(**due))


@pytest.mark.parametrize(
    ("lifecycle", "target", "is_read_often"),
    [("InService", None, True), ("InService", "InService", False), (None, None, False)],
)
def test_a_follower_reads_its_group_often_while_imds_has_no_state(
    lifecycle: str | None, target: str | None, is_read_often: bool
) -> None:
    observed, memory, policy = listed(lifecycle, target).remembering(lifecycle_state=None).values
    memory = remember(memory, observed, policy)
    memory = remember(memory, replace(observed, lifecycle_target=TIMEOUT), policy)

    often = policy.patient_trouble_interval
    assert fleet_every(observed, memory, policy) == (often if is_read_often else None)
    assert groups_are_due(memory, NOW + often, policy) is is_read_often
