"""The instances that a recovery waits for even if a listing omits them.

An instance may hold data that no report or manifest mentions, such as a member that joined after the last snapshot.
Then only AWS knows that it exists, and one incomplete listing must not cause its data to be abandoned. So while no
quorum answers, the agent remembers every instance that it has seen, and asks EC2 for the omitted ones by ID.

The agent's own report names the expected instances that have not reported. So an agent that starts later, or gets
different listings, waits for them too.

`RecoveryMemory.after` updates the expected instances in each round, and forgets them all once a quorum answers.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum

from agent.model.aws.fleet import TERMINATED_LISTED_FOR, UNKNOWN_FOR, Fleet
from agent.model.bucket.generation import FiledReport
from agent.model.ids import InstanceId


class Standing(StrEnum):
    """What is known about an expected instance."""

    DESCRIBED = "described"  # EC2 described it, to this agent or to one whose report names it
    IN_A_GROUP = "in-a-group"  # only Auto Scaling lists it, which can go on long after EC2 has forgotten it
    RULED_OUT = "ruled-out"  # terminated, never used, or outside the fleet; kept so that no report adds it again


@dataclass(frozen=True, slots=True)
class Sighting:
    """What is known about an instance, and since when."""

    standing: Standing
    since: datetime  # when this agent first saw it with this standing


Expected = Mapping[InstanceId, Sighting]


# Updating the expected instances


def after_a_listing(expected: Expected, fleet: Fleet, now: datetime) -> Expected:
    """Return `expected` updated from a complete listing. An omitted instance keeps its standing."""
    # 1. An instance that EC2 describes is expected if it may have a member's data. An `outsider` was found only by its
    #    ID, and is not in the fleet. `ended_by_group` are unknown to EC2, but their group has terminated them.
    standings: dict[InstanceId, Standing] = {}
    for instance in fleet.instances:
        may_be_a_member = fleet.may_hold_data(instance) and not instance.outsider
        standings[instance.id] = Standing.DESCRIBED if may_be_a_member else Standing.RULED_OUT
    standings |= dict.fromkeys(sorted(fleet.ended_by_group), Standing.RULED_OUT)

    # 2. Add the instances that only Auto Scaling lists. One that EC2 has described before stays `DESCRIBED`, because
    #    that standing is waited for longer (see `missing`).
    only_in_groups = set(fleet.undescribed_with_data) - _with_standing(expected, Standing.DESCRIBED)
    standings |= dict.fromkeys(sorted(only_in_groups), Standing.IN_A_GROUP)
    return _updated(expected, standings, now)


def after_reports(expected: Expected, reports: Iterable[FiledReport], now: datetime) -> Expected:
    """Return `expected` plus the instances that other agents wait for.

    They count as `DESCRIBED`, because a report names only instances of that standing (see `awaited`).
    """
    names = awaited_in(reports) - _with_standing(expected, Standing.RULED_OUT)
    return _updated(expected, dict.fromkeys(sorted(names), Standing.DESCRIBED), now)


def awaited_in(reports: Iterable[FiledReport]) -> set[InstanceId]:
    """Return the instances that the reports of the last hour wait for.

    A report counts even if it is no longer renewed. Its agent may have died, and may be the only one that saw them.
    """
    return {
        name
        for filed in reports
        if filed.age_seconds < TERMINATED_LISTED_FOR.total_seconds()
        for name in filed.report.awaited
    }


def _updated(expected: Expected, standings: Mapping[InstanceId, Standing], now: datetime) -> Expected:
    """Return `expected` with these standings. An instance whose standing is unchanged keeps its time."""
    updated = dict(expected)
    for name, standing in standings.items():
        if name not in expected or expected[name].standing is not standing:
            updated[name] = Sighting(standing, now)
    return updated


def _with_standing(expected: Expected, standing: Standing) -> set[InstanceId]:
    return {name for name, sighting in expected.items() if sighting.standing is standing}


# What to ask for, and what to wait for


def ids_to_look_up(expected: Expected) -> set[InstanceId]:
    """Return the instances to look up in EC2 by ID if a listing omits them."""
    return set(expected) - _with_standing(expected, Standing.RULED_OUT)


def awaited(expected: Expected, heard: Iterable[InstanceId]) -> tuple[InstanceId, ...]:
    """Return the instances that a report should name: EC2 described them, and they have not reported (`heard`)."""
    return tuple(sorted(_with_standing(expected, Standing.DESCRIBED).difference(heard)))


def unlisted(expected: Expected, fleet: Fleet) -> list[InstanceId]:
    """Return the expected instances that this listing omits."""
    return sorted(ids_to_look_up(expected) - {instance.id for instance in fleet.instances})


def missing(
    expected: Expected, fleet: Fleet, unknown_since: Mapping[InstanceId, datetime], now: datetime
) -> list[InstanceId]:
    """Return the unlisted instances that may still exist, so that a new generation must wait for them.

    `unknown_since` says since when EC2 has not known each instance (`Ec2Memory.ended_since`). The wait for an instance
    ends once EC2 has not known it for five minutes.

    If EC2 ever described the instance, this agent must also have expected it for an hour. A terminated instance stays
    listed for about that long. So one that vanishes sooner may only be too new for EC2 to list it reliably.
    """

    def is_forgotten(name: InstanceId) -> bool:
        is_old_enough = (
            expected[name].standing is Standing.IN_A_GROUP or now - expected[name].since >= TERMINATED_LISTED_FOR
        )
        return is_old_enough and now - unknown_since.get(name, now) >= UNKNOWN_FOR

    return [name for name in unlisted(expected, fleet) if not is_forgotten(name)]
