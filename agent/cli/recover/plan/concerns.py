"""Lists the losses and risks that the operator accepts with a plan. Pure.

The cluster can change while the prompt waits. So after the confirmation, `recover` reads the facts and plans again. It
calls `concerns_of` for the shown plan and for the fresh one, and refuses if the fresh plan has a *new* key: one that
the shown plan lacked. A key that both have was accepted, and a key that has gone does no harm.

A concern's text is printed only in that refusal. So it says what has changed, and need not be true of the shown plan.
"""

from collections.abc import Iterator
from dataclasses import replace

from agent.cli.recover.plan.agents import being_started
from agent.cli.recover.plan.better_data import Place, given_up
from agent.cli.recover.plan.report import Liveness, RecoveryReport, liveness_of, living_cluster, why_none_lives
from agent.cli.recover.plan.result import RecoveryPlan
from agent.cli.recover.plan.source import Source


def concerns_of(plan: RecoveryPlan, facts: RecoveryReport, shown: RecoveryReport) -> Iterator[tuple[str, str]]:
    """Yield the key and the text of each concern.

    `facts` are those that `plan` was made from, and `shown` those of the plan that the operator has seen.
    """
    # Every plan has this concern. Its key changes, and so counts as new, if a record is written during the prompt.
    yield f"generation {plan.generation} after record {facts.newest_record}", "the bucket has a later generation"
    if plan.risk:
        yield "may be alive", plan.risk
    if plan.serves:
        yield "serves", "the cluster serves"
    # Most plans stop no writes. This key is new only if the shown plan has promised a stop, and the fresh one has none.
    if plan.stops is None:
        because = f"{why_none_lives(facts)}, so " if living_cluster(facts) is None else ""
        yield "not stopped", f"{because}writes cannot be stopped"
    # The operator has named a disk to exclude, but its rescue may still work. The first warning of such a plan says so.
    if plan.idle and plan.left_out:
        yield "nothing is excluded", plan.warnings[0]
    yield from plan.terms.concerns

    # The agents may start a stopped instance during the prompt, and its disk may have the last writes.
    for instance, warning in being_started(facts, [exclusion.instance for exclusion in plan.exclusions]).items():
        yield f"{instance} boots", warning

    # Data that the plan gives up. The key is its name, so that each further disk or backup is a new concern.
    for name in sorted(plan.left_out | _excluded_with_data(plan, facts)):
        yield name, f"{name} reports data"
    # After a new record, the data is of another generation than was shown. The first concern has a new key then.
    if plan.source is not None and facts.newest_record == shown.newest_record:
        for what in _better_data(plan.source, facts, shown):
            yield what, f"{what} may have later writes than the plan has shown, and they would be lost"


def _excluded_with_data(plan: RecoveryPlan, facts: RecoveryReport) -> set[str]:
    """Return the names to exclude that have data, and that `plan.left_out` does not cover.

    Those are the kept volumes that an instance reports, and the members that answer with a longer raft log than was
    known when the exclusion was made (`known_to`).
    """
    known_to = {str(exclusion.instance): exclusion.known_to.index for exclusion in plan.exclusions}
    ahead = (
        name for name, status in facts.answers.items() if name in known_to and status.committed_index > known_to[name]
    )
    return {*ahead, *(report.volume for report in facts.with_data if report.volume in known_to)}


def _better_data(source: Source, facts: RecoveryReport, shown: RecoveryReport) -> Iterator[str]:
    """Yield the name of all data that has more than the source, and more than the operator has already declined.

    For example, a stopped instance may have returned with later writes during the prompt.
    """
    # An operator who replaces a serving cluster has accepted that it goes on writing, and backing up, until then.
    shown_liveness = liveness_of(shown).state
    if shown_liveness is Liveness.SERVES:
        return

    better_before = given_up(shown, source.manifest).values()
    better_now = given_up(facts, source.manifest)
    candidates = list(better_now.values())
    if shown_liveness is Liveness.UNKNOWN:
        # A cluster that may have been serving may also have gone on writing and backing up. So only two things can be
        # news to the operator: a disk, and a member that was silent before.
        new_answers = {name: facts.answers[name] for name in facts.answers.keys() - shown.answers}
        new_member = given_up(replace(facts, answers=new_answers), source.manifest).get(Place.MEMBER)
        candidates = list(filter(None, (better_now.get(Place.DISK), new_member)))

    # `better_before` was better than the source when the plan was shown, and the operator has confirmed anyway. A
    # candidate is new only if it has more than all that was declined in this way. Shown data in the candidate's own
    # kind of place always counts as declined. Data in another place counts only if `recover` offered an option to
    # restore it, and if it has a raft position to compare with.
    for candidate in candidates:
        declined = (old for old in better_before if old.place is candidate.place or (old.option and old.end))
        if all(old.is_behind(candidate) for old in declined):
            yield candidate.what

    # A disk that has appeared without a raft position cannot be compared, so it may have more.
    uninspected = {report.instance for report in facts.with_data if report.position is None}
    yield from sorted(uninspected - {report.instance for report in shown.with_data})
