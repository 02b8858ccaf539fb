"""Joins an instance without data to a formed cluster: always as a learner, and never twice.

An *entry* here is one member in etcd's member list. It has no name until an etcd has *started* under its ID. Each round
takes one step, and the stage in the identity file says which:

    stage      next step
    (none)     remove any old entry with this instance's name or address, then write the stage ADDING
    ADDING     ask etcd for a learner; once the member list has it, write its ID and the stage JOINING
    JOINING    start etcd under that ID; `running_member` and `promotion` continue from there

These rules keep a join safe across crashes and lost replies:

- The stage is ADDING before the learner is requested. So an unstarted learner at this address comes from this
  instance's own request, even if the reply was lost, and this instance uses it.
- Any other entry of this instance has lost its disk. It is removed, because a member ID that raft has heard from must
  not return with an empty log.
- An initial member that joins instead of starting spends its claim before it adds its learner. Otherwise it could lose
  its disk later, and then start under its unused initial member ID.
"""

from dataclasses import replace

from agent.decide.alerts.location import ec2_knows_a_member
from agent.decide.recovery.outage import alert_if_it_blocks_recovery, describe_outage
from agent.decide.shared.differences import await_sound_leader
from agent.decide.shared.fitness import REMOVE_DEAD, why_needed
from agent.decide.situation import Situation, do, wait
from agent.model.aws.fleet import SHUTTING_DOWN_OR_TERMINATED
from agent.model.aws.lifecycle import LifecyclePhase, phase_of
from agent.model.bucket.generation import Claim, GenerationRecord
from agent.model.decision.actions import (
    AddLearner,
    AlertOperator,
    Decision,
    EndDowngrade,
    Launch,
    RemoveMember,
    StampIdentity,
    StartEtcd,
    WriteClaim,
)
from agent.model.decision.reasons import Blocker, Reason
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.host.disk import Data, Identity, Stage
from agent.model.known import Unknown
from agent.model.memory.cluster import LONGEST_ROUND
from agent.model.units import counted


def join(s: Situation) -> Decision | None:
    """Join the cluster as a learner when the disk has no data, one step per round."""
    record = s.observed.head
    if s.running or s.holds_data or record is None:
        return None  # this instance has a member already, or there is no generation to join
    if isinstance(record, Unknown):
        return wait(Blocker.UNKNOWN_FACT, f"cannot join yet: the newest generation is {record}")
    if s.in_warm_pool:
        return wait(Blocker.TERMINATING, "not joining: this instance is in the warm pool, or moving there")
    # A learner that dies with its instance keeps the only learner slot, and so delays the replacement by minutes.
    if _is_listed_as_ending(s):
        return wait(Blocker.TERMINATING, "not joining: this instance is being terminated")

    # A learner can be added only through a quorum of this generation's own cluster, whose ID is in `formed.json`. The
    # member list is known only if a quorum has confirmed it.
    if isinstance(s.observed.formed, Unknown):
        return wait(Blocker.UNKNOWN_FACT, f"whether generation {record.generation} has formed is {s.observed.formed}")
    if s.observed.formed is None:
        return alert_if_it_blocks_recovery(s) or wait(
            Blocker.FORMATION, f"generation {record.generation} has not formed yet{describe_outage(s)}"
        )
    if isinstance(s.observed.membership, Unknown):
        return alert_if_it_blocks_recovery(s) or wait(
            Blocker.QUORUM,
            f"no quorum of generation {record.generation} answers: {s.observed.membership.cause}{describe_outage(s)}",
        )
    if s.observed.membership.cluster_id != s.observed.formed.cluster_id:
        why = (
            f"the cluster that answers has ID {s.observed.membership.cluster_id}, "
            f"not that of generation {record.generation}"
        )
        hint = "find out which etcd answers at the members' addresses"
        return do(AlertOperator(hint, Reason.OTHER_CLUSTER_ANSWERS), why)

    return _join(s, record, s.observed.membership)


def _is_listed_as_ending(s: Situation) -> bool:
    """Return whether EC2 or the group has listed this instance as being terminated, which is never reversed.

    `s.terminating` is not enough, because it rests on IMDS. IMDS does not announce a termination through EC2, and AWS
    does not document what IMDS says once the group has dropped an instance that still runs.
    """
    fleet = s.memory.ec2.known_fleet
    here = None if fleet is None else fleet.find(s.me.instance)
    if here is not None and here.state in SHUTTING_DOWN_OR_TERMINATED:
        return True
    return phase_of(s.memory.lifecycle.state) in (LifecyclePhase.TERMINATING, LifecyclePhase.WARMED_TERMINATING)


