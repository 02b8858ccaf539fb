"""Gathers the evidence for the summary, and keeps what earlier rounds and summaries have shown.

The loop's thread calls `note`, the HTTP server's thread `view` and `expect_…`, one thread `refresh`, and
others `note_request` and `learn`.

A refresh asks each member for its status and each agent for its view. It calls AWS only for an operator who is looking,
and for the checks in `backup_check`, `client_records_check`, `copy_schedule` and `old_site_check`,
so an unwatched cluster pays next to nothing for it.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future, wait
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial
from time import perf_counter
from typing import Any, Protocol, TypeVar

from agent.daemon.healing_check import HealingCheck
from agent.daemon.summary.backup_check import BackupCheck, ChunkCheck, News
from agent.daemon.summary.client_records_check import ClientRecordsCheck
from agent.daemon.summary.copy_schedule import CopySchedule
from agent.daemon.summary.leadership_check import LeadershipCheck
from agent.daemon.summary.old_site_check import OldSiteCheck
from agent.decide.recovery.loss import Lost, NotProven, excluded_ids
from agent.decide.situation import knows_kept_volumes
from agent.host import history_file
from agent.interfaces import Bucket, ChunkStore, Cloud, Etcd
from agent.loop.facts import Reads
from agent.loop.other_members import Statuses
from agent.model.aws.fleet import InstanceState
from agent.model.aws.prerequisites import Prerequisites
from agent.model.bucket.client_record import ClientRecords
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.notice import LAPSES_AFTER, Notice
from agent.model.change import Change
from agent.model.containment import OnException, Where, attempt, reraise
from agent.model.decision.actions import FileReport, HeartbeatHook
from agent.model.etcd.cluster import MemberStatus
from agent.model.etcd.new_client import FailedRequest
from agent.model.faults import try_read
from agent.model.ids import InstanceId
from agent.model.known import Unknown, UnknownReason, known_or
from agent.model.policy import Policy
from agent.model.round import Round
from agent.summary import changes
from agent.summary.assembly import summarise
from agent.summary.evidence import Evidence, Target, targets
from agent.summary.foreign_advice import with_known_commands
from agent.summary.intake import rounds
from agent.summary.intake.causes import Causes
from agent.summary.intake.failures import Failures
from agent.summary.intake.rounds import Roster
from agent.summary.problems.database_space import SAMPLE_EVERY, is_nearly_full
from agent.summary.problems.excluded_instances import fenced
from agent.summary.problems.handover import open_handover
from agent.summary.problems.members import lacks_voters
from agent.summary.problems.new_clients import NewClients
from agent.summary.problems.no_certificate import Issuing, notice_of
from agent.summary.problems.recurring import Exits
from agent.summary.problems.vanished import retention_in_fleet, retention_of
from agent.summary.problems.verdict import silent_agents
from agent.summary.problems.waits import LONGEST_GAP
from agent.summary.values import AgentState, HandoverPhase, Health, Summary
from agent.summary.views import (
    CLOCK_SKEW,
    AgentAnswer,
    AgentView,
    Facts,
    LargestPrefix,
    PostedNotices,
    SettingsFile,
    clock_ahead,
    clock_offset,
)
from agent.system.quoting import quoted
from agent.system.threads import on_a_thread

T = TypeVar("T")
WantedReads = dict[str, tuple[Callable[[], Facts], timedelta]]
"""By the name of its fact: a read, and its interval."""

HOLD_EVERY = timedelta(seconds=1)
AWS_EVERY = timedelta(seconds=15)
"""While an operator is looking: the shortest time between reads of the hold or the generation, and of the rest."""

GROUPS_EVERY = timedelta(minutes=1)
"""While voters seem to be missing, the leader's agent checks this often whether the desired capacity has fallen."""

NOTICES_EVERY = LAPSES_AFTER / 2
"""While the cluster is not healthy, and an agent does not answer."""


class Starter(Protocol):
    def __call__(self, call: Callable[[], T], /) -> Future[T]: ...


