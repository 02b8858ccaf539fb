"""Determines where the data on this disk was written, if kept volumes are involved.

    the identity file names   and the instance   the data is
    this volume               this one           this instance's own
    this volume               another            moved: it is complete, but its peers do not know its address
    another volume            any                a copy: it may lack entries that its member has acknowledged
    no volume                 another            a copy if this volume is kept, because that cannot be ruled out

Only an instance with `volumes.kept` knows its volume's ID. So if an instance without it finds another instance's data
that names a volume, that data counts as a copy too. If neither the identity file nor this instance names a volume,
`agent.decide.alerts.copied_disk` judges the data instead.
"""

from agent.decide.situation import Situation
from agent.model.bucket.handover import is_unmanaged
from agent.model.etcd.cluster import quorum_of
from agent.model.etcd.members import DataInspection
from agent.model.known import Unknown


def is_copy(s: Situation) -> bool:
    """Return whether the identity file may have been written on another volume. Such data never starts."""
    identity = s.identity
    volume = s.disk.volume
    if identity is None or identity.volume == volume:
        return False

    # If the identity file and this instance name different volumes, the data is a copy. If only one of them names a
    # volume, the data may still be on its first volume. It is a copy then only if another instance wrote it.
    from_another_instance = identity.instance != s.me.instance
    both_volumes_are_known = identity.volume is not None and volume is not None
    return from_another_instance or both_volumes_are_known


def has_moved(s: Situation) -> bool:
    """Return whether this kept volume came from another instance, and this one has not taken it over yet."""
    identity = s.identity
    volume = s.disk.volume
    if identity is None or volume is None:
        return False
    return identity.volume == volume and identity.instance != s.me.instance


def is_from_elsewhere(s: Situation) -> bool:
    """Return whether the data has moved here or is a copy. Neither restarts in place."""
    return has_moved(s) or is_copy(s)


def is_only_voter(inspection: DataInspection) -> bool:
    """Return whether the data's member is the only voter of the member list that it has applied."""
    return [member.id for member in inspection.members if not member.is_learner] == [inspection.member_id]


def why_it_needs_no_quorum(s: Situation) -> str | None:
    """Return why a moved member with this data may start although no quorum answers.

    None: it may not, or its files could not be inspected.
    """
    files = s.observed.survey  # the inspection of the stopped etcd's files, which have its member list
    handover = s.handover
    if not isinstance(files, DataInspection):
        return None
    if is_only_voter(files):
        return "it is the only voter"

    # During a handover no recovery replaces a lost quorum, so a parked member would wait for ever.
    if handover is None or not handover.is_open:
        return None

    # If at least half of the voters are unmanaged, this member can make a quorum with them: they have kept their
    # addresses, so it finds them. The fleet's own voters are no quorum then, so a proof of loss does not rely on this
    # member staying parked. The member must also be one of the fleet's voters itself.
    # Both must be true of the applied member list, and of the other list, if any, that raft may use after a restart.
    member_lists = (files.members, files.restart_members or files.members)
    for members in member_lists:
        voters = [member for member in members if not member.is_learner]
        of_the_fleet = [voter.id for voter in voters if not is_unmanaged(voter, handover)]
        if files.member_id not in of_the_fleet or len(of_the_fleet) >= quorum_of(len(voters)):
            return None

    return "the members without an agent need its vote"


def is_parked(s: Situation) -> bool:
    """Return whether this data is certain not to start unless a quorum answers, so that it cannot help to form one.

    The agent's report states this, and the proof of loss then counts no vote for the member. So in doubt it is False.
    """
    if s.running:
        return False

    # Files that could not be inspected may show a reason to start, so moved data is not certain to be parked then.
    may_start = isinstance(s.observed.survey, Unknown) or why_it_needs_no_quorum(s) is not None
    return is_copy(s) or (has_moved(s) and not may_start)
