"""Retires a kept volume whose instance is terminated, when a quorum answers and the volume is not worth waiting for.

To retire a volume is to append to its ledger that it may never serve again. It is not deleted, but its data is fenced
if an instance attaches it. In this module, `entry` is a volume's last entry in the ledger. It names the last instance
that used the volume, and was written when that instance took the volume, or later.

A volume without a voter is retired at once. One with a voter is retired if a quorum of the others is in sync, and:

- the voter was stalled, and has not worked since, so the volume may hang; or
- the voter never answered on that instance, although it had the time, so the volume may hang too; or
- a learner is there to take the voter's place; or
- the fleet has all its instances, and none of them can take the volume (its zone is down, or no longer used); or
- it has found no instance for `timing.volume_wait` since that termination.

The member is removed only afterwards. An instance that takes the volume over at the same moment appends to the same
ledger, so either the member starts there or the volume is retired, but never both.
"""

from datetime import timedelta

from agent.decide.membership.removal import is_responsible_for
from agent.decide.shared.start_time import longest_start
from agent.decide.situation import Situation, do
from agent.model.aws.fleet import TERMINATED_LISTED_FOR, Fleet
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.kept_volumes import Ledger, VolumeEntry
from agent.model.decision.actions import Decision, RetireVolume
from agent.model.etcd.cluster import Member, Membership, MemberStatus, quorum_of
from agent.model.known import Unknown
from agent.model.units import duration

RECORDED_WITHIN = timedelta(seconds=20)
"""The time that a new agent needs to record its kept volume in the ledger. An agent starts only after its disk is
mounted. So if it has run for longer and has not recorded the awaited volume, its instance has another disk."""


def retire_volume(s: Situation) -> Decision | None:
    """Retire a terminated instance's kept volume that has no voter, or that no other instance is about to take."""
    membership = s.observed.membership
    ledger = s.observed.volumes
    record = s.record
    formed = s.memory.bucket.formed
    if isinstance(membership, Unknown) or isinstance(ledger, Unknown) or record is None or formed is None:
        return None

    # The member list must be the newest generation's. By another generation's list, its volumes would look unused.
    if formed.cluster_id != membership.cluster_id or not s.may_try(RetireVolume):
        return None

    for entry in ledger:
        why = None if entry.retired else _why_to_retire(s, entry, ledger, record, membership)
        if why is not None:
            return do(RetireVolume(entry.retirement(why, s.observed.wall)), f"{entry.volume} in {entry.zone}: {why}")

    return None


def _why_to_retire(
    s: Situation, entry: VolumeEntry, ledger: Ledger, record: GenerationRecord, membership: Membership
) -> str | None:
    """Return why this agent should retire the volume now, or None. The volume's instance must provably have ended."""
    its_members = [member for member in membership.members if entry.holds(member, record, s.memory.bucket.formed)]
    # This agent cannot judge an entry of a later generation than it knows. A member that answers still needs its data.
    if entry.generation > record.generation or any(s.observed.answers.answered(member.id) for member in its_members):
        return None

    # That EC2 does not know an instance is proof only if the instance is old. Its ledger entry gives its minimum age.
    # `answers` is False, because the test above has shown that no member of this volume answers.
    is_old = entry.age_seconds >= TERMINATED_LISTED_FOR.total_seconds()
    proof = s.proof_that_instance_ended(entry.instance, answers=False, is_old=is_old)
    voter = next((member for member in its_members if not member.is_learner), None)
    if proof is None:
        return None

    # Without a voter there is no hurry, so the leader's agent retires the volume. But a learner on the volume blocks
    # all joins until it is removed. So in that case another agent may stand in for the leader's.
    if voter is None:
        may_act_on_learner = any(is_responsible_for(s, learner, membership) for learner in its_members)
        return f"it holds no voter, and {proof}" if s.observed.local_is_leader or may_act_on_learner else None

    # With a voter, the leader's agent is responsible, or one that stands in for it.
    if not is_responsible_for(s, voter, membership) or not _others_have_its_writes(s, voter, membership):
        return None

    why = _why_it_may_hang(s, voter, entry) or _why_not_to_wait(s, entry, ledger, membership)
    return None if why is None else f"{proof}, and {why}"


def _why_it_may_hang(s: Situation, voter: Member, entry: VolumeEntry) -> str | None:
    """Return what suggests that the volume hangs, or None. The next instance would then hang on it too."""
    # `unrecovered` has the members that were stalled, and have not been seen to work since.
    if voter.id in s.memory.health.unrecovered:
        return "its member was stalled"

    # An etcd that starts on a hung volume never hears of a leader, so it is silent and does not count as stalled.
    # Such a member has been silent since the ended instance took the volume, and for longer than a start takes.
    taken_at = s.observed.now - timedelta(seconds=entry.age_seconds)
    silent_since = s.memory.cluster.silent_since.get(voter.id, s.observed.now)
    ended_at = s.memory.ec2.ended_since.get(entry.instance, s.observed.now)
    never_answered = not voter.started or silent_since <= taken_at
    had_time = ended_at - max(silent_since, taken_at) >= longest_start(s)
    return "its member never answered there" if never_answered and had_time else None


def _others_have_its_writes(s: Situation, voter: Member, membership: Membership) -> bool:
    """Return whether a quorum of the other voters has all that is committed.

    The removal of a member proves that, because the others have to commit it. A retirement only writes to the bucket,
    so it needs this test. The quorum is that of the cluster without this voter.
    """
    local = s.observed.local
    if not isinstance(local, MemberStatus):
        return False
    others = [s.observed.answers.of.get(member.id) for member in membership.voters if member != voter]
    working = [status for status in others if isinstance(status, MemberStatus) and status.works]
    return sum(status.committed_index >= local.committed_index for status in working) >= quorum_of(len(others))


def _why_not_to_wait(s: Situation, entry: VolumeEntry, ledger: Ledger, members: Membership) -> str | None:
    """Return why the cluster should stop waiting for an instance to take the volume, or None."""
    if any(s.observed.answers.works(learner.id) for learner in members.learners):
        return "a learner can take its member's place"
    if isinstance(s.observed.fleet, Fleet) and _has_no_taker(s, s.observed.fleet, entry, ledger, members):
        return f"the fleet is complete without a free instance in {entry.zone}"
    waited = s.observed.now - s.memory.ec2.ended_since.get(entry.instance, s.observed.now)
    if waited >= s.policy.volume_wait:
        return f"no instance has taken the volume in {duration(waited)}"
    return None


def _has_no_taker(s: Situation, fleet: Fleet, entry: VolumeEntry, ledger: Ledger, membership: Membership) -> bool:
    """Return whether no instance can take the volume any more.

    A volume is attached only at boot, and only in its zone. So that is the case once the groups launch no more
    instances, and each instance in that zone has another disk.
    """
    # An instance has a disk if it has a member, if the ledger names it, or if its agent has been reachable for a while.
    agent_since = s.memory.cluster.agent_since
    with_a_member = {member.name for member in membership.members}
    in_the_ledger = {recorded.instance for recorded in ledger}
    booted = {name for name, since in agent_since.items() if s.observed.now - since >= RECORDED_WITHIN}
    with_a_disk = with_a_member | in_the_ledger | booted

    in_its_zone = (instance for instance in fleet.staying_with_agent if instance.zone == entry.zone)
    return fleet.is_at_capacity and all(instance.id in with_a_disk for instance in in_its_zone)
