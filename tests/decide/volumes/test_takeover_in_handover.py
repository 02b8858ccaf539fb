"""A moved member during a handover: it starts if the members without an agent need it, and else names the way out."""

from dataclasses import replace

import pytest

from agent.decide.shared.data_origin import is_parked
from agent.decide.table import build_situation
from agent.model.bucket.generation import Exclusion, Report, ReportedData
from agent.model.bucket.handover import UNMANAGED, Phase
from agent.model.decision.actions import AlertOperator, StampIdentity, Wait
from agent.model.decision.reasons import Blocker, Reason
from agent.model.etcd.cluster import Member
from agent.model.etcd.members import LogEnd, MemberEntry
from tests.kit.examples.cluster import MEMBERS, NOW, TIMEOUT, A, B, C, D, E, Example, data_report, entry
from tests.kit.examples.handover import OLD, handover
from tests.kit.examples.kept_volumes import VOLUMES, files_of, parked_report, with_two_parked

PARKED = Wait(Blocker.VOLUME)


def listed(*old: Member) -> tuple[MemberEntry, ...]:
    return (*map(entry, (A, B, C)), *(MemberEntry(each.id, each.name, each.peer_urls) for each in old))


def beside(*old: Member, phase: Phase = Phase.SHARED, on_e: Report | None = None, **files: object) -> Example:
    """D has B's volume, E has C's, and A has stayed. No quorum answers."""
    members = listed(*old)
    own = parked_report(B, D, parked=len(old) < 3 or phase is Phase.TAKEN_OVER or bool(files))
    reports = data_report(A, B, C, volume=VOLUMES[A]), own, on_e or parked_report(C, E)
    example = with_two_parked(*(replace(each, members=members) for each in reports))
    survey = replace(files_of(B), **{"members": members, **files})
    return example.seeing(survey=survey, handover=handover(phase, *old)).remembering(handover=handover(phase, *old))


def parks(example: Example) -> bool:
    return is_parked(build_situation(example.observed, example.memory, example.policy))


START = StampIdentity(replace(beside().observed.disk.identity, instance=D))


def test_it_starts_if_half_of_the_voters_have_no_agent() -> None:
    example = beside(*OLD)
    assert example.action == START
    assert not example.checks_against(START)
    assert not parks(example)


def test_it_does_not_start_before_the_newest_generation_is_read() -> None:
    example = beside(*OLD).seeing(head=TIMEOUT)
    assert example.action == PARKED
    assert example.checks_against(START)


@pytest.mark.parametrize(
    "example",
    [beside(*OLD[:2]), beside(*OLD, phase=Phase.TAKEN_OVER), beside(*OLD, restart_members=listed(*OLD[:2]))],
    ids=["the fleet is a majority", "the handover is closed", "the fleet is a majority after a restart"],
)
def test_it_stays_parked(example: Example) -> None:
    assert parks(example)
    assert example.checks_against(START)


def test_a_learner_stays_parked() -> None:
    members = tuple(replace(each, is_learner=each.id == MEMBERS[B]) for each in listed(*OLD))
    assert parks(beside(*OLD, members=members))


def test_it_names_the_way_out_if_no_quorum_can_return() -> None:
    alert = beside(OLD[0]).action
    assert isinstance(alert, AlertOperator)
    assert (alert.reason, "`etcd-asg-agent recover --exclude unmanaged`" in alert.hint) == (Reason.RECOVERY_STUCK, True)


@pytest.mark.parametrize(
    "on_e",
    [parked_report(C, E, moved_from=None), parked_report(C, E, data=ReportedData.DAMAGED)],
    ids=["a copy", "damaged data"],
)
def test_it_promises_every_write_only_from_intact_volumes(on_e: Report) -> None:
    assert beside(OLD[0], on_e=on_e).action == PARKED


def test_it_gives_nothing_up_while_the_others_can_be_a_quorum() -> None:
    assert beside(*OLD[:2]).action == PARKED


def test_the_alert_ends_with_the_exclusion() -> None:
    excluded = Exclusion(UNMANAGED, "", "ops", NOW, LogEnd(99, 99))
    example = beside(OLD[0]).seeing(exclusions=(excluded,), fleet=TIMEOUT)
    assert example.action == PARKED
