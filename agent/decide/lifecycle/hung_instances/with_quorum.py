"""The deadlock with a quorum: etcd adds no member while a voter is silent, so the replacement cannot join.

The replacement completes its hook at once if the working members are a quorum: they have every write. If the group may
take more (`group_choice`), it tries to join instead, and alerts once etcd keeps refusing.

A member that wakes up is still listed as unhealthy. The group may take it only if it is terminating already, and its
agent runs and can delay that by a hook. Otherwise it may be the clients' last target.
"""

from collections.abc import Sequence
from datetime import datetime, timedelta

from agent.decide.lifecycle.hung_instances.group_choice import (
    MayTakeMore,
    may_have_a_hook,
    what_group_may_take,
)
from agent.decide.lifecycle.hung_instances.launching_hook import (
    NoDecision,
    alert_with_steps,
    awaits_replacement,
    complete_for_group,
    group_awaits_launch,
    has_fresh_facts,
)
from agent.decide.membership.join import join
from agent.decide.recovery.outage import with_last_known_facts
from agent.decide.shared.fitness import REMOVE, why_needed
from agent.decide.situation import Situation
from agent.decide.upgrade.installed_version import check_join_version
from agent.model.aws.fleet import Fleet, Instance
from agent.model.decision import actions
from agent.model.decision.advice import terminate_hung
from agent.model.decision.reasons import Blocker
from agent.model.etcd.cluster import Membership
from agent.model.known import Unknown, known_or
from agent.model.observation import Observation
from agent.model.units import all_of

REFUSED_FOR = timedelta(minutes=1)
"""How long etcd must refuse to add a learner before that is a deadlock. It refuses for seconds after any change."""

JOIN_PAUSE = timedelta(minutes=5)
"""The time between two tries to join while etcd keeps refusing. Each try interrupts the alert for a round."""


def terminating_members(observed: Observation) -> list[Instance]:
    """Return the terminating instances whose etcd answers, if there is a quorum and the group awaits this launch.

    The loop asks the agents of these instances whether they run, and puts the result in `observed.terminating_agents`.
    """
    membership = observed.membership
    fleet = observed.fleet
    if isinstance(membership, Unknown) or isinstance(fleet, Unknown):
        return []
    if not group_awaits_launch(fleet, observed.me.instance):
        return []
    answering = {member.name for member in membership.members if observed.answers.answered(member.id)}
    return [instance for instance in fleet.up if instance.awaits_its_end and instance.id in answering]


def end_deadlock_with_quorum(s: Situation, membership: Membership) -> actions.Decision | NoDecision:
    """Let the group terminate the silent or stalled voters that it lists as unhealthy, if the others are a quorum."""
    fleet = with_last_known_facts(s).fleet
    formed = s.memory.bucket.formed
    # Only an instance that has yet to join is in this deadlock.
    if s.running or s.holds_data or isinstance(fleet, Unknown) or not group_awaits_launch(fleet, s.me.instance):
        return NoDecision.NO_DEADLOCK
    # The quorum must be of the cluster that the bucket names. Another cluster's quorum says nothing about these disks.
    if formed is None or formed.cluster_id != membership.cluster_id:
        return NoDecision.NO_DEADLOCK

    # `doomed` has the voters that are both unhealthy and not working. The group destroys their disks, so the quorum
    # must be able to do without each of them.
    unhealthy = tuple(instance.id for instance in fleet.instances if awaits_replacement(instance))
    doomed = [
        voter for voter in membership.voters if voter.name in unhealthy and not s.observed.answers.works(voter.id)
    ]
    if not doomed:
        return NoDecision.NO_DEADLOCK
    if any(why_needed(s, member, REMOVE) for member in doomed):
        return NoDecision.DATA_AT_RISK

    choice = what_group_may_take(s, fleet, _members_at_risk(s, membership, fleet))
    if isinstance(choice, MayTakeMore):
        # The alert is only about silent voters. A stalled one answers, and so is not named.
        silent = [member.name for member in doomed if not s.observed.answers.answered(member.id)]
        return _alert_on_refused_join(s, silent, choice.why)
    if isinstance(choice, Unknown) or not has_fresh_facts(s):
        return NoDecision.FACTS_UNREAD

    # `check_join_version` objects if the installed etcd could not join. It is a later rule, so it has not run yet.
    # The action names every unhealthy instance, because the group may take any of them.
    because = f"{doomed[0]} does not work and is listed as unhealthy, and the other voters are a quorum"
    return check_join_version(s) or complete_for_group(s, unhealthy, because)


def _members_at_risk(s: Situation, membership: Membership, fleet: Fleet) -> list[str]:
    """With a quorum, return the instances of the working members, which the group must not take.

    An instance that is terminating already is left out, if its agent runs and can keep its terminating hook waiting.
    """
    with_agent = known_or(s.observed.terminating_agents, frozenset())
    in_their_hooks = {
        instance.id
        for instance in fleet.up
        if instance.awaits_its_end and instance.id in with_agent and may_have_a_hook(s, instance)
    }
    working = (
        member for member in membership.members if s.observed.answers.works(member.id) and not member.is_unmanaged
    )
    return [member.name for member in working if member.name not in in_their_hooks]


def _alert_on_refused_join(s: Situation, silent: Sequence[str], danger: str) -> actions.Decision | NoDecision:
    """Alert once etcd has kept this instance out for `REFUSED_FOR`.

    `silent` names the unhealthy voters that do not answer, and `danger` says why the hook cannot be completed. The
    agent has to try before it alerts, because etcd allows a join if it is still connected to the silent voter.
    """
    kept_out_at = _last_kept_out(s) if silent else None

    # The tries began when `join` wrote the identity file. An agent that has restarted since has no memory of that, and
    # counts from the time at which it first saw this instance launching.
    tries_began_at = s.memory.attempts.last_at(actions.StampIdentity) or s.memory.lifecycle.launching_since
    if kept_out_at is None or tries_began_at is None or kept_out_at - tries_began_at < REFUSED_FOR:
        return NoDecision.JOIN_FIRST

    names = all_of(silent)
    deadlock = (
        f"deadlock: etcd adds no member before the termination of {names} (silent, and listed as unhealthy), "
        "the group waits for this instance's launch, and that launch needs its member"
    )
    termination = terminate_hung(*silent, effect="the other voters are a quorum, and have every write")
    return alert_with_steps(deadlock, danger, termination)


def _last_kept_out(s: Situation) -> datetime | None:
    """Return the last time at which this instance was kept from joining, or None if the rule `join` should run.

    - If another learner takes up the one place for a learner, this instance is kept out now.
    - If etcd has refused to add this instance's learner within `JOIN_PAUSE`, it was kept out at that try.
    - Otherwise `join` has another step to take first, or its next try is due.
    """
    tried = s.memory.attempts.last(actions.AddLearner)
    members = s.observed.membership

    # Rules are pure, so this only asks what `join` would do next.
    step = join(s)
    action = None if step is None else step.action
    if action == actions.Wait(Blocker.LEARNER_SLOT) and isinstance(members, Membership) and members.learners:
        return s.observed.now
    if tried is None or tried.outcome is not actions.Outcome.REFUSED or not isinstance(action, actions.AddLearner):
        return None
    return tried.at if s.observed.now - tried.at < JOIN_PAUSE else None
