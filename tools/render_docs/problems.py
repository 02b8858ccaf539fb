"""The page of the problems that `status` shows, from their table."""

from collections.abc import Iterable, Iterator

from agent.summary.problem_kinds import ALERTS_WITHOUT_PROBLEM, Alarm, Kind
from tools.render_docs.markup import inline, table

INTRODUCTION = """\
[`status`](../tasks/status.md) shows these problems. The label is that of the metric `etcd_asg_agent_problem`. In JSON
it is a problem's `kind`, or else its `entry`. It links to the runbook, unless the entry depends on the cause.
[`history`](../tasks/status.md#see-what-changed) names a problem by its meaning.

The [alerts](alert-rules.md) in a row report the same condition, often after a delay. `EtcdProblem` reports
a problem that lasts for 15 minutes without an alert, except a hold or a handover. `alarm-unsent` is not in the metric,
and raises no alert. `EtcdImageOld` is only the line `image` of `status`, and has an alarm of its own.

The column *alarm* says whether a problem counts for the CloudWatch alarm
[`needs-operator`](../tasks/monitoring.md#without-prometheus). *With a step* means only while `status` advises a step.
So it does not count while `status` says to wait, or that there is nothing to do. A problem that counts also raises
the alarm `urgent` while it degrades the cluster."""

ALARMS = {Alarm.ALWAYS: "yes", Alarm.WITH_A_STEP: "with a step", Alarm.NEVER: "no"}


def page() -> Iterator[str]:
    yield from ("# Problems", INTRODUCTION)
    rows = (
        (_label(each), inline(each.value.meaning), ALARMS[each.value.alarm], _links(each.value.alerts)) for each in Kind
    )
    yield table(("label", "meaning", "alarm", "alerts"), rows)
    yield from ("## Alerts without a problem", "`status` may list no problem while one of these fires.")
    by_reason: dict[str, list[str]] = {}
    for alert, reason in ALERTS_WITHOUT_PROBLEM.items():
        by_reason.setdefault(reason, []).append(alert)
    yield table(("alerts", "why"), ((_links(alerts), inline(reason)) for reason, alerts in by_reason.items()))


def _label(kind: Kind) -> str:
    if kind.label is None:
        return "none"
    return f"`{kind.label}`" if kind.entry is None else _link(f"`{kind.label}`", kind.entry)


def _links(alerts: Iterable[str]) -> str:
    return ", ".join(_link(each, each) for each in alerts)


def _link(text: str, entry: str) -> str:
    return f"[{text}](../operate.md#{entry.lower()})"
