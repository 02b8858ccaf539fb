"""Works out where each kept volume is and what it waits for, from the ledger, EC2's states and the agents' views."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from datetime import timedelta

from agent.model.aws.fleet import SHUTTING_DOWN_OR_TERMINATED
from agent.summary.evidence import Evidence
from agent.summary.values import AgentState, EtcdState, Role, Row, Summary, Volume, Volumes, VolumeState
from agent.summary.views import Machine, UsedVolume

BOOTS_WITHIN = timedelta(minutes=5)

_AT_WORK = (AgentState.RUNNING, AgentState.OLDER)


def volumes(evidence: Evidence, rows: Sequence[Row], *, serves: bool) -> Volumes | None:
    """Return the kept volumes, or None if the cluster has none or the ledger was never read."""
    ledger = evidence.facts.volumes
    if ledger is None or not (ledger.used or ledger.retired):
        return None
    return Volumes(
        ledger.read_at, tuple(_volume(evidence, used, rows, serves=serves) for used in ledger.used), ledger.retired
    )


def with_volume(row: Row, found: Volumes | None) -> Row:
    """Return the row with the volume that has its member's data."""
    listed = found.listed if found and row.member else ()
    volume = next((each for each in listed if each.member == row.member), None)
    return row if volume is None else replace(row, volume=volume.volume, moving=volume.state is VolumeState.MOVING)


def is_booting(machine: Machine, row: Row, summary: Summary, evidence: Evidence) -> bool:
    """An agent starts only once its instance has a volume, and then enters that volume in the ledger."""
    ledger = evidence.facts.volumes
    if ledger is not None and any(used.instance == machine.instance for used in ledger.used):
        return False
    in_its_zone = (
        volume for volume in (summary.volumes.listed if summary.volumes else ()) if volume.zone == machine.zone
    )
    awaits_volume = any(awaits_hook_timeout(volume, summary) for volume in in_its_zone)
    is_new = machine.launched_at is not None and evidence.now - machine.launched_at < BOOTS_WITHIN
    return (is_new or awaits_volume) and machine.expected and row.member is None


def awaits_hook_timeout(volume: Volume, summary: Summary) -> bool:
    """Return whether the volume is on a terminating instance that has no agent to release it."""
    ending = (row for row in summary.members if row.terminating and not row.is_gone)
    without_agent = {row.instance for row in ending if row.agent not in _AT_WORK}
    return (volume.instance or volume.last_instance) in without_agent


def _gives_up_its_volume(row: Row, evidence: Evidence, *, serves: bool) -> bool:
    """Without a quorum, the member of a retained instance is needed where it is."""
    may_stay = row.agent not in _AT_WORK and evidence.may_be_retained(row.instance)
    return row.terminating and (serves or not may_stay)


def _volume(evidence: Evidence, used: UsedVolume, rows: Sequence[Row], *, serves: bool) -> Volume:
    """An agent names its volume before the ledger does, and a moved member keeps its old name until it starts."""
    instance = next((view.instance for view in evidence.views if view.volume == used.volume), used.instance)
    is_current = evidence.facts.generation is None or evidence.facts.generation.number <= used.generation
    row = _member_on(used, instance, rows) if is_current else None
    found = Volume(used.volume, used.zone, VolumeState.IN_USE, instance, None if row is None else row.member)
    if row is not None and row.etcd in (EtcdState.ANSWERS, EtcdState.LEADERLESS):
        return found

    has_a_voter = row is not None and row.role is not Role.LEARNER
    may_have_a_voter = is_current and (has_a_voter or not serves)
    if _has_lost_its_instance(evidence, used, instance):
        state = VolumeState.MOVING if may_have_a_voter else VolumeState.RETIRING
        return replace(found, state=state, instance=None, last_instance=instance)
    if row is None:
        return found

    holders = (each for each in rows if each.instance == instance)
    if may_have_a_voter and any(_gives_up_its_volume(each, evidence, serves=serves) for each in holders):
        return replace(found, state=VolumeState.MOVING, instance=None, last_instance=instance)
    if row.instance != instance:
        return replace(found, state=VolumeState.MOVING, last_instance=row.instance)

    return found


def _member_on(used: UsedVolume, instance: str, rows: Sequence[Row]) -> Row | None:
    """Match by ID or by instance, as `VolumeEntry.holds` does."""
    members = (row for row in rows if row.member)
    return next(
        (row for row in members if row.member == used.member or row.instance in (used.instance, instance)), None
    )


def _has_lost_its_instance(evidence: Evidence, used: UsedVolume, instance: str) -> bool:
    """EC2 forgets a terminated instance. A listing that is older than the entry may not know a new one yet."""
    machines = evidence.facts.machines
    if machines is None:
        return False
    machine = next((each for each in machines.listed if each.instance == instance), None)
    if machine is not None:
        return machine.state in SHUTTING_DOWN_OR_TERMINATED
    return machines.read_at > used.at and all(view.instance != instance for view in evidence.views)
