"""Runs `recover` in its order: show the report and the plan, confirm, read and plan again, and write."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from agent.bucket.client import record_key
from agent.cli.recover.confirmation import is_confirmed
from agent.cli.recover.evidence import evidence_lines
from agent.cli.recover.locks.steps import Locks
from agent.cli.recover.output import (
    Output,
    holds_in_force,
    output_for,
    plan_lines,
    print_refusal,
    print_result,
    result_as_json,
    say_may_be_written,
)
from agent.cli.recover.plan import choice, successors
from agent.cli.recover.plan.agents import advice_on_excluded, reachable_agents
from agent.cli.recover.plan.records.without_quorum import lacks_records
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.request import Operator, Request, Written
from agent.cli.recover.source_option import inspect_source, prepare_source, with_running
from agent.cli.recover.writes import import_empty_snapshot, next_record, verified_source, write_exclusions, write_record
from agent.cli.shared.exit_codes import EXIT_FAILED
from agent.decide.recovery.loss import known_log_end
from agent.model.bucket.generation import Exclusion
from agent.model.bucket.snapshot import BackupInspection, Manifest
from agent.model.faults import Refused, Unavailable

if TYPE_CHECKING:
    from agent.bucket.snapshot_store import SnapshotStore
    from agent.wiring.clients import Wiring

WATCH = "watch it form with `members` and `status`"


def recover(
    clients: Wiring,
    store: SnapshotStore,
    read_report: Callable[[], RecoveryReport],
    can_bump_revisions: Callable[[], bool],
    request: Request,
    operator: Operator,
) -> int:
    """Show the report and the plan, ask for confirmation, check again, and write. Return the exit code."""
    report, output = read_report(), output_for(request, operator)
    output.write(evidence_lines(report))
    exclude = tuple(
        Exclusion(each, request.why, operator.name, report.o.now, known_log_end(report.o)) for each in request.exclude
    )
    bumps = can_bump_revisions() if report.fleet.find(clients.me.instance) is not None else None
    try:
        if (code := _records_first(report, request, output)) is not None:
            return code
        source, prepared, hold = prepare_source(clients, report, request)
        report = replace(report, elsewhere=request.elsewhere(report, source))
        plan = _plan_or_raise(choice.plan_recovery(report, source, exclude, bumps))
        found = inspect_source(store, source) if prepared is None else prepared.contents
        if found is not None:
            request = replace(request, access=replace(request.access, replaced=request.read_replaced(report)))
        warned = _check_successors(plan, report, source, found, request)
        database = None if prepared is None else prepared.database
        locks = Locks() if plan.stop_first else request.read_locks(report, source, database)
    except Refused as refused:
        print_refusal(clients, report, request, output, refused)
        raise
    held = () if plan.stop_first else holds_in_force(report, hold, tags_too=not plan.initial_members)
    asks = None if operator.yes or request.dry_run else operator.prompt
    to_stop = () if plan.idle or plan.stop_first else advice_on_excluded(report, request.exclude)
    plan = replace(plan, warnings=(*warned, *plan.warnings, *held, *to_stop))
    plan, locks = _show_plan(plan, report, locks, asks, output)

    if request.dry_run or plan.idle:
        return print_result(report, plan, request, (), "nothing was done" if request.dry_run else "nothing to do")
    if not is_confirmed(plan, operator, report.policy.cluster):
        print_result(report, plan, request, wrote=(), message="nothing was done: it was not confirmed")
        return EXIT_FAILED

    plan_again = partial(_plan_again, plan, read_report, request, output, exclude=exclude, bumps=bumps, found=found)
    if successors.is_move_ahead(report):  # its `store` stops and fences the old site
        plan_again(source, locks)
    if prepared is not None:
        source = _with_manifest(source, prepared.store())
    if isinstance(source, choice.FromNothing) and plan.bump_revision:
        source = choice.FromNothing(import_empty_snapshot(clients, store, report, plan))
        bumps = False if source.manifest is None else bumps
    source = verified_source(clients, store, report, source, 0 if found is None else found.revision)
    if isinstance(source, choice.FromSnapshot) and plan.stop_first:
        message = f"the data is saved, but NOTHING IS RECOVERED YET: {plan.stop_first}"
        print_result(report, plan, request, (source.manifest.name.manifest_key,), message)
        return EXIT_FAILED
    if plan.stops is None and locks.keep:  # it may take minutes, so it comes before the last check
        locks = locks.stored(source, read_report().last_chunk)

    report, plan = plan_again(source, locks, bumps=bumps)
    if plan.idle or plan.exclusions:
        return print_result(
            report, plan, request, write_exclusions(clients, plan), _after_exclusions(plan, held, to_stop)
        )
    written = _write(clients, report, plan, source, request, operator, locks)
    message = "; ".join((f"generation {plan.generation} is written", *written.notes, *(held or (WATCH,)), *to_stop))
    print_result(report, plan, request, (record_key(plan.generation), *written.keys), message)
    return written.exit_code


def _plan_again(
    confirmed: choice.RecoveryPlan,
    read_report: Callable[[], RecoveryReport],
    request: Request,
    output: Output,
    source: choice.Source,
    locks: Locks,
    *,
    exclude: tuple[Exclusion, ...],
    bumps: bool | None,
    found: BackupInspection | None,
) -> tuple[RecoveryReport, choice.RecoveryPlan]:
    """Return a fresh report and its plan, or raise Refused. A confirmation or an upload may have taken minutes."""
    report = read_report()
    report = replace(report, elsewhere=request.elsewhere(report, source))
    fresh = choice.plan_recovery(report, with_running(source, request), exclude, bumps)
    plan = _unchanged(confirmed, fresh if isinstance(fresh, choice.Refusal) else locks.in_plan(fresh, report))
    warnings = _check_successors(plan, report, source, _with_measured_size(found, source), request)
    output.write(f"  ! {line}" for line in warnings if line not in confirmed.warnings)
    return report, replace(plan, warnings=(*warnings, *plan.warnings))


def _check_successors(
    plan: choice.RecoveryPlan,
    report: RecoveryReport,
    source: choice.Source,
    found: BackupInspection | None,
    request: Request,
) -> tuple[str, ...]:
    """Return the warnings, or raise Refused. After a disaster no time goes into looking at credentials."""
    if found is None:
        return ()
    expiring = request.expiring() if successors.stops_a_cluster(plan, report) else ()
    checked = successors.check_successors(plan, report, source, found, request.access, expiring)
    if isinstance(checked, choice.Refusal):
        raise Refused(checked.why)
    return checked


def _write(
    clients: Wiring,
    report: RecoveryReport,
    plan: choice.RecoveryPlan,
    source: choice.Source,
    request: Request,
    operator: Operator,
    locks: Locks,
) -> Written:
    record = next_record(report, plan, source, request, operator)
    create = partial(write_record, clients, report.head, plan=plan, stopper=request.stopper, locks=locks, source=source)
    try:
        if request.other is not None and isinstance(source, choice.FromSnapshot):
            written = request.other.write(report, record, source.manifest, operator.name, create)
        else:
            written = Written(create(record))
        request.announce(reachable_agents(report))
    except (Unavailable, KeyboardInterrupt):
        say_may_be_written(report, plan)
        raise
    return written


def _show_plan(
    plan: choice.RecoveryPlan, report: RecoveryReport, asked: Locks, asks: Callable[[str], str] | None, output: Output
) -> tuple[choice.RecoveryPlan, Locks]:
    """Show the plan, and return it with what is kept. At a prompt, it is shown with the safe way."""
    locks = asked if asks is None else asked.by_default()
    output.write(plan_lines(locks.in_plan(plan, report)))
    locks = locks if asks is None else locks.chosen(asked, asks, output.write)
    return locks.in_plan(plan, report), locks


def _after_exclusions(plan: choice.RecoveryPlan, held: tuple[str, ...], to_stop: tuple[str, ...]) -> str:
    waits = ("the agents still wait: `recover --dry-run` says for what",) if plan.awaits_more else ()
    return ". Now ".join(("; ".join((*waits, *held)) or "the agents take it from here", *to_stop))


def _records_first(report: RecoveryReport, request: Request, output: Output) -> int | None:
    """Write the records that the agents need to choose the data, and return the exit code. None: they lack none."""
    if report.invalid and request.at is not None:
        raise Refused(f"record {max(report.invalid)} is invalid: run `recover` without --at first, to supersede it")
    agents_choose = request.at is None and request.source in (None, "survivor")
    if request.write_records is None or not agents_choose or not lacks_records(report):
        return None
    output.write(("",))
    return request.write_records(result_as_json(report, None, (), "") if request.as_json else None)


def _plan_or_raise(plan: choice.RecoveryPlan | choice.Refusal) -> choice.RecoveryPlan:
    if isinstance(plan, choice.Refusal):
        raise Refused(plan.why)
    return plan


def _with_manifest(source: choice.Source, stored: Manifest) -> choice.Source:
    """Return the source once the database that this command has prepared is in the bucket."""
    return replace(source, manifest=stored) if isinstance(source, choice.FromPoint) else choice.FromSnapshot(stored)


def _with_measured_size(found: BackupInspection | None, source: choice.Source) -> BackupInspection | None:
    """Return the inspection with the size from the verified manifest, if it has none."""
    if found is None or found.size_bytes is not None or not isinstance(source, choice.FromSnapshot):
        return found
    return replace(found, size_bytes=source.manifest.size_bytes)


def _unchanged(plan: choice.RecoveryPlan, fresh: choice.RecoveryPlan | choice.Refusal) -> choice.RecoveryPlan:
    """Return the fresh plan. Raise Refused if it is for another generation or riskier than the confirmed one."""
    if isinstance(fresh, choice.Refusal):
        raise Refused(f"things changed meanwhile: {fresh.why}")
    if plan.stops is not None and fresh.stops is None:
        raise Refused(
            "things changed meanwhile (no quorum answers, so writes cannot be stopped): run this command again"
        )
    if returned := ", ".join(sorted(fresh.left_out - plan.left_out)):
        raise Refused(f"things changed meanwhile ({returned} reports data): run this command again and review the plan")
    if fresh.idle and fresh.left_out:
        raise Refused(f"things changed meanwhile: {fresh.warnings[0]}")
    riskier = (fresh.risk and not plan.risk) or (fresh.serves and not plan.serves)
    if fresh.generation != plan.generation or riskier:
        why = fresh.risk or f"record {fresh.generation - 1} was written"
        raise Refused(f"things changed meanwhile ({why}): run this command again and review the plan")
    return fresh
