"""Lists the losses and risks that the operator accepts with a plan. Pure.

After the confirmation, `recover` plans again, and compares the concerns of both plans by their keys. It refuses if the
fresh plan has a key that the shown plan lacked. Only then is a concern's text printed, so each text describes a change.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from agent.cli.recover.plan.better_data import Place, given_up
from agent.cli.recover.plan.choice import RecoveryPlan
from agent.cli.recover.plan.report import Liveness, RecoveryReport, liveness_of
from agent.cli.recover.plan.source import Source


def concerns_of(plan: RecoveryPlan, facts: RecoveryReport, shown: RecoveryReport) -> Iterator[tuple[str, str]]:
    """Yield the key and the text of each concern. `shown` are the facts that the operator has seen."""
    # Every plan has this concern. Its key changes, and so counts as new, if a record is written during the prompt.
    yield f"generation {plan.generation} after record {facts.newest_record}", "the bucket has a later generation"
    if plan.risk:
        yield "may be alive", plan.risk
    if plan.serves:
        yield "serves", "the cluster serves"
    if plan.stops is None:  # this counts as new if the shown plan has promised a stop, and the fresh one has none
        yield "not stopped", "no quorum answers, so writes cannot be stopped"
    if plan.idle and plan.left_out:  # `_plan_exclusions` has spared a disk, and its first warning says why
        yield "nothing is excluded", plan.warnings[0]

    # `--as-of` releases the hold. The key leaves out its text, which varies if the hold cannot be read.
    if facts.live is not None and facts.live.hold:
        yield "releases a hold", f"this hold would be released: {facts.live.hold}"

    for name in sorted(plan.left_out | _excluded_with_data(plan, facts)):
        yield name, f"{name} reports data"
    if plan.source is not None and facts.newest_record == shown.newest_record:  # otherwise nothing is comparable
        for what in _better_data(plan.source, facts, shown):
            yield what, f"{what} may have later writes than the plan has shown, and they would be lost"


def _excluded_with_data(plan: RecoveryPlan, facts: RecoveryReport) -> set[str]:
    """Return the kept volumes to exclude that an instance reports, and the members that answer with a longer log."""
    known_to = {str(exclusion.instance): exclusion.known_to.index for exclusion in plan.exclusions}
    ahead = (
        name for name, status in facts.answers.items() if name in known_to and status.committed_index > known_to[name]
    )
    return {*ahead, *(report.volume for report in facts.with_data if report.volume in known_to)}


def _better_data(source: Source, facts: RecoveryReport, shown: RecoveryReport) -> Iterator[str]:
    """Yield the data that reaches further than the source, and than all that the operator could have chosen.

    For example, a stopped instance may have returned with later writes during the prompt.
    """
    # An operator who replaces a serving cluster has accepted that it goes on writing, and backing up.
    shown_liveness = liveness_of(shown)[0]
    if shown_liveness is Liveness.SERVES:
        return

    better_before = given_up(shown, source.manifest).values()
    better_now = given_up(facts, source.manifest)
    candidates = list(better_now.values())
    if shown_liveness is Liveness.UNKNOWN:
        # The same holds for a cluster that may have been serving. Only a disk, or a member that was silent, is news.
        new_answers = {name: facts.answers[name] for name in facts.answers.keys() - shown.answers}
        new_member = given_up(replace(facts, answers=new_answers), source.manifest).get(Place.MEMBER)
        candidates = list(filter(None, (better_now.get(Place.DISK), new_member)))

    # A candidate is new only if it has more than all that the operator has already declined. The operator has declined
    # the shown data in the same kind of place. Data in another place counts as declined only if `recover` offered an
    # option to restore it, and if it has a raft position to compare with.
    for candidate in candidates:
        declined = (old for old in better_before if old.place is candidate.place or (old.option and old.end))
        if all(old.is_behind(candidate) for old in declined):
            yield candidate.what

    # A disk that has appeared without a raft position cannot be compared, so it may have more.
    uninspected = {report.instance for report in facts.with_data if report.position is None}
    yield from sorted(uninspected - {report.instance for report in shown.with_data})
