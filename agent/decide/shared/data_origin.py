"""Determines where the data on this disk was written, if kept volumes are involved.

    the identity file names   and the instance   the data is
    this volume               this one           this instance's own
    this volume               another            moved: it is complete, but its peers do not know its address
    another volume            any                a copy: it may lack entries that its member has acknowledged
    no volume                 another            a copy, because that cannot be ruled out

An instance without `volumes.kept` does not know its volume. Data that another instance wrote on a kept one is a copy.
"""

from __future__ import annotations

from agent.decide.situation import Situation
from agent.model.bucket.handover import is_unmanaged
from agent.model.etcd.cluster import quorum_of
from agent.model.etcd.members import DataInspection
from agent.model.known import Unknown


def is_copy(s: Situation) -> bool:
    """Return whether the identity file may have been written on another volume. Such data never starts."""
    identity = s.identity
    here = s.disk.volume
    if identity is None or identity.volume == here:
        return False
    return identity.instance != s.me.instance or None not in (identity.volume, here)


def has_moved(s: Situation) -> bool:
    """Return whether this kept volume came from another instance, and this one has not taken it over yet."""
    identity = s.identity
    here = s.disk.volume
    return identity is not None and here is not None and identity.volume == here and identity.instance != s.me.instance


def is_from_elsewhere(s: Situation) -> bool:
    """Return whether the data has moved here or is a copy. Neither restarts in place."""
    return has_moved(s) or is_copy(s)


def is_only_voter(inspection: DataInspection) -> bool:
    """Return whether the data's member is the only voter of the member list that it has applied."""
    return [member.id for member in inspection.members if not member.is_learner] == [inspection.member_id]


def why_it_needs_no_quorum(s: Situation) -> str | None:
    """Return why a moved member with this data starts although no quorum answers, or None if it is parked.

    During a handover no recovery replaces the quorum. If at least half of the voters have no agent, this member makes
    a quorum with them: they have kept their addresses, so it finds them. Without them the fleet has no quorum, so the
    start changes nothing for a proof of loss.
    """
    files = s.observed.survey
    handover = s.handover
    if not isinstance(files, DataInspection):
        return None
    if is_only_voter(files):
        return "it is the only voter"
    if handover is None or not handover.is_open:
        return None

    for members in (files.members, files.restart_members or files.members):
        voters = [member for member in members if not member.is_learner]
        of_the_fleet = [voter.id for voter in voters if not is_unmanaged(voter, handover)]
        if files.member_id not in of_the_fleet or len(of_the_fleet) >= quorum_of(len(voters)):
            return None

    return "the members without an agent need its vote"


def is_parked(s: Situation) -> bool:
    """Return whether this data is certain not to start unless a quorum answers, so that it cannot help to form one."""
    may_start = isinstance(s.observed.survey, Unknown) or why_it_needs_no_quorum(s) is not None
    return not s.running and (is_copy(s) or (has_moved(s) and not may_start))
