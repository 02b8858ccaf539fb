"""What this round's facts show about the disk, the local etcd, this instance and the members.

Each fact is narrowed here once. A result is unknown if a fact that it needs is unknown.
"""

from __future__ import annotations

from agent.model.aws.spot import SpotAction
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.host.disk import Data, EtcdRunning, EtcdStopped, Identity, Stage
from agent.model.ids import MemberId
from agent.model.known import NOT_ASKED
from agent.model.observation import Observation
from agent.safety.truth import Condition, Truth, every, exists, given, some

# ---- the disk and the local etcd


def has_data(o: Observation) -> Truth:
    return given(o.disk, lambda disk: disk.data is Data.PRESENT)


def identity(o: Observation, condition: Condition[Identity]) -> Truth:
    """Return whether the disk has an identity file that meets the condition."""
    return given(o.disk, lambda disk: exists(disk.identity, condition))


def is_fenced(o: Observation) -> Truth:
    return identity(o, lambda own: own.stage is Stage.FENCED)


def is_on_this_disk(member_id: MemberId, o: Observation) -> Truth:
    return identity(o, lambda own: own.member_id == member_id)


def etcd_has_stopped(o: Observation, condition: Condition[EtcdStopped] = lambda _: True) -> Truth:
    return given(o.process, lambda process: isinstance(process, EtcdStopped) and condition(process))


def restart_is_requested(o: Observation) -> Truth:
    """Return whether this round has read an operator's request that names the very process that runs."""

    def is_named(process: EtcdRunning) -> Truth:
        return exists(o.restart, lambda it: it.process.split("/") == [o.me.instance, o.me.boot_id, str(process.pid)])

    return given(o.process, lambda process: isinstance(process, EtcdRunning) and is_named(process))


# ---- this instance


def auto_scaling_terminates(o: Observation) -> Truth:
    """Return whether Auto Scaling says in this round that it terminates this instance or moves it to a warm pool."""
    return exists(o.lifecycle_target, lambda target: target.split(":")[0] in ("Terminated", "Warmed"))


def is_reclaimed(o: Observation) -> Truth:
    """Return whether EC2 says in this round that it terminates this spot instance."""
    return exists(o.spot, lambda notice: notice.action == SpotAction.TERMINATE)


def is_terminating(o: Observation) -> Truth:
    return auto_scaling_terminates(o) | is_reclaimed(o)


# ---- the members


def has_quorum(o: Observation) -> Truth:
    """Return whether a quorum returned the member list. This is never disproven: a silent quorum may still serve."""
    return given(o.membership, lambda _: True)


def members(o: Observation, condition: Condition[tuple[Member, ...]]) -> Truth:
    return given(o.membership, lambda listed: condition(listed.members))


def voters(o: Observation, condition: Condition[list[Member]]) -> Truth:
    return members(o, lambda listed: condition([each for each in listed if not each.is_learner]))


def every_member(o: Observation, condition: Condition[Member]) -> Truth:
    return members(o, lambda listed: every(map(condition, listed)))


def some_member(o: Observation, condition: Condition[Member]) -> Truth:
    return members(o, lambda listed: some(map(condition, listed)))


def member(member_id: MemberId | None, o: Observation, condition: Condition[Member] = lambda _: True) -> Truth:
    """Return whether a quorum lists this member, and it meets the condition."""
    return given(o.membership, lambda listed: exists(entry_of(member_id, listed), condition))


def entry_of(member_id: MemberId | None, listed: Membership) -> Member | None:
    return next((each for each in listed.members if each.id == member_id), None)


def status(member_id: MemberId, o: Observation, condition: Condition[MemberStatus]) -> Truth:
    return given(o.answers.of.get(member_id, NOT_ASKED), condition)


def answers(member_id: MemberId, o: Observation) -> Truth:
    """Return whether the member answers. This is never disproven: a silent member may still run."""
    return status(member_id, o, lambda _: True)
