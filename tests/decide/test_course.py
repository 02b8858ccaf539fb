"""IMDS says where Auto Scaling takes an instance; its group says whether that is so."""

from __future__ import annotations

from datetime import timedelta

import pytest

from agent.decide.lifecycle.state import end_is_outdated, must_read_own_group, with_lifecycle_from_group
from agent.model.actions import CompleteHook, Wait
from agent.model.fleet import FleetDescription, Transition
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.memory import remember
from agent.model.reasons import Blocker
from agent.model.unlisted import Unlisted
from tests.decide.examples import LONG_AGO, NOW, TIMEOUT, A, B, C, Example, a_healthy_three, a_newcomer, fleet, instance

ANSWERS = ("Terminated", "InService", "RootVolumeReplaced", None, TIMEOUT)
"""What IMDS may say while a root volume is replaced: no document tells."""


def listed(lifecycle: str | None, target: object = "Terminated") -> Example:
    """B, as its group lists it in this round."""
    here = instance(B) if lifecycle is None else instance(B, lifecycle=lifecycle)
    found = fleet(instance(A), here, instance(C)) if lifecycle else fleet(instance(A), instance(C))
    return a_healthy_three(B).seeing(lifecycle_target=target, fleet=found)


def meant(example: Example) -> object:
    return with_lifecycle_from_group(example.o, example.memory).lifecycle_target


@pytest.mark.parametrize("target", ANSWERS)
@pytest.mark.parametrize(
    "lifecycle", ["ReplacingRootVolume", "ReplacingRootVolume:Wait", "ReplacingRootVolume:Proceed"]
)
def test_a_root_volume_that_is_replaced_is_a_way_through_the_terminating_hook(lifecycle: str, target: object) -> None:
    assert meant(listed(lifecycle, target)) == "Terminated"


def test_what_the_listing_last_said_of_a_root_volume_holds_while_aws_is_silent() -> None:
    replaced = listed("ReplacingRootVolume:Wait").o.fleet
    silent = a_healthy_three(B).seeing(lifecycle_target="InService", fleet=TIMEOUT)
    assert meant(silent.remembering(fleet=replaced, fleet_read_at=LONG_AGO)) == "Terminated"
    assert meant(silent) == "InService"


@pytest.mark.parametrize("lifecycle", ["RootVolumeReplaced", "Pending", "Pending:Wait", "Pending:Proceed"])
def test_what_arrives_does_not_leave_by_an_old_answer_of_imds(lifecycle: str) -> None:
    assert meant(listed(lifecycle)) == "InService"
    assert meant(listed(lifecycle, TIMEOUT)) == TIMEOUT


def test_an_instance_that_has_left_its_group_stays() -> None:
    detached = listed(None, "Detached").remembering(fleet=None, lifecycle_state="ReplacingRootVolume:Wait")
    assert meant(detached) == "Detached"


def test_an_arrival_that_is_only_remembered_hides_no_termination() -> None:
    arrived = listed("Pending:Wait")
    assert meant(arrived.seeing(fleet=TIMEOUT).remembering(fleet=arrived.o.fleet)) == "Terminated"


def test_an_end_from_before_an_arrival_is_outdated_until_imds_or_the_group_says_something_else() -> None:
    def outdated(example: Example, before: bool) -> bool:
        return end_is_outdated(example.o, example.remembering(termination_outdated=before).memory)

    arrives = listed("RootVolumeReplaced")
    assert outdated(arrives, before=False)
    assert not outdated(listed("InService"), before=False)
    for unread in (TIMEOUT, NOT_ASKED):
        assert not outdated(arrives.seeing(fleet=unread).remembering(fleet=arrives.o.fleet), before=False)
    assert outdated(listed("InService"), before=True)
    assert outdated(listed("InService", TIMEOUT), before=True)
    assert not outdated(listed("InService", "InService"), before=True)
    assert not outdated(listed("Terminating:Wait"), before=True)


@pytest.mark.parametrize(("before", "leaves"), [("InService", False), ("Terminating:Wait", True)])
def test_the_group_refutes_an_end_unless_it_has_confirmed_it(before: str, leaves: bool) -> None:
    memory = listed(before).remembering(leaving_since=LONG_AGO).memory
    for seen in map(listed, (before, "InService", "InService", "InService")):
        memory = remember(memory, with_lifecycle_from_group(seen.o, memory), seen.policy)
    assert memory.lifecycle.leaving_since == (LONG_AGO if leaves else None)


@pytest.mark.parametrize("lifecycle", ["Terminating", "Terminating:Wait", "Terminating:Retained", None])
def test_where_the_group_agrees_or_does_not_list_the_instance_imds_is_believed(lifecycle: str | None) -> None:
    assert meant(listed(lifecycle)) == "Terminated"


@pytest.mark.parametrize("lifecycle", ["InService", "Standby", "Detaching", "Quarantined"])
def test_what_stays_by_its_groups_word_is_not_known_to_leave(lifecycle: str) -> None:
    assert isinstance(meant(listed(lifecycle)), Unknown)
    assert meant(listed(lifecycle, "Standby")) == "Standby"


