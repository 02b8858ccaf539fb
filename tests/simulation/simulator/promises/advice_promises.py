"""Checks the advice of every summary. It reads only the summary's values and words.

1. No step terminates an instance while the summary shows a hold on it, or on the cluster.
2. After a recovery, each lost write was acknowledged between the times that the advice names.
"""

import re
from datetime import UTC, datetime, timedelta

from agent.model.decision.advice import Do
from agent.summary.values import Summary
from tests.simulation.simulator.logs import history
from tests.simulation.simulator.machines import Broken
lazy from tests.simulation.simulator.sim import Sim

TIME = r"((?:\d+-\d+-\d+ )?\d+:\d+:\d+) UTC"
PERIOD = re.compile(rf"writes were lost (?:between {TIME} and|before) {TIME}")


def check(sim: Sim, summary: Summary) -> None:
    held = {hold.instance for hold in summary.holds or ()}
    for step in (*summary.advice, *(step for problem in summary.problems for step in problem.advice)):
        if step.do is Do.TERMINATE and not held.isdisjoint((None, *step.instances)):
            raise Broken(f"status advises a termination on hold: {step}")
        if period := period_in(step.what, summary.at):
            _check_period(sim, summary, step.what, *period)


def period_in(text: str, now: datetime) -> tuple[datetime | None, datetime] | None:
    """Return the times between which the text says that writes may be lost. The first is None if it is unknown."""
    if (found := PERIOD.search(text)) is None:
        return None
    start, end = found.groups()
    return start and _time(start, now), _time(end, now)


def _time(text: str, now: datetime) -> datetime:
    return datetime.fromisoformat(text if " " in text else f"{now:%F} {text}").replace(tzinfo=UTC)


def times_of_lost_writes(sim: Sim, summary: Summary) -> list[datetime]:
    """Return when each write was acknowledged that the agents' recovery into the summary's generation has lost."""
    record = sim.records.get(summary.generation)
    replaced = record and sim.records.get(record.provenance.lost_generation)
    lineage = replaced and sim.lineage_of(replaced)
    if not lineage or record.seed is None:
        return []

    kept = set(history(sim.contents[record.seed.sha256]))
    return [each.acknowledged_at for each in history(lineage.committed) if each.acknowledged and each not in kept]


def _check_period(sim: Sim, summary: Summary, said: str, start: datetime | None, end: datetime) -> None:
    lost = times_of_lost_writes(sim, summary)

    # The times are by the clocks of instances, which may be wrong.
    skews = [timedelta(0), sim.furthest_ahead, *(machine.skew for machine in sim.machines.values())]
    is_too_late = start and "earlier writes may be lost too" not in said and any(at < start - max(skews) for at in lost)
    is_too_early = "later writes are lost too" not in said and any(at > end - min(skews) for at in lost)
    if is_too_late or is_too_early:
        raise Broken(f"status says `{said}`, and the lost writes are from {min(lost)} to {max(lost)}")
