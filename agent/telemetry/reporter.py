"""Publishes each round to the log, the metrics and the status pages. Never influences a decision.

The loop's thread calls `report_round` after each round. Most conditions last for many rounds, so the reporter keeps
what it has logged, and logs only changes.

Other threads hand in what no round reads:

- `report_summary`: the summary of the whole cluster.
- `report_account`: what in the AWS account endangers the quorum, or would hinder a new instance.

Other threads also ask about the last round: the HTTP server calls `status`, the readiness watch `why_to_avoid` and
`ready`, and the checks of AWS `groups`.
"""

import logging
import shlex
from collections.abc import Callable, Mapping
from dataclasses import replace
from datetime import datetime
from functools import partial
from typing import Any

from agent.decide.clients.readiness import why_not_ready, why_to_avoid
from agent.decide.recovery.loss import Lost, NotProven
from agent.decide.shared.hold import current_hold
from agent.model.aws.finding import AccountFinding
from agent.model.aws.fleet import Group
from agent.model.aws.hazards import Hazard, by_reason, found, unread_settings, verdicts
from agent.model.aws.healing import findings
from agent.model.aws.prerequisites import Prerequisites
from agent.model.bucket.generation import GenerationRecord, fresh_reports
from agent.model.containment import OnException, Where, attempt, describe_exception, reraise
from agent.model.decision.actions import AlertOperator, BeginTask, NoAction, Wait
from agent.model.decision.names import external_name
from agent.model.decision.tasks import TaskEnded, TaskState
from agent.model.etcd.cluster import Membership
from agent.model.etcd.version_advice import Advice, advice_on
from agent.model.hold import Hold
from agent.model.host.disk import Disk
from agent.model.known import NOT_ASKED, Unknown
from agent.model.limits import STATUS_LIST
from agent.model.observation import FACTS, Observation
from agent.model.policy import Policy
from agent.model.round import Round
from agent.summary.values import Summary, Vanished
from agent.telemetry import descriptions
from agent.telemetry.decisions import LONG_GAP, SHORT_GAP, Decisions
from agent.telemetry.differences import DifferenceLog
from agent.telemetry.gauges import ROUND_GAUGES, RoundGauge
from agent.telemetry.log import facts
from agent.telemetry.metrics import Metrics
from agent.telemetry.outages import STARTUP, Outages
from agent.telemetry.recovery import judge
from agent.telemetry.repeats import Repeats
from agent.telemetry.tls import TlsWarnings
from agent.telemetry.versions import version_notes

log = logging.getLogger(__name__)

HAZARD_RUNBOOK = "docs/operate.md#etcdquorumendangered"
HEALING_RUNBOOK = "docs/operate.md#etcdcannotheal"
VANISHED_RUNBOOK = "docs/operate.md#etcdbackupsvanished"


