"""States the changes in AWS that endanger the quorum, or would keep a replacement or a recovery from working.

`agent.model.aws.healing` makes the *findings* from the `Prerequisites`, which are what the agent has read of the
groups, their launch templates, the bucket and the CA. A finding's `check` is its subject: a `Hazard`, or a `Need` such
as `Need.PROCESSES`, for a suspended process. A finding `bars_successors` if it is certain that no new instance would
become a member.

By itself, no finding degrades the cluster (`of_hazards`, `of_healing`). But if the cluster needs a new instance while
a finding bars successors, waiting is in vain. The finding's fix is then advised first (`with_repairs_first`).
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from agent.model.aws.finding import AccountFinding
from agent.model.aws.hazards import TERMINATE, Hazard
from agent.model.aws.healing import Need, findings
from agent.model.aws.prerequisites import Prerequisites
from agent.model.decision.advice import Do, Step, repair, run
from agent.model.decision.reasons import Reason
from agent.summary import steps
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.values import Problem, Summary
from agent.summary.views import Machine


def of_hazards(evidence: Evidence, strays: Iterable[Machine]) -> Iterator[Problem]:
    """Yield a warning for each severe hazard, with its fix, unless another problem states the same fault."""
    has_strays_in_a_group = any(machine.lifecycle and not machine.group for machine in strays)
    is_stated = {
        Hazard.AGENTLESS: has_strays_in_a_group,
        Hazard.CAPACITY_UNIT: any(view.activity.entry == Reason.UNCOUNTED_CAPACITY for view in evidence.views),
    }
    for finding in findings(evidence.prerequisites):
        if isinstance(finding.check, Hazard) and not is_stated.get(finding.check):
            yield problem_of(finding).advising(_fix(finding))


def of_healing(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield a warning for each other finding, with its fix."""
    for finding in findings_beside(summary, evidence.prerequisites):
        if isinstance(finding.check, Need):
            yield problem_of(finding).advising(_fix(finding))


def problem_of(finding: AccountFinding) -> Problem:
    kind = Kind.TARGET_GROUP_DETACHED if finding.check is Need.TARGET_GROUPS else Kind.CANNOT_HEAL
    if isinstance(finding.check, Hazard):
        kind = Kind.QUORUM_ENDANGERED
    return kind.problem(finding.fact, finding.consequence, joined_by=", so ", degrades=False, specifics=finding.check)


def _fix(finding: AccountFinding, *, with_reason: bool = False) -> Step:
    what = f"{problem_of(finding).what}: {finding.remedy}" if with_reason else finding.remedy
    # A hazard is also shown in an outage, and its fix names the next instance as soon as the first one is ending.
    only_if = "all wanted voters answer, and no instance is ending" if TERMINATE in finding.command else ""
    step = repair(what, only_if=only_if, by_hand=finding.command)
    return replace(step, forbids_termination=finding.forbids_termination)


def findings_beside(summary: Summary, prerequisites: Prerequisites) -> tuple[AccountFinding, ...]:
    """Return the findings to show beside this summary, in `status` and `doctor`."""
    # A group that resumes its processes may terminate a failed member's instance, with its disk. So a fix advises to
    # resume only while the members are well.
    all_findings = findings(prerequisites, members_are_well=_members_are_well(summary))

    # During a hold or a handover, an operator may have suspended the group's processes on purpose.
    is_in_operators_hands = bool(steps.cluster_holds(summary)) or summary.handover is not None
    return tuple(
        finding for finding in all_findings if finding.check is not Need.PROCESSES or not is_in_operators_hands
    )


def may_get_no_successor(evidence: Evidence) -> bool:
    """Return whether a terminated instance may get no replacement that becomes a member.

    Advice to terminate an instance then promises no replacement. So a suspended process counts also during a hold.
    """
    return any(
        finding.bars_successors or finding.check is Need.PROCESSES for finding in findings(evidence.prerequisites)
    )


def _members_are_well(summary: Summary) -> bool:
    """Return whether a quorum answers, and every member works whose instance still exists."""
    has_quorum = summary.voters is not None and summary.no_quorum_since is None
    return has_quorum and all(row.works or row.is_gone for row in summary.members if row.member is not None)


def awaiting_a_launch(problem: Problem, evidence: Evidence) -> Problem:
    """Return the problem with the advice for a missing instance: wait for a launch, or find why none comes.

    The problem keeps its label, but points to the runbook's entry on failed launches.
    """
    launches = steps.wait(steps.GROUP, "launch an instance, which then joins", evidence.policy)
    history = repair("find in the Auto Scaling group's activity history why it launches no instance")

    # Only a group's activities show why a launch has failed. Any of the fleet's groups may be the one, so each gets a
    # command.
    activities = ("aws", "autoscaling", "describe-scaling-activities", "--max-items", "3", "--auto-scaling-group-name")
    effect = f"it says why; {steps.AS_OPERATOR}"
    looks = (
        run((*activities, group), effect=effect, only_if="none comes in 2 min", as_operator=True)
        for group in sorted({machine.group for machine in evidence.machines if machine.group})
    )
    return Kind.CANNOT_HEAL.explaining(problem).advising(launches, steps.if_late(history), *looks)


def with_repairs_first(problem: Problem, summary: Summary, evidence: Evidence) -> Problem:
    """Return the problem with the fixes of AWS before its wait, if the cluster needs a new instance and can get none.

    Any other problem is returned as it is.
    """
    # The cluster needs an instance if this problem waits for the group, or if an instance is ending or has ended.
    waits_for = {step.who for step in problem.advice if step.do is Do.WAIT}
    needs_an_instance = steps.GROUP in waits_for or any(row.is_gone or row.terminating for row in summary.members)
    if not waits_for or not needs_an_instance:
        return problem
    repairs = [
        _fix(finding, with_reason=True) for finding in findings(evidence.prerequisites) if finding.bars_successors
    ]
    if not repairs:
        return problem

    # A lack of voters that waits only for the group waits for a launch. That cannot succeed, so its advice is dropped.
    # Any other wait may still achieve something: the group can still terminate an instance, for example.
    awaits_only_a_launch = waits_for == {steps.GROUP} and Kind.LACKS_VOTERS.matches(problem)
    remaining_advice = () if awaits_only_a_launch else problem.advice
    return Kind.CANNOT_HEAL.explaining(problem).advising(*repairs, *remaining_advice)
