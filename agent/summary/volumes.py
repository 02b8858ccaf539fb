"""Works out where each kept volume is and what it waits for, from the ledger, EC2's states and the agents' views.

When an instance is replaced, its kept volume moves to the next instance. During that move, three sources can name
different instances for one volume:

- An agent's view names the volume that its instance has mounted. This source changes first.
- The volume's last ledger entry, `used`, names the old instance until the new agent has written an entry.
- The member's `Row` names the old instance until the member starts on the new one.

In this module, `serves` means that the cluster has a leader.
"""

from collections.abc import Sequence
from dataclasses import replace

from agent.model.aws.fleet import SHUTTING_DOWN_OR_TERMINATED
from agent.summary.evidence import Evidence
from agent.summary.values import AgentState, EtcdState, Role, Row, Summary, Volume, Volumes, VolumeState
from agent.summary.views import UsedVolume

AT_WORK = (AgentState.RUNNING, AgentState.OLDER)
"""The states of an agent that can complete its terminating hook, and so let its volume move."""


def volumes(evidence: Evidence, rows: Sequence[Row], *, serves: bool) -> Volumes | None:
    """Return the kept volumes, or None if the cluster has none or the ledger was never read."""
    ledger = evidence.facts.volumes
    if ledger is None or not (ledger.used or ledger.retired):
        return None
    return Volumes(
        ledger.read_at, tuple(_volume(evidence, used, rows, serves=serves) for used in ledger.used), ledger.retired
    )


def with_volume(row: Row, kept: Volumes | None) -> Row:
    """Return the row with the volume that has its member's data."""
    listed = kept.listed if kept and row.member else ()
    volume = next((volume for volume in listed if volume.member == row.member), None)
    return row if volume is None else replace(row, volume=volume.volume, moving=volume.state is VolumeState.MOVING)


def awaits_hook_timeout(volume: Volume, summary: Summary) -> bool:
    """Return whether the volume is on a terminating instance whose agent cannot complete the terminating hook.

    The volume then stays on that instance until the hook times out.
    """
    holder = _terminating_holder(volume, summary)
    return holder is not None and holder.agent not in AT_WORK


def _terminating_holder(volume: Volume, summary: Summary) -> Row | None:
    """Return the instance that still has the volume, if it is terminating."""
    # A volume that is about to leave a terminating instance has that instance in `last_instance`.
    name = volume.instance or volume.last_instance
    return next((row for row in summary.members if row.instance == name and row.terminating and not row.is_gone), None)


def _gives_up_its_volume(row: Row, evidence: Evidence, *, serves: bool) -> bool:
    """Return whether this instance is terminating, so that its volume will move."""
    # If no agent completes the hook, the group may retain the instance instead of terminating it. The volume then stays
    # there. Without a quorum, such a volume must not count as moving, because the advice must be to bring that instance
    # back with its member. With a quorum, it still counts as moving.
    may_stay = row.agent not in AT_WORK and evidence.may_be_retained(row.instance)
    return row.terminating and (serves or not may_stay)


def _volume(evidence: Evidence, used: UsedVolume, rows: Sequence[Row], *, serves: bool) -> Volume:
    """Return the volume with its state. The first case that applies decides:

    - Its member answers: in use.
    - Its instance is gone: moving if it may have a voter's data, and else retiring.
    - It has no member: in use.
    - It may have a voter's data, and its instance is terminating: moving, to no instance yet.
    - It is on another instance than its member's: moving, and it has arrived.
    - Otherwise it is in use.
    """
    # An agent names its volume in its view before the ledger has that entry.
    instance = next((view.instance for view in evidence.views if view.volume == used.volume), used.instance)
    # The data of a replaced generation is no member's. If the newest generation is unread, it counts as current.
    is_current = evidence.facts.generation is None or evidence.facts.generation.number <= used.generation
    row = _member_on(used, instance, rows) if is_current else None
    in_use = Volume(used.volume, used.zone, VolumeState.IN_USE, instance, None if row is None else row.member)
    if row is not None and row.etcd in (EtcdState.ANSWERS, EtcdState.LEADERLESS):
        return in_use

    # Without a quorum, the member list may be outdated. So any volume of this generation may have a voter's data, and
    # is not shown as retiring.
    has_a_voter = row is not None and row.role is not Role.LEARNER
    may_have_a_voter = is_current and (has_a_voter or not serves)
    if _has_lost_its_instance(evidence, used, instance):
        state = VolumeState.MOVING if may_have_a_voter else VolumeState.RETIRING
        return replace(in_use, state=state, instance=None, last_instance=instance)
    if row is None:
        return in_use

    holders = (holder for holder in rows if holder.instance == instance)
    if may_have_a_voter and any(_gives_up_its_volume(holder, evidence, serves=serves) for holder in holders):
        return replace(in_use, state=VolumeState.MOVING, instance=None, last_instance=instance)

    # A moved member keeps the name of its old instance until it starts.
    if row.instance != instance:
        return replace(in_use, state=VolumeState.MOVING, last_instance=row.instance)

    return in_use


def _member_on(used: UsedVolume, instance: str, rows: Sequence[Row]) -> Row | None:
    """Return the member whose data is on the volume, or None.

    `instance` is where the volume is now. As in `VolumeEntry.holds`, a member matches by its ID or by its name. A
    moved member has the name of its old instance until it starts, and that of the new one afterwards.
    """
    members = (row for row in rows if row.member)
    return next(
        (row for row in members if row.member == used.member or row.instance in (used.instance, instance)), None
    )


def _has_lost_its_instance(evidence: Evidence, used: UsedVolume, instance: str) -> bool:
    """Return whether the volume's instance is terminated, or is shutting down. False while EC2 was never read."""
    machines = evidence.facts.machines
    if machines is None:
        return False
    machine = next((machine for machine in machines.listed if machine.instance == instance), None)
    if machine is not None:
        return machine.state in SHUTTING_DOWN_OR_TERMINATED

    # The listing lacks the instance. EC2 may have forgotten it after its termination, or it is newer than the listing.
    # It counts as terminated only if the listing is later than the ledger's entry, and its agent has sent no view.
    return machines.read_at > used.at and all(view.instance != instance for view in evidence.views)
