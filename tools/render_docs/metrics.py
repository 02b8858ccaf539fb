"""The page of metrics. It reads the registry's collectors, because a scrape lacks the labels of an unused metric."""

from collections.abc import Iterator

from prometheus_client.metrics import MetricWrapperBase

from agent.telemetry.gauges import ROUND_GAUGES, SUMMARY_GAUGES
from agent.telemetry.metrics import Metrics
from tools.render_docs.markup import bullets, codes, inline

PREFIX = "etcd_asg_agent_"

INTRODUCTION = """\
Each agent serves these metrics at [`/metrics`](routes.md). [Monitoring](../tasks/monitoring.md) shows how to scrape
them, and the [alerts](alert-rules.md) use them.

A gauge is NaN while its fact is unknown. A counter or a histogram with labels may have no series before its first
event. A histogram has the series `_bucket`, `_sum` and `_count`."""

CLUSTER, ROUND, AGENT = "The cluster's summary", "This member, its certificates and the backups", "The agent"
SECTION_OF = {
    **{PREFIX + row.name: CLUSTER for row in SUMMARY_GAUGES},
    **{PREFIX + row.name: ROUND for row in ROUND_GAUGES},
}
DECLARED_LABELS = {PREFIX + row.name: row.labels for row in (*ROUND_GAUGES, *SUMMARY_GAUGES)}

LISTED_ELSEWHERE = {
    "decision": "the name of a rule, as in the log and in `plan -v`",
    "decisions_total": "the name of a rule, as in the log and in `plan -v`",
    "blocked": "a [wait in the runbook](../operate.md#when-it-waits)",
    "needs_human_reason": "a [reason in the runbook](../operate.md#when-it-calls-a-human)",
}
"""Metrics with one label, whose values another page explains."""

PROCESS = (
    ("process_cpu_seconds_total", "counter", "User and system CPU time."),
    ("process_resident_memory_bytes", "gauge", "Resident memory."),
    ("process_virtual_memory_bytes", "gauge", "Virtual memory."),
    ("process_open_fds", "gauge", "Open file descriptors."),
    ("process_max_fds", "gauge", "The limit of open file descriptors."),
    ("process_start_time_seconds", "gauge", "When the process started, in Unix time."),
)
"""prometheus_client declares these only as it reads /proc."""


def page() -> Iterator[str]:
    yield from ("# Metrics", INTRODUCTION)
    metrics = declared_metrics()
    for section in (CLUSTER, ROUND, AGENT):
        yield f"## {section}"
        yield bullets(_entry(metrics[name]) for name in sorted(metrics) if SECTION_OF.get(name, AGENT) == section)
    yield "## The agent's process"
    yield bullets(f"**`{name}`** ({kind}): {text}" for name, kind, text in PROCESS)


def declared_metrics() -> dict[str, MetricWrapperBase]:
    """Return the agent's metrics by their full names."""
    collectors = Metrics(version="", rules=(), blockers=()).registry._collector_to_names
    return {_name(each): each for each in collectors if isinstance(each, MetricWrapperBase)}


def _name(metric: MetricWrapperBase) -> str:
    return metric._name + ("_total" if metric._type == "counter" else "")


def _entry(metric: MetricWrapperBase) -> str:
    labels = "{" + ",".join(metric._labelnames) + "}" if metric._labelnames else ""
    known = (f"`{label}` is {values}." for label in metric._labelnames if (values := _values(metric, label)))
    return "\n  ".join((f"**`{_name(metric)}{labels}`** ({metric._type}): {inline(metric._documentation)}", *known))


def _values(metric: MetricWrapperBase, label: str) -> str:
    """Return the values that the label can have, or "" if they are not fixed."""
    name = _name(metric)
    if name.endswith("_info"):
        return ""
    at_start = dict.fromkeys(each.labels[label] for family in metric.collect() for each in family.samples)
    values = DECLARED_LABELS.get(name, {}).get(label, at_start)
    return LISTED_ELSEWHERE.get(name.removeprefix(PREFIX)) or " or ".join(codes(values).rsplit(", ", 1))
