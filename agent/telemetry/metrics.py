"""The registry of all metrics, and the methods that update them.

The tables in `gauges.py` define the gauges that derive from a round or the summary. All other metrics are defined here:
a `_register_…` method creates each, `_create_series` gives first values, and the methods under "Updates" set them.

- Names follow Prometheus conventions: `etcd_asg_agent_`, base units, `_total` for counters, `_info` for label facts.
- Labels come from bounded enums, never from error texts or addresses. IDs and names are only in the one series of
  `identity_info`, and in the few gauges whose series are removed again, such as `voter_stalled`.
- Unknown is not zero. Passing None sets a gauge to NaN, which crosses no alert threshold.
- Each `Metrics` has its own registry, so two agents in one process (tests, the lab) do not mix.
"""

import math
import platform
from collections.abc import Callable, Collection, Mapping

from prometheus_client import (
    CollectorRegistry,
    Counter,
    Gauge,
    Histogram,
    ProcessCollector,
    disable_created_metrics,
)
from prometheus_client.exposition import generate_latest

from agent.model.aws.hazards import Hazard
from agent.model.containment import OnException, Where, attempt, reraise
from agent.model.decision.reasons import Reason
from agent.summary.values import Summary
from agent.telemetry import gauges
from agent.telemetry.descriptions import TASK_OUTCOMES

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
"""Every scraper knows this version. The library's latest, 1.0.0, adds only names in UTF-8, and some reject it."""

REASONS = tuple(reason.value for reason in Reason)  # why an agent can alert the operator

# Gauges without labels, by name, with their help texts. `disk` sets those of `DISK`. Those of `AT_SCRAPE` are computed
# during each scrape, by the function that `read_at_scrape` was given.
DISK = {
    "quarantine_bytes": "Disk space that quarantine/ takes.",
    "disk_size_bytes": "Size of the filesystem of etcd.data_root.",
    "disk_free_bytes": "Space that is available to etcd on the filesystem of etcd.data_root.",
}
AT_SCRAPE = {
    "clock_timestamp_seconds": "This instance's clock at the scrape, in Unix time.",
    "memory_size_bytes": "Memory of this instance.",
    "memory_available_bytes": "Memory that is free, or that the kernel can evict.",
    "snapshot_interval_seconds": "The setting snapshots.interval.",
    "archive_interval_seconds": "The setting snapshots.archive_interval.",
    "drill_interval_seconds": "The setting snapshots.drill_interval.",
}

# The buckets of the histograms.
_CALL_SECONDS = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
_LOOP_SECONDS = (0.01, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 120.0)