@dataclass(frozen=True, slots=True)
class Witnesses:
    """The clients that a refresh asks."""

    etcd: Etcd
    bucket: Bucket
    cloud: Cloud  # not the loop's, which has state
    agent: Callable[[str], AgentAnswer]  # asks the agent at an address
    wall: Callable[[], datetime]
    on_exception: OnException = reraise
    timeout_seconds: float = 2.5  # for AWS and the agents; a later answer of AWS counts in the next refresh
    archive_statements: tuple[str, ...] = ()  # to show if the role may not write the log archive
    largest_prefix: Callable[[], tuple[bytes, float] | None] = lambda: None  # in the local database, with its share
    start: Starter = on_a_thread  # each call to AWS or to an agent
    chunks: ChunkStore | None = None  # None: the log archive is not checked
    copy: CopySchedule | None = None  # None: the bucket's copy is not checked
    s3_time: Callable[[], datetime | None] = lambda: None  # it makes no request
    notices: Callable[[], tuple[Notice, ...]] | None = None  # None: the cluster uses no TLS
    client_records: Callable[[], ClientRecords] | None = None  # None: the cluster has no CA of its own
    healing: HealingCheck | None = None  # None: a command makes the summary

    def begin(self, read: Callable[[], T]) -> Future[T | Unknown]:
        """Start a read whose failure is Unknown."""
        return self.start(partial(_or_unknown, read, self.on_exception))

    def begin_facts(self, read: Callable[[], Facts]) -> Future[Facts]:
        return self.start(partial(_or_no_facts, read, self.on_exception))


@dataclass(frozen=True, slots=True)
class _Answers:
    """What one refresh has heard in time."""

    at: datetime
    s3_time: datetime | None
    roster: Roster
    statuses: Statuses
    agents: dict[str, AgentAnswer]  # of the other instances
    excluded: frozenset[str]
    lost_leaderships: tuple[Change, ...]

    @property
    def views(self) -> list[AgentView]:
        """The other agents' views, without those from the future."""
        found = (answer.view for answer in self.agents.values())
        return [view for view in found if view is not None and view.at <= self.at + CLOCK_SKEW]

    @property
    def changes(self) -> list[Change]:
        told = (change for view in self.views for change in view.changes if change.at <= self.at + CLOCK_SKEW)
        return [*self.lost_leaderships, *told]