def test_an_older_listing_says_nothing_against_imds() -> None:
    told = a_healthy_three(B).seeing(lifecycle_target="Terminated", fleet=NOT_ASKED)
    since = NOW - timedelta(seconds=3)
    assert isinstance(meant(told), Unknown), "it was read a moment ago, and is read again soon"
    assert isinstance(meant(told.remembering(leaving_since=since)), Unknown), "it was read since then"
    assert meant(told.remembering(leaving_since=since, fleet_read_at=LONG_AGO)) == "Terminated"
    assert meant(told.remembering(leaving_since=since, fleet_read_at=None)) == "Terminated"
    assert meant(told.seeing(fleet=TIMEOUT)) == "Terminated"


def test_while_a_zone_is_impaired_the_groups_word_on_this_instance_counts() -> None:
    """EC2 lists nobody then, and Auto Scaling still tells the states of those that it describes by ID."""
    seen = Unlisted(UnknownReason.FAILED, "", FleetDescription((instance(B, lifecycle="InService"),), ()))
    told = a_healthy_three(B).seeing(lifecycle_target="Terminated", fleet=seen)
    assert isinstance(meant(told), Unknown)
    assert isinstance(meant(told.remembering(fleet=None)), Unknown)
    others = Unlisted(UnknownReason.FAILED, "", FleetDescription((instance(A),), ()))
    assert meant(told.seeing(fleet=others)) == "Terminated", "nothing is known of this one"
    later = told.seeing(fleet=NOT_ASKED).remembering(leaving_since=NOW, fleet_read_at=LONG_AGO, described_at=NOW)
    assert isinstance(meant(later.remembering(described=seen.described)), Unknown)
    assert meant(later.remembering(described=others.described)) == "Terminated"


def test_a_member_in_the_impaired_zone_completes_its_launching_hook_if_its_tags_were_read_before() -> None:
    told = FleetDescription((instance(A), instance(C)), (), undescribed=((B, "Pending:Wait"),))
    arrives = a_healthy_three(B).seeing(fleet=Unlisted(UnknownReason.FAILED, "", told))
    arrives = arrives.remembering(described=told, described_at=NOW, heartbeat_at=NOW)
    assert arrives.action == CompleteHook(Transition.LAUNCHING)
    assert arrives.remembering(fleet=None).action == Wait(Blocker.HOLD)


def test_an_answer_that_was_not_asked_for_stays_so() -> None:
    assert meant(listed("ReplacingRootVolume:Wait", NOT_ASKED)) == NOT_ASKED


def test_nothing_was_ever_listed() -> None:
    assert meant(listed("InService").seeing(fleet=TIMEOUT).remembering(fleet=None)) == "Terminated"


def asks(example: Example) -> bool:
    return must_read_own_group(example.o, example.memory, example.policy)


def test_the_group_is_asked_as_soon_as_imds_speaks_of_an_end() -> None:
    told = a_healthy_three(B).seeing(lifecycle_target="Terminated", fleet=NOT_ASKED).remembering(unsettled_since=NOW)
    assert not asks(told), "it was, in this very second"
    again = told.remembering(fleet_read_at=NOW - told.policy.trouble_interval)
    assert asks(again)
    assert asks(told.remembering(fleet_read_at=None))
    assert not asks(again.remembering(leaving_since=NOW)), "the rounds of a leaving instance ask by themselves"
    assert not asks(again.seeing(fleet=TIMEOUT)), "once a round"


def test_a_listing_without_a_new_look_at_the_groups_is_no_answer() -> None:
    """Beside the leader EC2 is asked every few seconds while a member is silent, and Auto Scaling is not."""
    told = listed("InService").remembering(groups_read_at=NOW - timedelta(minutes=1))
    assert asks(told)
    assert asks(told.seeing(fleet=NOT_ASKED))
    assert not asks(told.seeing(fleet=TIMEOUT))
    assert not asks(told.remembering(groups_read_at=LONG_AGO)), "they were due, and this listing has them"


def test_a_settled_member_asks_now_and_then_whatever_imds_says() -> None:
    quiet = a_healthy_three(B).seeing(fleet=NOT_ASKED)
    assert not asks(quiet)
    due = {"groups_read_at": NOW - max(quiet.policy.groups_interval, quiet.policy.head_interval)}
    assert asks(quiet.remembering(**due))
    assert not asks(quiet.remembering(groups_read_at=None))
    tried = {**due, "asked_at": {"fleet": NOW - quiet.policy.fleet_interval / 2}}
    assert not asks(quiet.remembering(**tried)), "AWS did not answer: it is not asked again in every round"
    assert asks(quiet.remembering(**due, asked_at={"fleet": NOW - quiet.policy.fleet_interval}))
    assert not asks(a_newcomer().seeing(fleet=NOT_ASKED).remembering(**due))
