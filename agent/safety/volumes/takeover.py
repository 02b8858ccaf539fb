"""Safety checks for data on a kept volume that may have come from another instance.

The identity file names the instance and the kept volume on which it was written:

    the same volume, another instance   the member has *moved*: its data is complete, but it is parked
    another volume                      a *copy*, which may lack entries that its member acknowledged; it never starts

A proof of loss counts parked data as having no vote. So that data must not start while no quorum answers. An agent
*takes over* a moved member by writing its own instance into the identity file, and only then may start it.
"""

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
    """Check what a new identity file for existing data says about its volume and its instance.

    `new` is the file that is about to be written, and `disk` has the present one. A disk without data passes.
    """
    before = disk.identity
    if disk.data is not Data.PRESENT or before is None:
        return ()
    if (before.volume, disk.volume) == (None, None):
        return ()  # no kept volume is involved

    # This is no takeover: the data is this instance's already, or etcd is not known to be stopped. The volume in the
    # file must not change, or a copy could pass for the original. A file that names no volume may get the mounted one,
    # after the ledger has recorded it.
    if before.instance == observed.me.instance or not seen.etcd_has_stopped(observed).proven:
        adds_this_volume = (before.volume is None and new.volume == disk.volume) & is_recorded(observed)
        return failing(the_data_keeps_its_volume=(new.volume == before.volume) | adds_this_volume)

    # This is a takeover, which ends the parking. Other agents may have proven the generation lost because this member
    # had no vote. So a quorum must answer first, or the member could help to elect a leader of that lost generation.
    return failing(
        the_data_was_written_on_this_volume=new.volume == before.volume == disk.volume,
        the_ledger_names_this_instance=is_recorded(observed),
        no_proof_of_loss_relies_on_its_parking=seen.has_quorum(observed) | _is_never_parked(observed, memory),
    )


def _is_never_parked(observed: Observation, memory: Memory) -> bool:
    """Return whether this moved member is exempt from parking, and so may start without a quorum.

    Its report does not call such a member parked, so no proof of loss relies on its having no vote.
    """
    # Without a quorum, the member list comes from the inspection of the local etcd's files.
    files = observed.survey
    if not isinstance(files, DataInspection) or not isinstance(observed.head, GenerationRecord):
        return False

    # The only voter is a quorum by itself.
    voters = [member for member in files.members if not member.is_learner]
    if all(voter.id == files.member_id for voter in voters):
        return True

    # An open handover (`adopt` or `release`) blocks every recovery, so a parked member that the quorum needs would wait
    # for ever. It may start if at most half of the voters have an agent. The fleet then has no quorum alone, so no
    # proof of loss depends on this start.
    #
    # The same must hold for the list that raft may use after a restart. That list is usually empty, and then passes.
    restart_voters = [member for member in files.restart_members if not member.is_learner]
    fleet_has_no_majority = all(
        2 * sum(has_an_agent(voter, observed, memory) for voter in listed) <= len(listed)
        for listed in (voters, restart_voters)
    )
    return fleet_has_no_majority and has_open_handover(observed, memory)


def check_volume_before_start(observed: Observation) -> tuple[str, ...]:
    """Start etcd only on data that is this instance's own, and create data only on a volume that the ledger has.

    This runs after the action's own check: for each start of etcd, and before restored data is put in place.
    """
    if not isinstance(observed.disk, Disk) or observed.disk.identity is None:
        return ()  # the check of the start itself has rejected an unknown disk
    identity = observed.disk.identity
    mounted = observed.disk.volume
    if not (mounted or identity.volume):
        return ()  # no kept volume is involved

    # The identity file names no volume until the ledger has recorded it, and none is mounted without `volumes.kept`.
    # A missing volume on either side is no sign of a copy, as long as this instance wrote the data.
    is_same_volume = identity.volume == mounted or None in (identity.volume, mounted)

    # A recovery must know every volume that may have data. A restart on existing data needs no ledger.
    is_first_start = observed.disk.data is not Data.PRESENT and mounted is not None
    return failing(
        the_data_is_not_parked=identity.instance == observed.me.instance,
        the_data_was_written_on_this_volume=is_same_volume,
        the_ledger_names_this_instance=not is_first_start or (identity.volume == mounted and is_recorded(observed)),
    )


def is_parked_here(member: Member, observed: Observation) -> Truth:
    """Return whether this member's only disk is here, has come from another instance, and has not been started."""
    is_original = given(observed.disk, lambda disk: disk.identity is not None and disk.identity.volume == disk.volume)
    has_moved = is_original & seen.identity(observed, lambda own: own.instance != observed.me.instance)
    is_stopped_here = seen.is_on_this_disk(member.id, observed) & seen.etcd_has_stopped(observed)
    return is_recorded(observed) & has_moved & is_stopped_here


def is_retired_or_unneeded_copy(disk: Disk, observed: Observation) -> Truth:
    """Return whether the data may be fenced for its origin: a retired volume, or a copy that no recovery needs."""
    identity = disk.identity
    mounted = disk.volume
    if identity is None:
        return truth(False)
    from_another_instance = identity.instance != observed.me.instance

    # The original volume has come here after its retirement.
    if identity.volume == mounted:
        is_retired = entry_of_this_volume(observed, lambda last: bool(last.retired))
        return seen.etcd_has_stopped(observed) & from_another_instance & is_retired

    # The file and the mount name different volumes, or only one of them names any. Two different volumes prove a copy.
    # With only one, the data is a copy only if another instance wrote it.
    both_volumes_are_known = None not in (identity.volume, mounted)
    is_copy = from_another_instance or both_volumes_are_known

    # A copy with data is fenced only while a quorum answers. Without a quorum, a recovery may need its raft log.
    is_unneeded = ~seen.has_data(observed) | seen.has_quorum(observed)
    return seen.etcd_has_stopped(observed) & is_unneeded & is_copy
