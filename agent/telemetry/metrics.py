"""Defines every metric of the agent, and the methods that update them.

- Names follow Prometheus conventions: `etcd_asg_agent_`, base units, `_total` for counters, `_info` for label facts.
- Labels come from bounded enums, never from error texts, addresses or IDs. The one series of `identity_info` has IDs.
- Unknown is not zero. Passing None sets a gauge to NaN, which crosses no alert threshold.
- Each `Metrics` has its own registry, so two agents in one process (tests, the lab) do not mix.
"""

import math
import platform
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import get_args

from prometheus_client import (
    CollectorRegistry,
    Counter,
    Gauge,
    Histogram,
    ProcessCollector,
    disable_created_metrics,
)
from prometheus_client.exposition import CONTENT_TYPE_LATEST, generate_latest

from agent.model.containment import OnException, Where, attempt, reraise
from agent.model.hazards import Hazard
from agent.model.names import external_name
from agent.model.reasons import Reason
from agent.model.snapshot import RestoreTestResult
from agent.model.spot import SpotAction
from agent.model.versions import ADVICE
from agent.model.work import Task
from agent.telemetry.describe import TASK_OUTCOMES

MEMBER_STATES = ("voter", "learner", "unstarted", "unreachable")
SNAPSHOT_STATES = ("sound", "bad", "unfinished")
TASKS = tuple(sorted(external_name(each) for each in get_args(Task)))
SPOT_ACTIONS = tuple(each.value for each in SpotAction)
RESTORE_TEST_RESULTS = tuple(each.value for each in RestoreTestResult)
REASONS = tuple(each.value for each in Reason)
CAUSES = ("first", "quorum-lost", "operator")
CERTIFICATE_GAUGES = {
    "certificate_expiry_timestamp_seconds": 'Unix time when this instance\'s certificates expire (tls.mode = "ca").',
    "authority_expiry_timestamp_seconds": "Unix time when the first trusted certificate authority expires.",
    "etcd_reload_due": "1 while the local etcd must restart to trust the authorities in Parameter Store, else 0.",
}
DISK = {
    "quarantine_bytes": "Disk space that quarantine/ takes. Only an operator frees it.",
    "disk_size_bytes": "Size of the filesystem of etcd.data_root.",
    "disk_free_bytes": "Space that is available to etcd on the filesystem of etcd.data_root.",
}
OTHER = "other"
"""The label for an undeclared value. Such a value is a bug in the caller, but must not create unbounded series."""

_CALL_SECONDS = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
_LOOP_SECONDS = (0.01, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 120.0)


@dataclass(frozen=True, slots=True)
class NewestSnapshot:
    """The newest sound snapshot of the newest generation. All fields are 0 if there is none."""

    stored_at: float = 0.0  # Unix time
    revision: int = 0
    stored_bytes: int = 0


