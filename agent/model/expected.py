"""The instances that a recovery waits for although a listing lacks them.

A member that joined after the last snapshot may be named by no report and no manifest. Then only EC2 tells that it
exists, and one incomplete listing must not write off its disk. So an instance stays expected from the moment at which
a listing showed it, until EC2 describes it as terminated or as outside of the fleet. Reports name the expected
instances that EC2 does not know, so that an agent that starts later waits for them, too.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import datetime

from agent.model.fleet import Fleet
from agent.model.generation import Report
from agent.model.ids import InstanceId

ExpectedSince = Mapping[InstanceId, datetime]


def after_a_listing(expected: ExpectedSince, fleet: Fleet, now: datetime) -> ExpectedSince:
    """Add the instances that may hold data, and drop those that this listing rules out."""
    holds = {each.id: fleet.may_hold_data(each) and not each.outsider for each in fleet.instances}
    holds |= dict.fromkeys(fleet.ended_by_group, False)
    return {name: expected.get(name, now) for name in sorted({*expected, *holds}) if holds.get(name, True)}


def after_reports(expected: ExpectedSince, reports: Iterable[Report], now: datetime) -> ExpectedSince:
    """Add the instances that other agents expect."""
    return {**{name: now for each in reports for name in each.unknown_to_ec2}, **expected}


def unknown_to_ec2(expected: ExpectedSince, fleet: Fleet | None) -> tuple[InstanceId, ...]:
    """What a report names: the expected instances that EC2 did not know when it was last asked for them by ID."""
    return () if fleet is None else tuple(sorted(fleet.unheard_of.intersection(expected)))