def _join(s: Situation, record: GenerationRecord, membership: Membership) -> Decision:
    """Return the next step of the join: stamp `adding`, add a learner, stamp `joining`, and start etcd."""
    # This instance must stay out of a cluster in another account or region. An earlier rule alerts if the bucket names
    # such a location. If the read of the location has failed, a member that this account's EC2 knows shows instead that
    # the cluster is here.
    if "location" in s.observed.failed_reads() and not ec2_knows_a_member(s.memory.ec2.known_fleet, membership):
        return wait(
            Blocker.UNKNOWN_FACT, f"EC2 knows no member, and the cluster's account and region are {s.observed.location}"
        )

    identity = s.identity
    if identity is not None and _is_current_attempt(s, identity, record):
        if identity.stage is Stage.JOINING:
            return _start_joined(s, identity, membership)
        if identity.stage is Stage.ADDING:
            return _give_up_initial_slot(s, identity, record) or _add(s, identity, membership)

    # No join has begun on this disk. Old entries go before the stage ADDING is written, so that none of them can be
    # taken for the result of this join's request.
    return _remove_stale_entry(s, membership) or _prepare(s, record)


def _is_current_attempt(s: Situation, identity: Identity, record: GenerationRecord) -> bool:
    """Return whether this instance wrote the identity file for this generation, and the data directory is prepared.

    If not, the join starts over, as when a disk has moved here in the middle of another instance's join.
    """
    matches = identity.instance == s.me.instance and identity.generation == record.generation
    return matches and s.disk.data is Data.EMPTY


def _give_up_initial_slot(s: Situation, identity: Identity, record: GenerationRecord) -> Decision | None:
    """Spend the claim of an initial member that joins instead. None: it is no initial member, or the claim exists.

    The identity file is at the stage ADDING, so no claim permits a start with it, and no second one can be written.
    """
    if s.me.instance not in record.founders or isinstance(s.observed.claim, Claim):
        return None
    if isinstance(s.observed.claim, Unknown):
        return wait(Blocker.UNKNOWN_FACT, f"this initial member joins once its claim is read: it is {s.observed.claim}")
    claim = Claim(s.me.instance, identity.nonce)
    return do(WriteClaim(record.generation, claim), "this initial member joins as a new member, and gives up its slot")


def _start_joined(s: Situation, identity: Identity, membership: Membership) -> Decision:
    """Start etcd as the learner that the identity file names. The data directory is still empty."""
    entry = membership.find(identity.member_id)
    if entry is None or (entry.started and entry.name != s.me.instance):
        fresh = replace(identity, stage=Stage.ADDING, nonce=s.observed.nonce, member_id=None, cluster_id=None)
        return do(StampIdentity(fresh), f"entry {identity.member_id} is gone, or another instance uses it: join again")

    # The entry has run under this instance's name, but the disk is empty. A member ID that raft has heard from must not
    # return with an empty log, so remove the entry. The next round then begins the join again.
    if entry.started:
        return _remove_entry(s, entry, "it has run, and its disk is gone")

    # etcd lets no member join while a downgrade is enabled, so cancel the downgrade. That does not raise the cluster's
    # version again: etcd keeps it low while an entry is unstarted, as this one is, or a member runs the older version.
    if _is_downgrading(s):
        return do(EndDowngrade(), "etcd lets no member join while its downgrade is enabled")

    # etcd 3.5 does not report a downgrade, so one may be why etcd exited soon after its start (`quick_exits`). So
    # cancel a possible downgrade once after each failed start, before the next start.
    last = s.memory.attempts.last(StartEtcd | EndDowngrade)
    if s.memory.etcd.quick_exits and (last is None or isinstance(last.action, StartEtcd)):
        return do(EndDowngrade(), "etcd failed to join; the cause may be a downgrade, which 3.5 does not report")

    # etcd's `--initial-cluster` must list all members. An unstarted one has no name, so its ID stands in for that.
    peers = [
        (str(member.name or member.id), url)
        for member in membership.members
        if member != entry
        for url in member.peer_urls
    ]
    initial_cluster = ((s.me.instance, s.me.peer_url), *peers)
    launch = Launch(s.me.instance, s.me.peer_url, state="existing", token="", initial_cluster=initial_cluster)
    because = f"the member list has the entry {entry.id} for this instance"
    # A learner copies the leader's data, so it waits while the leader's data differs from the majority's.
    return await_sound_leader(s, membership) or do(StartEtcd(launch), because)


