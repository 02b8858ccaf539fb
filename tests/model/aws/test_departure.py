"""A scaling activity gives only the kind of its cause, because AWS's words can name a user."""

import pytest

from agent.model.aws.departure import Departure, DepartureCause, departure_in
from tests.kit.examples.cluster import NOW, A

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
def test_each_cause_is_recognised(said: str, cause: DepartureCause) -> None:
    departure = departure_in("Terminating EC2 instance: i-a - Waiting For ELB Connection Draining.", said, NOW)
    assert departure == Departure(A, NOW, cause)


def test_standby_is_a_departure_and_a_launch_is_none() -> None:
    cause = "instance i-a was moved to standby in response to a user request, shrinking the capacity from 3 to 2."
    departure = departure_in("Moving EC2 instance to Standby: i-a", cause, NOW)
    assert departure == Departure(A, NOW, DepartureCause.REQUEST, is_to_standby=True)
    assert departure_in("Launching a new EC2 instance: i-a", cause, NOW) is None
