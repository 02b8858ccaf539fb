"""Examples with kept volumes. A, B and C each began on their own volume, and D and E replace B and C."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

from agent.model.aws.fleet import Instance, InstanceState
from agent.model.bucket.generation import FIRST_GENERATION, Report
from agent.model.bucket.kept_volumes import Ledger, VolumeEntry
from agent.model.decision.actions import Action, FileReport, Outcome
from agent.model.etcd.members import DataInspection
from agent.model.host.disk import Data, Disk, EtcdStopped
from agent.model.ids import InstanceId, VolumeId
from agent.model.known import NOT_ASKED
from agent.model.memory.attempts import Attempt
from tests.kit.examples import cluster
from tests.kit.examples.cluster import CLUSTER, MEMBERS, NOW, A, B, C, D, E, Example

VOLUMES = {name: VolumeId(f"vol-0000000{name[-1]}") for name in (A, B, C, D, E)}
ENDED = InstanceState.TERMINATED


def first_use(name: InstanceId, **changes: Any) -> VolumeEntry:
    found = VolumeEntry(VOLUMES[name], 1, f"zone-{name[-1]}", FIRST_GENERATION, name, None, cluster.LONG_AGO)
    return replace(found, **changes)


def taken_over(old: InstanceId, new: InstanceId) -> VolumeEntry:
    return first_use(old, number=2, instance=new, member_id=MEMBERS[old])


def ledger(*changed: VolumeEntry) -> Ledger:
    return tuple({each.volume: each for each in (*map(first_use, (A, B, C)), *changed)}.values())


def disk_of(name: InstanceId, data: Data = Data.PRESENT, **changes: Any) -> Disk:
    """Return the volume on which this instance wrote its member's data. `changes` apply to the identity file."""
    return Disk(replace(cluster.identity(name), **{"volume": VOLUMES[name], **changes}), data, volume=VOLUMES[name])


def in_zone_of(old: InstanceId, new: InstanceId) -> Instance:
    return replace(cluster.instance(new), zone=cluster.instance(old).zone)


def files_of(name: InstanceId, *others: InstanceId) -> DataInspection:
    return DataInspection(
        CLUSTER, MEMBERS[name], tuple(map(cluster.entry, sorted((name, *others)))), cluster.POSITION, 900
    )


def after(example: Example, action: Action, seconds: float = 1, outcome: Outcome = Outcome.DONE) -> Example:
    attempts = example.memory.attempts.after(Attempt(action, outcome, NOW - timedelta(seconds=seconds)))
    return replace(example, memory=replace(example.memory, attempts=attempts))


def a_kept_three(seen_by: InstanceId = A) -> Example:
    return cluster.a_healthy_three(seen_by).seeing(disk=disk_of(seen_by), volumes=ledger())


def with_a_moving_member(seconds: float = 30, seen_by: InstanceId = A) -> Example:
    """C was terminated `seconds` ago, and no instance has been launched for it yet."""
    example = cluster.with_member_down(a_kept_three(seen_by), C, ENDED)
    since = NOW - timedelta(seconds=seconds)
    return example.remembering(silent_since={MEMBERS[C]: since}, ended_since={C: since})


def an_arrived_volume() -> Example:
    """D has B's volume and has written its entry. A and C have a quorum."""
    listed = cluster.fleet(cluster.instance(A), cluster.instance(B, ENDED), cluster.instance(C), in_zone_of(B, D))
    return cluster.a_stopped_member(B).seeing(
        me=replace(cluster.me(D), zone="zone-b"),
        disk=disk_of(B),
        volumes=ledger(taken_over(B, D)),
        answers=cluster.answers(A, C, silent=(B,)),
        fleet=listed,
    )


def parked_report(old: InstanceId, new: InstanceId, **changes: Any) -> Report:
    report = cluster.data_report(old, *({A, B, C} - {old}), instance=new, peer_url=cluster.peer(new), running=False)
    return replace(report, **{"volume": VOLUMES[old], "parked": True, "moved_from": cluster.peer(old), **changes})


def with_two_parked(*reports: Report) -> Example:
    """D has B's volume and no quorum. By default A, D and E have reported, and E has C's volume."""
    everyone = cluster.data_report(A, B, C, volume=VOLUMES[A]), parked_report(B, D), parked_report(C, E)
    return cluster.a_lost_three(D).seeing(
        disk=disk_of(B),
        process=EtcdStopped(),
        local=NOT_ASKED,
        survey=files_of(B, A, C),
        volumes=ledger(taken_over(B, D), taken_over(C, E)),
        reports=cluster.fresh(*(reports or everyone)),
    )


def terminating(name: InstanceId = B, *also: InstanceId, seconds: float = 10, desired: int = 3) -> Example:
    """The group has been terminating this voter's instance for `seconds`, and those in `also`."""
    states = {each: "Terminating:Wait" if each in (name, *also) else "InService" for each in (A, B, C)}
    listed = cluster.fleet(
        *(cluster.instance(each, lifecycle=state) for each, state in states.items()), desired=desired
    )
    return (
        a_kept_three(name)
        .seeing(lifecycle_target="Terminated", fleet=listed)
        .remembering(fleet=listed, group_terminates_since=NOW - timedelta(seconds=seconds), heartbeat_at=NOW)
    )


def with_a_missing_volume() -> Example:
    """No instance reports the volume of C."""
    return with_two_parked(
        cluster.data_report(A, B, C, volume=VOLUMES[A]), parked_report(B, D), cluster.empty_report(E, volume=VOLUMES[E])
    ).seeing(volumes=ledger(taken_over(B, D)))


def own_report(example: Example) -> Report:
    return example.seeing(reports=()).action_as(FileReport).report


def having_reported(example: Example) -> Example:
    return example.remembering(reported=own_report(example), reported_at=NOW)


def retirement(last: VolumeEntry) -> VolumeEntry:
    return last.retirement("a test", NOW)