class Metrics:
    """The agent's metrics. Each method is cheap, stores only numbers and may be called from any thread."""

    def __init__(
        self, *, version: str, rules: Collection[str], blockers: Collection[str], on_exception: OnException = reraise
    ) -> None:
        """Create all metrics.

        `rules` are the names of all rules, and `blockers` all that a rule can wait for. Each gets a series. (The gauge
        `recovery_blockers` counts something else: what is missing for a proof of loss.) `on_exception` receives an
        exception that occurs while a request is counted.
        """
        # `_created` series double the size of a scrape, and no alert uses them.
        disable_created_metrics()  # type: ignore[no-untyped-call]
        self.registry = CollectorRegistry()
        self._rules = tuple(rules)
        self._blockers = tuple(blockers)
        self._on_exception = on_exception
        ProcessCollector(registry=self.registry)

        # The labels that `set_identity` and `record_decision` have last set. Both skip their gauges while these stay
        # the same, because setting them costs most of a round's telemetry.
        self._shown_identity: tuple[str, ...] = ()
        self._shown_decision: tuple[str | None, ...] = ()

        self._register_identity(version)
        self._register_state()
        self._register_decisions()
        self._register_requests()
        self._register_tasks_and_recovery()
        self._register_loop()
        self._create_series()

    # ---- Registration
    def _register_identity(self, version: str) -> None:
        build = self._new_gauge(
            "build_info", "1, with the versions of the agent and of Python as labels.", "version", "python"
        )
        build.labels(version, platform.python_version()).set(1)
        self._identity = self._new_gauge(
            "identity_info",
            "1, with the identity of this instance and its member as labels.",
            *("cluster", "instance", "zone", "member_id", "cluster_id"),
        )

    def _register_state(self) -> None:
        rows: tuple[gauges.RoundGauge | gauges.SummaryGauge, ...] = (*gauges.ROUND_GAUGES, *gauges.SUMMARY_GAUGES)
        self._gauges = {row.name: self._new_gauge(row.name, row.help, *row.labels) for row in rows}
        self._with_series = set[str]()  # the summary's gauges that have been set, and so are no longer withheld
        self._open_labels: dict[str, set[str]] = {}  # by gauge, the present values of a label that has no fixed set
        self._disk = {name: self._new_gauge(name, text) for name, text in DISK.items()}
        self._at_scrape = {name: self._new_gauge(name, text) for name, text in AT_SCRAPE.items()}
        self._hazard = self._new_gauge(
            "hazard", "1 for an AWS setting that endangers the quorum, else 0; checked hourly.", "hazard"
        )

    def _register_decisions(self) -> None:
        self._decisions = self._new_counter("decisions_total", "Rounds by the rule that decided them.", "rule")
        self._decision = self._new_gauge(
            "decision", "1 for the rule that decided the last round, 0 for the others.", "rule"
        )
        self._blocked = self._new_gauge("blocked", "1 for what the agent waits for, 0 for everything else.", "reason")
        self._needs_human = self._new_gauge(
            "needs_human", "1 while the agent cannot proceed without an operator, else 0."
        )
        self._reason = self._new_gauge(
            "needs_human_reason", "1 for the reason why an operator is needed, else 0; see docs/operate.md.", "reason"
        )
        self._rejections = self._new_counter("vetoes_total", "Decisions that a safety check rejected.")
        self._exceptions = self._new_counter(
            "exceptions_total", "Unexpected exceptions, by where they were caught.", "where"
        )
        self._actions = self._new_counter(
            "actions_total", "Actions that the agent executed, by outcome.", "action", "outcome"
        )
        self._unknown = self._new_counter(
            "unknown_reads_total", "Failed reads, by service (`door`) and reason (`ignorance`).", "door", "ignorance"
        )

    def _register_requests(self) -> None:
        self._aws = self._new_counter(
            "aws_requests_total", "HTTP requests to AWS, by result.", "service", "operation", "result"
        )
        self._aws_seconds = self._new_histogram(
            "aws_request_seconds", "Duration of calls to AWS.", _CALL_SECONDS, "service", "operation"
        )
        self._etcd = self._new_counter("etcd_requests_total", "Requests to etcd, by result.", "method", "result")
        self._etcd_seconds = self._new_histogram(
            "etcd_request_seconds", "Duration of calls to etcd.", _CALL_SECONDS, "method"
        )

    def _register_tasks_and_recovery(self) -> None:
        self._tasks = self._new_counter("tasks_total", "Tasks that have ended, by outcome.", "task", "outcome")
        self._lost = self._new_gauge(
            "recovery_proven_lost", "1 if it is proven that the generation can never have a leader again, else 0."
        )
        self._recovery_blockers = self._new_gauge(
            "recovery_blockers", "Blockers that keep a generation without quorum from being proven lost; see /status."
        )
        self._reports = self._new_gauge(
            "reports_fresh", "Agents that recently reported that they have no working cluster."
        )

    def _register_loop(self) -> None:
        self._loop_seconds = self._new_histogram(
            "loop_seconds", "Duration of one round: observe, decide and act, without the sleep after it.", _LOOP_SECONDS
        )
        self._last_loop = self._new_gauge(
            "last_successful_loop_timestamp_seconds", "When the last round ended without an error, in Unix time."
        )

    def _new_gauge(self, name: str, text: str, *labels: str) -> Gauge:
        return Gauge(f"etcd_asg_agent_{name}", text, labels, registry=self.registry)

    def _new_counter(self, name: str, text: str, *labels: str) -> Counter:
        return Counter(f"etcd_asg_agent_{name}", text, labels, registry=self.registry)

    def _new_histogram(self, name: str, text: str, buckets: tuple[float, ...], *labels: str) -> Histogram:
        return Histogram(f"etcd_asg_agent_{name}", text, labels, registry=self.registry, buckets=buckets)

    def _create_series(self) -> None:
        """Create each series before its first event, because alerts and rates need it to exist."""
        for row in gauges.ROUND_GAUGES:
            self.set_gauge(row, row.initial)

        self.set_summary(None)
        self.disk(quarantine_bytes=None, size_bytes=None, free_bytes=None)
        self.set_recovery(proven_lost=None, blockers=None, reports=None)
        self.set_hazards({})
        for gauge in self._at_scrape.values():
            gauge.set(math.nan)

        # Calling `labels` creates the series, with the value 0.
        for where in Where:
            self._exceptions.labels(where)

        for task in gauges.TASKS:
            for outcome in TASK_OUTCOMES:
                self._tasks.labels(task, outcome)

        for rule in self._rules:
            self._decisions.labels(rule)
            self._decision.labels(rule)

        for reason in self._blockers:
            self._blocked.labels(reason)

        for reason in REASONS:
            self._reason.labels(reason)

    # ---- Updates
    def set_identity(
        self, *, cluster: str, instance: str, zone: str = "", member_id: str = "", cluster_id: str = ""
    ) -> None:
        """Replace the single series of `identity_info`."""
        labels = (cluster, instance, zone, member_id, cluster_id)
        if labels != self._shown_identity:
            self._identity.clear()
            self._identity.labels(*labels).set(1)
            self._shown_identity = labels

    def set_gauge(self, row: gauges.RoundGauge | gauges.SummaryGauge, value: gauges.Value) -> None:
        """Set the series of a row of `gauges.py` to `value`: a number, a number by label, None (NaN) or KEEP."""
        gauge = self._gauges[row.name]
        if value is gauges.KEEP:
            return
        if not row.labels:
            assert not isinstance(value, Mapping)
            gauge.set(_or_nan(value))
            return

        assert value is None or isinstance(value, Mapping)
        (fixed_values,) = row.labels.values()  # a row has at most one label
        present = value or {}

        # A label without fixed values has only the series that are present. Remove the others one by one: after a
        # `clear`, a scrape could miss a series that stays, and its alert would start over.
        if not fixed_values:
            shown = self._open_labels.get(row.name, set())
            self._open_labels[row.name] = set(present)
            for label in shown.difference(present):
                gauge.remove(label)

        for label in fixed_values or present:
            gauge.labels(label).set(math.nan if value is None else value.get(label, 0))

    def set_summary(self, summary: Summary | None) -> None:
        """Set the gauges of the summary. None makes them unknown.

        An optional gauge gets no series until its first known value. From then on it is set like any other.
        """
        for row in gauges.SUMMARY_GAUGES:
            value = None if summary is None else row.value(summary)
            is_withheld = row.optional and value is None and row.name not in self._with_series
            if not is_withheld:
                self._with_series.add(row.name)
                self.set_gauge(row, value)

    def reset_cluster_gauges(self) -> None:
        """Make the gauges of `CLUSTER_GAUGES` unknown, after a failed round or while the loop is stuck."""
        for row in gauges.CLUSTER_GAUGES:
            self.set_gauge(row, None)

    def set_hazards(self, verdicts: Mapping[Hazard, bool | None]) -> None:
        """Set which harmful AWS settings exist. A hazard that `verdicts` leaves out, or maps to None, is unknown."""
        for hazard in Hazard:
            self._hazard.labels(hazard.value).set(_or_nan(verdicts.get(hazard)))

    def unknown_read(self, service: str, reason: str) -> None:
        """Count a failed read. Both labels must come from bounded sets."""
        self._unknown.labels(service, reason).inc()

    def record_decision(
        self, rule: str, *, blocked: str | None = None, needs_human: str | None = None, count_only: bool = False
    ) -> None:
        """Record the rule that applied in this round, what it waits for, and why it alerts the operator.

        `blocked` is one of `blockers`, and `needs_human` one of `REASONS`. None means no wait, or no alert.

        `count_only` is for a round that only interrupts a wait or an alert, such as one that renews a report. The round
        is counted, but the gauges keep their values. Otherwise a Prometheus alert that is pending would start over.
        """
        rule = _bounded(rule, self._rules)
        self._decisions.labels(rule).inc()
        if count_only or (rule, blocked, needs_human) == self._shown_decision:
            return

        for label in (*self._rules, gauges.OTHER):
            self._decision.labels(label).set(label == rule)

        reason = None if blocked is None else _bounded(blocked, self._blockers)
        for label in (*self._blockers, gauges.OTHER):
            self._blocked.labels(label).set(label == reason)

        self._needs_human.set(needs_human is not None)
        alert_reason = None if needs_human is None else _bounded(needs_human, REASONS)
        for label in (*REASONS, gauges.OTHER):
            self._reason.labels(label).set(label == alert_reason)

        self._shown_decision = (rule, blocked, needs_human)

    def task_ended(self, task: str, outcome: str) -> None:
        """Count an ended task. `outcome` is one of TASK_OUTCOMES."""
        self._tasks.labels(_bounded(task, gauges.TASKS), _bounded(outcome, TASK_OUTCOMES)).inc()

    def set_recovery(self, *, proven_lost: bool | None, blockers: int | None, reports: int | None) -> None:
        """Set whether the loss is proven, the number of the proof's blockers, and the number of fresh reports."""
        self._lost.set(_or_nan(proven_lost))
        self._recovery_blockers.set(_or_nan(blockers))
        self._reports.set(_or_nan(reports))

    def disk(self, *, quarantine_bytes: int | None, size_bytes: int | None, free_bytes: int | None) -> None:
        """Set the disk usage of etcd.data_root."""
        self._disk["quarantine_bytes"].set(_or_nan(quarantine_bytes))
        self._disk["disk_size_bytes"].set(_or_nan(size_bytes))
        self._disk["disk_free_bytes"].set(_or_nan(free_bytes))

    def read_at_scrape(self, name: str, read: Callable[[], float | None]) -> None:
        """Give a gauge of `AT_SCRAPE` its source, which must neither block nor raise."""
        self._at_scrape[name].set_function(lambda: _or_nan(read()))

    def count_rejection(self) -> None:
        """Count a decision that a safety check has rejected."""
        self._rejections.inc()

    def raised(self, where: Where) -> None:
        """Count an unexpected exception."""
        self._exceptions.labels(where).inc()

    def count_action(self, action: str, outcome: str) -> None:
        """Count an executed action. Both labels must come from the model's bounded names."""
        self._actions.labels(action, outcome).inc()

    def aws_call(self, service: str, operation: str, result: str, seconds: float) -> None:
        """Record one HTTP request to AWS. `result` is `ok` or the kind of failure, never an error text."""
        self._call(self._aws, self._aws_seconds, (service, operation), result, seconds)

    def etcd_call(self, method: str, result: str, seconds: float) -> None:
        """Record one request to etcd. `result` is `ok` or the kind of failure, never an error text."""
        self._call(self._etcd, self._etcd_seconds, (method,), result, seconds)

    def _call(self, calls: Counter, times: Histogram, labels: tuple[str, ...], result: str, seconds: float) -> None:
        """Count and time a request. This runs inside the clients, so a bug here must not lose the response."""
        attempt(Where.TELEMETRY, lambda: calls.labels(*labels, result).inc(), self._on_exception)
        attempt(Where.TELEMETRY, lambda: times.labels(*labels).observe(seconds), self._on_exception)

    def record_round(self, seconds: float, ended_at: float) -> None:
        """Record a round that ended without an error. `ended_at` is in Unix time."""
        self._loop_seconds.observe(seconds)
        self._last_loop.set(ended_at)

    def exposition(self, alive: bool = True) -> tuple[bytes, str]:
        """Return a scrape's body and content type.

        `alive` is False while the loop is stuck. No round then updates the cluster's gauges, so they are made unknown.
        """
        if not alive:
            self.reset_cluster_gauges()
        return generate_latest(self.registry), CONTENT_TYPE


def _or_nan(value: float | None) -> float:
    return math.nan if value is None else float(value)


def _bounded(label: str, names: Collection[str]) -> str:
    """Return the label if it is declared, and else `OTHER`."""
    return label if label in names else gauges.OTHER
