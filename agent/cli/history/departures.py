"""Says why the cluster's instances were terminated or put in Standby, for `history`.

The command asks Auto Scaling itself, which keeps its activities for six weeks. So the cause is known also if no agent
has outlived the instance.
"""

from collections.abc import Iterable, Iterator
from datetime import datetime

from agent.aws.groups import departures_from
from agent.cli.history.timeline import Entry
from agent.model.aws.departure import Departure, DepartureCause
from agent.model.bucket.generation import GenerationRecord
from agent.model.change import Change
from agent.wiring.clients import Wiring

DEPARTURE = "departure"
"""The aspect in the subject of these entries."""

BECAUSE = {
    DepartureCause.SPOT_INTERRUPTION: "AWS reclaimed the spot instance",
    DepartureCause.SPOT_AT_RISK: "EC2 expected an interruption of the spot instance",
    DepartureCause.MARKED_UNHEALTHY: "it failed a custom health check (SetInstanceHealth)",
    DepartureCause.NOT_RUNNING: "it was already terminated or stopped in EC2, and not through its group",
    DepartureCause.STATUS_CHECK: "it failed EC2's status checks",
    DepartureCause.LOAD_BALANCER_CHECK: "it failed a load balancer's health check",
    DepartureCause.OTHER_HEALTH_CHECK: "it failed a health check",
    DepartureCause.REFRESH: "an instance refresh replaced it",
    DepartureCause.LIFETIME: "it had reached the group's maximum instance lifetime",
    DepartureCause.SCALE_IN: "the group had more instances than desired",
    DepartureCause.REQUEST: "a user asked for that",
    DepartureCause.OTHER: "see the cause in `aws autoscaling describe-scaling-activities`",
}


def read(wiring: Wiring, since: datetime) -> list[Departure]:
    """Return the departures from the fleet's groups. Raise CallError."""
    groups = wiring.cloud.fleet(read_groups_again=True).groups
    return [departure for group in groups for departure in departures_from(wiring.aws, group.name, since)]


def entries(
    departures: Iterable[Departure], records: Iterable[GenerationRecord], changes: Iterable[Change]
) -> Iterator[Entry]:
    """Yield an entry for each instance that the history names. A large fleet has many that never had a member."""
    named = {name for change in changes for name in change.names}
    for record in records:
        named.update(record.founders, record.provenance.ended or ())

    for departure in departures:
        name = departure.instance
        if name in named:
            did = f"put {name} in Standby" if departure.is_to_standby else f"began to terminate {name}"
            yield Entry(departure.at, f"{name} {DEPARTURE}", f"Auto Scaling {did}: {BECAUSE[departure.cause]}", "aws")