class Reporter:
    """The publisher of rounds. It keeps the last one for `/status`, and what it has logged, to log only changes."""

    def __init__(self, policy: Policy, metrics: Metrics, on_exception: OnException = reraise) -> None:
        """`on_exception` gets each exception that a step of `report_round` raises."""
        self._on_exception = on_exception
        self._policy = policy
        self._cluster = policy.cluster
        self._metrics = metrics

        # The present state.
        self.waits_for = ""  # what keeps the agent from its first round; the daemon sets it during its startup
        self._last: Round | None = None
        self._round_error = ""  # why the last round left no observation
        self._proof: Lost | NotProven | None = None  # the last proof of loss; None while a quorum answers
        self._head: GenerationRecord | None = None  # the generation that the proof is about
        self._account = Prerequisites()  # its last check
        self._summary: Summary | None = None

        # What has been logged.
        self._outages = Outages()
        self._decisions = Decisions(self._outages)
        self._repeats = Repeats()
        self._tls = TlsWarnings(log)
        self._differences = DifferenceLog()
        self._blockers_logged: set[str] | None = None  # the instances that block the proof; None: no line yet
        self._ended: TaskEnded | None = None  # the last end of a task
        self._advice: Advice | None = None  # the advice against the installed etcd's version
        self._hold: Hold | Unknown | None = NOT_ASKED  # None: there is no hold
        self._whole_at: datetime | None = None  # when the bucket still had the vanished backups; None: none vanished

    @property
    def proof(self) -> Lost | NotProven | None:
        """The last proof of loss, or None while a quorum answers."""
        return self._proof

    def report_round(self, round_: Round) -> None:
        """Log, count and store one round. An exception in one step does not skip the others."""
        self._last, self._round_error = round_, ""
        observed = round_.observation
        memory = round_.memory
        steps: tuple[Callable[[], None], ...] = (
            lambda: self._outages.log_changes(observed, memory.etcd.running_since),
            lambda: self._report_hold(current_hold(observed, memory)),
            lambda: self._report_version(observed.etcd_version),
            lambda: self._tls.log_changes(observed),
            lambda: self._differences.log_changes(memory.cluster.differing),
            lambda: self._decisions.log_round(round_),
            lambda: self._report_task(observed.work),
            lambda: self._report_failed_commit(round_.entry_trouble, observed.now),
            lambda: self._report_recovery(round_),
            lambda: self._count_unknown(observed),
            lambda: self._count_decision(round_),
            lambda: self._set_identity(observed),
            *(partial(self._set_gauge, row, round_) for row in ROUND_GAUGES),
            lambda: self._count_round(round_),
        )
        for step in steps:
            attempt(Where.TELEMETRY, step, self._on_exception)

    def report_summary(self, summary: Summary | None) -> None:
        """Publish a summary, or that there is none, in `/status` and the metrics. Called from a separate thread."""
        self._summary = summary
        self._metrics.set_summary(summary)
        if summary is not None:
            self._report_vanished(summary.backups.vanished)

    def record_failed_round(self, error: Exception) -> None:
        """Record a round that left no observation.

        The previous round stays in `/status`, but is stale. So `ready` fails, and the cluster's gauges are reset.
        """
        self._round_error = f"the last round ended with {describe_exception(error)}"
        self._metrics.reset_cluster_gauges()

    def why_to_avoid(self) -> str | None:
        """Return a lasting reason to keep clients from this member, such as a fence, or None if none is known.

        `/readyz` fails on such a reason, and otherwise asks etcd itself. Unlike `ready`, this ignores a failed round:
        an error in the agent is no evidence against its etcd. So the last observation counts, however old it is.
        """
        last = self._last
        return None if last is None else why_to_avoid(last.observation, last.memory)

    def ready(self) -> tuple[bool, str]:
        """Return whether this member served a linearizable read in the last round, and why.

        This serves `/readyz?agent`, and `/readyz` while the readiness watch has no answer from etcd.
        """
        if self._round_error:
            return False, self._round_error
        if self._last is None:
            return False, "no round has ended yet"
        why_not = why_not_ready(self._last.observation, self._last.memory, self._policy)
        return why_not is None, why_not or "the local etcd serves linearizable reads"

    def status(self) -> Mapping[str, Any]:
        """Return the last round, for `/status`."""
        if self._last is None:
            waiting = f"for {self.waits_for or 'the first round to end'}"
            return {"cluster": self._cluster, "summary": None, "decision": None, "waiting": waiting}

        return {
            "cluster": self._cluster,
            "summary": _with_short_lists(self._summary),
            **descriptions.round_status(self._last, self._proof),
            "hazards": descriptions.hazards(self._account),
            "version_notes": version_notes(self._last, self._policy),
            "tls": {
                "mode": self._policy.tls_mode,
                "also": self._policy.tls_also,
                "reload_due": self._last.memory.etcd.must_reload,
            },
        }

    def groups(self) -> tuple[Group, ...] | None:
        """Return the fleet's Auto Scaling groups, or None if the fleet has not been read yet."""
        fleet = None if self._last is None else self._last.memory.ec2.fleet
        return None if fleet is None else fleet.groups

    def report_account(self, seen: Prerequisites) -> None:
        """Publish a check of the account, and log its new findings. Another thread calls it."""
        before, self._account = self._account, seen
        self._metrics.set_hazards({} if isinstance(seen.settings, Unknown) else verdicts(seen.settings))

        for hazard in found(seen.settings):
            if hazard not in found(before.settings):
                log.warning("a setting in AWS endangers the quorum", extra=_facts_of_hazard(hazard))

        logged = {*Hazard, *(finding.check for finding in findings(before))}
        for finding in findings(seen):
            if finding.check not in logged:
                fields = facts(hazard=finding.check, because=str(finding), runbook=HEALING_RUNBOOK)
                log.warning("a replacement or a recovery could fail", extra=fields)

        # Log one line for each reason why settings could not be read, and again only if it affects other settings.
        # Any other failed read only shows in `/status`: a role may lack the optional statements for it.
        unread_before = by_reason(unread_settings(before.settings).items())
        for why, what in by_reason(unread_settings(seen.settings).items()).items():
            if unread_before.get(why) != what:
                log.warning("cannot look at AWS's settings", extra=facts(what=what, why=why.why, detail=why.detail))

    # -- logs

    def _report_hold(self, hold: Hold | Unknown | None) -> None:
        """Log when a hold begins, changes or ends."""
        if isinstance(hold, Hold) and hold != self._hold:
            log.warning("held", extra=facts(who=hold.who, since=hold.since, why=hold.why))
        elif hold is None and isinstance(self._hold, Hold):
            log.info("the hold is off", extra=facts(was=str(self._hold)))
        self._hold = hold

    def _report_vanished(self, gone: Vanished | None) -> None:
        """Log that backups have vanished: once, and again whenever `whole_at` changes.

        `whole_at` is a time at which the bucket still had the backups, which the operator passes to `--as-of`. It
        changes if another agent turns out to have noticed the loss earlier.
        """
        if gone is not None and gone.whole_at != self._whole_at:
            fields = facts(example=gone.example, whole_at=gone.whole_at, runbook=VANISHED_RUNBOOK)
            log.error("backups have vanished", extra=fields)
        self._whole_at = None if gone is None else gone.whole_at

    def _report_version(self, installed: str | Unknown) -> None:
        """Log the advice against the installed etcd version when it changes."""
        if isinstance(installed, Unknown):
            return
        advice = advice_on(installed)
        if advice is not None and advice != self._advice:
            log.warning("another etcd should run", extra=facts(version=installed, why=advice.kind, advice=advice.why))
        self._advice = advice

    def _report_task(self, work: TaskState) -> None:
        """Log and count a task's end once. Its start is logged as an action."""
        if not isinstance(work, TaskEnded) or work == self._ended:
            return
        self._ended = work
        self._metrics.task_ended(external_name(work.task), descriptions.outcome(work))
        self._decisions.task_ended(work)

    def _report_failed_commit(self, trouble: Unknown | None, now: datetime) -> None:
        """Log once that the agent keeps failing to commit a raft entry. `trouble` is this round's failure, if any.

        In an idle cluster, a member that has received the leader's snapshot serves only after one more entry. So the
        round commits one for that member (`agent.decide.membership.idle_log`).
        """
        # Single failures are normal in an election. So log only once they have lasted as long as a start of etcd may
        # take (`STARTUP`). The two texts are never shown. They name two series of `Repeats`: the first times the
        # failures, and the second limits the log lines.
        if trouble is None or self._repeats.lasted("entry fails", now, SHORT_GAP) < STARTUP:
            return
        if self._repeats.is_first("entry is logged", now, LONG_GAP):
            log.warning("cannot commit an entry", extra=facts(why=trouble.why, detail=trouble.detail))

    def _report_recovery(self, round_: Round) -> None:
        """Publish whether the generation is lost, and what blocks the proof."""
        observed = round_.observation
        proof = judge(round_, self._policy)
        before = self._proof

        # Not every round reads all facts of the proof. So the last proof stands until there is a new one, a quorum
        # answers, or another generation is the newest.
        answered = isinstance(observed.membership, Membership)
        if answered or proof is not None or self._head != round_.memory.bucket.head:
            self._proof, self._head = proof, round_.memory.bucket.head
        if proof is not None:
            self._log_recovery(proof, before, round_)

        # Without a quorum and without a proof, the state is not known. The gauges then get None instead of a zero.
        known = answered or self._proof is not None
        blockers = self._proof.blockers if isinstance(self._proof, NotProven) else ()
        fresh = (
            None
            if isinstance(observed.reports, Unknown)
            else fresh_reports(observed.reports, self._policy.report_max_age)
        )
        self._metrics.set_recovery(
            proven_lost=isinstance(self._proof, Lost) if known else None,
            blockers=len(blockers) if known else None,
            reports=None if fresh is None else len(fresh),
        )

    def _log_recovery(self, proof: Lost | NotProven, before: Lost | NotProven | None, round_: Round) -> None:
        """Log a proven loss. Log blockers after `leaderless_grace`, and again only if a further instance blocks."""
        generation = None if self._head is None else self._head.generation
        now = round_.observation.now

        # The proof may keep changing between success and failure, and each change to success would be a line. So log
        # only the first two such changes. The count starts again after `LONG_GAP` without one.
        if isinstance(proof, Lost):
            if not isinstance(before, Lost) and self._repeats.is_first((Lost, generation), now, LONG_GAP, times=2):
                log.warning("the generation is proven lost", extra=facts(blockers=[]))
            return

        # A short time without a quorum, as in an election, is not worth a line.
        since = round_.memory.cluster.no_quorum_since or now
        if now - since < self._policy.leaderless_grace:
            return
        # Each outage logs its blockers anew. `since`, the time at which the quorum was lost, tells outages apart.
        if self._repeats.is_first((NotProven, generation, since), now, LONG_GAP):
            self._blockers_logged = None

        names = proof.instances
        if self._blockers_logged is None or not names <= self._blockers_logged:
            self._blockers_logged = names.union(self._blockers_logged or ())
            log.warning("recovery waits", extra=facts(blockers=list(map(str, proof.blockers))))

    # -- metrics

    def _count_unknown(self, observed: Observation) -> None:
        """Count each read that has failed in this round, by its service and its reason."""
        for name, why in observed.failed_reads().items():
            self._metrics.unknown_read(FACTS[name], why.why)

    def _count_decision(self, round_: Round) -> None:
        """Count the round's rule, rejection and action, and set the gauges that show a wait or an alert."""
        action = round_.decision.action
        blocked = action.blocker.value if isinstance(action, Wait) else None

        # Like a report, another try of a task that has failed for good only interrupts a wait or an alert.
        # The gauges must keep showing that wait or alert, or Prometheus's alert on it would start over.
        refusal = round_.memory.tasks.refusal
        is_retry = refusal is not None and action == BeginTask(refusal.task)
        only_interrupts = action.only_interrupts or is_retry
        self._metrics.record_decision(
            round_.decision.rule,
            blocked=blocked,
            needs_human=action.reason.value if isinstance(action, AlertOperator) else None,
            count_only=only_interrupts,
        )

        if round_.objections:
            self._metrics.count_rejection()
        if not isinstance(action, NoAction | Wait | AlertOperator):
            self._metrics.count_action(external_name(action), round_.result.outcome.value)

    def _count_round(self, round_: Round) -> None:
        """Record the round's duration and end, unless a rule, a safety check or the action raised an exception."""
        if not round_.failed:
            ended_at = round_.observation.wall + round_.took
            self._metrics.record_round(max(0.0, round_.took.total_seconds()), ended_at.timestamp())

    def _set_gauge(self, row: RoundGauge, round_: Round) -> None:
        self._metrics.set_gauge(row, row.value(round_.observation, round_.memory))

    def _set_identity(self, observed: Observation) -> None:
        """Publish which instance and member this is. An ID is "" if no identity file gives it."""
        identity = observed.disk.identity if isinstance(observed.disk, Disk) else None
        self._metrics.set_identity(
            cluster=self._cluster,
            instance=observed.me.instance,
            zone=observed.me.zone,
            member_id=str(identity.member_id) if identity and identity.member_id else "",
            cluster_id=str(identity.cluster_id) if identity and identity.cluster_id else "",
        )


def _facts_of_hazard(finding: AccountFinding) -> dict[str, Any]:
    return facts(
        hazard=finding.check,
        because=finding.fact,
        consequence=finding.consequence,
        hint=shlex.join(finding.command),
        runbook=HAZARD_RUNBOOK,
    )


def _with_short_lists(summary: Summary | None) -> Summary | None:
    """Return the summary as `/status` has it. Its problems and the metrics still count every client's certificate."""
    if summary is None or summary.client_certificates is None:
        return summary
    return replace(summary, client_certificates=summary.client_certificates.at_most(STATUS_LIST.most))
