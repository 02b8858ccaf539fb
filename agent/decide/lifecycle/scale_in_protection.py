"""Protects voters from scale-in while the cluster cannot lose another one. Each agent sets its own instance's flag.

    serving voters       fewer than wanted   protection
    just a quorum        yes                 on
    just a quorum        no                  off: the cluster has one or two voters, or the operator is scaling it in,
                                             and members leave in an orderly way
    more than a quorum   -                   off
    unknown              -                   unchanged

Protection keeps Auto Scaling from *choosing* an instance: on scale-in, on zone rebalancing, and in an instance refresh,
which then waits. It does not prevent a spot interruption, the replacement of an unhealthy instance or a manual
termination. It never delays an instance that was already chosen.

The flag is read from the regular group listing, and written only when it must change. With `autoscaling.protect_voters`
the agent owns the flag: it also clears protection that the operator set, once the cluster is healthy.
"""

from datetime import timedelta

from agent.decide.shared.voters import remaining_voters, voters_wanted
from agent.decide.situation import Situation, do
from agent.model.aws.fleet import Fleet
from agent.model.decision.actions import Decision, ProtectFromScaleIn
from agent.model.etcd.cluster import Membership, quorum_of
from agent.model.known import Unknown
from agent.model.memory import Memory

SILENT_FOR = timedelta(seconds=10)
"""How long a voter must be silent before it counts as not serving. One late answer is no reason to call AWS."""


def update_protection(s: Situation) -> Decision | None:
    """Turn this instance's scale-in protection on while one more loss would cost the quorum, and off afterwards."""
    # Both are as last known, because the fleet is not read in every round. `protected` is this instance's present flag,
    # or None if no listing has shown it.
    fleet = s.memory.ec2.fleet
    protected = s.memory.lifecycle.protected
    if not s.policy.protect_voters or s.terminating or fleet is None or protected is None:
        return None

    here = fleet.find(s.me.instance)
    if here is None or here.lifecycle != "InService":
        return None  # AWS protects only instances that are in service

    wanted = _should_protect(s, fleet)
    if wanted is None or wanted == protected or not s.may_try(ProtectFromScaleIn):
        return None

    why = "one more loss would cost the quorum" if wanted else "the cluster can tolerate losing this instance again"
    return do(ProtectFromScaleIn(wanted), why)


def may_be_protected(memory: Memory) -> bool:
    """Return whether this instance is or may be protected. `agent.decide.polling` then keeps the listing fresh.

    A request that got no reply may have set the flag, and only a later listing can tell.
    """
    failed_at = memory.attempts.failed_at(ProtectFromScaleIn)
    read_at = memory.ec2.fleet_read_at
    unread_since_the_failure = failed_at is not None and read_at is not None and read_at <= failed_at
    return bool(memory.lifecycle.protected) or unread_since_the_failure


def _should_protect(s: Situation, fleet: Fleet) -> bool | None:
    """Return whether this instance should be protected. None leaves the flag as it is."""
    membership = s.observed.membership
    if isinstance(membership, Unknown):
        return None

    # The rule manages only the flags of voters.
    entry = s.own_entry(membership)
    if entry is None or entry.is_learner:
        return None

    # The health of a voter that was not asked in this round is unknown, so the serving voters cannot be counted.
    if any(voter.id not in s.observed.answers.of for voter in membership.voters):
        return None

    # The two conditions are the first two columns of the module's table. With 3 voters wanted, 2 serving ones are
    # protected. If the operator scales in to 1, they are not: the group must be able to choose one of them.
    serving = _count_serving(s, membership, fleet)
    return serving <= quorum_of(len(membership.voters)) and serving < voters_wanted(membership, fleet)


def _count_serving(s: Situation, membership: Membership, fleet: Fleet) -> int:
    """Count the voters that serve: they are not terminating, not stalled, and not silent for `SILENT_FOR` or more."""
    silent_since = s.memory.cluster.silent_since
    silent = {member for member, since in silent_since.items() if s.observed.now - since >= SILENT_FOR}
    away = silent.union(s.memory.health.stalled_since(s.observed.now))
    return sum(member.id not in away for member in remaining_voters(membership, fleet))