class Summariser:
    """The maker of summaries. `local_state` returns the state of this instance's agent."""

    def __init__(self, policy: Policy, local_state: Callable[[], AgentState], history: Sequence[Change] = ()) -> None:
        self._policy = policy
        self._local_state = local_state
        self._lock = threading.Lock()
        self._round: Round | None = None
        self._view: AgentView | None = None
        self._roster = Roster()
        self._facts = Facts()
        self._failures = Failures()
        self._causes = Causes()
        self._issuing = Issuing()
        self._answered_at: dict[str, datetime] = {}  # by member ID; replaced, never changed
        self._made: list[Change] = []  # by actions since the last refresh
        self._reads: dict[str, tuple[datetime, Future[Facts]]] = {}
        self._outdated = frozenset[Reads]()
        self._backups = BackupCheck(policy)
        self._old_site = OldSiteCheck()
        self._exits = Exits()
        self._leadership = LeadershipCheck()
        self._clients = ClientRecordsCheck()
        self._checks_copy = True
        self._fenced = frozenset[tuple[int, str]]()
        self.new_clients = NewClients()
        self.settings_file = SettingsFile()  # the loop's thread sets it before `note`
        self.history = tuple(history)
        self.summary: Summary | None = None
        self.notice: Notice | None = None  # of this instance, by its last round

    def note(self, round_: Round, proof: Lost | NotProven | None, *, carried_out: bool = True) -> bool:
        """Take in a round. Return whether it shows something that the summary should show without delay."""
        self._failures = self._failures.after(round_)
        self._causes = self._causes.after(round_)
        self._issuing = self._issuing.after(round_, self._policy)
        self.notice = notice_of(round_.observation, self._issuing, self._policy)
        self._backups.note(round_)
        self._exits = self._exits.after(round_)
        self._leadership.note(round_.observation)
        view = replace(
            rounds.view_of(round_, proof, self._policy),
            failure=self._failures.lasting,
            cause=self._causes.first,
            settings_file=self.settings_file,
        )
        before = self._view
        if before is not None and isinstance(round_.decision.action, FileReport | HeartbeatHook):
            view = replace(view, activity=before.activity)  # these interrupt a wait or an alert every few seconds

        found = (self._exits.found, changes.made_by(round_), *changes.reasons_in(round_))
        made = [*filter(None, found)] if carried_out else []
        with self._lock:
            seen = self._essence()
            self._round, self._view = round_, view
            self.new_clients = self.new_clients.after_round(round_.observation)
            self._roster = self._roster.after(round_, self._policy)
            self._facts = self._facts.updated(rounds.facts_of(round_, self._roster), view.at + round_.took)
            self._note_answers((round_.observation.local, *round_.observation.answers.of.values()), view.at)
            self._made += made
            return bool(made) or self._essence() != seen

    def note_request(self, pid: int, failed: FailedRequest | None, now: datetime) -> bool:
        """Take in a request on a new connection to this etcd. Return whether the summary should show it at once."""
        with self._lock:
            seen = self._essence()
            self.new_clients = self.new_clients.after_request(pid, failed, now)
            return self._essence() != seen

    def learn(self, news: Facts, now: datetime) -> None:
        """Take in facts that another thread has found, and share them with the other agents."""
        self._absorb([news], now)

    def _note_answers(self, answers: Iterable[MemberStatus | Unknown], asked_at: datetime) -> None:
        """The caller holds the lock. An agent that has missed an answer still tells the start of an earlier silence."""
        known = self._answered_at | {
            str(status.member_id): asked_at for status in answers if isinstance(status, MemberStatus)
        }
        self._answered_at = {name: known[name] for member in self._roster.members if (name := str(member.id)) in known}

    def _essence(self) -> object:
        view = self._view
        facts = self._facts
        if view is None or self._round is None:
            return None
        state = (view.quorum, view.silent_since, view.recovery, view.activity.entry, facts.hold and facts.hold.hold)
        leader = getattr(self._round.observation.local, "leader", None)
        return (
            *state,
            view.stalled_since,
            view.differing,
            view.tls,
            view.settings_file,
            view.failure is None,
            view.cause is None,
            self.new_clients.fault is None,
            leader,
            open_handover(facts),
            self._roster.members,
            facts.machines and facts.machines.listed,
        )

    def view(self, sent_at: datetime | None = None) -> AgentView | None:
        """Return what this agent shares with the others, or None before its first round has ended."""
        view = self._view
        rows = () if self.summary is None else self.summary.members
        if view is None:
            return None
        silent = tuple((row.member, row.silent_since) for row in rows if row.member and row.silent_since)
        trusted = self.summary is not None and self.summary.no_quorum_since is None  # else it may be cut off
        is_recent = self.summary is not None and abs(view.at - self.summary.at) <= LONGEST_GAP
        return replace(
            view,
            awaited=self.summary.awaited if self.summary is not None and is_recent else (),
            stuck=self._local_state() is AgentState.STUCK,
            silent_since=view.silent_since + (silent if trusted else ()),
            answered_at=tuple(each for each in self._answered_at.items() if each[0] in dict(silent)),
            facts=self._facts,
            changes=changes.shared(self.history),
            retention=retention_of(self._policy),
            vanished=self._backups.found,
            checks_copy=self._checks_copy,
            sent_at=sent_at,
            new_clients=self.new_clients.fault,
        )

    def changes_so_far(self) -> tuple[Change, ...]:
        """Return the history, and what the rounds have done since. The next refresh may come too late for that."""
        with self._lock:
            return (*self.history, *self._made)

    def is_listed(self) -> bool:
        """Return whether the other agents' summaries have a row for this instance, or no instance is known yet."""
        view = self._view
        listed = targets(self._roster, self._facts)
        return view is None or not listed or any(target.instance == view.instance for target in listed)

    def outdated(self) -> frozenset[Reads]:
        """Return, once, the facts of which the summary has seen a change. The loop of an idle cluster rarely reads."""
        with self._lock:
            found, self._outdated = self._outdated, frozenset()
        return found

    def expect_restart(self) -> None:
        """Have the next round read the request for a restart. Only that request, in the bucket, can cause one."""
        with self._lock:
            self._outdated |= {Reads.RESTART}

    def expect_record(self) -> None:
        """Have the next round read the newest record. However often this is called, that is one read in a round."""
        with self._lock:
            self._outdated |= {Reads.HEAD}

    def refresh(self, ask: Witnesses, *, watched: bool) -> Summary | None:
        """Return a new summary, or None before the first round. `watched` means that an operator waits for it."""
        last = self._round
        if last is None:
            return None

        of_backups = self._backups.news()
        answers = self._ask_everyone(ask, last, watched=watched)
        self._learn_facts(ask, answers)
        evidence = self._with_vanished_backups(self._evidence(ask, last, answers), of_backups, ask)
        self._fenced = fenced(evidence)
        summary = summarise(evidence, self.summary)
        if ask.copy is not None:
            ask.copy.begin(summary, evidence, last.memory.bucket.head, ask.begin_facts, watched=watched)

        self._record(summary, answers.changes)
        self.summary = replace(summary, changes=self.history[-changes.SHOWN :])
        return self.summary

    def _ask_everyone(self, ask: Witnesses, last: Round, *, watched: bool) -> _Answers:
        """Ask AWS, the other agents and the members at once, and wait until the timeout at most."""
        me = last.observation.me.instance
        roster = self._own(self._roster)
        reads: list[Future[Any]] = list(self._start_reads(ask, last, watched=watched))
        reads += self._start_checks(ask, last.memory.bucket.head, watched=watched)
        exclusions = self._read_exclusions(ask, last) if watched else []
        asked = {
            t.instance: ask.start(partial(self._ask, ask, t)) for t in targets(roster, self._facts) if t.instance != me
        }
        asked_at = ask.wall()
        deadline = perf_counter() + ask.timeout_seconds
        roster, statuses = self._ask_members(ask, roster, last, watched=watched)
        pending: list[Future[Any]] = [*reads, *exclusions, *asked.values()]
        wait(pending, max(0.0, deadline - perf_counter()))
        if self._own(self._roster).cluster_id != roster.cluster_id:  # the next generation has formed meanwhile
            roster, statuses = self._ask_members(ask, self._own(self._roster), last, watched=False)

        with self._lock:
            self._note_answers(statuses.values(), asked_at)

        agents = {name: each.result() for name, each in asked.items() if each.done()}
        lost = self._leadership.unplanned(ask.etcd, self._policy.client_url(last.observation.me.private_ip))
        excluded = frozenset(
            name for exclusion in exclusions if exclusion.done() for name in known_or(exclusion.result(), ())
        )
        return _Answers(ask.wall(), ask.s3_time(), roster, statuses, agents, excluded, tuple(lost))

    def _learn_facts(self, ask: Witnesses, answers: _Answers) -> None:
        """Take in what this agent's reads have found so far, and what the others know."""
        own = [read.result() for _, read in self._reads.values() if read.done()]
        of_copy = ask.copy.facts if ask.copy else Facts()
        self._absorb([*own, of_copy, *(view.facts for view in answers.views)], answers.at)
        self._checks_copy = ask.copy is None or not ask.copy.has_failed

    def _evidence(self, ask: Witnesses, last: Round, answers: _Answers) -> Evidence:
        me = last.observation.me.instance
        state = self._local_state()
        own = AgentAnswer(state, self.view() if state in (AgentState.RUNNING, AgentState.STUCK) else None)
        return Evidence(
            now=answers.at,
            policy=self._policy,
            instance=me,
            roster=self._own(answers.roster),
            facts=self._facts,
            statuses=answers.statuses,
            agents={**answers.agents, me: own},
            archive_statements=ask.archive_statements,
            own_tls=None if self._view is None or state is AgentState.STUCK else self._view.tls,
            old_site=self._old_site.site,
            settlement=self._old_site.settlement,
            excluded=answers.excluded,
            fenced=self._fenced,
            setbacks=changes.merged(
                change for change in (*self.history, *answers.changes, *self._made) if change.setback
            ),
            answered_at=tuple(self._answered_at.items()),
            s3_time=answers.s3_time,
            client_certificates=None if ask.client_records is None else self._clients.reads.judged(answers.at),
            own_notice=self.notice,
            prerequisites=Prerequisites() if ask.healing is None else ask.healing.seen,
        )

    def _start_checks(self, ask: Witnesses, head: GenerationRecord | None, *, watched: bool) -> Iterator[Future[Any]]:
        """Start the due reads of the checks that keep their own results."""
        yield from self._old_site.read(head.old_site if head else None, ask.bucket, ask.begin)
        if ask.client_records is not None:
            yield from self._clients.read(partial(ask.begin, ask.client_records), ask.wall(), watched=watched)
        if ask.healing is not None and watched:
            yield ask.begin(partial(ask.healing.read_if_due, watched=True))

    def _read_exclusions(self, ask: Witnesses, last: Round) -> list[Future[frozenset[InstanceId] | Unknown]]:
        """Begin to read them if the rounds do. The round that first acts on a new one may take many seconds."""
        observed = last.observation
        head = last.memory.bucket.head
        if head is None or isinstance(observed.exclusions, Unknown):
            return []
        return [ask.begin(lambda: excluded_ids(ask.bucket.exclusions(head.generation), observed))]

    def _with_vanished_backups(self, evidence: Evidence, news: News, ask: Witnesses) -> Evidence:
        def start(check: Callable[[], ChunkCheck]) -> Future[ChunkCheck | None]:
            return ask.start(partial(_or_none, check, ask.on_exception))

        retention = retention_in_fleet(targets(evidence.roster, evidence.facts), evidence.agents)
        self._backups.judge(news, retention, [view.vanished for view in evidence.views], evidence.now)
        if ask.chunks is not None:
            self._backups.check_chunks(news, ask.chunks, ask.bucket, start, evidence.now)
        return replace(evidence, vanished=self._backups.found, vanished_unknown=self._backups.is_blind)

    def _own(self, roster: Roster) -> Roster:
        """Return no members once the cluster is handed over: their list is no longer kept up to date."""
        handover = open_handover(self._facts)
        return Roster() if handover is not None and handover.phase is HandoverPhase.HANDED_OVER else roster

    def _ask_members(self, ask: Witnesses, roster: Roster, last: Round, *, watched: bool) -> tuple[Roster, Statuses]:
        """Ask the members, and the leader for their list, which may have changed since the last round.

        The list is read for an operator, unless such reads time out, and whenever few members answer.
        """
        statuses = _statuses(ask, roster)
        answered = {url: each for url, each in statuses.items() if isinstance(each, MemberStatus)}
        leader = next(
            (url for url, status in answered.items() if status.leads and status.cluster_id == roster.cluster_id), None
        )
        few_answer = sum(status.sees_a_leader for status in answered.values()) < roster.quorum
        reads_fail = last.memory.cluster.reads_keep_failing(last.observation)
        if leader is None or not (few_answer or (watched and not reads_fail)):
            return roster, statuses

        membership = try_read(partial(ask.etcd.membership, leader))
        if isinstance(membership, Unknown):
            return roster, statuses

        newer = roster.confirmed(membership, ask.wall(), last, self._policy)
        return newer, statuses if set(newer.members) <= set(roster.members) else _statuses(ask, newer)

    def _ask(self, ask: Witnesses, target: Target) -> AgentAnswer:
        """Ask one agent. Its address may have passed to another instance."""
        asked_at = ask.wall()
        answer = ask.agent(target.address) if target.address else AgentAnswer(AgentState.UNKNOWN)
        meant = answer.view is None or (answer.view.cluster, answer.view.instance) == (
            self._policy.cluster,
            target.instance,
        )
        if not meant:
            return AgentAnswer(AgentState.UNKNOWN)
        if answer.view is None:
            return answer

        view = with_known_commands(answer.view)
        now = ask.wall()
        ahead = clock_ahead(view, now)
        offset = clock_offset(view, asked_at, now)
        return replace(answer, view=view, clock_ahead=ahead, clock_offset=offset)

    def _absorb(self, news: Sequence[Facts], now: datetime) -> None:
        with self._lock:
            before = self._facts
            for each in news:
                self._facts = each.updated(self._facts, now)  # an older agent's copy of a fact lacks fields
            head, record = self._facts.generation, self._round and self._round.memory.bucket.head
            if head is not None and record and record.generation == head.number:  # and so does its later read
                self._facts = replace(self._facts, generation=replace(head, excluded=record.excluded))
            self._outdated |= {*_changed(before, self._facts)}

    def _record(self, summary: Summary, heard: Sequence[Change]) -> None:
        seen = () if self.summary is None else changes.between(self.summary, summary)
        recorded = (*changes.of_generation(self._facts.generation), *changes.of_handover(self._facts.handover))
        found = (*self.history, *heard, *seen, *recorded)
        with self._lock:
            self.history = changes.merged((*found, *self._made))[-history_file.KEPT :]
            self._made = []

    def _start_reads(self, ask: Witnesses, last: Round, *, watched: bool) -> Iterator[Future[Facts]]:
        """Start the reads that are due, unless the previous one is still running."""
        now = ask.wall()
        facts = self._facts
        memory = last.memory
        members = self._roster.instances

        def fleet() -> Facts:
            with_volume = [used.instance for used in facts.volumes.used] if facts.volumes else []
            found = ask.cloud.fleet(frozenset(map(InstanceId, (*members, *with_volume))), True)
            groups = rounds.groups_fact(found, memory.cluster.membership, now)
            return Facts(machines=rounds.machines_fact(found, members, now), groups=groups)

        def snapshots() -> Facts:
            return Facts(snapshots=rounds.snapshots_fact(ask.bucket.snapshots(), memory.bucket.head, now))

        def restore_test() -> Facts:
            return Facts(restore_test=rounds.restore_test_fact(ask.bucket.last_restore_test(), now))

        def volumes() -> Facts:
            return Facts(volumes=rounds.volumes_fact(ask.bucket.volumes(), now))

        def handover() -> Facts:
            return Facts(handover=rounds.handover_fact(ask.bucket.handover(), now))

        wanted: WantedReads = {}
        if watched:
            wanted = {
                "hold": (lambda: Facts(hold=rounds.hold_fact(ask.bucket.hold(), now)), HOLD_EVERY),
                "generation": (partial(_later_generation, ask, memory.bucket.head, facts, now), HOLD_EVERY),
                "groups": (fleet, HOLD_EVERY if _may_have_just_stopped(self.summary, now) else AWS_EVERY),
                "snapshots": (snapshots, AWS_EVERY),
                "restore_test": (restore_test, AWS_EVERY),
                "handover": (handover, HOLD_EVERY if open_handover(facts) else AWS_EVERY),
            }
            if knows_kept_volumes(last.observation, memory) or (facts.volumes and facts.volumes.used):
                wanted["volumes"] = (volumes, AWS_EVERY)
        elif last.observation.local_is_leader and self.summary is not None and lacks_voters(self.summary):
            wanted = {"groups": (fleet, GROUPS_EVERY)}

        wanted |= self._wanted_notices(ask, now, watched=watched)
        if self._is_nearly_full(last):
            wanted["largest_prefix"] = (partial(_largest_prefix, ask, now), SAMPLE_EVERY)

        for name, (read, every) in wanted.items():
            known = getattr(facts, name)
            is_fresh = known is not None and abs(now - known.read_at) < every
            if not is_fresh and self._may_read_again(name, every, now):
                self._reads[name] = now, ask.begin_facts(read)
                yield self._reads[name][1]

    def _may_read_again(self, name: str, every: timedelta, now: datetime) -> bool:
        """Return whether the previous read, if there was one, has ended and began at least `every` ago."""
        if name not in self._reads:
            return True
        began_at, read = self._reads[name]
        return read.done() and abs(now - began_at) >= every

    def _wanted_notices(self, ask: Witnesses, now: datetime, *, watched: bool) -> WantedReads:
        summary = self.summary
        may_explain = summary is not None and summary.health is not Health.HEALTHY and bool(silent_agents(summary))
        if ask.notices is None or not (watched or may_explain):
            return {}
        return {"notices": (partial(_notices, ask.notices, now), HOLD_EVERY if watched else NOTICES_EVERY)}

    def _is_nearly_full(self, last: Round) -> bool:
        local = last.observation.local
        quota_bytes = last.observation.quota_in_force(self._policy)
        return isinstance(local, MemberStatus) and is_nearly_full(local.db_size_bytes, quota_bytes)


