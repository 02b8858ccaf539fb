"""Runs the steps of `recover` in their order. `recover` below is the outline, and `_Run` has the steps.

Every restore takes the same steps, whatever its source (`OpenedSource`):

1. Find the source, and check that the next generation can start on it.
2. Show the plan.
3. Ask, store the source, and plan again.
4. Stop the writes, keep what must not go back, and write the record.
5. If the source comes from another site, fence that site.

A plan is of one of four kinds (`RecoveryPlan`):

    kind          how the code tells    what is written
    idle          `plan.idle`           nothing, because the agents recover by themselves
    saving        `plan.stop_first`     a snapshot of a member without an agent, which the operator must then stop
    exclusion     no `plan.source`      the exclusions; the agents then choose the data
    replacement   any other plan        the next record, after a write stop if `plan.stops` has a cluster to stop

Before step 4, the command writes only imported snapshots. No agent uses one before a record names it, so a refusal or
Ctrl-C up to there leaves the cluster as it was.
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import cache, cached_property, partial
from itertools import starmap
from pathlib import Path

from agent.bucket.client import record_key
from agent.cli.recover import as_of
from agent.cli.recover.confirmation import Declined, confirm
from agent.cli.recover.evidence import evidence_lines
from agent.cli.recover.fencing.step import Settled, settle
from agent.cli.recover.keeping.accounts import AccountReader
from agent.cli.recover.keeping.kept import Kept
from agent.cli.recover.keeping.locks import LockReader, LocksPlan
from agent.cli.recover.keeping.present import Present
from agent.cli.recover.keeping.steps import Keeper, Prepared
from agent.cli.recover.machine import ThisMachine
from agent.cli.recover.opened import OpenedSource
from agent.cli.recover.output import (
    holds_in_force,
    plan_lines,
    print_refusal,
    print_result,
    result_as_json,
    say_may_be_written,
    show,
)
from agent.cli.recover.plan import stop, successors
from agent.cli.recover.plan.accounts import TAKE_THE_BACKUPS, AccountsPlan
from agent.cli.recover.plan.agents import advice_on_excluded, reachable_agents
from agent.cli.recover.plan.choice import plan_recovery
from agent.cli.recover.plan.concerns import concerns_of
from agent.cli.recover.plan.copies import describe_state
from agent.cli.recover.plan.keep_choice import KeepChoice
from agent.cli.recover.plan.points import why_not_archived
from agent.cli.recover.plan.present_state import seems_to_serve
from agent.cli.recover.plan.records.without_quorum import lacks_records
from agent.cli.recover.plan.report import RecoveryReport, present_generation
from agent.cli.recover.plan.result import RecoveryPlan, Refusal
from agent.cli.recover.plan.source import Source
from agent.cli.recover.plan.source_checks import Access
from agent.cli.recover.records import recover_records
from agent.cli.recover.request import Request
from agent.cli.recover.writes import next_record, write_exclusions, write_record
from agent.cli.shared.backups import Backups
from agent.cli.shared.confirming import Concern, confirmed
from agent.decide.recovery.exclusions import known_log_end
from agent.model.bucket.generation import Exclusion, GenerationRecord
from agent.model.bucket.snapshot import BackupInspection
from agent.model.faults import CallError, Refused
from agent.model.known import Unknown

WATCH = "watch it form with `members` and `status`"


def recover(
    here: ThisMachine,
    request: Request,
    open_source: Callable[[RecoveryReport], OpenedSource | None],
    past: Backups | None = None,
) -> int:
    """Show the report and the plan, confirm, store the source, plan again, and write. Return the exit code.

    `open_source` returns None if the agents are to choose the data. `past` is set if the live bucket is not trusted:
    the facts of the cluster to replace then come from those backups.
    """
    # 1. Read the facts, open the source, and plan.
    report = here.with_answers(here.read_report(past), request.exclude)
    show(request, evidence_lines(report))
    try:
        # While the newest record is lost or invalid, the agents cannot choose any data. So unless the operator has
        # named a source, the command acts as `--records`. Its JSON gets the keys of this report, without a plan.
        if request.leaves_it_to_the_agents and lacks_records(report):
            show(request, [""])
            return recover_records(here, request, result_as_json(report, None, (), ""))
        run = _Run(here, request, past, report, open_source(report))

        # 2. Show the plan. A dry run ends there.
        draft = run.show_and_offer_locks(run.first_draft())
    except Refused as refused:
        print_refusal(here.clients, report, request, refused)
        raise

    if request.dry_run or draft.plan.idle:
        return run.end(draft, "nothing was done" if request.dry_run else "nothing to do")

    # 3. Ask, upload the source, and plan again on fresh facts. `confirmed` refuses if the loss or the risk has grown.
    ask = partial(confirm, draft.plan, request.operator, here)
    try:
        if draft.plan.stop_first:  # the plan only saves a member's snapshot
            ask()
            return run.only_save(draft)
        draft = confirmed(draft, ask=ask, prepare=run.store, plan_again=run.plan_again, concerns=run.concerns)
    except Declined as declined:
        return run.end(draft, str(declined), ok=False)

    # 4 and 5. Neither an exclusion nor a record can be taken back.
    return run.write_exclusions(draft) if draft.plan.source is None else run.write_generation(draft)


@dataclass(frozen=True, slots=True)
class _Draft:
    """A plan, with the facts that it was made from."""

    report: RecoveryReport
    plan: RecoveryPlan
    keeper: Keeper | None = None  # None: the agents choose the data
    prepared: Prepared = field(default_factory=Prepared)  # what is kept, and the copy of the source once one is stored
    no_archive: str | None = None
    """Why a write stop cannot use the log archive, or None if it can. The second plan inherits it."""
    no_login: str | None = None  # why etcd refuses the login that a write stop needs; inherited too

    @property
    def kept(self) -> Kept:
        return self.prepared.kept

    def keeping(self, locks: LocksPlan) -> _Draft:
        """Return the draft with these kept keys, and with a write stop if the plan needs one.

        Raise Refused if the plan needs a stop that cannot be made.
        Call this only on a draft whose plan has no lines on what is kept yet. Otherwise they would appear twice.
        """
        kept = replace(self.kept, locks=locks)
        no_archive = (None if self.keeper is None else self.keeper.why_no_archive(kept)) or self.no_archive
        plan = stop.with_stop(
            self.plan, self.report, no_archive, locks.keep, self.no_login, keeps_accounts=kept.accounts.are_kept
        )
        if isinstance(plan, Refusal):
            raise Refused(plan.why)
        return replace(self, plan=kept.in_plan(plan, self.report), prepared=replace(self.prepared, kept=kept))


class _Run:
    """The steps, and what is read only once for them. `opened` is None if the agents are to choose the data."""

    def __init__(
        self,
        here: ThisMachine,
        request: Request,
        past: Backups | None,
        report: RecoveryReport,
        opened: OpenedSource | None,
    ) -> None:
        self.here = here
        self.request = request
        self.past = past
        self.first_report = report
        self.opened = opened

        # An exclusion lapses once an instance reports a raft log that is longer than `known_end`, because there has
        # been a leader since. Both plans use the end from the first report. So if a longer log is reported during the
        # prompt, the second plan does not write an exclusion that the operator has confirmed on outdated facts.
        why = self.request.why
        who = self.request.operator.name
        known_end = known_log_end(report.observed)
        self.exclude = tuple(
            Exclusion(instance_id, why, who, report.observed.now, known_end) for instance_id in self.request.exclude
        )

        # Whether the restore tool can raise revisions. None: unknown, because this machine is not in the fleet.
        clients = here.clients
        self.bumps = clients.can_bump_revisions() if report.fleet.find(clients.me.instance) is not None else None

    # ---- planning ----------------------------------------------------------------------------------------------------

    def first_draft(self) -> _Draft:
        """Return the plan with all its warnings, and the comparison of the locks. Raise Refused."""
        opened = self.opened
        draft = self._plan(self.first_report, None if opened is None else opened.source, self.bumps)
        plan = draft.plan

        # A source that cannot be read must be refused for that, and not because its locks are unknown.
        if opened is not None and isinstance(self._backup.users, Unknown):
            self._check_successors(draft)
        if opened is not None:
            keeper = self._keeper(draft.report, opened)
            kept = Kept() if plan.stop_first else self._what_is_kept(keeper, opened.source)
            draft = replace(draft, keeper=keeper, prepared=Prepared(kept))
        successor_warnings = self._check_successors(draft)

        # The last warnings say what the operator must still do: end the holds, and deal with the excluded instances.
        left_to_do = () if plan.stop_first else (*self._holds(draft), *self._advice_on_excluded(draft))
        plan = replace(plan, warnings=(*successor_warnings, *plan.warnings, *left_to_do))
        members = stop.cluster_to_stop(plan, draft.report)
        no_login = None if members is None else self.here.stopper(self.request.operator.name).try_login(members)
        return replace(draft, plan=plan, no_archive=self._try_archive(draft), no_login=no_login)

    def _keeper(self, report: RecoveryReport, opened: OpenedSource) -> Keeper:
        """Return the means to read the present and the source. Nothing is read yet."""
        here = self.here
        source = opened.source
        databases = cache(here.databases)
        present = Present(databases, here.checks_logins, report, report.last_chunk, source.needs_archive)
        here.cleanup.callback(present.close)

        @cache
        def source_database() -> Path:
            if opened.database is not None:
                return opened.database
            if source.is_empty:
                return here.cleanup.enter_context(databases().of_nothing())
            if source.stored is None:
                raise Refused("the file does not fit into TMPDIR")
            return here.cleanup.enter_context(databases().of_snapshot(source.stored))

        return Keeper(present, source_database)

    def _what_is_kept(self, keeper: Keeper, source: Source) -> Kept:
        """Compare the source's locks and accounts with the present ones, and return what is kept. Raise Refused."""
        present = keeper.present
        report = present.report

        # No lock goes back if the source is empty. Another site brings its own locks.
        locks = LocksPlan()
        if not (source.is_empty or source.is_of_another_site):
            locks = LockReader(self.request, source, keeper.source_database, present).read()

        # Without a record and without a member that answers, there are no present accounts.
        accounts = AccountsPlan()
        if report.head is not None or report.answers:
            reader = AccountReader(self.request, source, keeper.source_database, present, self._access.logs_in)
            accounts = reader.read(self._backup)

        # A cluster that goes on is read again for the record. Until then, the file would only take its disk space.
        if seems_to_serve(report):
            present.close()
        return Kept(locks, accounts)

    def _try_archive(self, draft: _Draft) -> str | None:
        """Return why a stop cannot use the log archive, or None.

        The report can only rule the archive out. To see that the archive keeps up, this waits until it has the
        cluster's last entry. It stops nothing.
        """
        report = draft.report
        source = draft.plan.source
        if source is not None and source.needs_archive:  # the plan is refused without it, and the stop waits for it
            return None

        members = stop.cluster_to_stop(draft.plan, report)
        # This plan has no cluster to stop, and ignores the reason. But a quorum may return during the prompt. The
        # second plan then has a cluster to stop, and gives this reason for doing without the untried log archive.
        if members is None or (generation := present_generation(report)) is None:
            return "there was no cluster to stop when the plan was made"
        stopper = self.here.stopper(self.request.operator.name)
        return why_not_archived(report) or stopper.try_archive(generation, members)

    def show_and_offer_locks(self, draft: _Draft) -> _Draft:
        """Show the plan, and return the draft with the keys that are to be kept.

        Beside the keys that the flags name, the plan may propose to keep the locks (`by_default`). It is the same
        with `--yes`, with `--dry-run` and at a prompt. Only at a prompt is the operator asked about the proposal.
        """
        request = self.request
        by_flags = draft.kept.locks
        prompt = None if request.operator.yes or request.dry_run else request.operator.prompt
        locks = by_flags if request.locks is KeepChoice.GO_BACK else by_flags.by_default()
        show(request, plan_lines(draft.keeping(locks).plan))
        if prompt is not None:
            locks = locks.chosen(by_flags, prompt, partial(show, request))
        return draft.keeping(locks)

    def plan_again(self, shown: _Draft) -> _Draft:
        """Return the plan on fresh facts, with the same source and the same kept keys. Raise Refused."""
        source = shown.plan.source
        # Revisions are raised while a snapshot is restored, so without a stored snapshot the plan must promise no bump.
        # `--from empty` has no snapshot if the first plan needed no bump, or if S3 has refused the upload.
        bumps = False if source is None or source.stored is None else self.bumps
        report = self.here.with_answers(self.here.read_report(self.past), self.request.exclude)
        fresh = self._plan(report, source, bumps, "things changed meanwhile: ")
        fresh = replace(shown, report=fresh.report, plan=fresh.plan).keeping(shown.kept.locks)

        # The fresh plan is not printed, so print its new warnings about the initial members' start.
        successor_warnings = self._check_successors(fresh)
        show(self.request, (f"  ! {line}" for line in successor_warnings if line not in shown.plan.warnings))
        return replace(fresh, plan=replace(fresh.plan, warnings=(*successor_warnings, *fresh.plan.warnings)))

    def concerns(self, draft: _Draft) -> list[Concern]:
        """Return the plan's losses and risks. Data that has appeared since the first report may be such a loss."""
        return list(starmap(Concern, concerns_of(draft.plan, draft.report, self.first_report)))

    def _plan(self, report: RecoveryReport, source: Source | None, bumps: bool | None, if_refused: str = "") -> _Draft:
        """Return the bare plan, without locks. Raise Refused, with `if_refused` before the reason."""
        # No record stops a member without an agent. So each plan checks anew whether those of an import's cluster run.
        if source is not None and source.imported is not None:
            source = replace(source, still_running=self.here.sources.still_running(source.imported))
        # On a machine outside the fleet, security groups may hide members. `elsewhere` says what silence proves there.
        report = replace(report, elsewhere=self.here.elsewhere(report, source))
        # An untrusted bucket's hold is released with the record, so it delays nothing.
        report = replace(report, hold=self.here.clients.bucket.hold() if report.is_trusted else None)
        plan = plan_recovery(report, source, self.exclude, bumps)
        if isinstance(plan, Refusal):
            raise Refused(if_refused + plan.why)
        return _Draft(report, plan)

    def _check_successors(self, draft: _Draft) -> tuple[str, ...]:
        """Return the warnings about the start of the *successors*, the next generation's initial members.

        Raise Refused if too few of them could start: `plan.successors` has the rules.
        """
        plan = draft.plan
        report = draft.report
        if plan.source is None:
            return ()

        # If the inspection has found no size, the check of disk space and quota uses the stored snapshot's.
        backup = self._backup
        if backup.size_bytes is None and plan.source.stored is not None:
            backup = replace(backup, size_bytes=plan.source.size_bytes)

        # The agents must be able to log in with the accounts that the next generation will really have. Unknown
        # users also show that the source was not checked for damage, so they stay.
        if (kept := draft.kept.accounts.kept) is not None and not isinstance(backup.users, Unknown):
            backup = replace(backup, users=tuple(kept.users) if kept.enabled else None, accounts=kept)
        access = replace(self._access, replaced=draft.kept.accounts.present)

        # If the operator's AWS credentials expire midway, a cluster that this command has stopped stays stopped. Other
        # plans skip that check, so that it does not delay the recovery from a disaster.
        expiring = self.here.expiring() if successors.stops_a_cluster(plan) else ()
        checked = successors.check_successors(plan, report, plan.source, backup, access, expiring)
        if isinstance(checked, Refusal):
            raise Refused(checked.why)

        return checked

    @cached_property
    def _backup(self) -> BackupInspection:
        """What the source contains. It is read once for both plans, because that may download it."""
        assert self.opened is not None
        return self.opened.inspect()

    @cached_property
    def _access(self) -> Access:
        return self.here.access()

    def _holds(self, draft: _Draft) -> tuple[str, ...]:
        """Return a line for each hold that pauses the agents. A replacement's own warnings name the hold tags."""
        return holds_in_force(draft.report, tags_too=not draft.plan.initial_members)

    def _advice_on_excluded(self, draft: _Draft) -> tuple[str, ...]:
        return () if draft.plan.idle else advice_on_excluded(draft.report, self.request.exclude)

    # ---- writing -----------------------------------------------------------------------------------------------------

    def store(self, draft: _Draft) -> _Draft:
        """Make the source a verified snapshot in the bucket, and return the draft with that snapshot.

        The draft stays as it is if the agents choose the data, or if `--from empty` does without a snapshot.
        """
        opened = self.opened
        keeper = draft.keeper
        if opened is None or keeper is None:
            return draft

        source = self._store_source(opened, draft)

        # With a write stop, `writes.write_record` merges later, once the cluster takes no more writes.
        prepared = draft.prepared
        if draft.plan.stops is None:
            prepared = self._merge_without_a_stop(keeper, prepared, source)

        # `_store_source` has dropped the leases without keys from a file on this machine, and a merge sees to its own.
        is_only_in_the_bucket = opened.database is None and not source.is_empty
        if is_only_in_the_bucket and prepared.copy is None and not prepared.kept.needs_a_merge:
            prepared = keeper.copy_without_keyless_leases(prepared, source)
        return replace(draft, plan=replace(draft.plan, source=source), prepared=prepared)

    def _store_source(self, opened: OpenedSource, draft: _Draft) -> Source:
        """Upload and verify the source, if the plan needs a snapshot. Return the source with that snapshot."""
        # Only a planned move is known to lose no write, and so no lock.
        if opened.database is not None and not draft.plan.terms.old_site.is_move:
            self.here.drop_keyless_leases(opened.database)

        if not draft.plan.needs_snapshot and not draft.kept.is_anything:
            return opened.source
        if (manifest := opened.store()) is not None:
            return replace(opened.source, stored=opened.verify(self.here.clients.store, manifest))

        # S3 has refused the snapshot of `--from empty`. That source can do without one, unless it keeps the accounts.
        if draft.kept.is_anything:
            raise Refused(f"etcd's last users and roles cannot be kept without a snapshot. {TAKE_THE_BACKUPS}")
        return opened.source

    def _merge_without_a_stop(self, keeper: Keeper, prepared: Prepared, source: Source) -> Prepared:
        """Merge what is kept, as it is by now. Raise Refused, also if the accounts have changed against the plan."""
        if not prepared.kept.is_anything and prepared.expected_accounts is None:
            return prepared

        merged = keeper.merge(prepared, source, self.here.read_report(self.past).last_chunk, is_stopped=False)
        locks = merged.kept.locks
        if locks.keep != prepared.kept.locks.keep:  # the merge has failed, and a lost cluster is recovered without it
            show(self.request, (f"  ! {line}" for line in locks.warnings()))
        return merged

    def only_save(self, draft: _Draft) -> int:
        """Store the source, and write no record. The exit code is a failure, because nothing is recovered yet."""
        source = self.store(draft).plan.source
        assert source is not None
        assert source.stored is not None
        message = f"the data is saved, but NOTHING IS RECOVERED YET: {draft.plan.stop_first}"
        return self.end(draft, message, (source.stored.name.manifest_key,), ok=False)

    def write_exclusions(self, draft: _Draft) -> int:
        """Write the exclusions, say what the agents still wait for, and return the exit code."""
        keys = write_exclusions(self.here.clients, draft.plan)
        waits = ("the agents still wait: `recover --dry-run` says for what",) if draft.plan.awaits_more else ()
        next_steps = "; ".join((*waits, *self._holds(draft))) or "the agents take it from here"
        message = ". Now ".join((next_steps, *self._advice_on_excluded(draft)))  # there is at most one piece of advice
        return self.end(draft, message, keys)

    def write_generation(self, draft: _Draft) -> int:
        """Carry out steps 4 and 5, and return the exit code."""
        assert self.opened is not None
        assert draft.plan.source is not None
        clients = self.here.clients
        report = draft.report
        fence = self.opened.fence

        # A planned move stops and fences the old site here, before the record, so that no write is lost.
        source = self.opened.last_state(draft.plan.source)
        plan = replace(draft.plan, source=source)
        record = next_record(report, plan, source, self.request)
        notes: tuple[str, ...] = ()
        if fence is not None:
            assert source.stored is not None
            record = fence.named_in(replace(record, created_at=clients.clock.wall()))  # a move has taken its time
            notes = (f"it begins with {describe_state(source.stored, record.created_at)}",)

        # Any other old site is fenced after the record, so that an unreachable region does not delay the restore.
        settled = Settled()
        try:
            notes += self._write_record(replace(draft, plan=plan), source, record)
            if fence is not None:
                assert record.old_site is not None
                who = self.request.operator.name
                is_move = plan.terms.old_site.is_move
                settled = settle(clients, record.old_site, fence.old, who, self.request.why, is_fenced=is_move)
            # Without this announcement, the agents might read the record only after minutes.
            self.here.announce(reachable_agents(report))
        except (CallError, KeyboardInterrupt) as trouble:
            # A write without a reply may have happened. A stop can also be refused after its record is written.
            if not isinstance(trouble, Refused) or plan.stops is not None:
                say_may_be_written(plan)
            raise

        next_steps = (*(self._holds(draft) or (WATCH,)), *self._advice_on_excluded(draft))
        message = "; ".join((f"generation {plan.generation} is written", *notes, *settled.notes, *next_steps))
        keys = (record_key(plan.generation), *settled.keys)
        return print_result(report, plan, self.request, message, keys, ok=settled.is_complete)

    def _write_record(self, draft: _Draft, source: Source, record: GenerationRecord) -> tuple[str, ...]:
        """Carry out step 4, and clear an untrusted bucket around it. Return notes, such as how to undo it."""
        assert draft.keeper is not None
        bucket = self.here.clients.bucket
        report = draft.report
        who = self.request.operator.name
        if self.past is not None:
            as_of.clear_before_the_record(bucket, report, draft.plan, who)
        notes = write_record(self.here.stopper(who), report, draft.plan, source, draft.keeper, draft.prepared, record)
        if self.past is not None:
            notes += as_of.clear_after_the_record(bucket, report, draft.plan, who)
        return notes

    def end(self, draft: _Draft, message: str, wrote: tuple[str, ...] = (), *, ok: bool = True) -> int:
        """Print the result, and return the exit code. `wrote` has the keys of the objects that were written."""
        return print_result(draft.report, draft.plan, self.request, message, wrote, ok=ok)
