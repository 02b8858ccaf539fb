"""Plans a recovery without a source: the operator gives up instances or volumes that the proof of loss waits for.

The agents then choose the data, and write the next record.
"""

from collections.abc import Iterator

from agent.cli.recover.plan import imports, suggestions, undo
from agent.cli.recover.plan.agents import being_started
from agent.cli.recover.plan.forecast import describe_outlook
from agent.cli.recover.plan.report import Liveness, RecoveryReport, liveness_of, living_cluster, silent
from agent.cli.recover.plan.result import RecoveryPlan, Refusal
from agent.cli.recover.plan.unmanaged import (
    advice_in_handover,
    answering_unmanaged,
    unmanaged_unseen,
)
from agent.decide.recovery.loss import NotProven
from agent.model.bucket.generation import Exclusion
from agent.model.bucket.handover import UNMANAGED
from agent.model.ids import InstanceId
from agent.model.known import known_or


def plan_exclusions(facts: RecoveryReport, exclude: tuple[Exclusion, ...]) -> RecoveryPlan | Refusal:
    """Plan a recovery from a survivor. It writes only exclusions: the agents create the next generation."""
    state, why = liveness_of(facts)
    if facts.head is None:
        serves = "; if its records were deleted, --records writes them again" if state is Liveness.SERVES else ""
        return Refusal(f"there is no generation to recover: name a source with --from{serves}")
    if state is Liveness.SERVES and living_cluster(facts) is None:
        # A member whose disk hangs goes on naming its last leader, although no quorum answers.
        hint = "if `status` shows no quorum, check the disks there, or stop that etcd, and run this again"
        return Refusal(f"generation {facts.head.generation} may be serving ({why}): {hint}")
    if state is Liveness.SERVES:
        return Refusal(f"generation {facts.head.generation} is serving ({why}): there is nothing to recover")

    # 1. The members without an agent can be excluded only from a machine that would notice if they still ran.
    # `new` leaves out the exclusions that are already in force.
    new = tuple(exclusion for exclusion in exclude if exclusion.instance not in facts.excluded_ids)
    if UNMANAGED in (exclusion.instance for exclusion in new) and (unseen := unmanaged_unseen(facts, None)):
        return Refusal(unseen)

    # 2. Once the loss is proven, the agents recover without an exclusion, so the plan is usually idle. An exclusion
    # still has one use: it gives up a disk whose rescue fails. But if any named disk may still be rescued, the plan
    # excludes nothing at all.
    with_data = frozenset(report.instance for report in facts.with_data)
    excluded_with_data = with_data & {exclusion.instance for exclusion in new}
    if state is Liveness.LOST:
        rescuable_warnings = _data_to_keep(facts, new)
        if rescuable_warnings or not excluded_with_data:
            outlook = (why, *describe_outlook(facts))
            return RecoveryPlan(
                facts.head.generation, outcome=outlook, warnings=rescuable_warnings, left_out=excluded_with_data
            )

    # 3. There must be something to exclude, and no member without an agent may be known to run.
    save_first = f". {advice}" if (advice := advice_in_handover(facts)) else ""
    if not new:
        return Refusal(f"{suggestions.how_to_end_the_wait(facts)}{save_first}")
    if UNMANAGED in (exclusion.instance for exclusion in new) and (answering := answering_unmanaged(facts)):
        return Refusal(
            f"members without an agent answer at {answering}: stop them for good, and then exclude them{save_first}"
        )

    # 4. An exclusion lapses once a raft log is reported that is longer than its `known_to`, because there has been a
    # leader since then. Write no exclusion that has lapsed already, or that will lapse with the next report of a member
    # that answers.
    after = facts.with_exclusions(new)
    if not after.excluded_ids.issuperset(exclusion.instance for exclusion in new):
        return Refusal("a longer raft log has been reported since: run this command again and check its output")

    known_index = min(exclusion.known_to.index for exclusion in new)
    if unreported := sorted(_unreported_beyond(facts, known_index) - after.excluded_ids):
        why = f"{', '.join(unreported)} has a longer raft log than is reported, and its report would void the exclusion"
        return Refusal(f"{why}: run this command again in a few seconds, and check that its agent runs")

    names = ", ".join(exclusion.instance for exclusion in new)
    starting = being_started(facts, [exclusion.instance for exclusion in new])
    awaits_more = isinstance(after.verdict, NotProven)
    return RecoveryPlan(
        facts.head.generation,
        exclusions=new,
        outcome=(
            f"excluded from generation {facts.head.generation}: {names}",
            "LOST: the writes that only the excluded disks have",
            *describe_outlook(after),
        ),
        undo=undo.OF_AN_EXCLUSION,
        details=("nothing is deleted",),
        warnings=(*starting.values(), *_exclusion_warnings(facts, new)),
        risk=_why_excluded_may_serve(facts, new),
        left_out=excluded_with_data,
        awaits_more=awaits_more,
    )


