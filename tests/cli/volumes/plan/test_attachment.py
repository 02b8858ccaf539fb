"""The next step of `volumes attach`, from values."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.cli.volumes.plan.attachment import (
    DEVICES,
    Attach,
    Create,
    Facts,
    Fail,
    Leave,
    Newcomer,
    Progress,
    ReadMore,
    Records,
    SkipDevice,
    Step,
    Topic,
    Use,
    Wait,
    next_step,
)
from agent.model.aws import ebs
from agent.model.aws.fleet import FleetDescription, Group, Instance, InstanceState
from agent.model.ids import InstanceId, VolumeId
from agent.model.known import Unknown, UnknownReason
from tests.kit.examples.ebs import (
    ATTACHING,
    BUSY,
    DETACHING,
    ME,
    OLD,
    OWNER,
    SDF,
    SDG,
    YOUNGER,
    ZONE,
    V,
    W,
    attached_to,
    entry,
    instance,
    records,
    volume,
)

NEWCOMER = Newcomer(ME, ZONE, OWNER, timedelta(minutes=10))
DOWN = Unknown(UnknownReason.TIMEOUT, "no answer")


def fleet(*others: Instance, desired: int = 3, mine: str = "Pending:Wait") -> FleetDescription:
    instances = sorted((instance(ME, mine), *others), key=lambda each: each.id)
    return FleetDescription(tuple(instances), (Group("etcd", desired),))


def waited(topic: Topic, minutes: float, **more: Any) -> Progress:
    return Progress(waited={topic: timedelta(minutes=minutes)}, **more)


def step(*volumes: ebs.EbsVolume, progress: Progress | None = None, **changes: Any) -> Step:
    """By default the ledger has V in use, by an instance that the fleet no longer lists."""
    facts = Facts(volumes, records(entry()) if volumes else records(), fleet(), "InService")
    return next_step(NEWCOMER, replace(facts, **changes), progress or Progress())


def topic(found: Step) -> Topic | None:
    return found.topic if isinstance(found, Wait) else None


def taken(found: Step) -> tuple[VolumeId, str] | None:
    return (found.volume, found.device) if isinstance(found, Attach) else None


def failure(found: Step) -> str:
    assert isinstance(found, Fail)
    return found.message


# ---- a volume that is here -------------------------------------------------------------------------------------------


def test_an_attached_volume_is_used_without_another_read() -> None:
    assert next_step(NEWCOMER, Facts((attached_to(ME),)), Progress()) == Use(attached_to(ME))
    assert next_step(NEWCOMER, Facts((volume(),)), Progress()) == ReadMore()
    assert step(attached_to(ME), records=DOWN, fleet=DOWN, target="Terminated") == Use(attached_to(ME))


def test_a_volume_without_tags_is_used_only_if_it_is_recorded_for_this_instance() -> None:
    untagged = attached_to(ME, tags={})
    assert step(untagged, records=records(entry(instance=ME))) == Use(untagged)
    assert step(untagged, records=DOWN, remembered=V) == Use(untagged)
    assert isinstance(step(untagged, records=records()), Create)


def test_of_two_attached_volumes_the_recorded_one_is_used() -> None:
    first, second = attached_to(ME), attached_to(ME, device=SDG, name=W)
    assert step(first, second) == Use(first, (W,))
    assert step(first, second, records=records(entry(W, instance=ME))) == Use(second, (V,))
    assert step(first, second, records=DOWN, remembered=W) == Use(second, (V,))
    assert topic(step(first, second, records=DOWN)) is Topic.ANSWER


def test_an_attached_multi_attach_volume_is_refused() -> None:
    assert "Multi-Attach" in failure(step(attached_to(ME, multi_attach=True)))


@pytest.mark.parametrize("state", [ATTACHING, DETACHING, BUSY])
def test_an_unfinished_attachment_is_awaited_until_it_counts_as_stuck(state: ebs.AttachmentState) -> None:
    both = (attached_to(ME, state), volume(W, None))
    assert topic(step(*both, progress=waited(Topic.ATTACHMENT, 4.9))) is Topic.ATTACHMENT
    assert f"stuck in the state {state}" in failure(step(*both, progress=waited(Topic.ATTACHMENT, 5)))


def test_an_accepted_request_is_awaited_whatever_the_listing_shows() -> None:
    for listed in (volume(), attached_to(OLD)):
        assert topic(step(listed, volume(W, None), progress=Progress(V, accepted=True))) is Topic.ATTACHMENT
    assert "KMS key" in failure(step(volume(), progress=waited(Topic.ATTACHMENT, 5, requested=V, accepted=True)))


def test_a_request_without_a_reply_is_repeated_and_its_refusal_is_not_taken_for_a_lost_race() -> None:
    both, refused = (volume(), volume(W, None)), frozenset({V})
    assert taken(step(*both, progress=Progress(V))) == (V, SDF)
    assert topic(step(*both, progress=Progress(V, refused=refused))) is Topic.ATTACHMENT
    assert taken(step(attached_to(YOUNGER), both[1], progress=Progress(V, refused=refused))) == (W, SDF)
    assert taken(step(*both, progress=waited(Topic.ATTACHMENT, 5, requested=V, refused=refused))) == (W, SDF)


# ---- choosing --------------------------------------------------------------------------------------------------------


def test_the_order_in_which_free_volumes_are_taken() -> None:
    names = [VolumeId(f"vol-{number}") for number in range(6, 0, -1)]
    ledger = records(
        entry(names[0], instance=ME),
        entry(names[1]),
        entry(names[2], member_id=None),
        entry(names[3], generation=1),
    )
    volumes = [*map(volume, names[:4]), volume(names[4], None, copy_of="snap-1"), volume(names[5], ME)]
    for lost, name in enumerate(names):
        found = step(*volumes, records=ledger, progress=Progress(refused=frozenset(names[:lost])))
        assert taken(found) == (name, SDF)


@pytest.mark.parametrize(
    ("free", "ledger"),
    [
        (volume(), records(entry(retired="it found no instance"))),
        (volume(), records()),
        (volume(multi_attach=True), records(entry())),
        (volume(state=ebs.VolumeState.ERROR), records(entry())),
        (volume(state=ebs.VolumeState.DELETING), records(entry())),
        (volume(tags=ebs.Owner("test", "acme/etcd").tags), records()),
        (volume(tags=ebs.Owner("prod", "acme").tags), records()),
        (volume(created_for=None, zone="eu-west-1b"), records()),
    ],
)
def test_volumes_that_are_never_taken(free: ebs.EbsVolume, ledger: Records) -> None:
    assert step(free, records=ledger) == Create(0, f"no volume of the cluster is free in {ZONE}")


def test_the_retired_tag_decides_nothing() -> None:
    assert taken(step(volume(tags=OWNER.tags | {ebs.RETIRED_TAG: "true"}))) == (V, SDF)


def test_without_a_generation_an_unrecorded_volume_is_taken_unless_its_instance_wants_it() -> None:
    lost = records(newest=None)
    assert taken(step(volume(), records=lost)) == (V, SDF)
    assert taken(step(volume(), records=lost, fleet=fleet(instance(OLD, "Terminating:Wait")))) == (V, SDF)
    assert isinstance(step(volume(), records=lost, fleet=fleet(instance(OLD))), Create)


@pytest.mark.parametrize("how", [{"target": "Warmed:Stopped"}, {"target": None, "fleet": fleet(mine="Warmed:Pending")}])
def test_an_instance_for_the_warm_pool_neither_takes_nor_awaits_anothers_volume(how: dict[str, Any]) -> None:
    assert isinstance(step(volume(), volume(W, None), **how), Create)
    assert isinstance(step(attached_to(OLD, DETACHING), **how), Create)
    assert taken(step(volume(), volume(W, ME), **how)) == (W, SDF)


@pytest.mark.parametrize("fact", ["volumes", "records", "target"])
def test_an_unknown_fact_is_read_again(fact: str) -> None:
    unknown: dict[str, Any] = {fact: DOWN}
    assert topic(step(progress=waited(Topic.ANSWER, 600), **unknown)) is Topic.ANSWER


def test_the_fleet_is_needed_only_to_tell_whether_a_volume_will_be_free() -> None:
    assert taken(step(volume(), fleet=DOWN)) == (V, SDF)
    assert isinstance(step(fleet=DOWN), Create)
    assert topic(step(attached_to(OLD), fleet=DOWN, progress=waited(Topic.VOLUME, 600))) is Topic.ANSWER


def test_a_terminating_instance_leaves_and_its_group_knows_best() -> None:
    assert step(volume(), fleet=fleet(mine="Terminating:Wait")) == Leave()
    assert step(attached_to(ME, ATTACHING), fleet=DOWN, target="Terminated") == Leave()
    assert step(volumes=DOWN, fleet=DOWN, target="Warmed:Terminated") == Leave()
    assert taken(step(volume(), target="Terminated")) == (V, SDF)


# ---- device names ----------------------------------------------------------------------------------------------------


def test_the_next_name_is_used_only_if_the_first_is_known_to_hold_something_else() -> None:
    other = attached_to(ME, device="/dev/xvdf", name=W, tags={})
    assert taken(step(volume(), other, progress=Progress(taken_device=SDF))) == (V, SDG)
    assert topic(step(volume(), progress=waited(Topic.DEVICE, 4.9, taken_device=SDF))) is Topic.DEVICE
    assert step(volume(), progress=waited(Topic.DEVICE, 5, taken_device=SDF)) == SkipDevice(SDF)
    assert taken(step(volume(), progress=Progress(taken_device=SDF, skipped_devices=frozenset({SDF})))) == (V, SDG)
    assert "all device names" in failure(step(volume(), progress=Progress(skipped_devices=frozenset(DEVICES))))


# ---- waiting ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("listed", "others", "why"),
    [
        (attached_to(OLD, DETACHING), fleet(instance(OLD)), "it is detaching on i-1"),
        (attached_to(OLD, BUSY), fleet(instance(OLD)), "it is busy on i-1"),
        (attached_to(OLD), fleet(instance(OLD, state=InstanceState.SHUTTING_DOWN)), "i-1 is shutting-down"),
        (attached_to(OLD), fleet(instance(OLD, None, state=InstanceState.TERMINATED)), "i-1 is terminated"),
        (volume(state=ebs.VolumeState.CREATING), fleet(), "it is creating"),
        (volume(W), fleet(), "EC2 does not list it"),
        (volume(W), fleet(instance(OLD, None, state=InstanceState.TERMINATED)), "EC2 does not list it"),
    ],
)
def test_a_volume_that_is_about_to_be_free_is_awaited(
    listed: ebs.EbsVolume, others: FleetDescription, why: str
) -> None:
    found = step(listed, fleet=others, progress=waited(Topic.VOLUME, 9.9))
    assert isinstance(found, Wait)
    assert f"{V} ({why}" in found.why
    assert isinstance(step(listed, fleet=others, progress=waited(Topic.VOLUME, 10)), Create)
    assert isinstance(step(listed, fleet=others, records=records(entry(retired="gone"))), Create)


@pytest.mark.parametrize(("state", "desired"), [(InstanceState.RUNNING, 3), (InstanceState.STOPPED, 1)])
def test_the_wait_for_a_hook_and_that_for_the_release_have_a_timer_each(state: InstanceState, desired: int) -> None:
    held = fleet(instance(OLD, "Terminating:Wait", state=state), desired=desired)
    assert topic(step(attached_to(OLD), fleet=held, progress=waited(Topic.HOOK, 9.9))) is Topic.HOOK
    assert isinstance(step(attached_to(OLD), fleet=held, progress=waited(Topic.HOOK, 10)), Create)
    ending = fleet(instance(OLD, "Terminating:Proceed", state=InstanceState.SHUTTING_DOWN))
    assert topic(step(attached_to(OLD), fleet=ending, progress=waited(Topic.HOOK, 10))) is Topic.VOLUME


@pytest.mark.parametrize("lifecycle", ["Terminating:Wait", "Terminating:Proceed"])
def test_the_hook_of_an_unhealthy_instance_is_awaited_for_an_hour_more(lifecycle: str) -> None:
    hung = fleet(instance(OLD, lifecycle, healthy=False))
    assert topic(step(attached_to(OLD), fleet=hung, progress=waited(Topic.HOOK, 69))) is Topic.HOOK
    assert isinstance(step(attached_to(OLD), fleet=hung, progress=waited(Topic.HOOK, 70)), Create)
    retained = fleet(instance(OLD, "Terminating:Retained", healthy=False))
    assert isinstance(step(attached_to(OLD), fleet=retained, progress=waited(Topic.HOOK, 10)), Create)


@pytest.mark.parametrize(
    ("listed", "others"),
    [
        (attached_to(OLD), fleet(instance(OLD))),
        (attached_to(OLD), fleet(instance(OLD, state=InstanceState.STOPPED))),
        (attached_to(OLD), fleet(instance(OLD, "Terminating:Wait"), desired=2)),
        (attached_to(YOUNGER), fleet()),
        (volume(W), fleet(instance(OLD))),
        (volume(W), replace(fleet(), undescribed=((OLD, "InService"),))),
    ],
)
def test_a_volume_that_stays_where_it_is_is_not_awaited(listed: ebs.EbsVolume, others: FleetDescription) -> None:
    assert isinstance(step(listed, fleet=others), Create)


def test_an_unlisted_volume_is_awaited_only_in_its_zone_and_generation() -> None:
    assert topic(step(records=records(entry(instance=ME)))) is Topic.VOLUME
    assert isinstance(step(records=records(entry(zone="eu-west-1b"))), Create)
    assert isinstance(step(records=records(entry(generation=1))), Create)


def test_no_more_newcomers_wait_than_volumes_come() -> None:
    coming, rival, both = attached_to(OLD, DETACHING), fleet(instance(YOUNGER)), records(entry(), entry(W))
    assert isinstance(step(coming, fleet=rival), Create)
    assert topic(step(coming, attached_to(OLD, DETACHING, name=W), fleet=rival, records=both)) is Topic.VOLUME
    just_lost = Progress(refused=frozenset({W}))
    assert topic(step(coming, volume(W), fleet=rival, records=both, progress=just_lost)) is Topic.VOLUME
    assert topic(step(coming, fleet=replace(rival, instances=(instance(YOUNGER),)))) is Topic.VOLUME


def test_instances_that_do_not_want_the_volume_displace_no_newcomer() -> None:
    coming = attached_to(OLD, DETACHING)
    older, elsewhere = instance(InstanceId("i-0")), instance(YOUNGER, zone="eu-west-1b")
    for other in (older, elsewhere, instance(YOUNGER, "Warmed:Pending"), instance(YOUNGER, "Terminating:Wait")):
        assert topic(step(coming, fleet=fleet(other))) is Topic.VOLUME
    for its_own in (attached_to(YOUNGER, name=W), volume(W, YOUNGER)):
        assert topic(step(coming, its_own, fleet=fleet(instance(YOUNGER)))) is Topic.VOLUME


# ---- creating --------------------------------------------------------------------------------------------------------


def test_a_new_volume_is_awaited_and_not_created_twice() -> None:
    creating = volume(W, ME, state=ebs.VolumeState.CREATING)
    assert topic(step(progress=Progress(created=W))) is Topic.CREATION
    assert topic(step(creating, records=records())) is Topic.CREATION
    assert topic(step(volume(W, ME), records=records(), progress=Progress(refused=frozenset({W})))) is Topic.CREATION


def test_a_new_volume_that_fails_or_vanishes_names_the_key() -> None:
    assert "KMS key" in failure(step(progress=waited(Topic.CREATION, 5, created=W)))
    assert "KMS key" in failure(step(volume(W, ME, state=ebs.VolumeState.ERROR), progress=Progress(created=W)))


def test_each_unusable_volume_of_this_instance_advances_the_token() -> None:
    broken = [volume(VolumeId(f"vol-{number}"), ME, state=ebs.VolumeState.ERROR) for number in range(3)]
    found = step(*broken[:2], progress=Progress(spent_tokens=3))
    assert isinstance(found, Create)
    assert found.number == 5
    assert "vol-0, vol-1, vol-2" in failure(step(*broken))
