"""The safety check for an entry in the ledger of kept volumes, and what other checks ask of the ledger.

A volume's entries are numbered, and each number is written once. An instance that takes a volume over and an agent that
retires it both write the next number, so only one of them succeeds.

In this module, `entry` is always an entry of the ledger, never of the member list. `observed.volumes` is the ledger as
this round has read it, with the last entry of each volume.
"""

from agent.model.bucket.kept_volumes import Ledger, VolumeEntry
from agent.model.etcd.cluster import Member
from agent.model.host.disk import Disk
from agent.model.ids import InstanceId, VolumeId
from agent.model.known import Unknown, known_or
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.shared import seen
from agent.safety.truth import Condition, Truth, exists, failing, given


def check_record_volume(entry: VolumeEntry, observed: Observation) -> tuple[str, ...]:
    """Check the new entry with which this instance records that it uses its mounted volume.

    The entry must be the volume's next one, and must not bring a member back from a retired volume. The other agents
    remove a member once its volume is retired, so that member must not start again.
    """
    if not isinstance(observed.disk, Disk) or observed.disk.identity is None or isinstance(observed.volumes, Unknown):
        return ("the disk or the ledger is unknown, or there is no identity file",)

    identity = observed.disk.identity
    last = last_entry(entry.volume, observed.volumes)
    is_own = entry.volume == observed.disk.volume and entry.instance == observed.me.instance
    # A retired volume may be used again with a new identity file, which names this instance. The identity file of a
    # member that returns still names the instance that it came from.
    return failing(
        the_entry_names_this_volume_and_instance=is_own,
        the_entry_follows_the_last_one=entry.number == (1 if last is None else last.number + 1),
        the_entry_has_the_generation_of_the_disk=entry.generation == identity.generation and not entry.retired,
        no_retired_data_returns=last is None or not last.retired or identity.instance == observed.me.instance,
    )


def last_entry(volume: VolumeId | None, ledger: Ledger) -> VolumeEntry | None:
    """Return the newest entry of this volume, or None if the ledger has none."""
    return next((entry for entry in reversed(ledger) if entry.volume == volume), None)


def previous_entry(entry: VolumeEntry, observed: Observation) -> VolumeEntry | None:
    """Return the volume's last entry in this round's ledger, if the new `entry` follows that directly. Else None."""
    if isinstance(observed.volumes, Unknown):
        return None
    last = last_entry(entry.volume, observed.volumes)
    return last if last is not None and last.number + 1 == entry.number else None


def entry_of_this_volume(observed: Observation, condition: Condition[VolumeEntry]) -> Truth:
    """Return whether this round's ledger has the mounted volume, and its last entry meets the condition."""

    def has_such_an_entry(disk: Disk) -> Truth:
        return given(observed.volumes, lambda ledger: exists(last_entry(disk.volume, ledger), condition))

    return given(observed.disk, has_such_an_entry)


def is_recorded(observed: Observation) -> Truth:
    """Return whether this round's ledger says that this instance uses its volume, in the disk's generation."""
    is_ours = entry_of_this_volume(observed, lambda last: not last.retired and last.instance == observed.me.instance)
    is_of_its_generation = seen.identity(
        observed, lambda own: entry_of_this_volume(observed, lambda last: last.generation == own.generation)
    )
    return is_ours & is_of_its_generation


def is_on_kept_volume(member: Member, instance: InstanceId, observed: Observation, memory: Memory) -> bool:
    """Return whether the last read of the ledger has a volume in use for this member or its instance.

    If so, the member may return on another instance, even though its own has ended.
    """
    # An entry of an older generation does not count, because that volume has no member of this cluster.
    ledger = known_or(observed.volumes, memory.bucket.volumes)
    head = memory.bucket.head
    in_use = [entry for entry in ledger if not entry.retired and (head is None or entry.generation >= head.generation)]

    # A member that has never started has no name, and cannot move to another instance. So only its ID counts then.
    return any(entry.member_id == member.id or (entry.instance == instance and bool(member.name)) for entry in in_use)
