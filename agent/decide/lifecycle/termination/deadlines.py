"""Says how long a terminating instance may still wait: for other members, and for the listing of its group.

A spot notice sets a deadline. As it approaches, the agent stops waiting for one thing after another:

    time left                 no longer waits for
    60 s (`LEAVE_NOW_BELOW`)  a replacement voter, or the end of another voter that is about to stop
    45 to 100 s (LAST_SAVE)   a second voter: without a standby learner in sync, the only voter saves its raft log
    10 s (PROMOTION_TIME)     the promotion of a standby learner: the other voters promote it later
    10 s (PROMOTION_TIME)     a remaining voter to take the leadership: a terminating one will do
    0                         its own removal: the leader's agent removes it once EC2 reports the termination
    never                     a quorum of the others: if they have none without it, this member serves until the end

Even with 5 s left, a leader transfers leadership (0.3 s; an election takes 1 to 2 s) before it removes itself.
"""

from datetime import datetime, timedelta

from agent.decide.lifecycle.drain import LEAVE_NOW_BELOW
from agent.decide.lifecycle.heartbeat import ANSWERED
from agent.decide.situation import Situation, wait
from agent.model.decision import actions
from agent.model.decision.reasons import Blocker

PROMOTION_TIMEOUT = timedelta(seconds=30)
"""For how long after the termination began a standby learner's promotion is retried, because etcd may refuse it. A spot
notice allows two minutes in all."""

REPLACEMENT_TIMEOUT = timedelta(minutes=15)
"""How long a voter waits for a replacement. One joins within minutes, but the group may launch none. With heartbeats a
hook lasts at least 50 minutes (100 times its timeout, which is 30 s or more)."""

PROMOTION_TIME = timedelta(seconds=10)
"""How long one promotion and one more round take. With less time left, the agent no longer waits for other members."""

FLEET_READ_TIME = timedelta(seconds=5)
"""Time to read the fleet: the round that learns of this termination does not yet know of the other ones."""

CONFIRMATION_TIMEOUT = timedelta(minutes=1)
"""How long to wait for the group to confirm a termination. After that IMDS is trusted: the hook may time out, and a
voter that is terminated without being removed harms the cluster more than a member that has to rejoin."""

AWAIT_CONFIRMATION = wait(
    Blocker.UNKNOWN_FACT, "IMDS reports a termination, but the Auto Scaling group has not confirmed it"
)


def can_promote(s: Situation) -> bool:
    """Return whether there is time to promote a standby learner before this member leaves."""
    since = s.memory.lifecycle.terminating_since
    return since is not None and s.observed.now - since < PROMOTION_TIMEOUT and not deadline_is_near(s)


def has_time_for_replacement(s: Situation) -> bool:
    """Return whether this terminating instance may still wait, for a new voter or for any other member's step."""
    since = s.memory.lifecycle.terminating_since
    if since is None or (s.time_left is not None and s.time_left < LEAVE_NOW_BELOW):
        return False

    # A spot notice or a waiting hook says how long the instance will last. Without either it may be terminated at any
    # moment, still as a voter. So it then waits only for the few seconds in which it reads the fleet.
    end_is_delayed = s.time_left is not None or _hook_is_waiting(s, since)
    return s.observed.now - since < (REPLACEMENT_TIMEOUT if end_is_delayed else FLEET_READ_TIME)


def deadline_is_near(s: Situation) -> bool:
    """Return whether a spot notice leaves too little time to wait for other members."""
    return s.time_left is not None and s.time_left <= PROMOTION_TIME


def awaits_fleet_read(s: Situation) -> bool:
    """Return whether the termination is new and the fleet has not been read since. Others may be terminating too."""
    since = s.memory.lifecycle.terminating_since
    read_at = s.memory.ec2.fleet_read_at
    if since is None or (read_at is not None and read_at >= since):
        return False
    return s.observed.now - since < FLEET_READ_TIME


def is_unconfirmed(s: Situation) -> bool:
    """Return whether only IMDS has reported the termination, and there is time to wait for the group's listing.

    Any listing of this instance since the termination began ends the wait. If it had shown a root volume replacement or
    no termination, the module `state` would have corrected the answer of IMDS.
    """
    since = s.memory.lifecycle.group_terminates_since
    if since is None or s.memory.ec2.lifecycle_was_read(s.me.instance, since):
        return False
    return s.observed.now - since < CONFIRMATION_TIMEOUT and _hook_is_waiting(s, since)


def _hook_is_waiting(s: Situation, since: datetime) -> bool:
    """Return whether a hook is assumed to delay the termination: no heartbeat has been refused since it began.

    A heartbeat without a reply is no refusal. `since` is when the termination began. A refusal before that was for the
    launching hook, and says nothing about this hook.
    """
    answered = s.memory.attempts.last(actions.HeartbeatHook, *ANSWERED)
    return answered is None or answered.done or answered.at < since
