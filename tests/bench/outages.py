"""The minutes of an outage as clients of the production example will see them, with AWS's delays modelled."""

from __future__ import annotations

from dataclasses import dataclass

from tests.bench.modelled_group import AUTOSCALING, Fault, ModelledSim
from tests.bench.report import Table
from tests.kit.aws_delays import Delay

LONGEST_S = 2 * 3600
ENDS = {1: "one, until three voters", 2: "two, until clients write", 3: "all, until clients write"}
GRACES = ("30s", "1m", "5m")


@dataclass(frozen=True)
class Outage:
    """Times are minutes since the fault."""

    minutes: float
    first_disk_ends: float


def outage(count: int, fault: Fault, hung_grace: str = AUTOSCALING["hung_grace"]) -> Outage:
    """Strike `count` of three instances, and run until the cluster has its voters or, without a quorum, its clients."""
    sim = ModelledSim(0, hung_grace)
    sim.strike(count, fault)
    if count == 1:
        seconds = sim.run_until(lambda: len(_staying_voters(sim)) == 3, LONGEST_S)
        assert sim.acknowledged() <= sim.kept(), "writes were lost beside a quorum"
    else:
        writes = sim.writes()
        seconds = sim.run_until(lambda: sim.writes() > writes and _has_a_target(sim), LONGEST_S)
        seconds += Delay.HEALTH_CHECKS.seconds
    return Outage(seconds / 60, (sim.first_shutdown_at - sim.struck_at) / 60)


def _staying_voters(sim: ModelledSim) -> list[str]:
    return [voter.id for voter in sim.serving_voters() if voter not in sim.victims]


def _has_a_target(sim: ModelledSim) -> bool:
    return any(map(sim.gets_clients, sim.serving_voters()))


def measure() -> tuple[Table, ...]:
    """Time is virtual, so the figures depend on no machine, and one run is enough."""
    found = {(count, fault): outage(count, fault) for count in ENDS for fault in Fault}
    outages = Table(
        title="Outages on AWS, modelled",
        how="Minutes from the fault, without an operator. The real agents run in the simulation, with the production "
        "example's settings, a small database, and the delays below. Nothing here was measured on AWS.",
        columns=("instances", *Fault),
        rows=tuple((end, *(f"{found[count, fault].minutes:.1f}" for fault in Fault)) for count, end in ENDS.items()),
    )
    delays = Table(
        title="AWS's delays in that model",
        how="Any of them may be far off on your account. `make aws-check` reports those that it meets.",
        columns=("phase", "seconds", "likely range", "source"),
        rows=tuple((each.what, str(each.seconds), f"{each.least}-{each.most}", each.source) for each in Delay),
    )
    graces = Table(
        title="What `hung_grace` trades, modelled",
        how="Minutes from the hang. Until the first disk ends, instances that wake up or are rebooted lose no write.",
        columns=("hung_grace", "two hung, until clients write", "all hung, until clients write", "first disk ends"),
        rows=tuple(_row_of(grace, found) for grace in GRACES),
    )
    return outages, delays, graces


def _row_of(grace: str, of_the_example: dict[tuple[int, Fault], Outage]) -> tuple[str, ...]:
    is_known = grace == AUTOSCALING["hung_grace"]
    two, three = (of_the_example[n, Fault.HUNG] if is_known else outage(n, Fault.HUNG, grace) for n in (2, 3))
    return grace, f"{two.minutes:.1f}", f"{three.minutes:.1f}", f"{two.first_disk_ends:.1f}"
