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
from agent.model.kept import VolumeEntry, entry_of
from agent.model.known import Unknown, known_or
from agent.model.members import DataInspection


def is_copy(s: Situation) -> bool:
    """Return whether the identity file may have been written on another volume. Such data never starts."""
    identity, here = s.identity, s.disk.volume
    if identity is None or identity.volume == here:
        return False
    return identity.instance != s.me.instance or None not in (identity.volume, here)


def has_moved(s: Situation) -> bool:
    """Return whether this kept volume came from another instance, and this one has not taken it over yet."""
    identity, here = s.identity, s.disk.volume
    return identity is not None and here is not None and identity.volume == here and identity.instance != s.me.instance


def is_from_elsewhere(s: Situation) -> bool:
    """Return whether the data has moved here or is a copy. Neither restarts in place."""
    return has_moved(s) or is_copy(s)


def own_ledger_entry(s: Situation) -> VolumeEntry | None:
    """Return this volume's last entry. None if it has none, or if this round has not read the ledger."""
    return entry_of(known_or(s.o.volumes, ()), s.disk.volume)


def is_only_voter(inspection: DataInspection) -> bool:
    """Return whether the data's member is the only voter of the member list that it has applied."""
    return [each.id for each in inspection.members if not each.is_learner] == [inspection.member_id]


def is_parked(s: Situation) -> bool:
    """Return whether this data is certain not to start unless a quorum answers, so that it cannot help to form one."""
    inspection = s.o.survey
    may_start_alone = isinstance(inspection, Unknown) or (
        isinstance(inspection, DataInspection) and is_only_voter(inspection)
    )
    return not s.running and (is_copy(s) or (has_moved(s) and not may_start_alone))
