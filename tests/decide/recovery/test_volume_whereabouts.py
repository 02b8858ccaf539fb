"""Where a kept volume is that the recovery waits for, and the step that brings it back."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide.recovery.volume_whereabouts import AwaitedVolumes, awaited_volumes
from agent.model.aws.ebs import Attachment, EbsVolume, Owner, VolumeSize, VolumeState
from agent.model.aws.fleet import Group, Instance, InstanceState
from agent.model.bucket.generation import InitialSlot, LeaderView, Report, ReportedData
from agent.model.decision.actions import AlertOperator, Wait
from agent.model.decision.reasons import Blocker
from agent.model.ids import InstanceId
from tests.kit.examples.advice import brief
from tests.kit.examples.cluster import NOW, TIMEOUT, A, B, C, D, E, Example, data_report, fleet, fresh, instance, me
from tests.kit.examples.decisions import orders
from tests.kit.examples.kept_volumes import (
    ENDED,
    VOLUMES,
    having_reported,
    in_zone_of,
    ledger,
    parked_report,
    taken_over,
    with_two_parked,
)

LONG_AGO, STOPPED = NOW - timedelta(hours=1), InstanceState.STOPPED
FREE = EbsVolume(VOLUMES[C], "zone-c", VolumeState.AVAILABLE, VolumeSize("gp3", 20), NOW, Owner("prod", "acme").tags)
EMPTY = Report(E, me(E).peer_url, "boot", ReportedData.NONE, volume=VOLUMES[E])
OLD, NEW = (replace(in_zone_of(C, E), launched_at=each) for each in (LONG_AGO, NOW))
EXCLUDE = f"run recover --exclude {VOLUMES[C]}, with loss"
LAUNCH = ["launch zone-c", f"or {EXCLUDE}"]
TERMINATING, OF_C = replace(instance(C), lifecycle="Terminating:Wait"), data_report(C, A, B, volume=VOLUMES[C])


def on(name: str) -> EbsVolume:
    return replace(FREE, state=VolumeState.IN_USE, attachments=(Attachment(InstanceId(name), "/dev/sdf"),))


def without_c(*instances: Instance, ebs: Any = ..., reports: tuple[Report, ...] = (), late: bool = True) -> Example:
    """A has its data, D has B's volume, and no instance reports C's. `instances` are added, or replace those."""
    listed = {each.id: each for each in (instance(A), instance(B, ENDED), instance(C, ENDED), instance(D), *instances)}
    listing = replace(fleet(*listed.values()), groups=(Group("etcd", 3),))
    filed = fresh(data_report(A, B, C, volume=VOLUMES[A]), parked_report(B, D), *reports)
    example = with_two_parked().seeing(fleet=listing, reports=filed, volumes=ledger(taken_over(B, D)))
    return example.remembering(
        fleet=listing,
        ebs={} if ebs is ... else {VOLUMES[C]: ebs},
        ebs_before={} if ebs is ... else {VOLUMES[C]: ebs},
        no_quorum_since=LONG_AGO if late else NOW - timedelta(minutes=1),
        named_since={},
        ended_since={C: NOW},
    )


def found(example: Example) -> AwaitedVolumes:
    return awaited_volumes(*example.values)


LEAVING = without_c(TERMINATING, OLD, reports=(OF_C, EMPTY))
CASES = {
    "stopped": (without_c(instance(C, STOPPED)), [f"start {C}"]),
    "stopped, says EC2": (without_c(instance(C, STOPPED), ebs=on(C), late=False), [f"start {C}"]),
    "running": (without_c(instance(C), ebs=on(C)), []),
    "terminating": (without_c(TERMINATING), []),
    "terminating in a full group": (without_c(TERMINATING, in_zone_of(A, E), late=False), LAUNCH[:1]),
    "terminating beside its replacement": (without_c(TERMINATING, NEW), []),
    "about to leave for a new instance": (without_c(TERMINATING, NEW, reports=(OF_C,)), []),
    "about to leave a full group": (without_c(TERMINATING, in_zone_of(A, E), reports=(OF_C,), late=False), LAUNCH[:1]),
    "about to leave for an empty instance": (LEAVING, [f"terminate {E}"]),
    "its report outlasts its instance": (without_c(in_zone_of(A, E), reports=(OF_C,), late=False), LAUNCH[:1]),
    "about to leave a short group": (without_c(TERMINATING, reports=(OF_C,)), []),
    "it has already arrived": (without_c(NEW, reports=(OF_C, parked_report(C, E))), []),
    "it leaves a leader": (without_c(TERMINATING, OLD, reports=(replace(OF_C, sight=LeaderView.LEADER), EMPTY)), []),
    "it leaves, and may be excluded": (
        without_c(TERMINATING, OLD, reports=(OF_C, EMPTY)).seeing(exclusions=TIMEOUT),
        [],
    ),
    "reported by an instance that stays": (without_c(instance(C), reports=(OF_C,)), []),
    "hung in its hook": (
        without_c(replace(instance(C), lifecycle="Terminating:Wait", healthy=False)),
        [f"terminate {C}"],
    ),
    "stopped in its hook": (without_c(replace(TERMINATING, state=STOPPED)), [f"terminate {C}"]),
    "detached from a stopped instance": (without_c(instance(C, STOPPED), ebs=FREE), LAUNCH),
    "the group is short": (without_c(ebs=FREE, late=False), []),
    "the group stays short": (without_c(ebs=FREE), LAUNCH),
    "the group is full": (without_c(in_zone_of(A, E), late=False), LAUNCH),
    "the group will replace one": (without_c(replace(in_zone_of(A, E), healthy=False), late=False), []),
    "it has launched that replacement": (
        without_c(replace(in_zone_of(A, E), healthy=False), replace(instance(A), id="i-f"), late=False),
        LAUNCH,
    ),
    "an instance boots": (without_c(NEW), []),
    "an instance does not finish its boot": (without_c(OLD), [f"repair {E}", f"or {EXCLUDE}"]),
    "it is being mounted": (without_c(NEW, ebs=on(E)), []),
    "it cannot be mounted": (without_c(OLD, ebs=on(E)), [f"repair {E}"]),
    "on an instance that reports another": (without_c(OLD, ebs=on(E), reports=(EMPTY,)), [f"repair {E}"]),
    "an empty instance": (without_c(OLD, reports=(EMPTY,)), [f"terminate {E}", f"or {EXCLUDE}"]),
    "an emptied volume that its replacement would take again": (
        without_c(OLD, reports=(EMPTY,)).seeing(
            volumes=(*ledger(taken_over(B, D)), replace(taken_over(B, D), volume=VOLUMES[E], instance=B))
        ),
        LAUNCH,
    ),
    "an instance with data": (without_c(OLD, reports=(replace(EMPTY, data=ReportedData.DAMAGED),)), LAUNCH),
    "an initial member": (without_c(OLD, reports=(replace(EMPTY, seat=InitialSlot.OPEN),)), LAUNCH),
    "an instance that keeps no volume": (without_c(OLD, reports=(replace(EMPTY, volume=None),)), LAUNCH),
    "deleted": (without_c(OLD, ebs=None, reports=(EMPTY,), late=False), [EXCLUDE, "or repair"]),
    "being deleted": (without_c(ebs=replace(FREE, state=VolumeState.DELETING)), [EXCLUDE, "or repair"]),
    "missing from one answer": (without_c(ebs=None).remembering(ebs_before={}), []),
    "failed": (without_c(ebs=replace(FREE, state=VolumeState.ERROR)), [EXCLUDE, "or repair"]),
    "without its tags": (without_c(OLD, ebs=replace(FREE, tags={}), reports=(EMPTY,)), ["repair"]),
    "being released": (without_c(NEW, ebs=on(C)), []),
    "not released": (without_c(NEW, ebs=on(C)).remembering(ended_since={C: LONG_AGO}), ["repair"]),
    "outside the fleet": (without_c(ebs=on("i-elsewhere")), ["repair"]),
    "on an instance that may not be listed yet": (without_c(ebs=on("i-elsewhere"), late=False), []),
    "another instance is stopped": (without_c(replace(in_zone_of(A, E), state=STOPPED)), [f"start {E}", *LAUNCH]),
    "EC2 was never read": (without_c().remembering(fleet=None), []),
}


@pytest.mark.parametrize(("example", "steps"), CASES.values(), ids=CASES)
def test_the_step_fits_the_place(example: Example, steps: list[str]) -> None:
    assert brief(found(example).advice) == steps


PLACES = {
    "stopped": f"on {C}, which is stopped",
    "hung in its hook": f"on {C}, which cannot complete its terminating hook",
    "stopped in its hook": f"on {C}, which cannot complete its terminating hook",
    "running": f"on {C}, which does not report",
    "it is being mounted": f"attached to {E}, which does not use it yet",
    "it cannot be mounted": f"attached to {E}, which does not use it yet",
    "outside the fleet": "still attached to i-elsewhere",
    "on an instance that may not be listed yet": "not yet released by i-elsewhere",
    "not released": f"still attached to {C}",
    "being released": f"not yet released by {C}",
    "without its tags": "it has lost its tags",
    "an instance boots": "no instance has it",
    "an empty instance": "no instance has it",
    "the group stays short": "no instance has it",
    "deleted": "deleted",
    "being deleted": "deleted",
    "failed": "EC2 reports it as failed",
    "missing from one answer": "missing from EC2's last answer",
}


@pytest.mark.parametrize(("case", "where"), PLACES.items(), ids=PLACES)
def test_each_place_is_named(case: str, where: str) -> None:
    example, _ = CASES[case]
    assert found(example).places == (f"{VOLUMES[C]} in zone-c ({where})",)


@pytest.mark.parametrize(("ebs", "then"), [(None, []), (FREE, ["launch zone-c"])], ids=["deleted", "free"])
def test_no_volume_is_given_up_while_a_member_names_a_leader(ebs: EbsVolume | None, then: list[str]) -> None:
    led = replace(data_report(A, B, C, volume=VOLUMES[A]), sight=LeaderView.LEADER)
    example = without_c(ebs=ebs).seeing(reports=fresh(led, parked_report(B, D)))
    assert brief(found(example).advice) == [f"repair {A}", *then]


def test_a_volume_that_is_still_reported_gets_advice_but_no_alert() -> None:
    example = without_c(TERMINATING, in_zone_of(A, E), reports=(OF_C,))
    assert found(example).leaving == (VOLUMES[C],)
    assert isinstance(having_reported(example).action, Wait)


def test_the_alert_about_a_missing_volume_has_no_step_for_one_that_is_still_reported() -> None:
    """The agent of the terminating instance may keep its volume until an operator answers its own alert."""
    deleted = {VOLUMES[A]: None}
    example = LEAVING.seeing(reports=fresh(parked_report(B, D), OF_C, EMPTY)).remembering(
        ebs=deleted, ebs_before=deleted
    )
    assert brief(found(example).advice) == [f"terminate {E}"]
    alert = having_reported(example).action
    assert brief(alert.advice) == [f"run recover --exclude {VOLUMES[A]}, with loss", "or repair"]


def test_a_volume_leaves_the_instance_that_reports_it_not_the_one_in_the_ledger() -> None:
    holder = replace(OLD, lifecycle="Terminating:Wait")
    example = without_c(holder, replace(instance(A), id="i-f"), reports=(parked_report(C, E),))
    assert found(example).places == (f"{VOLUMES[C]} in zone-c (about to leave {E})",)


def test_a_failed_read_is_no_deletion() -> None:
    example = without_c(ebs=None).seeing(ebs=TIMEOUT).after_round()
    assert example.memory.recovery.ebs == {}
    assert brief(found(example).advice) == LAUNCH


@pytest.mark.parametrize("before", [..., FREE])
def test_a_volume_counts_as_deleted_once_two_answers_in_a_row_lack_it(before: Any) -> None:
    once = without_c(OLD, ebs=before, reports=(EMPTY,)).seeing(ebs={VOLUMES[C]: None}).after_round()
    assert found(once).advice == ()
    assert brief(found(once.after_round()).advice) == [EXCLUDE, "or repair"]


def beside_a(state: InstanceState, **choices: Any) -> Example:
    example = without_c(instance(A, state), **choices)
    return example.seeing(reports=fresh(parked_report(B, D)))


def test_no_exclusion_is_advised_while_an_instance_with_data_may_return() -> None:
    assert brief(found(beside_a(STOPPED, ebs=None)).advice) == [f"start {A}"]
    assert found(beside_a(InstanceState.RUNNING, ebs=None)).advice == ()


def test_the_alert_names_every_blocker() -> None:
    example = having_reported(beside_a(InstanceState.RUNNING, ebs=FREE))
    assert orders(example) == [LAUNCH[0], f"repair {A}", LAUNCH[1]]
    assert f"(on {A}, which does not report), {VOLUMES[C]} in zone-c (no instance has it)" in example.checked.because


def test_the_alert_ends_once_an_instance_boots() -> None:
    assert isinstance(having_reported(without_c()).action, AlertOperator)
    assert having_reported(without_c(NEW)).action == Wait(Blocker.VOLUME)