def _may_have_just_stopped(summary: Summary | None, now: datetime) -> bool:
    """Return whether a member fell silent so recently that EC2's last answer may not show why."""
    running = () if summary is None else (row for row in summary.members if row.ec2 == InstanceState.RUNNING)
    return any(row.silent_since and abs(now - row.silent_since) < AWS_EVERY for row in running)


def _changed(before: Facts, after: Facts) -> Iterator[Reads]:
    """Yield the facts that the loop should read again: a new generation, a lost snapshot, another hold or handover."""
    if before.generation and after.generation and before.generation.number < after.generation.number:
        yield Reads.HEAD
    was, newest = (each.snapshots.newest if each.snapshots else None for each in (before, after))
    if was is not None and (newest is None or newest.name < was.name):
        yield Reads.SNAPSHOTS
    if before.hold and after.hold and before.hold.hold != after.hold.hold:
        yield Reads.HOLD
    if before.handover and after.handover and before.handover.entry != after.handover.entry:
        yield Reads.HOLD


def _later_generation(ask: Witnesses, known: GenerationRecord | None, facts: Facts, now: datetime) -> Facts:
    """Return the generation only if it follows the loop's: this read does not notice a record that is gone.

    If `facts` has lost the generation, because the clock was set back, read it from the start.
    """
    head = known and ask.bucket.head(known if facts.generation else None)
    if head is None or (head == known and facts.generation is not None):
        return Facts()
    return Facts(generation=rounds.generation_fact(head, ask.bucket.formed(head.generation), now))


def _largest_prefix(ask: Witnesses, now: datetime) -> Facts:
    found = ask.largest_prefix()
    prefix, share = (None, 0.0) if found is None else (quoted(found[0]), found[1])
    return Facts(largest_prefix=LargestPrefix(now, prefix, round(100 * share)))


def _notices(read: Callable[[], tuple[Notice, ...]], now: datetime) -> Facts:
    return Facts(notices=PostedNotices(now, read()))


def _statuses(ask: Witnesses, roster: Roster) -> Statuses:
    return ask.etcd.statuses([member.client_url for member in roster.members]) if roster.members else {}


def _or_no_facts(read: Callable[[], Facts], on_exception: OnException) -> Facts:
    """A failed read leaves the older facts, which are shown with their age."""
    return _or_none(read, on_exception) or Facts()


def _or_none(read: Callable[[], T], on_exception: OnException) -> T | None:
    return known_or(_or_unknown(read, on_exception), None)


def _or_unknown(read: Callable[[], T], on_exception: OnException) -> T | Unknown:
    found = attempt(Where.READ, partial(try_read, read), on_exception)  # or the future would raise in every refresh
    return Unknown(UnknownReason.FAILED, f"a bug in the agent: {found!r}") if isinstance(found, Exception) else found