class Metrics:
    """The agent's metrics. Each method is cheap, stores only numbers and may be called from any thread."""

    def __init__(  # noqa: PLR0915  # one statement per metric
        self, *, version: str, rules: Collection[str], blockers: Collection[str], on_exception: OnException = reraise
    ) -> None:
        """Create all metrics, with a series for each name in `rules` and `blockers`."""
        # `_created` series double the size of a scrape, and no alert uses them.
        disable_created_metrics()  # type: ignore[no-untyped-call]
        self.registry = registry = CollectorRegistry()
        self._rules, self._blockers = tuple(rules), tuple(blockers)
        self._on_exception = on_exception
        ProcessCollector(registry=registry)

        def gauge(name: str, text: str, *labels: str) -> Gauge:
            return Gauge(f"etcd_asg_agent_{name}", text, labels, registry=registry)

        def counter(name: str, text: str, *labels: str) -> Counter:
            return Counter(f"etcd_asg_agent_{name}", text, labels, registry=registry)

        def histogram(name: str, text: str, buckets: tuple[float, ...], *labels: str) -> Histogram:
            return Histogram(f"etcd_asg_agent_{name}", text, labels, registry=registry, buckets=buckets)

        build = gauge("build_info", "1, with the versions of the agent and of Python as labels.", "version", "python")
        build.labels(version, platform.python_version()).set(1)
        self._identity = gauge(
            "identity_info",
            "1, with the identity of this instance and its member as labels.",
            *("cluster", "instance", "zone", "member_id", "cluster_id"),
        )

        self._generation = gauge("generation", "The generation this instance's data belongs to; 0 for none.")
        self._member = gauge("member", "1 if the local etcd answers as a member of the cluster, else NaN.")
        self._learner = gauge("learner", "1 if this instance's member is a learner, else 0.")
        self._leader = gauge("leader", "1 if this instance's member is the raft leader, else 0.")
        self._has_leader = gauge(
            "has_leader",
            "1 if this instance's member sees a raft leader, else 0; NaN on a learner, whose view may be stale.",
        )
        self._margin = gauge(
            "quorum_margin", "Voters that answer minus the quorum: how many more may fail. Below 0 there is no quorum."
        )
        self._members = gauge("members", "Members of the cluster by state, as this agent sees them.", "state")

        self._disk = [gauge(name, text) for name, text in DISK.items()]
        self.disk(quarantine_bytes=None, size_bytes=None, free_bytes=None)

        self._spot = gauge(
            "spot_interruption", "1 for the interruption that EC2 announced for this spot instance, else 0.", "action"
        )
        self._advice = gauge(
            "etcd_version_advice", "1 for the reason to replace the installed etcd version, else 0.", "why"
        )
        self._hazard = gauge(
            "hazard", "1 for an AWS setting that endangers the quorum, else 0; checked hourly.", "hazard"
        )
        self._rebalance = gauge("rebalance_recommended", "1 while EC2 recommends replacing this spot instance, else 0.")

        self._decisions = counter("decisions_total", "Rounds by the rule that decided them.", "rule")
        self._decision = gauge("decision", "1 for the rule that decided the last round, 0 for the others.", "rule")
        self._blocked = gauge("blocked", "1 for what the agent waits for, 0 for everything else.", "reason")
        self._needs_human = gauge("needs_human", "1 while the agent cannot proceed without an operator, else 0.")
        self._reason = gauge(
            "needs_human_reason", "1 for the reason why an operator is needed, else 0; see docs/operate.md.", "reason"
        )
        self._hold = gauge("hold", "1 while an operator holds the cluster or this instance, else 0.")
        self._certificates = {name: gauge(name, text) for name, text in CERTIFICATE_GAUGES.items()}
        self._rejections = counter("vetoes_total", "Decisions that a safety check rejected.")
        self._exceptions = counter("exceptions_total", "Unexpected exceptions, by where they were caught.", "where")
        self._actions = counter("actions_total", "Actions that the agent executed, by outcome.", "action", "outcome")
        self._unknown = counter("unknown_reads_total", "Failed reads, by service and reason.", "door", "ignorance")

        self._aws = counter("aws_requests_total", "HTTP requests to AWS, by result.", "service", "operation", "result")
        self._aws_seconds = histogram(
            "aws_request_seconds", "Duration of calls to AWS.", _CALL_SECONDS, "service", "operation"
        )
        self._etcd = counter("etcd_requests_total", "Requests to etcd, by result.", "method", "result")
        self._etcd_seconds = histogram("etcd_request_seconds", "Duration of calls to etcd.", _CALL_SECONDS, "method")

        self._newest_at = gauge(
            "snapshot_newest_timestamp_seconds",
            "Unix time when the newest sound snapshot of the newest generation was stored; 0 if there is none.",
        )
        self._newest_revision = gauge("snapshot_newest_revision", "Revision of the newest sound snapshot.")
        self._newest_bytes = gauge("snapshot_newest_stored_bytes", "Size of the newest sound snapshot in the bucket.")
        self._behind_since = gauge(
            "snapshot_behind_since_timestamp_seconds",
            "Unix time since when this voter has had writes that the newest known snapshot lacks; 0 if it has none.",
        )
        self._snapshots = gauge("snapshots", "Snapshots in the bucket at the last listing, by state.", "state")
        self._task = gauge("task", "1 for the running background task, 0 for the others.", "task")
        self._task_bytes = gauge("task_done_bytes", "Database bytes that the running task has processed; 0 if idle.")
        self._tasks = counter("tasks_total", "Tasks that have ended, by outcome.", "task", "outcome")
        self._restore_test_at = gauge("drill_last_timestamp_seconds", "Unix time of the last restore test; 0 if none.")
        self._restore_test_seconds = gauge("drill_last_duration_seconds", "Duration of the last restore test.")
        self._restore_test_result = gauge(
            "drill_last_result", "1 for the result of the last restore test, else 0.", "result"
        )
        self._lost = gauge(
            "recovery_proven_lost", "1 if it is proven that the generation can never have a leader again, else 0."
        )
        self._recovery_blockers = gauge(
            "recovery_blockers", "Blockers that keep a generation without quorum from being proven lost; see /status."
        )
        self._reports = gauge("reports_fresh", "Agents that recently reported that they have no working cluster.")
        self._cause = gauge("generation_cause", "1 for the cause of the newest generation, 0 for the others.", "cause")

        self._loop_seconds = histogram(
            "loop_seconds", "Duration of one round: observe, decide and act, without the sleep after it.", _LOOP_SECONDS
        )
        self._last_loop = gauge(
            "last_successful_loop_timestamp_seconds", "When the last round ended without an error, in Unix time."
        )
        self._create_series()

    def _create_series(self) -> None:
        """Create each series before its first event, because alerts and rates need it to exist."""
        self.set_cluster()
        self.set_hold(None)
        self.set_certificates(until=None, authority_until=None, reload_due=None)
        self.set_snapshots(newest=None, states=None)
        self.set_behind_since(None)
        self.set_task(None)
        self.set_restore_test(at=None, seconds=None, result=None)
        self.set_recovery(proven_lost=None, blockers=None, reports=None)
        self.set_cause(None)
        self.set_spot(None)
        self.set_version_advice("")
        self.set_rebalance(None)
        self.set_hazards({})
        for where in Where:
            self._exceptions.labels(where)
        for task in TASKS:
            for outcome in TASK_OUTCOMES:
                self._tasks.labels(task, outcome)
        for rule in self._rules:
            self._decisions.labels(rule)
            self._decision.labels(rule)
        for reason in self._blockers:
            self._blocked.labels(reason)
        for reason in REASONS:
            self._reason.labels(reason)

    def set_identity(
        self, *, cluster: str, instance: str, zone: str = "", member_id: str = "", cluster_id: str = ""
    ) -> None:
        """Replace the single series of `identity_info`."""
        self._identity.clear()
        self._identity.labels(cluster, instance, zone, member_id, cluster_id).set(1)

    def set_cluster(
        self,
        *,
        generation: int | None = None,
        member: bool | None = None,
        learner: bool | None = None,
        leader: bool | None = None,
        has_leader: bool | None = None,
        quorum_margin: int | None = None,
        members: Mapping[str, int] | None = None,
    ) -> None:
        """Set the cluster gauges. `members` has counts by MEMBER_STATES, where a missing state is 0."""
        self._generation.set(_or_nan(generation))
        self._member.set(_or_nan(member))
        self._learner.set(_or_nan(learner))
        self._leader.set(_or_nan(leader))
        self._has_leader.set(_or_nan(has_leader))
        self._margin.set(_or_nan(quorum_margin))
        for state in MEMBER_STATES:
            self._members.labels(state).set(_or_nan(None if members is None else members.get(state, 0)))

    def set_spot(self, spot: str | None) -> None:
        """Set the spot interruption that IMDS announces. An empty string means that there is none."""
        for action in SPOT_ACTIONS:
            self._spot.labels(action).set(_or_nan(None if spot is None else action == spot))

    def set_version_advice(self, why: str) -> None:
        """Set the advice on etcd's version: one of ADVICE, or an empty string for none."""
        for each in ADVICE:
            self._advice.labels(each).set(each == why)

    def set_rebalance(self, recommended: bool | None) -> None:
        self._rebalance.set(_or_nan(recommended))

    def set_hazards(self, verdicts: Mapping[Hazard, bool | None]) -> None:
        """Set which harmful AWS settings exist. A missing hazard is unknown."""
        for hazard in Hazard:
            self._hazard.labels(hazard.value).set(_or_nan(verdicts.get(hazard)))

    def unknown_read(self, service: str, reason: str) -> None:
        """Count a failed read. Both labels must come from bounded sets."""
        self._unknown.labels(service, reason).inc()

    def record_decision(
        self, rule: str, *, blocked: str | None = None, needs_human: str | None = None, count_only: bool = False
    ) -> None:
        """Record the rule that applied in this round, what it waits for, and why it alerts the operator.

        With `count_only`, the gauges keep their values, so that a pending alert does not start over.
        """
        rule = _bounded(rule, self._rules)
        self._decisions.labels(rule).inc()
        if count_only:
            return
        for each in (*self._rules, OTHER):
            self._decision.labels(each).set(each == rule)
        reason = None if blocked is None else _bounded(blocked, self._blockers)
        for each in (*self._blockers, OTHER):
            self._blocked.labels(each).set(each == reason)
        self._needs_human.set(needs_human is not None)
        alert_reason = None if needs_human is None else _bounded(needs_human, REASONS)
        for each in (*REASONS, OTHER):
            self._reason.labels(each).set(each == alert_reason)

    def set_snapshots(self, *, newest: NewestSnapshot | None, states: Mapping[str, int] | None) -> None:
        """Set the gauges of the last snapshot listing. `states` has counts by SNAPSHOT_STATES."""
        self._newest_at.set(_or_nan(None if newest is None else newest.stored_at))
        self._newest_revision.set(_or_nan(None if newest is None else newest.revision))
        self._newest_bytes.set(_or_nan(None if newest is None else newest.stored_bytes))
        for state in SNAPSHOT_STATES:
            self._snapshots.labels(state).set(_or_nan(None if states is None else states.get(state, 0)))

    def set_behind_since(self, since: float | None) -> None:
        """Set the Unix time since when etcd has had writes that no snapshot contains, or 0 if it has none.

        Under continuous writes no snapshot ever contains everything, so this is not the age of the newest snapshot.
        """
        self._behind_since.set(_or_nan(since))

    def set_task(self, task: str | None, done_bytes: int = 0) -> None:
        """Set the running task. None means that no task is running."""
        for each in TASKS:
            self._task.labels(each).set(each == task)
        self._task_bytes.set(done_bytes)

    def task_ended(self, task: str, outcome: str) -> None:
        """Count an ended task. `outcome` is one of TASK_OUTCOMES."""
        self._tasks.labels(_bounded(task, TASKS), _bounded(outcome, TASK_OUTCOMES)).inc()

    def set_restore_test(self, *, at: float | None, seconds: float | None, result: str | None) -> None:
        """Set the last restore test of any agent. `at` is 0 if there has been none."""
        self._restore_test_at.set(_or_nan(at))
        self._restore_test_seconds.set(_or_nan(seconds))
        for each in RESTORE_TEST_RESULTS:
            self._restore_test_result.labels(each).set(_or_nan(None if result is None else each == result))

    def set_recovery(self, *, proven_lost: bool | None, blockers: int | None, reports: int | None) -> None:
        self._lost.set(_or_nan(proven_lost))
        self._recovery_blockers.set(_or_nan(blockers))
        self._reports.set(_or_nan(reports))

    def set_cause(self, cause: str | None) -> None:
        for each in (*CAUSES, OTHER):
            found = None if cause is None else _bounded(cause, CAUSES)
            self._cause.labels(each).set(_or_nan(None if found is None else each == found))

    def disk(self, *, quarantine_bytes: int | None, size_bytes: int | None, free_bytes: int | None) -> None:
        """Set the disk usage of etcd.data_root."""
        for gauge, value in zip(self._disk, (quarantine_bytes, size_bytes, free_bytes), strict=True):
            gauge.set(_or_nan(value))

    def set_hold(self, held: bool | None) -> None:
        self._hold.set(_or_nan(held))

    def set_certificates(self, *, until: float | None, authority_until: float | None, reload_due: bool | None) -> None:
        """Set the expiry dates in Unix time. They are also None if the agent does not issue the certificates."""
        for name, value in zip(CERTIFICATE_GAUGES, (until, authority_until, reload_due), strict=True):
            self._certificates[name].set(_or_nan(value))

    def count_rejection(self) -> None:
        self._rejections.inc()

    def raised(self, where: Where) -> None:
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
        """Return a scrape's body and content type. If the loop is stuck, the stale cluster gauges become unknown."""
        if not alive:
            self.set_cluster()
        return generate_latest(self.registry), CONTENT_TYPE_LATEST


def _or_nan(value: float | None) -> float:
    return math.nan if value is None else float(value)


def _bounded(label: str, names: Collection[str]) -> str:
    return label if label in names else OTHER
