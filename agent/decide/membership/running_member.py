"""Keeps the identity file, the bucket and the cluster up to date once the local etcd runs.

The four rules are independent. Each makes one correction, and returns None if none is needed or a fact is unknown:

- `record_member_id` notes in the identity file that the first start or the join has succeeded.
- `write_formed` notes in the bucket that the generation has had a quorum, which lets other instances join.
- `correct_own_address` updates the member list after etcd has started at a new address.
- `clear_inherited_alarm` lets the cluster accept writes again after a restore, or an abandoned `recover`.
"""

from dataclasses import replace

from agent.decide.recovery.write_stop import is_stopped
from agent.decide.situation import Situation, do
from agent.model.bucket.generation import Formed
from agent.model.decision.actions import AlertOperator, Decision, Disarm, StampIdentity, UpdatePeerUrl, WriteFormed
from agent.model.decision.reasons import Reason
from agent.model.etcd.cluster import STOP_ALARM, AlarmKind, MemberStatus
from agent.model.host.disk import NEXT_STAGES, EtcdRunning, Stage
from agent.model.ids import InstanceId
from agent.model.known import Unknown


def record_member_id(s: Situation) -> Decision | None:
    """Write the member ID and cluster ID to the identity file when the local etcd answers for the first time."""
    identity = s.identity
    local = s.observed.local

    # This applies at the stages STARTING and JOINING, which are the ones that lead to MEMBER.
    if identity is None or identity.stage is Stage.MEMBER or Stage.MEMBER not in NEXT_STAGES[identity.stage]:
        return None
    if not s.running or isinstance(local, Unknown):
        return None
    # A learner's identity file has its member ID since the join. An initial member's has None, so any ID is accepted.
    if identity.member_id not in (None, local.member_id):
        why = f"this instance joined as member {identity.member_id}, but the local etcd runs as {local.member_id}"
        return do(AlertOperator("another etcd runs at this address: stop it", Reason.WRONG_MEMBER_ID), why)

    settled = replace(
        identity,
        stage=Stage.MEMBER,
        member_id=local.member_id,
        cluster_id=local.cluster_id,
        instance=s.me.instance,
    )
    return do(StampIdentity(settled), f"the local etcd answers as member {local.member_id}")


def write_formed(s: Situation) -> Decision | None:
    """Write `formed.json` when a quorum of this generation first answers. This fixes the generation's cluster ID.

    Instances join only after that, so until then every member has an initial member's data. Any member's agent may
    therefore write it, even on an instance that the record does not name because the volume has moved there.
    """
    if s.observed.formed is not None:
        return None  # it is written, or could not be read

    membership = s.observed.membership
    if isinstance(membership, Unknown):
        return None  # no quorum answers

    record = s.record
    identity = s.identity
    if record is None or identity is None:
        return None

    # Written once, a wrong cluster ID would stay. So the chain must be complete: the quorum that answers is the local
    # etcd's cluster, that cluster is the one on this disk, and this disk belongs to the record's generation.
    etcd_is_in_that_cluster = (
        isinstance(s.observed.local, MemberStatus) and s.observed.local.cluster_id == membership.cluster_id
    )
    disk_is_of_that_cluster = identity.cluster_id == membership.cluster_id
    disk_is_of_this_generation = identity.generation == record.generation
    if not (etcd_is_in_that_cluster and disk_is_of_that_cluster and disk_is_of_this_generation):
        return None

    # An initial member that has not started yet has the name "".
    voters = {member.id: InstanceId(member.name) for member in membership.voters}
    formed = Formed(membership.cluster_id, voters)
    return do(WriteFormed(record.generation, formed), f"a quorum of generation {record.generation} answers")


def correct_own_address(s: Situation) -> Decision | None:
    """Correct this member's peer URL when the member list has an address at which the local etcd does not listen.

    This happens when etcd had to start before a quorum answered. The configured port does not matter here: a new port
    takes effect at etcd's next start, and the member list is updated right before that.
    """
    identity = s.identity
    membership = s.observed.membership
    if identity is None or identity.stage is not Stage.MEMBER or isinstance(membership, Unknown):
        return None

    listens_at = s.process.peer_urls if isinstance(s.process, EtcdRunning) else ()
    entry = s.own_entry(membership)
    # A learner is left alone, because etcd before 3.5.31 promotes a learner whose URL is updated.
    if not listens_at or entry is None or entry.is_learner:
        return None

    # etcd may listen on both an old and a new port. The configured one, `s.me.peer_url`, is preferred then. One round
    # puts that URL into the member list, and a later one into the identity file.
    own_url = s.me.peer_url if s.me.peer_url in listens_at else listens_at[0]
    if own_url not in entry.peer_urls:
        because = f"this member is listed at {', '.join(entry.peer_urls)}, but etcd listens at {own_url}"
        return do(UpdatePeerUrl(entry.id, own_url), because)
    if (identity.peer_url, identity.instance) != (own_url, s.me.instance):
        settled = replace(identity, peer_url=own_url, instance=s.me.instance)
        return do(StampIdentity(settled), "the member list has this member's new address")

    return None


def clear_inherited_alarm(s: Situation) -> Decision | None:
    """On the leader, disarm a NOSPACE alarm that a restore has inherited, or that `recover` has left behind.

    A CORRUPT alarm is always left to the operator.
    """
    membership = s.observed.membership
    if not s.observed.local_is_leader or isinstance(membership, Unknown) or isinstance(s.observed.alarms, Unknown):
        return None

    # Before `recover` replaces this generation, it stops the writes with a hold and with STOP_ALARM, a NOSPACE alarm of
    # its own. If the command was abandoned, the alarm must end. But a write that is accepted just before a replacement
    # would be lost. So the hold must be gone (`is_stopped` is False), and this round must have read the newest record.
    # Had the command written a newer one, an earlier rule would have fenced this member.
    if STOP_ALARM in s.observed.alarms:
        may_be_replaced = is_stopped(s) or isinstance(s.observed.head, Unknown)
        return None if may_be_replaced else do(Disarm(STOP_ALARM), "`recover` has left its alarm behind")

    # A restored cluster inherits the alarms in its snapshot, and would refuse writes for ever. Such an alarm names a
    # member that is not in the member list. If the database is still full, the next write raises the alarm again.
    for alarm in s.observed.alarms:
        if alarm.kind is AlarmKind.NOSPACE and membership.find(alarm.member) is None:
            return do(Disarm(alarm), f"member {alarm.member}, which raised {alarm.kind}, is of an older generation")

    return None
