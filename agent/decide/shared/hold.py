"""Decides which actions are suspended while the operator has put the cluster on hold.

Suspended: everything that changes the membership, the generation, or what the operator may be inspecting. That covers
forming a cluster, the first start of a member, joins, promotions, removals, address changes, recovery, completing
lifecycle hooks and disarming alarms.

Not suspended:
- Restarting a stopped etcd on its own data. A hold must not turn a crash into an outage.
- Snapshots, restore tests, reports and heartbeats. Without a quorum, a hold itself is a reason for those heartbeats.
- Fencing. A member that a newer generation has replaced must never serve.

The hold of `recover` also stops etcd, and keeps it stopped (see `agent.decide.recovery.write_stop`).

An agent that cannot reach the bucket acts on its last answer, "held" or "not held". An agent that has just started
while S3 or EC2 is down has no such answer, and waits as if held. Its etcd keeps running meanwhile. `may_start_unread`
and `reason_to_pause` each have one exception to that wait.

The loop reads `hold.json` again right before each action that a hold suspends. So once `hold on` has
returned, no agent that reaches the bucket starts such an action.
"""

from collections.abc import Iterator

from agent.model.aws.fleet import FleetDescription
from agent.model.bucket.generation import GenerationRecord
from agent.model.copying import replace
from agent.model.decision import plain_names
from agent.model.decision.actions import AlertOperator, Decision, NoAction, StartEtcd, Wait
from agent.model.decision.advice import Do
from agent.model.decision.names import external_name
from agent.model.decision.reasons import Blocker
from agent.model.hold import Hold, in_force
from agent.model.host.disk import Disk
from agent.model.known import Unknown, UnknownReason, known_or
from agent.model.memory import Memory
from agent.model.observation import Observation

HOLD = "hold"
"""The rule name reported when an action is suspended and nothing else is to be done."""

TAGS_UNREAD = Unknown(UnknownReason.FAILED, "EC2 does not describe this instance, so its tags are unknown")


def current_hold(observed: Observation, memory: Memory) -> Hold | Unknown | None:
    """Return the last known hold from the bucket, a group's tag or this instance's tag.

    Unknown: `hold.json` or this instance's tags could not be read yet. None: no hold is known. None is also returned if
    EC2 has never answered, although a tag may then set a hold. So ask `reason_to_pause` before an action.
    """
    in_bucket = memory.bucket.hold if isinstance(observed.hold, Unknown) else observed.hold
    if isinstance(in_bucket, Hold):
        return in_bucket

    # The bucket says "not held" (None), or has never answered (Unknown). That is the result unless the tags say more.
    fleet = memory.ec2.known_fleet if isinstance(observed.fleet, Unknown) else observed.fleet
    tagged = None if fleet is None else _hold_from_tags(fleet, observed, known_or(observed.head, memory.bucket.head))
    return in_bucket if tagged is None else tagged


def depends_on_hold(decision: Decision, observed: Observation) -> bool:
    """Return whether the loop must read the hold again before it carries out this decision."""
    # An ordinary hold allows a restart, but the hold of `recover` does not. Yet a restart must not wait for a failing
    # S3. So the hold is read before a start only if S3 has answered the read of the newest generation in this round.
    if isinstance(decision.action, StartEtcd) and not isinstance(observed.head, Unknown):
        return True
    return isinstance(observed.disk, Disk) and decision.action.is_held_back(observed.disk)


def reason_to_pause(observed: Observation, memory: Memory) -> Hold | Unknown | None:
    """Return the hold that suspends actions, an Unknown if there may be one, or None if the agent may act."""
    hold = current_hold(observed, memory)
    if hold is not None:
        return hold

    # A tag may set a hold, so wait until EC2 has answered once. A terminating instance does not wait for that: if it
    # is terminated as a voter, the quorum may be lost.
    never_read = isinstance(observed.fleet, Unknown) and memory.ec2.known_fleet is None
    if not never_read or memory.lifecycle.terminating_since is not None:
        return None

    # The result is Unknown. If a read of EC2 has failed, add its reason for the operator.
    failed_reads = memory.failed_reads.ec2
    if failed_reads is None:
        return TAGS_UNREAD
    last_failure = failed_reads.why
    return Unknown(last_failure.why, f"{TAGS_UNREAD.detail}: {last_failure.detail}")


def may_start_unread(observed: Observation, memory: Memory) -> bool:
    """Return whether an initial member may start although its agent has never read the hold tags from EC2.

    A missing initial member is a missing vote, so it should not wait for EC2. That is safe if an agent wrote the
    record, for a first cluster or after a lost quorum: that agent had read the groups' tags. It is not safe if an
    operator's command wrote it, because a command does so even during a hold.
    """
    record = known_or(observed.head, memory.bucket.head)
    by_an_agent = record is not None and record.cause.is_automatic
    return by_an_agent and current_hold(observed, memory) is None


def _hold_from_tags(
    fleet: FleetDescription, observed: Observation, record: GenerationRecord | None
) -> Hold | Unknown | None:
    """Return the first hold that a tag of a group or of this instance sets, or None if no tag sets one.

    Unknown: no group's tag sets one, and this instance's own tags could not be read. `record` only shows whether there
    is a generation, because the tag value `adopt` sets a hold only until there is one.
    """
    own_instance = fleet.find(observed.me.instance)
    holds = [group.hold for group in fleet.groups] + ([] if own_instance is None else [own_instance.hold])
    if holds_in_force := in_force(*holds, has_generation=record is not None):
        return holds_in_force[0]

    # Auto Scaling may list an instance that EC2 does not describe, and only EC2 has an instance's tags.
    is_undescribed = own_instance is None and fleet.mentions(observed.me.instance)
    return TAGS_UNREAD if is_undescribed else None


def _with_warning_of_hold(decision: Decision) -> Decision:
    """Return the decision with a warning before its hint, if it is an alert that advises a termination.

    `plan`, `doctor` and the log show that hint. The steps stay, because `status` puts the hold's end in their place.
    """
    alert = decision.action
    if not isinstance(alert, AlertOperator) or all(step.do is not Do.TERMINATE for step in alert.advice):
        return decision
    hint = f"Terminate no instance while the hold lasts. Without the hold: {alert.hint}"
    return replace(decision, action=replace(alert, hint=hint))


def first_allowed(hold: Hold | Unknown, decisions: Iterator[Decision], disk: Disk, exempt: str | None) -> Decision:
    """Return the first decision that the hold allows.

    If a decision was suspended and the allowed one does nothing, return a wait that names the hold instead.
    `decisions` are those of the rules that apply, in order. `exempt` names a rule whose decision is allowed if it comes
    first. The caller passes the rule that starts an initial member, if `may_start_unread`.
    """
    if isinstance(hold, Hold):
        decisions = map(_with_warning_of_hold, decisions)

    first = next(decisions)
    if not first.action.is_held_back(disk) or first.rule == exempt:
        return first

    # There is always an allowed decision: the last rule always applies, and is never suspended.
    allowed = next(decision for decision in decisions if not decision.action.is_held_back(disk))
    if not isinstance(allowed.action, NoAction | Wait):
        return allowed

    if isinstance(hold, Unknown):
        reason = f"the cluster may be on hold: that could not be read yet ({hold.cause})"
    else:
        reason = str(hold)
    suspended = f"{plain_names.activity(external_name(first.action))}, because {first.because}"
    return Decision(Wait(Blocker.HOLD), f"{reason}; held back: {suspended}", rule=HOLD)
