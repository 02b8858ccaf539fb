"""The launching hook at which a replacement waits: when it is part of a deadlock, and the two ways to end that."""

from enum import Enum, auto

from agent.decide.lifecycle.signs_of_life import archive_in_use
from agent.decide.situation import Situation, do
from agent.model.aws.fleet import Fleet, Instance, InstanceState
from agent.model.decision import actions
from agent.model.decision.advice import Step
from agent.model.decision.reasons import Reason
from agent.model.ids import InstanceId
from agent.model.known import Unknown


class NoDecision(Enum):
    """Why the rule leaves this round to the later rules."""

    NO_DEADLOCK = auto()
    JOIN_FIRST = auto()  # etcd may still add this instance, so the rule `join` tries
    CUT_OFF = auto()  # a member serves elsewhere, so this instance only fails to reach the quorum
    MAKES_WAY = auto()  # this instance has an empty volume where the recovery needs a kept one, and is replaced itself
    BOOTING = auto()  # an agent has started or rebooted an instance, so no operator is needed yet
    DATA_AT_RISK = auto()  # the group could terminate an instance whose data is needed
    FACTS_UNREAD = auto()  # this round lacks a fact that the completion needs
    JUST_TRIED = auto()  # the pause after the last completion has not passed


def group_awaits_launch(fleet: Fleet, launching: InstanceId) -> bool:
    """Return whether the instance's launching hook waits, while its group has an unhealthy instance to terminate.

    Every deadlock begins with this. The loop reads the groups' settings (`observed.aws_settings`) for such a launch.
    """
    here = fleet.find(launching)
    if here is None or here.lifecycle != "Pending:Wait":
        return False
    return any(instance.group == here.group and awaits_replacement(instance) for instance in fleet.up)


def awaits_replacement(instance: Instance) -> bool:
    """Return whether the instance is unhealthy, and its group terminates it only after a replacement has launched.

    That excludes an instance that does not run, which the group terminates at once, and one in standby, which it keeps.
    """
    return instance.healthy is False and instance.lifecycle == "InService" and instance.state is InstanceState.RUNNING


def has_fresh_facts(s: Situation) -> bool:
    """Return whether this round has read the record, the fleet, its groups and their settings, and has found no hold.

    A wait or an alert may use remembered facts, but the completion of the hook may not. A hold that this round has not
    read is an Unknown, and so fails the test too.
    """
    unknown = any(isinstance(fact, Unknown) for fact in (s.observed.head, s.observed.fleet, s.observed.aws_settings))
    return not unknown and s.memory.ec2.groups_read_at == s.observed.now and s.observed.hold is None


def complete_for_group(s: Situation, hung: tuple[InstanceId, ...], because: str) -> actions.Decision | NoDecision:
    """Complete the hook, unless the agent has just tried that. `hung` has the instances to give up."""
    # The safety check reads no policy, so the action carries the settings. The one interval that is set tells the check
    # which kind of backup must be overdue.
    if archive_in_use(s) is None:
        action = actions.LetGroupReplace(hung, s.policy.hung_grace, snapshot_interval=s.policy.snapshot_interval)
    else:
        action = actions.LetGroupReplace(hung, s.policy.hung_grace, archive_interval=s.policy.archive_interval)
    return do(action, because) if s.may_try(actions.LetGroupReplace) else NoDecision.JUST_TRIED


def alert_with_steps(deadlock: str, why: str, *steps: Step) -> actions.Decision:
    return do(
        actions.AlertOperator.advising(Reason.HUNG_INSTANCES, *steps),
        f"{deadlock}; the agents do not break it, because {why}",
    )
