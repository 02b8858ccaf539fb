"""Tells of each round: a log line where something changed, the metrics, and the status page. Never steers."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import Any

from agent.decide.clients.readiness import unready
from agent.decide.holding import hold_on
from agent.decide.recovery.loss import Blocked, Lost, NotProven
from agent.decide.upkeep.snapshots import newest_of
from agent.model.actions import AlertOperator, FileReport, NoAction, Wait
from agent.model.certificates import Issued
from agent.model.cluster import Membership, MemberStatus, quorum_of
from agent.model.containment import OnException, Where, attempt, named, reraise
from agent.model.disk import Disk
from agent.model.fleet import Group
from agent.model.generation import GenerationRecord, fresh_reports
from agent.model.hazards import Found, Seen, by_reason, found, unread, verdicts
from agent.model.hold import Hold
from agent.model.known import NOT_ASKED, Unknown
from agent.model.memory import Memory, is_settled
from agent.model.names import external_name
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.round import Round
from agent.model.snapshot import Listed, RestoreTestRecord
from agent.model.versions import Advice, advice_on
from agent.model.work import Ended, Work, Working
from agent.telemetry import describe
from agent.telemetry.decisions import LONG_GAP, Decisions
from agent.telemetry.log import facts
from agent.telemetry.metrics import Metrics, Newest
from agent.telemetry.outages import Outages, service_of
from agent.telemetry.recovery import judge
from agent.telemetry.repeats import Repeats
from agent.telemetry.versions import version_notes

log = logging.getLogger("agent.telemetry.teller")

HAZARD_ENTRY = "docs/operate.md#etcdquorumendangered"


class Reporter:
    """Keeps the last round for the status page, and what was last said, so that only changes are logged."""

    def __init__(self, policy: Policy, metrics: Metrics, on_exception: OnException = reraise) -> None:
        self._on_exception = on_exception
        self._lost_round = ""  # why the last round left no observation
        self._policy, self._cluster, self._metrics = policy, policy.cluster, metrics
        self._last: Round | None = None
        self._waiting = "for the first round to end"
        self._outages = Outages()
        self._decisions = Decisions(self._outages)
        self._repeats = Repeats()
        self._blockers_logged: set[str] | None = None
        self._ended: Ended | None = None
        self._advice: Advice | None = None  # on the installed etcd's version
        self._hold: Hold | Unknown | None = NOT_ASKED
        self._judged: Lost | NotProven | None = None  # lately; None: a quorum answers
        self._head: GenerationRecord | None = None  # that this is about
        self._hazards: Seen | Unknown = NOT_ASKED  # of AWS's settings, by the last look

    def waits(self, what_for: str) -> None:
        """What the first round waits for."""
        self._waiting = what_for

    def tell(self, played: Round) -> None:
        """Log, count and keep one round. An exception in one step costs only that step."""
        self._last, self._lost_round = played, ""
        o, memory = played.observation, played.memory
        steps: tuple[Callable[[], None], ...] = (
            lambda: self._outages.tell(o, memory.etcd_running_since),
            lambda: self._tell_of_hold(hold_on(o, memory)),
            lambda: self._tell_of_version(o.etcd_version),
            lambda: self._decisions.tell(played),
            lambda: self._tell_of_work(o.work),
            lambda: self._tell_of_recovery(played),
            lambda: self._count_unknown(o),
            lambda: self._count_decision(played),
            lambda: self._gauges(o),
            lambda: self._count_snapshots(o, memory),
            lambda: self._count_certificates(o, memory),
            lambda: self._count_round(played),
        )
        for step in steps:
            attempt(Where.TELEMETRY, step, self._on_exception)

    def lost_a_round(self, error: Exception) -> None:
        """A round left no observation, so the one before it no longer says whether etcd serves."""
        self._lost_round = f"the last round ended with {named(error)}"
        self._metrics.observed()

    def ready(self) -> tuple[bool, str]:
        """Whether this member served a linearizable read in the last round: what a load balancer asks."""
        if self._lost_round:
            return False, self._lost_round
        if self._last is None:
            return False, "no round has ended yet"
        why_not = unready(self._last.observation, self._last.memory, self._policy)
        return why_not is None, why_not or "our etcd serves linearizable reads"

    def status(self) -> Mapping[str, Any]:
        """The last round, for `/status`."""
        if self._last is None:
            return {"cluster": self._cluster, "decision": None, "waiting": self._waiting}
        return {
            "cluster": self._cluster,
            **describe.whole_round(self._last, self._judged),
            "hazards": describe.hazards(self._hazards),
            "version_notes": version_notes(self._last, self._policy),
        }

    def groups(self) -> tuple[Group, ...] | None:
        """The fleet's groups. None: this agent has not read its fleet yet."""
        fleet = None if self._last is None else self._last.memory.fleet
        return None if fleet is None else fleet.groups

    def looked(self, seen: Seen | Unknown) -> None:
        """Log, count and keep what a look at AWS's settings found. Called on a thread of its own."""
        before, self._hazards = self._hazards, seen
        known = _hazards(before)
        for each in _hazards(seen):
            if each not in known:
                log.warning("a setting in AWS endangers the quorum", extra=_facts_of_hazard(each))
        ignorance = by_reason(_unread(before).items())
        for why, what in by_reason(_unread(seen).items()).items():
            if ignorance.get(why) != what:
                log.warning("cannot look at AWS's settings", extra=facts(what=what, why=why.why, detail=why.detail))
        self._metrics.endangered({} if isinstance(seen, Unknown) else verdicts(seen))

    # -- logs

    def _tell_of_hold(self, hold: Hold | Unknown | None) -> None:
        """A line where it begins, where it is another, and where it ends."""
        if isinstance(hold, Hold) and hold != self._hold:
            log.warning("held", extra=facts(who=hold.who, since=hold.since, why=hold.why))
        elif hold is None and isinstance(self._hold, Hold):
            log.info("the hold is off", extra=facts(was=str(self._hold)))
        self._hold = hold
        self._metrics.held(None if isinstance(hold, Unknown) else hold is not None)

    def _tell_of_version(self, installed: str | Unknown) -> None:
        """A line where there is something against it, once for each version."""
        if isinstance(installed, Unknown):
            return
        advice = advice_on(installed)
        if advice is not None and advice != self._advice:
            log.warning("another etcd should run", extra=facts(version=installed, why=advice.kind, advice=advice.why))
        self._advice = advice
        self._metrics.advised("" if advice is None else advice.kind)

    def _tell_of_work(self, work: Work) -> None:
        """A task's begin is an action and logged as one; its end is a line, and counted, once."""
        if isinstance(work, Working):
            self._metrics.working(external_name(work.task), work.bytes_done)
            return
        self._metrics.working(None)
        if not isinstance(work, Ended) or work == self._ended:
            return
        self._ended, task, outcome = work, external_name(work.task), describe.outcome(work)
        self._metrics.task_ended(task, outcome)
        self._decisions.task_ended(work)

    def _tell_of_recovery(self, played: Round) -> None:
        """Whether the generation is lost, and what blocks the proof.

        EC2 is not asked in every round: what was found stays told until it is found anew, or a quorum answers.
        """
        o, judged, before = played.observation, judge(played, self._policy), self._judged
        answered = isinstance(o.membership, Membership)
        if answered or judged is not None or self._head != played.memory.head:
            self._judged, self._head = judged, played.memory.head
        if judged is not None:
            self._log_recovery(judged, before, played)
        known = answered or self._judged is not None
        self._metrics.recovering(
            proven_lost=isinstance(self._judged, Lost) if known else None,
            blockers=len(_blockers(self._judged)) if known else None,
            reports=None
            if isinstance(o.reports, Unknown)
            else len(fresh_reports(o.reports, self._policy.report_max_age)),
        )

    def _log_recovery(self, judged: Lost | NotProven, before: Lost | NotProven | None, played: Round) -> None:
        """Log the blockers once no quorum has answered for the grace, and again only if a further instance blocks."""
        generation, now = None if self._head is None else self._head.generation, played.observation.now
        if isinstance(judged, Lost):
            if not isinstance(before, Lost) and self._repeats.is_news((Lost, generation), now, LONG_GAP, times=2):
                log.warning("the generation is proven lost", extra=facts(blockers=[]))
            return
        since = played.memory.no_quorum_since or now
        if now - since < self._policy.leaderless_grace:
            return
        if self._repeats.is_news((NotProven, generation, since), now, LONG_GAP):
            self._blockers_logged = None
        names = {each.who for each in judged.blockers if each.who.startswith("i-")}
        if self._blockers_logged is None or not names <= self._blockers_logged:
            self._blockers_logged = names.union(self._blockers_logged or ())
            log.warning("recovery waits", extra=facts(blockers=list(map(str, judged.blockers))))

    # -- metrics

    def _count_unknown(self, o: Observation) -> None:
        for name, why in o.ignorance().items():
            self._metrics.unknown_read(service_of(name), why.why)

    def _count_decision(self, played: Round) -> None:
        action = played.decision.action
        blocked = action.blocker.value if isinstance(action, Wait) else None
        self._metrics.decided(
            played.decision.rule,
            blocked=blocked,
            needs_human=action.reason.value if isinstance(action, AlertOperator) else None,
            interlude=isinstance(action, FileReport),
        )
        if played.objections:
            self._metrics.vetoed()
        if not isinstance(action, NoAction | Wait | AlertOperator):
            self._metrics.acted(external_name(action), played.result.outcome.value)

    def _count_round(self, played: Round) -> None:
        if not played.failed:
            ended_at = played.observation.wall + played.took
            self._metrics.looped(max(0.0, played.took.total_seconds()), ended_at.timestamp())

    def _gauges(self, o: Observation) -> None:
        identity = o.disk.identity if isinstance(o.disk, Disk) else None
        local = o.local if isinstance(o.local, MemberStatus) else None
        membership = o.membership if isinstance(o.membership, Membership) else None
        self._metrics.observed(
            generation=None if isinstance(o.disk, Unknown) else identity.generation if identity else 0,
            member=None if local is None else True,
            learner=None if local is None else local.is_learner,
            leader=None if local is None else local.leads,
            has_leader=None if local is None or local.is_learner else local.leader is not None,
            quorum_margin=_margin(o),
            members=None if membership is None else _states(o, membership),
        )
        if not isinstance(o.spot, Unknown):
            self._metrics.noticed("" if o.spot is None else o.spot.action.value)
        if not isinstance(o.rebalance, Unknown):
            self._metrics.rebalance(o.rebalance is not None)
        self._metrics.identity(
            cluster=self._cluster,
            instance=o.me.instance,
            zone=o.me.zone,
            member_id=str(identity.member_id) if identity and identity.member_id else "",
            cluster_id=str(identity.cluster_id) if identity and identity.cluster_id else "",
        )

    def _count_certificates(self, o: Observation, memory: Memory) -> None:
        held = o.issued if isinstance(o.issued, Issued) else None
        self._metrics.certified(
            until=None if held is None else held.expires_at.timestamp(),
            authority_until=None if held is None else held.authority_expires_at.timestamp(),
            reload_due=None if held is None else memory.must_reload,
        )

    def _count_snapshots(self, o: Observation, memory: Memory) -> None:
        """By the last listing, which memory keeps; a drill's record stays told until the next is read."""
        self._metrics.caused_by(None if memory.head is None else memory.head.cause.kind)
        if memory.snapshots is not None and memory.snapshots_read_at is not None:
            newest = None if memory.head is None else newest_of(memory.head, memory.snapshots)
            read_at = memory.snapshots_read_at + o.clock_step
            self._metrics.listed(newest=_newest(newest, read_at), states=_counted(memory.snapshots))
        # A member that is cut off hears of no writes, and a learner's agent reads of no snapshots.
        self._metrics.behind(_timestamp(o.dated(memory.behind_since)) if is_settled(o) else None)
        if o.last_drill is None:
            self._metrics.drilled(at=0, seconds=None, result=None)
        elif isinstance(o.last_drill, RestoreTestRecord):
            at = o.wall.timestamp() - o.last_drill.age_seconds
            result, took = o.last_drill.result.value, o.last_drill.duration_seconds
            self._metrics.drilled(at=at, seconds=took, result=result)


