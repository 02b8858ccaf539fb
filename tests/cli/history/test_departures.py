"""The line of a terminated instance has AWS's cause, and none of AWS's words. From values."""

from __future__ import annotations

import pytest

from agent.cli.history import departures
from agent.model.aws.departure import Departure, DepartureCause, departure_in
from agent.model.change import Change, Event
from tests.kit.examples.cluster import NOW, A, B, C, D, record

TAKEN_OUT = "At 2026-01-01T12:00:00Z an instance was taken out of service in response to"
SHRUNK = (
    "At 2026-01-01T11:59:00Z a user request by anna@example.com explicitly set group desired capacity changing the "
    f"desired capacity from 5 to 3.  {TAKEN_OUT} a difference between desired and actual capacity, shrinking the "
    "capacity from 5 to 3."
)


@pytest.mark.parametrize(
    ("said", "cause"),
    [
        (f"{TAKEN_OUT} an EC2 Spot Instance interruption notice.", DepartureCause.SPOT_INTERRUPTION),
        (f"{TAKEN_OUT} an EC2 instance rebalance recommendation.", DepartureCause.SPOT_AT_RISK),
        (f"{TAKEN_OUT} a user health-check.", DepartureCause.MARKED_UNHEALTHY),
        (f"{TAKEN_OUT} a EC2 health check indicating it has been terminated or stopped.", DepartureCause.NOT_RUNNING),
        (f"{TAKEN_OUT} an EC2 instance status checks failure.", DepartureCause.STATUS_CHECK),
        (f"{TAKEN_OUT} an ELB system health check failure.", DepartureCause.LOAD_BALANCER_CHECK),
        (f"{TAKEN_OUT} a system health-check.", DepartureCause.OTHER_HEALTH_CHECK),
        (f"{TAKEN_OUT} an instance refresh.", DepartureCause.REFRESH),
        (SHRUNK, DepartureCause.SCALE_IN),
        (f"{TAKEN_OUT} a user request.", DepartureCause.REQUEST),
        ("anna@example.com did something new.", DepartureCause.OTHER),
    ],
)
def test_each_cause_has_fixed_words(said: str, cause: DepartureCause) -> None:
    departure = departure_in("Terminating EC2 instance: i-a - Waiting For ELB Connection Draining.", said, NOW)
    assert departure == Departure(A, NOW, cause)
    (entry,) = departures.entries([departure], [record(A)], [])
    assert entry.text == f"Auto Scaling began to terminate i-a: {departures.BECAUSE[cause]}"


def test_no_two_causes_look_alike() -> None:
    assert len({departures.BECAUSE[cause] for cause in DepartureCause}) == len(DepartureCause)


def test_standby_is_no_termination_and_a_launch_is_no_departure() -> None:
    cause = "instance i-a was moved to standby in response to a user request, shrinking the capacity from 3 to 2."
    departure = departure_in("Moving EC2 instance to Standby: i-a", cause, NOW)
    assert departure is not None
    (entry,) = departures.entries([departure], [record(A)], [])
    assert entry.text == "Auto Scaling put i-a in Standby: a user asked for that"
    assert departure_in("Launching a new EC2 instance: i-a", cause, NOW) is None


def test_an_instance_that_the_history_never_names_gets_no_line() -> None:
    departed = [Departure(name, NOW, DepartureCause.REFRESH) for name in (A, B, C, D)]
    changes = [Change(NOW, "1f role", "", Event.IS_VOTER, B), Change(NOW, f"{C} etcd", "")]
    shown = departures.entries(departed, [record(A)], changes)
    assert [entry.subject for entry in shown] == [f"{name} departure" for name in (A, B, C)]
