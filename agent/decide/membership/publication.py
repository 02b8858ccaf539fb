"""Speeds up a join by a few seconds: restarts a new learner once, if its etcd has missed its own publication.

The *publication* is a raft entry with a member's name and client URLs. A starting etcd proposes it, and serves only
once it has applied it. The leader often commits that entry just before it makes the learner's first snapshot. The
learner then gets the entry inside the snapshot, and does not notice. It proposes the entry again only 5 s and two
election timeouts after its start. A restarted etcd proposes it at once.

Such an etcd does not answer Status. So while `has_just_started`, the loop reads its progress from its metrics instead
(`observed.startup`). This module only stops etcd. The rule `restart_in_place` starts it again.
"""

from datetime import datetime, timedelta

from agent.decide.situation import Situation, do
from agent.model.decision.actions import Decision, StampIdentity, StartEtcd, StopEtcd, StopReason
from agent.model.etcd.startup import Startup
from agent.model.host.disk import Disk, Stage
from agent.model.known import Unknown, UnknownReason
from agent.model.memory import Memory

RESTART_WINDOW = timedelta(seconds=3.5)
"""For how long after etcd's start a restart is quicker than waiting. Without one, etcd serves after about 7 s.
A restart may take as long as the first start has taken so far, so it gains time only in the first half of that."""

STARTING = Unknown(UnknownReason.NOT_ASKED, "it is still starting")
"""What the loop records as the local etcd's status if `cannot_answer_yet`, instead of asking for it."""


def has_just_started(disk: Disk | Unknown, now: datetime, memory: Memory) -> bool:
    """Return whether this agent has just started the etcd of a joining member that has never answered."""
    identity = disk.identity if isinstance(disk, Disk) else None
    started_at = memory.attempts.last_at(StartEtcd)
    is_joining = identity is not None and identity.stage is Stage.JOINING
    return is_joining and started_at is not None and now - started_at < RESTART_WINDOW


def cannot_answer_yet(startup: Startup | Unknown) -> bool:
    """Return whether the loop should skip the Status call, which a starting etcd would accept and then leave waiting.

    False if `startup` was not read, as in every round outside the first seconds of a join.
    """
    # `startup` comes from the metrics port, which etcd opens after its client port. While the metrics port is still
    # closed, the client port may already accept a connection, and leave it waiting.
    if isinstance(startup, Unknown):
        return startup.why is UnknownReason.UNREACHABLE

    # etcd serves only once it has applied something, and its own proposal, the publication, is no longer pending.
    return not startup.applied_index or startup.pending_proposals > 0


def restart_unpublished_learner(s: Situation) -> Decision | None:
    """Stop a learner that has installed the leader's snapshot and still awaits its publication."""
    startup = s.observed.startup
    membership = s.observed.membership
    # If the local etcd gives a status, it serves already. After `RESTART_WINDOW`, waiting is quicker than a restart.
    if isinstance(startup, Unknown) or isinstance(membership, Unknown) or not isinstance(s.observed.local, Unknown):
        return None
    if not s.running or not s.holds_data or not has_just_started(s.disk, s.observed.now, s.memory):
        return None

    # The member list has the learner's name (`started`) once the cluster has committed the publication. A voter is
    # never stopped, because it votes even while it waits for its publication.
    entry = s.own_entry(membership)
    if entry is None or not entry.is_learner or not entry.started or _was_stopped_in_this_join(s):
        return None

    # Restart only if the snapshot is fully installed, and the learner still waits for its own proposal.
    is_installed = startup.applied_index and startup.snapshots_received and not startup.snapshots_under_way
    if not is_installed or not startup.pending_proposals:
        return None

    because = "this new learner has its data, but etcd would serve only seconds later: a restart ends that wait"
    return do(StopEtcd(StopReason.PUBLISH), because)


def _was_stopped_in_this_join(s: Situation) -> bool:
    """Return whether this join has had its one restart.

    Each join writes the identity file before its first start, so a stop after the last such write belongs to this join.
    """
    last = s.memory.attempts.last(StampIdentity | StopEtcd)
    return last is not None and isinstance(last.action, StopEtcd)


def continues_first_start(s: Situation) -> bool:
    """Return whether `restart_unpublished_learner` has stopped etcd, so that its next start is part of the join."""
    last = s.memory.attempts.last(StartEtcd | StopEtcd)
    return last is not None and last.done and last.action == StopEtcd(StopReason.PUBLISH)
