"""`recover --from-copy` for a cluster that already comes from that copy: it only fences or excludes the old site."""

from __future__ import annotations

import shlex
from dataclasses import replace
from functools import partial

from agent.cli.recover.confirmation import is_confirmed
from agent.cli.recover.output import output_for, plan_lines, print_result
from agent.cli.recover.plan.choice import RecoveryPlan
from agent.cli.recover.plan.repeats import Repeat, this_site
from agent.cli.recover.reading import read_recovery_report
from agent.cli.recover.request import Operator, Request
from agent.cli.recover.sites.old_bucket import OldBucket, last_data_in, serving_record
from agent.cli.recover.sites.opening import TwoSites
from agent.cli.recover.sites.settling import settle
from agent.cli.shared.exit_codes import EXIT_FAILED
from agent.cli.shared.settings_arguments import same_cluster
from agent.model.bucket.sites import OLD_SITE, OldSite
from agent.model.faults import Refused, try_read
from agent.model.known import UnknownReason, known_or


def settle_again(sites: TwoSites, site: OldSite, request: Request, operator: Operator) -> int:
    """Show the plan, ask for confirmation, and settle. Return the exit code."""
    clients, args = sites.clients, sites.args
    report, settled = read_recovery_report(clients), clients.bucket.settlement(site.generation)
    repeat, output = _read_repeat(sites, site), output_for(request, operator)
    restored, losses = f"generation {site.generation} was restored from this copy", tuple(repeat.losses(report))
    if args.planned and (repeat.later or not _was_planned(sites.old_bucket())):
        way = f"To move the old site here, and lose all that this site has written, add --give-up {this_site(site)}"
        raise Refused(
            f"nothing was changed: {restored}, without the old site's later writes. {way}", UnknownReason.OURS
        )
    chooses, excludes = args.as_of or args.at or args.source, OLD_SITE in args.exclude
    warnings = losses if repeat.may_lack_writes else ()
    warnings += (f"to restore the chosen state, add --give-up {this_site(site)}",) if chooses else ()
    plan = RecoveryPlan(site.generation, consequences=(f"{restored}: nothing is restored again",), warnings=warnings)

    def end(shown: RecoveryPlan, message: str, code: int) -> int:
        output.write(plan_lines(shown))
        print_result(report, shown, request, (), message)
        return code

    was_excluded = repeat.began_excluded if settled is None else settled.is_exclusion
    is_outdated = was_excluded and excludes and repeat.may_lack_writes
    fences_unasked = was_excluded and not excludes and args.give_up != OLD_SITE
    if fences_unasked or (is_outdated and settled is not None):
        message = "nothing was restored or fenced: the old site was excluded, and may have served since"
        plan = replace(plan, warnings=(*losses, repeat.how_to_fence))
        return end(plan, f"{message}. Choose with --give-up whose writes are lost", EXIT_FAILED)
    if settled is not None and (chooses or not settled.is_exclusion or excludes):
        return end(plan, f"nothing to do: {restored}, and the old site is {settled.how}", EXIT_FAILED if chooses else 0)

    old = sites.old_bucket()
    step = "the old site counts as gone for good: if it returns, nothing stops it"
    if old is not None:
        step = f"{old.objects.url} is FENCED: its members stop for good, and all writes that this site lacks are LOST"
    risk = "" if old is None else f"{old.objects.url} may still serve, and is fenced"
    plan = replace(plan, consequences=(*plan.consequences, step), risk=risk)
    if request.dry_run:
        return end(plan, "nothing was done", 0)
    output.write(plan_lines(plan))
    if not is_confirmed(plan, operator, report.policy.cluster):
        print_result(report, plan, request, (), "nothing was done: it was not confirmed")
        return EXIT_FAILED
    written = settle(clients, site, old, operator.name, request.why, was_excluded=was_excluded)
    print_result(report, plan, request, written.keys, "; ".join(written.notes))
    return EXIT_FAILED if is_outdated else written.exit_code


def _read_repeat(sites: TwoSites, site: OldSite) -> Repeat:
    """Neither the copy nor the old site's bucket need answer."""
    ends = {"the copy": try_read(partial(last_data_in, sites.copy))}
    if (old := known_or(try_read(sites.old_bucket), None)) is not None:
        ends["its own bucket"] = try_read(old.last_data)
    profile = ("--old-profile", sites.args.old_profile) if sites.args.old_profile else ()
    command = f"{site.command} {shlex.join([*same_cluster(sites.args), *profile])}".rstrip()
    return Repeat(site, next(iter(sites.clients.bucket.records([site.generation])), None), ends, command)


def _was_planned(old: OldBucket | None) -> bool:
    move = None if old is None else serving_record(old.bucket)[1]
    return old is not None and move is not None and move.last_index > 0 and move.to == old.new_site.objects.url
