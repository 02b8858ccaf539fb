"""Runs `recover` in its order. Until the last refusal it writes only imported snapshots, which no agent uses."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from itertools import starmap

from agent.bucket.client import record_key
from agent.cli.recover.confirmation import Declined, confirm
from agent.cli.recover.evidence import evidence_lines
from agent.cli.recover.locks.steps import LockReader, Locks
from agent.cli.recover.opened import OpenedSource
from agent.cli.recover.output import holds_in_force, plan_lines, print_refusal, print_result, result_as_json, show
from agent.cli.recover.plan import stop, successors
from agent.cli.recover.plan.agents import advice_on_excluded, reachable_agents
from agent.cli.recover.plan.choice import RecoveryPlan, Refusal, plan_recovery
from agent.cli.recover.plan.concerns import concerns_of
from agent.cli.recover.plan.records.without_quorum import lacks_records
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.plan.source import Source
from agent.cli.recover.plan.source_checks import Access
from agent.cli.recover.records import recover_records
from agent.cli.recover.site import Site
from agent.cli.recover.writes import next_record, write_exclusions, write_record
from agent.cli.shared.confirming import Concern, confirmed
from agent.decide.recovery.loss import known_log_end
from agent.model.bucket.generation import Exclusion
from agent.model.bucket.snapshot import BackupInspection
from agent.model.faults import Refused, Unavailable

WATCH = "watch it form with `members` and `status`"


def recover(site: Site) -> int:
    """Show the report and the plan, confirm, store the source, plan again, and write. Return the exit code."""
    request = site.request
    report = _read_report(site)
    show(request, evidence_lines(report))
    try:
        if request.at is None and request.source in (None, "survivor") and lacks_records(report):
            show(request, [""])
            return recover_records(site.here, request, result_as_json(report, None, (), ""))
        run = _Run(site, report, site.open(report))
        draft = run.first_draft()
    except Refused as refused:
        print_refusal(site.live, report, request, refused)
        raise

    draft = run.shown(draft)
    if request.dry_run or draft.plan.idle:
        return run.end(draft, "nothing was done" if request.dry_run else "nothing to do")

    ask = partial(confirm, draft.plan, request.operator, site.here)
    try:
        if draft.plan.stop_first:
            ask()
            return run.only_save(draft)
        draft = confirmed(draft, ask=ask, prepare=run.store, plan_again=run.plan_again, concerns=run.concerns)
    except Declined as declined:
        return run.end(draft, str(declined), ok=False)

    if draft.plan.source is None:
        return run.write_exclusions(draft)

    return run.write_generation(draft, site.final_state(draft.plan.source))


def _read_report(site: Site) -> RecoveryReport:
    return site.here.with_answers(site.read_report(), site.request.exclude)


@dataclass(frozen=True, slots=True)
class _Draft:
    """A plan, with the facts that it was made from."""

    report: RecoveryReport
    plan: RecoveryPlan
    locks: Locks = field(default_factory=Locks)
    no_archive: str | None = None  # why a stop cannot use the log archive. It is settled before the confirmation

    def keeping(self, locks: Locks) -> _Draft:
        """Return the draft with these locks, and with the stop that they or the undo need."""
        no_archive = locks.no_archive or self.no_archive
        plan = stop.with_stop(self.plan, self.report, no_archive, keeps_keys=bool(locks.keep))
        return replace(self, plan=locks.in_plan(plan, self.report), locks=locks)


class _Run:
    """The steps, and what is read only once for them. `opened` is None if the agents are to choose the data."""

    def __init__(self, site: Site, report: RecoveryReport, opened: OpenedSource | None) -> None:
        self.site = site
        self.here = site.here
        self.request = site.request
        self.first_report = report
        self.opened = opened
        why = self.request.why
        who = self.request.operator.name
        known = known_log_end(report.observed)
        self.exclude = tuple(
            Exclusion(instance_id, why, who, report.observed.now, known) for instance_id in self.request.exclude
        )
        self.bumps = site.live.can_bump_revisions() if report.fleet.find(site.live.me.instance) is not None else None
        self.hold = site.lasting_hold()

    # ---- planning ----------------------------------------------------------------------------------------------------

    def first_draft(self) -> _Draft:
        opened = self.opened
        request = self.request
        draft = self._plan(self.first_report, None if opened is None else opened.source, self.bumps)
        plan = draft.plan
        locks = Locks()
        warned = self._check_successors(draft)
        if opened is not None and opened.compares_locks and not plan.stop_first:
            reader = LockReader(self.here.databases, self.here.cleanup, request.keep, request.operator.yes)
            locks = reader.read(draft.report, opened.source, opened.database)

        left_to_do = () if plan.stop_first else (*self._holds(draft), *self._to_stop(draft))
        plan = replace(plan, warnings=(*warned, *plan.warnings, *left_to_do))
        return _Draft(draft.report, plan, locks, self._try_archive(draft))

    def _try_archive(self, draft: _Draft) -> str | None:
        """Return why a stop for `--from` cannot use the log archive, or None. Only a wait shows that it keeps up."""
        report = draft.report
        members = stop.cluster_to_stop(draft.plan, report)
        if members is None or report.head is None:
            return "no quorum answered when the plan was made"
        stopper = self.here.stopper(self.request.operator.name)
        return stop.why_not_archived(report) or stopper.try_archive(report.head.generation, members)

    def shown(self, draft: _Draft) -> _Draft:
        """Show the plan, and return it with what is kept. At a prompt, it is shown with the safe way."""
        request = self.request
        asked = draft.locks
        asks = None if request.operator.yes or request.dry_run else request.operator.prompt
        locks = asked if asks is None else asked.by_default()
        show(request, plan_lines(draft.keeping(locks).plan))
        return draft.keeping(locks if asks is None else locks.chosen(asked, asks, partial(show, request)))

    def plan_again(self, shown: _Draft) -> _Draft:
        source = shown.plan.source
        bumps = False if source is None or source.stored is None else self.bumps  # only a restore raises revisions
        fresh = self._plan(_read_report(self.site), source, bumps, "things changed meanwhile: ")
        fresh = replace(fresh, no_archive=shown.no_archive).keeping(shown.locks)
        warned = self._check_successors(fresh)
        show(self.request, (f"  ! {line}" for line in warned if line not in shown.plan.warnings))
        return replace(fresh, plan=replace(fresh.plan, warnings=(*warned, *fresh.plan.warnings)))

    def concerns(self, draft: _Draft) -> list[Concern]:
        return list(starmap(Concern, concerns_of(draft.plan, draft.report, self.first_report)))

    def _plan(self, report: RecoveryReport, source: Source | None, bumps: bool | None, if_refused: str = "") -> _Draft:
        if source is not None and source.imported is not None:
            source = replace(source, still_running=self.here.sources.still_running(source.imported))
        report = replace(report, elsewhere=self.here.elsewhere(report, source))
        plan = plan_recovery(report, source, self.exclude, bumps)
        if isinstance(plan, Refusal):
            raise Refused(if_refused + plan.why)
        return _Draft(report, plan)

    def _check_successors(self, draft: _Draft) -> tuple[str, ...]:
        """Return the warnings, or raise Refused. After a disaster no time goes into looking at credentials."""
        plan = draft.plan
        report = draft.report
        if plan.source is None:
            return ()

        found, access = self._inspected
        if found.size_bytes is None and plan.source.stored is not None:
            found = replace(found, size_bytes=plan.source.size_bytes)

        expiring = self.here.expiring() if successors.stops_a_cluster(plan) else ()
        checked = successors.check_successors(plan, report, plan.source, found, access, expiring)
        if isinstance(checked, Refusal):
            raise Refused(checked.why)

        return checked

    @cached_property
    def _inspected(self) -> tuple[BackupInspection, Access]:
        """The contents of the source, and the logins to compare them with. Both may need a download."""
        assert self.opened is not None
        found = self.opened.inspect()
        replaced = self.here.read_replaced(self.first_report, self.site.trusted)
        return found, replace(self.here.access(), replaced=replaced)

    def _holds(self, draft: _Draft) -> tuple[str, ...]:
        return holds_in_force(draft.report, self.hold, tags_too=not draft.plan.initial_members)

    def _to_stop(self, draft: _Draft) -> tuple[str, ...]:
        return () if draft.plan.idle else advice_on_excluded(draft.report, self.request.exclude)

    # ---- writing -----------------------------------------------------------------------------------------------------

    def store(self, draft: _Draft) -> _Draft:
        """Make the source a verified snapshot in the bucket. Without a stop, the kept keys are merged now too."""
        opened = self.opened
        plan = draft.plan
        locks = draft.locks
        if opened is None or not plan.needs_snapshot or (manifest := opened.store()) is None:
            return draft
        source = replace(opened.source, stored=opened.verify(self.site.live.store, manifest))
        if plan.stops is None and locks.keep:
            locks = locks.stored(source, self.site.read_report().last_chunk)
        return replace(draft, plan=replace(plan, source=source), locks=locks)

    def only_save(self, draft: _Draft) -> int:
        source = self.store(draft).plan.source
        assert source is not None
        assert source.stored is not None
        message = f"the data is saved, but NOTHING IS RECOVERED YET: {draft.plan.stop_first}"
        return self.end(draft, message, (source.stored.name.manifest_key,), ok=False)

    def write_exclusions(self, draft: _Draft) -> int:
        keys = write_exclusions(self.site.live, draft.plan)
        waits = ("the agents still wait: `recover --dry-run` says for what",) if draft.plan.awaits_more else ()
        next_steps = "; ".join((*waits, *self._holds(draft))) or "the agents take it from here"
        return self.end(draft, ". Now ".join((next_steps, *self._to_stop(draft))), keys)

    def write_generation(self, draft: _Draft, source: Source) -> int:
        report = draft.report
        plan = replace(draft.plan, source=source)
        create = partial(write_record, self.here.stopper(self.request.operator.name), report, plan, source, draft.locks)
        try:
            written = self.site.write(report, next_record(report, plan, source, self.request), source, create)
            self.here.announce(reachable_agents(report))
        except (Unavailable, KeyboardInterrupt):
            self.site.say_may_be_written(plan)
            raise

        next_steps = (*(self._holds(draft) or (WATCH,)), *self._to_stop(draft))
        message = "; ".join((f"generation {plan.generation} is written", *written.notes, *next_steps))
        keys = (record_key(plan.generation), *written.keys)
        return print_result(report, plan, self.request, message, keys, ok=written.is_complete)

    def end(self, draft: _Draft, message: str, wrote: tuple[str, ...] = (), *, ok: bool = True) -> int:
        return print_result(draft.report, draft.plan, self.request, message, wrote, ok=ok)
