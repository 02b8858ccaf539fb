"""The instances that a new generation waits for although a listing lacks them.

An instance may hold data that no report and no manifest tells of: a member that joined after the last snapshot, for
one. Then only AWS tells that it exists, and one incomplete answer must not write off its disk. So while no quorum
answers, an agent remembers every instance that it has heard of, and asks EC2 for the missing ones by ID. Reports pass
the silent ones on to agents that start later, or that get other answers.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum

from agent.model.fleet import OLD_ENOUGH, UNKNOWN_FOR, Fleet
from agent.model.generation import FiledReport
from agent.model.ids import InstanceId


class Standing(StrEnum):
    """What is known of an instance."""

    DESCRIBED = "described"  # by EC2, to this agent or to one that reported it
    IN_A_GROUP = "in-a-group"  # only Auto Scaling has listed it, which may go on long after EC2 has forgotten it
    RULED_OUT = "ruled-out"  # terminated, never used, or outside of the fleet; kept so that no report brings it back


@dataclass(frozen=True, slots=True)
class Sighting:
    """An instance's standing, and since when this agent has known of it."""

    standing: Standing
    since: datetime


Expected = Mapping[InstanceId, Sighting]


def after_a_listing(expected: Expected, fleet: Fleet, now: datetime) -> Expected:
    """Add what a whole listing says. An instance that it lacks keeps its standing."""
    told = {
        each.id: Standing.DESCRIBED if fleet.may_hold_data(each) and not each.outsider else Standing.RULED_OUT
        for each in fleet.instances
    }
    told |= dict.fromkeys(sorted(fleet.ended_by_group), Standing.RULED_OUT)
    grouped = set(fleet.undescribed_with_data) - _of(expected, Standing.DESCRIBED)
    return _with(expected, told | dict.fromkeys(sorted(grouped), Standing.IN_A_GROUP), now)


def after_reports(expected: Expected, reports: Iterable[FiledReport], now: datetime) -> Expected:
    """Add the instances that other agents wait for."""
    names = awaited_in(reports) - _of(expected, Standing.RULED_OUT)
    return _with(expected, dict.fromkeys(sorted(names), Standing.DESCRIBED), now)


def awaited_in(reports: Iterable[FiledReport]) -> set[InstanceId]:
    """The instances that reports of the last hour wait for. Stale reports count: all their agents may have ended."""
    return {name for each in reports if each.age_seconds < OLD_ENOUGH.total_seconds() for name in each.report.awaited}


def _with(expected: Expected, told: Mapping[InstanceId, Standing], now: datetime) -> Expected:
    changed = {name: each for name, each in told.items() if name not in expected or expected[name].standing is not each}
    return {**expected, **{name: Sighting(each, now) for name, each in changed.items()}}


def _of(expected: Expected, standing: Standing) -> set[InstanceId]:
    return {name for name, each in expected.items() if each.standing is standing}


def asked_for(expected: Expected) -> set[InstanceId]:
    """The instances that EC2 is asked for by ID if a listing lacks them."""
    return set(expected) - _of(expected, Standing.RULED_OUT)


def awaited(expected: Expected, heard: Iterable[InstanceId]) -> tuple[InstanceId, ...]:
    """The instances for a report: described by EC2, and not heard."""
    return tuple(sorted(_of(expected, Standing.DESCRIBED).difference(heard)))


def unlisted(expected: Expected, fleet: Fleet) -> list[InstanceId]:
    """The expected instances that this listing lacks."""
    return sorted(asked_for(expected) - {each.id for each in fleet.instances})


def missing(
    expected: Expected, fleet: Fleet, unknown_since: Mapping[InstanceId, datetime], now: datetime
) -> list[InstanceId]:
    """The unlisted instances that may still exist.

    As for a member, EC2 must not have known one for five minutes. If EC2 once described it, it must also be an hour
    old: a terminated instance stays listed for that long.
    """

    def is_forgotten(name: InstanceId) -> bool:
        old = expected[name].standing is Standing.IN_A_GROUP or now - expected[name].since >= OLD_ENOUGH
        return old and now - unknown_since.get(name, now) >= UNKNOWN_FOR

    return [name for name in unlisted(expected, fleet) if not is_forgotten(name)]