def _data_to_keep(facts: RecoveryReport, exclude: tuple[Exclusion, ...]) -> tuple[str, ...]:
    """Return a warning for each disk to exclude whose rescue may still work.

    Its instance may have returned with its data since the operator looked. A rescue is known to fail if the report
    states `trouble` with the data, or if the instance's agent itself advises the exclusion (`failing_rescues`).
    """
    names = {exclusion.instance for exclusion in exclude}
    return tuple(
        f"nothing is excluded, because {report.instance} reports data, and its rescue is not known to fail. "
        "If it does, run this on that instance while its agent alerts with recovery-stuck, "
        "or name another source with --from"
        for report in facts.with_data
        if names & {report.instance, report.volume}
        and not report.trouble
        and report.instance not in facts.failing_rescues
    )


def _unreported_beyond(facts: RecoveryReport, index: int) -> set[InstanceId]:
    """Return the fleet's instances without a fresh report whose member answers with a committed index above `index`."""
    ahead = {name for name, status in facts.answers.items() if status.committed_index > index}
    return set(filter(facts.fleet.mentions, ahead)) - {report.instance for report in facts.fresh}


def _exclusion_warnings(facts: RecoveryReport, exclude: tuple[Exclusion, ...]) -> Iterator[str]:
    """Warn of excluded instances that report data, and of their kept volumes that the agents still wait for."""
    stopped = set(suggestions.stopped_instances(facts))
    stopped -= being_started(facts, stopped).keys()  # EC2 may still list such an instance as stopped
    for exclusion in exclude:
        if exclusion.instance == UNMANAGED and facts.has_unmanaged_members:
            yield from imports.exclusion_warnings(facts)
        disk = next((report for report in facts.with_data if report.instance == exclusion.instance), None)
        if disk is not None:
            to = "" if disk.position is None else f" to index {disk.position.last_index}"
            yield f"{exclusion.instance} is up and reports {disk.data_in_words}{to}: it will be left out"
        elif exclusion.instance in _unreported_beyond(facts, exclusion.known_to.index):
            index = facts.answers[exclusion.instance].committed_index
            more = f"{exclusion.instance} has more than is reported, to index {index}"
            yield f"{more}: that is LOST, unless its agent reports it in time, which voids the exclusions"
        elif exclusion.instance in stopped:
            yield f"{exclusion.instance} is only stopped: to keep what its disk has, start it instead"

    # To exclude an instance does not exclude its kept volume.
    excluded: set[str] = {*(exclusion.instance for exclusion in exclude), *facts.excluded_ids}
    for entry in known_or(facts.observed.volumes, ()):
        is_in_use = facts.head is not None and entry.is_in_use(facts.head.generation)
        if is_in_use and entry.instance in excluded and entry.volume not in excluded:
            yield f"the agents still wait for {entry.volume} of {entry.instance}, unless it is excluded too"


def _why_excluded_may_serve(facts: RecoveryReport, exclude: tuple[Exclusion, ...]) -> str:
    """Return the plan's `risk`, or "": an instance to exclude that is silent but may be up can still serve clients.

    The members without an agent write no reports, so their exclusion is always such a risk.
    """
    up = sorted((silent(facts) | {UNMANAGED}) & {exclusion.instance for exclusion in exclude})
    if not up:
        return ""
    return f"silent, and possibly running: {', '.join(up)}; if they are serving, their writes are lost"
