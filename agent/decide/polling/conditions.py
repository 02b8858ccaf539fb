"""The states of the local member that call for more reads than a steady state does."""

from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.host.disk import Data, Disk, EtcdRunning, EtcdStopped
from agent.model.known import Unknown, UnknownReason
from agent.model.memory import Memory
from agent.model.memory.local_etcd import CRASH_LOOP_EXITS
from agent.model.observation import Observation
from agent.model.policy import Policy


def may_form(observed: Observation, memory: Memory) -> bool:
    """Return whether this instance may create the first generation: the bucket had none, and the disk has no data."""
    return memory.bucket.no_generation_since is not None and not has_data(observed)


def may_prove_a_loss(observed: Observation, memory: Memory, policy: Policy) -> bool:
    """Return whether a proof of loss could succeed now, as far as timing goes.

    That is never so while a quorum answers. It also requires that no leader has been seen for `leaderless_grace`, or
    that a roll call runs, which can prove the loss sooner.
    """
    since = memory.recovery.leaderless_since
    grace_is_over = since is not None and observed.now - since >= policy.leaderless_grace
    return (grace_is_over or memory.recovery.roll_call is not None) and not isinstance(observed.membership, Membership)


def is_cut_off(observed: Observation, memory: Memory) -> bool:
    """Return whether etcd runs, and the last read of the newest record got no answer."""
    unread = memory.bucket.head_unread
    is_unanswered = unread is not None and unread.why in (UnknownReason.TIMEOUT, UnknownReason.UNREACHABLE)
    return is_unanswered and isinstance(observed.process, EtcdRunning)


def keeps_failing(observed: Observation, memory: Memory) -> bool:
    """Return whether etcd keeps exiting or a write to the disk failed. The round then inspects the data and host."""
    if not isinstance(observed.process, EtcdStopped) or not has_data(observed):
        return False
    return memory.etcd.quick_exits >= CRASH_LOOP_EXITS or memory.attempts.disk_failed_at is not None


def may_be_last_voter(observed: Observation, memory: Memory) -> bool:
    """Return whether this terminating instance has data, a stopped etcd and no quorum.

    Its disk may then have the last copy of the newest writes, so its raft log must be saved before the instance ends.
    """
    stopped = isinstance(observed.process, EtcdStopped) and has_data(observed)
    return stopped and memory.lifecycle.terminating_since is not None and isinstance(observed.membership, Unknown)


def reports_nospace(observed: Observation) -> bool:
    """Return whether the local etcd is the leader and its status reports a full database."""
    status = observed.local
    return observed.local_is_leader and isinstance(status, MemberStatus) and status.is_full


def has_data(observed: Observation) -> bool:
    return isinstance(observed.disk, Disk) and observed.disk.data is Data.PRESENT
