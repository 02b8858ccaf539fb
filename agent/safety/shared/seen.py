"""What this round's facts show about the disk, the local etcd, this instance and the members.

Each function deals with the Unknown in one fact, so that the checks need not. It returns a `Truth`, which is unknown if
that fact is. A function that is named after a fact tests a condition on it, and does not return the fact:
`seen.voters(observed, lambda voters: len(voters) == 1)` asks whether a quorum lists exactly one voter.
"""

from agent.model.aws.spot import SpotAction
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.host.disk import Data, EtcdRunning, EtcdStopped, Identity, Stage
from agent.model.ids import MemberId
from agent.model.known import NOT_ASKED
from agent.model.observation import Observation
from agent.safety.truth import Condition, Truth, every, exists, given, some

# ---- the disk and the local etcd


def has_data(observed: Observation) -> Truth:
    """Return whether etcd's data directory has a raft log. A directory that is only prepared has none."""
    return given(observed.disk, lambda disk: disk.data is Data.PRESENT)


def identity(observed: Observation, condition: Condition[Identity]) -> Truth:
    """Return whether the disk has an identity file that meets the condition."""
    return given(observed.disk, lambda disk: exists(disk.identity, condition))


def is_fenced(observed: Observation) -> Truth:
    return identity(observed, lambda own: own.stage is Stage.FENCED)


def is_on_this_disk(member_id: MemberId, observed: Observation) -> Truth:
    """Return whether the identity file names this member. The disk need not have its data."""
    return identity(observed, lambda own: own.member_id == member_id)


def etcd_has_stopped(observed: Observation, condition: Condition[EtcdStopped] = lambda _: True) -> Truth:
    """Return whether etcd is stopped, and its last exit meets the condition."""
    return given(observed.process, lambda process: isinstance(process, EtcdStopped) and condition(process))


def restart_is_requested(observed: Observation) -> Truth:
    """Return whether this round has read an operator's request that names the very process that runs."""

    # A request names a process by instance, boot and PID. So it no longer applies once etcd has restarted.
    def is_named(process: EtcdRunning) -> Truth:
        expected = [observed.me.instance, observed.me.boot_id, str(process.pid)]
        return exists(observed.restart, lambda request: request.process.split("/") == expected)

    return given(observed.process, lambda process: isinstance(process, EtcdRunning) and is_named(process))


# ---- this instance


def auto_scaling_terminates(observed: Observation) -> Truth:
    """Return whether Auto Scaling says in this round that it terminates this instance or moves it to a warm pool."""
    # The target is the lifecycle state that IMDS announces, such as `Terminated` or `Warmed:Stopped`.
    return exists(observed.lifecycle_target, lambda target: target.split(":")[0] in ("Terminated", "Warmed"))


def is_reclaimed(observed: Observation) -> Truth:
    """Return whether EC2 says in this round that it terminates this spot instance."""
    return exists(observed.spot, lambda notice: notice.action == SpotAction.TERMINATE)


def is_terminating(observed: Observation) -> Truth:
    """Return whether Auto Scaling or a spot interruption takes this instance out of service, by this round's reads."""
    return auto_scaling_terminates(observed) | is_reclaimed(observed)


# ---- the members


def has_quorum(observed: Observation) -> Truth:
    """Return whether a quorum returned the member list. This is never disproven: a silent quorum may still serve."""
    return given(observed.membership, lambda _: True)


def members(observed: Observation, condition: Condition[tuple[Member, ...]]) -> Truth:
    """Return whether the member list meets the condition. It is unknown unless a quorum returned one."""
    return given(observed.membership, lambda listed: condition(listed.members))


def voters(observed: Observation, condition: Condition[list[Member]]) -> Truth:
    """Return whether the list of voters meets the condition."""
    return members(observed, lambda listed: condition([entry for entry in listed if not entry.is_learner]))


def every_member(observed: Observation, condition: Condition[Member]) -> Truth:
    return members(observed, lambda listed: every(map(condition, listed)))


def some_member(observed: Observation, condition: Condition[Member]) -> Truth:
    return members(observed, lambda listed: some(map(condition, listed)))


def member(member_id: MemberId | None, observed: Observation, condition: Condition[Member] = lambda _: True) -> Truth:
    """Return whether a quorum lists this member, and it meets the condition."""
    return given(observed.membership, lambda listed: exists(entry_of(member_id, listed), condition))


def entry_of(member_id: MemberId | None, listed: Membership) -> Member | None:
    """Return the member with this ID, or None if the list lacks it."""
    return next((entry for entry in listed.members if entry.id == member_id), None)


def status(member_id: MemberId, observed: Observation, condition: Condition[MemberStatus]) -> Truth:
    """Return whether the member's status meets the condition. It is unknown if the member gave none."""
    return given(observed.answers.of.get(member_id, NOT_ASKED), condition)


def answers(member_id: MemberId, observed: Observation) -> Truth:
    """Return whether the member answers. This is never disproven: a silent member may still run."""
    return status(member_id, observed, lambda _: True)
