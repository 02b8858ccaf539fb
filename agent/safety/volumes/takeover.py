"""Safety checks for data on a kept volume that may have come from another instance."""

from __future__ import annotations

from agent.model.bucket.generation import GenerationRecord
from agent.model.etcd.cluster import Member, Membership
from agent.model.etcd.members import DataInspection
from agent.model.host.disk import Data, Disk, EtcdStopped, Identity
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.failing import failing
from agent.safety.handover import has_an_agent, has_open_handover
from agent.safety.volumes.ledger import is_recorded, last_entries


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


def is_parked_here(member: Member, o: Observation) -> bool:
    """Return whether this member's only disk is here, has come from another instance, and has not been started."""
    if not isinstance(o.disk, Disk) or o.disk.identity is None or not is_recorded(o):
        return False
    identity = o.disk.identity
    has_moved = identity.volume == o.disk.volume and identity.instance != o.me.instance
    return has_moved and identity.member_id == member.id and isinstance(o.process, EtcdStopped)


def is_retired_or_unneeded_copy(o: Observation) -> bool:
    """Return whether the data may be fenced for its origin: a retired volume, or a copy that no recovery needs."""
    if not isinstance(o.disk, Disk) or o.disk.identity is None or not isinstance(o.process, EtcdStopped):
        return False
    identity, here = o.disk.identity, o.disk.volume
    is_foreign = identity.instance != o.me.instance
    last = last_entries(o).get(here)
    if identity.volume == here:
        return is_foreign and last is not None and bool(last.retired)
    is_unneeded = o.disk.data is not Data.PRESENT or isinstance(o.membership, Membership)
    return is_unneeded and (is_foreign or None not in (identity.volume, here))
