"""`recover --from-copy` for a cluster that already comes from that copy: it only fences or excludes the old site."""

from __future__ import annotations

import shlex
from dataclasses import dataclass, replace
from functools import partial

from agent.cli.recover.confirmation import Declined, confirm
from agent.cli.recover.machine import ThisMachine
from agent.cli.recover.output import plan_lines, print_result, show
from agent.cli.recover.plan.choice import RecoveryPlan
from agent.cli.recover.plan.repeats import Repeat, this_site
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.plan.undo import FENCED
from agent.cli.recover.reading import read_recovery_report
from agent.cli.recover.request import Request
from agent.cli.recover.sites.old_bucket import OldBucket, last_data_in, serving_record
from agent.cli.recover.sites.opening import TwoSites
from agent.cli.recover.sites.settling import settle
from agent.cli.shared.confirming import Concern, confirmed
from agent.cli.shared.settings_arguments import same_cluster
from agent.model.bucket.sites import OLD_SITE, Move, OldSite
from agent.model.faults import Refused, try_read
from agent.model.known import UnknownReason, known_or


@dataclass(frozen=True, slots=True)
class _Step:
    report: RecoveryReport
    plan: RecoveryPlan
    ok: bool
    why_none: str = ""  # why nothing is written
    old: OldBucket | None = None  # to fence; None: it is excluded
    was_excluded: bool = False
    concerns: tuple[Concern, ...] = ()


def settle_again(sites: TwoSites, site: OldSite, here: ThisMachine, request: Request) -> int:
    """Show the plan, confirm, plan again, and settle. Return the exit code."""

    def plan_again(_: _Step) -> _Step:
        if sites.restored() != site:
            raise Refused("things changed meanwhile (this site was restored again): run this command again")
        return _read_step(sites, site)

    step = _read_step(sites, site)
    show(request, plan_lines(step.plan))
    if request.dry_run and not step.why_none:
        step = replace(step, why_none="nothing was done", ok=True)
    if not step.why_none:
        ask = partial(confirm, step.plan, request.operator, here)
        try:
            step = confirmed(step, ask=ask, plan_again=plan_again, concerns=lambda each: each.concerns)
        except Declined as declined:
            step = replace(step, why_none=str(declined), ok=False)
    if step.why_none:
        return print_result(step.report, step.plan, request, step.why_none, (), ok=step.ok)

    done = settle(sites.clients, site, step.old, request.operator.name, request.why, was_excluded=step.was_excluded)
    message = "; ".join(done.notes)
    ok = step.ok and done.is_complete
    return print_result(step.report, step.plan, request, message, done.keys, ok=ok)


def _read_step(sites: TwoSites, site: OldSite) -> _Step:
    clients = sites.clients
    args = sites.args
    report = read_recovery_report(clients)
    settled = clients.bucket.settlement(site.generation)
    repeat = _read_repeat(sites, site)
    restored = f"generation {site.generation} was restored from this copy"
    losses = tuple(repeat.losses(report))
    if args.planned and (repeat.later or not _was_planned(sites)):
        way = f"To move the old site here, and lose all that this site has written, add --give-up {this_site(site)}"
        raise Refused(
            f"nothing was changed: {restored}, without the old site's later writes. {way}", UnknownReason.OURS
        )

    chooses = args.as_of or args.at or args.source
    excludes = OLD_SITE in args.exclude
    warnings = losses if repeat.may_lack_writes else ()
    warnings += (f"to restore the chosen state, add --give-up {this_site(site)}",) if chooses else ()
    plan = RecoveryPlan(site.generation, outcome=(f"{restored}: nothing is restored again",), warnings=warnings)

    was_excluded = repeat.began_excluded if settled is None else settled.is_exclusion
    is_outdated = was_excluded and excludes and repeat.may_lack_writes
    fences_unasked = was_excluded and not excludes and args.give_up != OLD_SITE
    if fences_unasked and settled is not None and known_or(try_read(partial(_move_here, sites)), None):
        return _Step(report, plan, not chooses, f"nothing to do: {restored}, and the old site has been fenced since")
    if fences_unasked or (is_outdated and settled is not None):
        message = "nothing was restored or fenced: the old site was excluded, and may have served since"
        plan = replace(plan, warnings=(*losses, repeat.how_to_fence))
        return _Step(report, plan, ok=False, why_none=f"{message}. Choose with --give-up whose writes are lost")
    if settled is not None and (chooses or not settled.is_exclusion or excludes):
        return _Step(report, plan, not chooses, f"nothing to do: {restored}, and the old site is {settled.how}")

    old = sites.old_bucket()
    step = "the old site counts as gone for good: if it returns, nothing stops it"
    if old is not None:
        step = f"{old.objects.url} is FENCED: its members stop for good, and all writes that this site lacks are LOST"

    risk = "" if old is None else f"{old.objects.url} may still serve, and is fenced"
    plan = replace(plan, outcome=(*plan.outcome, step), undo=None if old is None else FENCED, risk=risk)
    later = [Concern("later writes", "the old site has writes that this site lacks")] if repeat.later else []
    concerns = (Concern(risk, risk), *later)
    return _Step(report, plan, not is_outdated, old=old, was_excluded=was_excluded, concerns=concerns)


def _read_repeat(sites: TwoSites, site: OldSite) -> Repeat:
    """Neither the copy nor the old site's bucket need answer."""
    ends = {"the copy": try_read(partial(last_data_in, sites.copy))}
    if (old := known_or(try_read(sites.old_bucket), None)) is not None:
        ends["its own bucket"] = try_read(old.last_data)
    profile = ("--old-profile", sites.args.old_profile) if sites.args.old_profile else ()
    command = f"{site.command} {shlex.join([*same_cluster(sites.args), *profile])}".rstrip()
    return Repeat(site, next(iter(sites.clients.bucket.records([site.generation])), None), ends, command)


def _was_planned(sites: TwoSites) -> bool:
    move = _move_here(sites)
    return move is not None and move.last_index > 0


def _move_here(sites: TwoSites) -> Move | None:
    """Return the move in the old site's fence, if that names this site."""
    old = sites.old_bucket()
    move = None if old is None else serving_record(old.bucket)[1]
    return move if move is not None and move.to == sites.clients.objects.url else None
