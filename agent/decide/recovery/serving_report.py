"""Tells when a voter that serves files a report although it has a quorum. That report is its *sign of life*.

A group goes on listing an instance as unhealthy after it has woken up from a hang. To an agent that is cut off from the
quorum, such a voter still looks hung, and an idle cluster stores no backup that would show otherwise. That agent would
reboot the voter, which ends the quorum, or let the group terminate it. It does neither while a fresh report sees a
leader.

The report is renewed only while the voter serves. So it is stale soon after a real hang, and then blocks nothing.
"""

from datetime import timedelta

from agent.decide.situation import Situation
from agent.model.decision.actions import FileReport
from agent.model.etcd.cluster import Membership
from agent.model.observation import is_settled
from agent.model.units import all_of

RETRY_AFTER = timedelta(seconds=15)
"""The pause after a failed write. A bucket that does not answer must leave the agent time for its other work."""


def why_sign_of_life_is_due(s: Situation) -> str | None:
    """Return why this agent must report now that its member serves, or None if it need not."""
    # The last rounds before AWS reclaims a spot instance are needed for the member's removal.
    if not _serves_newest_generation(s) or s.time_left is not None:
        return None

    last = s.memory.attempts.last(FileReport)
    if last is not None and s.observed.now - last.at < (s.policy.report_interval if last.done else RETRY_AFTER):
        return None

    unhealthy = all_of(_unhealthy_voters_that_serve(s))
    return f"the group lists {unhealthy} as unhealthy: reporting that the cluster has a quorum" if unhealthy else None


def _serves_newest_generation(s: Situation) -> bool:
    """Return whether the local etcd is a voter with a quorum, in the bucket's newest generation."""
    formed = s.memory.bucket.formed
    identity = s.identity
    if formed is None or identity is None or s.record is None or s.observed.is_foreign:
        return False
    is_newest = identity.generation == s.record.generation and identity.cluster_id == formed.cluster_id
    return is_newest and is_settled(s.observed)


def _unhealthy_voters_that_serve(s: Situation) -> list[str]:
    """Return those for which this agent reports: its own instance and, on the leader, every other.

    A follower's agent seldom lists the fleet, so it may not know of its own health. The leader's agent lists it once a
    minute. Any one report that sees a leader protects all voters.
    """
    membership = s.observed.membership
    assert isinstance(membership, Membership), "the local voter has a quorum"
    serving: set[str] = {s.me.instance}
    if s.observed.local_is_leader:
        serving |= {voter.name for voter in membership.voters if s.observed.answers.works(voter.id)}

    fleet, _ = s.memory.ec2.last_described
    instances = () if fleet is None else fleet.instances
    return [instance.id for instance in instances if instance.healthy is False and instance.id in serving]
