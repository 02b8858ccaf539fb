"""States that agents cannot send the metric of the CloudWatch alarm, and what to do about it.

`daemon/alarm_sender.py` puts the `fault_of` its last failed call into the agent's view. `of_alarm_metric` turns the
faults in all views into problems. These raise no alert. If no agent can send, the missing data raises the alarm
`urgent`.
"""

from collections.abc import Iterator

from agent.model.decision.advice import repair
from agent.model.known import Unknown, UnknownReason
from agent.model.units import all_of, counted
from agent.summary.alarm import is_asked_for
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.values import Problem
from agent.summary.views import AlarmFault

NO_ROUTE = AlarmFault(
    "CloudWatch does not answer",
    "give the subnets a NAT gateway, or the VPC endpoint `monitoring` with port 443 open to the instances",
)
NOT_ALLOWED = AlarmFault(
    "cloudwatch:PutMetricData is denied",
    "give the instance role the statement RaiseAlarm of `etcd-asg-agent iam-policy`. If it has that, look for a Deny",
)
DENIED_ELSEWHERE = AlarmFault(
    "a policy blocks cloudwatch:PutMetricData",
    "run `etcd-asg-agent doctor` on an affected instance, and change the policy that its check `alarm` names",
)
OTHER_ERROR = AlarmFault(
    "the call to CloudWatch fails",
    "run `etcd-asg-agent doctor` on an affected instance: its check `alarm` has the error and its fix",
)


def fault_of(failure: Unknown) -> AlarmFault:
    """Return the cause and the fix of a failed call. AWS's own words differ by instance, and stay in the log."""
    if failure.why in (UnknownReason.TIMEOUT, UnknownReason.UNREACHABLE):
        return NO_ROUTE
    if failure.why is not UnknownReason.DENIED:
        return OTHER_ERROR
    return NOT_ALLOWED if failure.denial is None or failure.denial.role_can_help else DENIED_ELSEWHERE


def of_alarm_metric(evidence: Evidence) -> Iterator[Problem]:
    """Yield one warning for all agents that have the same fault."""
    # Without the tag, the agents try no more, so their last fault would stay for ever.
    if not is_asked_for(evidence.facts):
        return

    by_fault: dict[AlarmFault, list[str]] = {}
    for view in evidence.views:
        if view.alarm_fault is not None:
            by_fault.setdefault(view.alarm_fault, []).append(view.instance)

    for fault, names in by_fault.items():
        who = all_of(names) if len(names) <= 2 else counted(len(names), "agent")
        problem = Kind.ALARM_UNSENT.problem(f"{who} cannot raise the CloudWatch alarm", fault.why, degrades=False)
        yield problem.advising(repair(f"{fault.fix}. The agents try again each minute", *names))
