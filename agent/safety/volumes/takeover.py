"""Safety checks for data on a kept volume that may have come from another instance."""

from __future__ import annotations

from agent.model.bucket.generation import GenerationRecord
from agent.model.etcd.cluster import Member
from agent.model.etcd.members import DataInspection
from agent.model.host.disk import Data, Disk, Identity
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.handover import has_an_agent, has_open_handover
from agent.safety.shared import seen
from agent.safety.truth import Truth, failing, given, truth
from agent.safety.volumes.ledger import entry_of_this_volume, is_recorded


def check_volume_in_identity(new: Identity, disk: Disk, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Data keeps its volume's name. It becomes this instance's only if it cannot start a second history."""
    before = disk.identity
    if disk.data is not Data.PRESENT or before is None:
        return ()
    if (before.volume, disk.volume) == (None, None):
        return ()  # no kept volume is involved
    if before.instance == observed.me.instance or not seen.etcd_has_stopped(observed).proven:
        named = (before.volume is None and new.volume == disk.volume) & is_recorded(observed)
        return failing(the_data_keeps_its_volume=(new.volume == before.volume) | named)
    return failing(
        the_data_was_written_on_this_volume=new.volume == before.volume == disk.volume,
        the_ledger_names_this_instance=is_recorded(observed),
        no_proof_of_loss_relies_on_its_parking=seen.has_quorum(observed) | _is_never_parked(observed, memory),
    )


def _is_never_parked(observed: Observation, memory: Memory) -> bool:
    """Return whether the newest generation is known, and this is its only voter or the fleet has no majority."""
    files = observed.survey
    if not isinstance(files, DataInspection) or not isinstance(observed.head, GenerationRecord):
        return False
    lists = [
        [member for member in members if not member.is_learner] for members in (files.members, files.restart_members)
    ]
    outnumbered = all(
        2 * sum(has_an_agent(voter, observed, memory) for voter in voters) <= len(voters) for voters in lists
    )
    return all(member.id == files.member_id for member in lists[0]) or (
        outnumbered and has_open_handover(observed, memory)
    )


def check_volume_before_start(observed: Observation) -> tuple[str, ...]:
    """etcd starts only on data that is this instance's own, and creates data only on a volume that the ledger has."""
    if (
        not isinstance(observed.disk, Disk)
        or observed.disk.identity is None
        or not (observed.disk.volume or observed.disk.identity.volume)
    ):
        return ()  # the check of the start itself has rejected an unknown disk
    identity = observed.disk.identity
    here = observed.disk.volume
    is_first_start = observed.disk.data is not Data.PRESENT and here is not None
    return failing(
        the_data_is_not_parked=identity.instance == observed.me.instance,
        the_data_was_written_on_this_volume=identity.volume == here or None in (identity.volume, here),
        the_ledger_names_this_instance=not is_first_start or (identity.volume == here and is_recorded(observed)),
    )


def is_parked_here(member: Member, observed: Observation) -> Truth:
    """Return whether this member's only disk is here, has come from another instance, and has not been started."""
    is_original = given(observed.disk, lambda disk: disk.identity is not None and disk.identity.volume == disk.volume)
    has_moved = is_original & seen.identity(observed, lambda own: own.instance != observed.me.instance)
    return (
        is_recorded(observed) & has_moved & seen.is_on_this_disk(member.id, observed) & seen.etcd_has_stopped(observed)
    )


def is_retired_or_unneeded_copy(disk: Disk, observed: Observation) -> Truth:
    """Return whether the data may be fenced for its origin: a retired volume, or a copy that no recovery needs."""
    identity = disk.identity
    here = disk.volume
    if identity is None:
        return truth(False)
    is_foreign = identity.instance != observed.me.instance
    if identity.volume == here:
        return (
            seen.etcd_has_stopped(observed)
            & is_foreign
            & entry_of_this_volume(observed, lambda last: bool(last.retired))
        )
    is_unneeded = ~seen.has_data(observed) | seen.has_quorum(observed)
    return seen.etcd_has_stopped(observed) & is_unneeded & (is_foreign or None not in (identity.volume, here))
