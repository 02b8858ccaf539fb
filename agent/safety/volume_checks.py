"""Safety checks for kept volumes. Like those in `agent.safety.checks`, they share no code with the rules."""

from __future__ import annotations

from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.kept_volumes import VolumeEntry
from agent.model.etcd.cluster import Member, Membership
from agent.model.etcd.members import DataInspection
from agent.model.host.disk import Data, Disk, EtcdStopped, Identity
from agent.model.ids import InstanceId
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.failing import failing
from agent.safety.handover_checks import has_an_agent, has_open_handover


def _last_entries(o: Observation) -> dict[str | None, VolumeEntry]:
    return {} if isinstance(o.volumes, Unknown) else {each.volume: each for each in o.volumes}


def previous_entry(entry: VolumeEntry, o: Observation) -> VolumeEntry | None:
    """Return the ledger's last entry, as read in this round, if this one follows it."""
    last = _last_entries(o).get(entry.volume)
    return last if last is not None and last.number + 1 == entry.number else None


def is_recorded(o: Observation) -> bool:
    """Return whether this round's ledger says that this instance uses its volume, in the disk's generation."""
    disk = o.disk if isinstance(o.disk, Disk) else Disk(None, Data.ABSENT)
    last = _last_entries(o).get(disk.volume)
    if last is None or disk.identity is None:
        return False
    return not last.retired and (last.instance, last.generation) == (o.me.instance, disk.identity.generation)


def outlives_instance(o: Observation) -> bool:
    """Return whether the identity file was written on a kept volume, and is on one now."""
    return (
        isinstance(o.disk, Disk) and o.disk.identity is not None and None not in (o.disk.volume, o.disk.identity.volume)
    )


def is_on_kept_volume(member: Member, instance: InstanceId, o: Observation, memory: Memory) -> bool:
    """Return whether the last read of the ledger has a volume in use for this member or its instance."""
    ledger = memory.bucket.volumes if isinstance(o.volumes, Unknown) else o.volumes
    head = memory.bucket.head
    in_use = [each for each in ledger if not each.retired and head is not None and each.generation == head.generation]
    return any(each.member_id == member.id or (each.instance == instance and bool(member.name)) for each in in_use)


def is_parked_here(member: Member, o: Observation) -> bool:
    """Return whether this member's only disk is here, has come from another instance, and has not been started."""
    if not isinstance(o.disk, Disk) or o.disk.identity is None or not is_recorded(o):
        return False
    identity = o.disk.identity
    has_moved = identity.volume == o.disk.volume and identity.instance != o.me.instance
    return has_moved and identity.member_id == member.id and isinstance(o.process, EtcdStopped)


def check_record_volume(entry: VolumeEntry, o: Observation) -> tuple[str, ...]:
    """Never put a retired volume to use again while it has another instance's member on it."""
    if not isinstance(o.disk, Disk) or o.disk.identity is None or isinstance(o.volumes, Unknown):
        return ("the disk or the ledger is unknown, or there is no identity file",)
    identity = o.disk.identity
    last = _last_entries(o).get(entry.volume)
    return failing(
        the_entry_names_this_volume_and_instance=(entry.volume, entry.instance) == (o.disk.volume, o.me.instance),
        the_entry_follows_the_last_one=entry.number == (1 if last is None else last.number + 1),
        the_entry_has_the_generation_of_the_disk=entry.generation == identity.generation and not entry.retired,
        no_retired_data_returns=last is None or not last.retired or identity.instance == o.me.instance,
    )


def check_volume_in_identity(new: Identity, o: Observation, memory: Memory) -> tuple[str, ...]:
    """Data keeps its volume's name. It becomes this instance's only if it cannot start a second history."""
    if not isinstance(o.disk, Disk) or o.disk.data is not Data.PRESENT or o.disk.identity is None:
        return ()
    before = o.disk.identity
    if (before.volume, o.disk.volume) == (None, None):
        return ()  # no kept volume is involved
    if before.instance == o.me.instance or not isinstance(o.process, EtcdStopped):
        named = before.volume is None and new.volume == o.disk.volume and is_recorded(o)
        return failing(the_data_keeps_its_volume=new.volume == before.volume or named)
    return failing(
        the_data_was_written_on_this_volume=new.volume == before.volume == o.disk.volume,
        the_ledger_names_this_instance=is_recorded(o),
        no_proof_of_loss_relies_on_its_parking=isinstance(o.membership, Membership) or _is_never_parked(o, memory),
    )


def _is_never_parked(o: Observation, memory: Memory) -> bool:
    """Return whether the newest generation is known, and this is its only voter or the fleet has no majority."""
    files = o.survey
    if not isinstance(files, DataInspection) or not isinstance(o.head, GenerationRecord):
        return False
    lists = [[each for each in members if not each.is_learner] for members in (files.members, files.restart_members)]
    outnumbered = all(2 * sum(has_an_agent(each, o, memory) for each in voters) <= len(voters) for voters in lists)
    return all(each.id == files.member_id for each in lists[0]) or (outnumbered and has_open_handover(o, memory))


def check_volume_before_start(o: Observation) -> tuple[str, ...]:
    """etcd starts only on data that is this instance's own, and creates data only on a volume that the ledger has."""
    if not isinstance(o.disk, Disk) or o.disk.identity is None or not (o.disk.volume or o.disk.identity.volume):
        return ()
    identity, here = o.disk.identity, o.disk.volume
    is_first_start = o.disk.data is not Data.PRESENT and here is not None
    return failing(
        the_data_is_not_parked=identity.instance == o.me.instance,
        the_data_was_written_on_this_volume=identity.volume == here or None in (identity.volume, here),
        the_ledger_names_this_instance=not is_first_start or (identity.volume == here and is_recorded(o)),
    )


def is_retired_or_unneeded_copy(o: Observation) -> bool:
    """Return whether the data may be fenced for its origin: a retired volume, or a copy that no recovery needs."""
    if not isinstance(o.disk, Disk) or o.disk.identity is None or not isinstance(o.process, EtcdStopped):
        return False
    identity, here = o.disk.identity, o.disk.volume
    is_foreign = identity.instance != o.me.instance
    last = _last_entries(o).get(here)
    if identity.volume == here:
        return is_foreign and last is not None and bool(last.retired)
    is_unneeded = o.disk.data is not Data.PRESENT or isinstance(o.membership, Membership)
    return is_unneeded and (is_foreign or None not in (identity.volume, here))