def _hazards(seen: Seen | Unknown) -> tuple[Found, ...]:
    return () if isinstance(seen, Unknown) else found(seen)


def _unread(seen: Seen | Unknown) -> dict[str, Unknown]:
    return {"settings": seen} if isinstance(seen, Unknown) else {str(what): why for what, why in unread(seen).items()}


def _facts_of_hazard(each: Found) -> dict[str, Any]:
    return facts(
        hazard=each.hazard, because=each.fact, consequence=each.consequence, hint=each.command, runbook=HAZARD_ENTRY
    )


def _timestamp(since: datetime | None) -> float:
    """In Unix time; 0 where it is not so."""
    return 0.0 if since is None else since.timestamp()


def _margin(o: Observation) -> int | None:
    """How many more voters may fail; known only beside the leader, who asks them all."""
    if not o.answers.of or not isinstance(o.membership, Membership):
        return None
    voters = [voter.id for voter in o.membership.voters]
    return sum(o.answers.answered(voter) for voter in voters) - quorum_of(len(voters))


def _states(o: Observation, membership: Membership) -> dict[str, int]:
    counted = {"voter": 0, "learner": 0, "unstarted": 0, "unreachable": 0}
    for member in membership.members:
        silent = member.id in o.answers.of and not o.answers.answered(member.id)
        state = "learner" if member.is_learner else "voter"
        counted["unstarted" if not member.started else "unreachable" if silent else state] += 1
    return counted


def _blockers(judged: Lost | NotProven | None) -> tuple[Blocked, ...]:
    return judged.blockers if isinstance(judged, NotProven) else ()


def _newest(found: Listed | None, read_at: datetime) -> Newest:
    if found is None:
        return Newest()
    return Newest(read_at.timestamp() - found.age_seconds, found.name.revision, found.stored_bytes or 0)


def _counted(listed: Sequence[Listed]) -> Mapping[str, int]:
    return Counter("bad" if each.bad else "sound" if each.usable else "unfinished" for each in listed)