def _is_downgrading(s: Situation) -> bool:
    """Return whether a member reports a downgrade. A member without a leader may have missed the cancellation."""
    statuses = (status for status in s.observed.answers.of.values() if isinstance(status, MemberStatus))
    return any(status.downgrade_to and status.sees_a_leader for status in statuses)


def _add(s: Situation, identity: Identity, membership: Membership) -> Decision:
    """Take the next step at the stage ADDING: use the unstarted learner at this address, or else ask etcd for one."""
    for entry in membership.at(s.me.peer_url):
        if not entry.started and entry.is_learner:
            joined = replace(identity, stage=Stage.JOINING, member_id=entry.id, cluster_id=membership.cluster_id)
            return do(StampIdentity(joined), f"the member list has the unstarted learner {entry.id} at this address")

    cleanup = _remove_stale_entry(s, membership)
    if cleanup is not None:
        return cleanup

    if membership.learners:
        other = membership.learners[0]
        return wait(Blocker.LEARNER_SLOT, f"etcd allows one learner at a time, and {other} is one")
    if _lets_others_go_first(s, membership):
        return wait(Blocker.LEARNER_SLOT, "the learner at this address was removed, so another instance may join first")

    because = f"{counted(len(membership.members), 'member')}, and this instance is not one of them"
    return await_sound_leader(s, membership) or do(AddLearner(s.me.peer_url), because)


def _lets_others_go_first(s: Situation, membership: Membership) -> bool:
    """Return whether to leave the learner slot free for a while, because this instance's learner was just removed.

    The agent of a removed learner is often the first to see that the slot is free. If it took the slot back at once and
    stalled again, a healthy instance would never get to join.
    """
    cluster = s.memory.cluster
    fleet = s.memory.ec2.known_fleet

    # Leave the slot free until every other agent has had a round: the pause between two rounds, plus a slow round. That
    # time begins again with each change of the member list. Otherwise it would run out while a second stalled learner
    # has the slot, and the two stalled instances would take turns for ever.
    free_for = s.observed.now - (cluster.members_since or s.observed.now)
    if not cluster.lost_learner_slot or free_for >= s.policy.patient_interval + LONGEST_ROUND:
        return False

    # Wait only if another instance may want the slot: it stays in the fleet, and has no started member. Without a
    # listing, assume that there is one. That costs at most the time above.
    if fleet is None:
        return True
    return any(
        instance.id != s.me.instance and not membership.named(instance.id) for instance in fleet.staying_with_agent
    )


def _remove_stale_entry(s: Situation, membership: Membership) -> Decision | None:
    """Return the removal of an old entry that is in the way of this join, or a wait for it. None if there is none.

    The entry is this instance's own, whose data is lost, or else that of an earlier instance at the same address.
    """
    own = s.entry_of(s.me.instance, membership)
    if own is not None:
        return _remove_entry(s, own, "it belongs to this instance, whose disk is empty")
    at_this_address = membership.at(s.me.peer_url)
    return _free_own_address(s, at_this_address[0]) if at_this_address else None


def _free_own_address(s: Situation, entry: Member) -> Decision:
    """Remove another entry at this instance's address, if it never started or its instance is proven gone."""
    if not entry.started:
        return _remove_entry(s, entry, "it never started, and has this instance's address")
    proof = s.proof_of_termination(entry)
    if proof is None:
        return wait(Blocker.ADDRESS, f"this address belongs to member {entry}, whose instance is not proven gone")
    return _remove_entry(s, entry, proof)


def _remove_entry(s: Situation, entry: Member, why: str) -> Decision:
    """Remove an entry whose etcd is known not to run, unless it is unmanaged or too few other voters answer."""
    if entry.is_unmanaged:
        return wait(Blocker.HANDOVER, f"not joining: the unmanaged member {entry} has this instance's name or address")
    if why_needed(s, entry, REMOVE_DEAD):
        return wait(Blocker.QUORUM, f"cannot remove {entry} ({why}): too few other voters answer to keep a quorum")
    return do(RemoveMember(entry.id, is_dead=True), f"{entry}: {why}")


def _prepare(s: Situation, record: GenerationRecord) -> Decision:
    """Begin a join: create the empty data directory, and an identity file at the stage ADDING."""
    fresh = Identity(s.policy.cluster, s.me.instance, record.generation, Stage.ADDING, s.observed.nonce, s.me.peer_url)
    return do(StampIdentity(fresh, prepare=True), f"the disk is empty: about to join generation {record.generation}")
