"""What the operator accepts with a plan. A fresh plan that has another concern is refused. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from agent.cli.recover.plan.better_data import Place, given_up
from agent.cli.recover.plan.choice import RecoveryPlan
from agent.cli.recover.plan.report import Liveness, RecoveryReport, liveness_of
from agent.cli.recover.plan.source import Source


def concerns_of(plan: RecoveryPlan, facts: RecoveryReport, shown: RecoveryReport) -> Iterator[tuple[str, str]]:
    """Yield the key and the text of each concern. `shown` are the facts that the operator has seen."""
    yield f"generation {plan.generation} after record {facts.newest_record}", "the bucket has a later generation"
    if plan.risk:
        yield "may be alive", plan.risk
    if plan.serves:
        yield "serves", "the cluster serves"
    if plan.stops is None:
        yield "not stopped", "no quorum answers, so writes cannot be stopped"
    if plan.idle and plan.left_out:
        yield "nothing is excluded", plan.warnings[0]

    for name in sorted(plan.left_out | _excluded_with_data(plan, facts)):
        yield name, f"{name} reports data"
    if plan.source is not None and facts.newest_record == shown.newest_record:  # otherwise nothing is comparable
        for what in _better_data(plan.source, facts, shown):
            yield what, f"{what} may have later writes than the plan has shown, and they would be lost"


def _excluded_with_data(plan: RecoveryPlan, facts: RecoveryReport) -> set[str]:
    """Return the kept volumes to exclude that an instance reports, and the members that answer with a longer log."""
    known = {str(exclusion.instance): exclusion.known_to.index for exclusion in plan.exclusions}
    ahead = (name for name, each in facts.answers.items() if name in known and each.committed_index > known[name])
    return {*ahead, *(report.volume for report in facts.with_data if report.volume in known)}


def _better_data(source: Source, facts: RecoveryReport, shown: RecoveryReport) -> Iterator[str]:
    """Yield the data that reaches further than the source, and than all that the operator could have chosen.

    An operator who replaces a cluster that may be alive has accepted that it goes on writing, and backing up.
    """
    state = liveness_of(shown)[0]
    if state is Liveness.SERVES:
        return

    before = given_up(shown, source.manifest).values()
    now = given_up(facts, source.manifest)
    newly_heard = replace(facts, answers={name: facts.answers[name] for name in facts.answers.keys() - shown.answers})
    unexpected = (now.get(Place.DISK), given_up(newly_heard, source.manifest).get(Place.MEMBER))
    for found in filter(None, unexpected) if state is Liveness.UNKNOWN else now.values():
        offered = (holding for holding in before if holding.place is found.place or (holding.option and holding.end))
        if all(holding.is_behind(found) for holding in offered):
            yield found.what

    uninspected = {report.instance for report in facts.with_data if report.position is None}
    yield from sorted(uninspected - {report.instance for report in shown.with_data})
