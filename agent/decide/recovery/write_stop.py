"""The agents' part when `recover` stops a live cluster. `agent.cli.recover.write_stop` has the whole procedure.

`recover` sets a hold that names the generation to stop. Followers then stop their etcd, which ends the quorum and so
the writes. The leader keeps running: only it knows which entry was committed last, and its agent ships that entry to
the log archive. If the hold ends without a new record, etcd is restarted as after any exit. With a new record, the
earlier fencing rules take the data out of service instead.
"""

from agent.decide.shared.hold import current_hold
from agent.decide.situation import Situation, do, wait
from agent.model.decision.actions import Decision, StopEtcd, StopReason
from agent.model.decision.reasons import Blocker
from agent.model.etcd.cluster import MemberStatus
from agent.model.hold import stopped_by


def stop_follower(s: Situation) -> Decision | None:
    """Stop the local etcd if a hold stops its generation, it is a voter, and another member is the leader."""
    hold = current_hold(s.observed, s.memory)
    local = s.observed.local

    # `stopped_by` gives the generation that the hold of `recover` stops. An operator's ordinary hold stops none.
    if s.identity is None or stopped_by(hold) != s.identity.generation:
        return None
    # `sees_a_leader` is False for a learner, which has no part in the quorum, and so keeps running.
    if not isinstance(local, MemberStatus) or not local.sees_a_leader or local.leads:
        return None
    return do(StopEtcd(StopReason.HOLD), f"generation {s.identity.generation} must take no more writes: {hold}")


def stay_stopped(s: Situation) -> Decision | None:
    """Keep etcd stopped while a hold stops its generation, and afterwards until the newest record was read again."""
    if s.running or not s.holds_data or not is_stopped(s):
        return None

    # The hold is over. But `recover` writes its record just before it releases the hold, so this generation may already
    # be replaced. etcd must not restart until the agent has read the newest record again.
    hold = current_hold(s.observed, s.memory)
    if stopped_by(hold) is None:
        return wait(Blocker.UNKNOWN_FACT, "etcd stays stopped until it is known whether `recover` wrote a record")
    return wait(Blocker.HOLD, f"etcd stays stopped: {hold}")


def is_stopped(s: Situation) -> bool:
    """Return whether a hold stops this disk's generation, or did and the newest record has not been read since.

    `BucketMemory.after` keeps that generation in `stopped`. The result does not say whether etcd runs.
    """
    return s.identity is not None and s.memory.bucket.stopped == s.identity.generation
