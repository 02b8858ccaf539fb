"""The minutes of an outage as clients of the production example will see them, with AWS's delays modelled."""

import math

from agent.model.decision.reasons import Reason
from tests.kit.aws_delays import Delay
from tests.simulation.scenes.scenarios import alert_of
from tests.simulation.simulator.boots import Fate
from tests.simulation.simulator.second_faults import give_all_agents
from tools.bench.modelled_group import AUTOSCALING, STEP_S, Fault, ModelledSim
from tools.bench.report import Table

LONGEST_S = 2 * 3600
ENDS = {1: "one, until three voters", 2: "two, until clients write", 3: "all, until clients write"}
MAJORITIES = ((Fault.STOPPED, 2), (Fault.STOPPED, 3), (Fault.HUNG, 2), (Fault.HUNG, 3))
UNCURED = {Fate.DENIED: "are denied", Fate.HANGS: "are accepted, and the instances hang"}
GRACES = ("30s", "1m", "5m")
WAKE_AT = (10, 15, 20)
NOTICE_STEP_S = 10


def outage(
    count: int,
    fault: Fault,
    hung_grace: str = AUTOSCALING["hung_grace"],
    quota: float = math.inf,
    boot: Fate = Fate.CURES,
    flaky: float = 0.0,
) -> float:
    """Strike `count` instances, and return the minutes until three vote or, without a quorum, clients write.

    `flaky` is the share of the agents' reads that fail meanwhile.
    """
    sim = ModelledSim(0, hung_grace)
    sim.quota = quota
    give_all_agents(sim, flaky=flaky)
    return _outage_in(sim, count, fault, boot)


def longest_outage_if_two_are_terminated() -> float:
    """Return the most minutes until clients write, however soon the group notices.

    The survivor recovers alone unless replacements are launched first. Then the proof of loss waits for their boot.
    """
    outages = []
    for notice_s in range(Delay.NOTICE.least, Delay.NOTICE.most + 1, NOTICE_STEP_S):
        sim = ModelledSim(0, AUTOSCALING["hung_grace"])
        sim.notice_s = notice_s
        outages.append(_outage_in(sim, 2, Fault.TERMINATED))
    return max(outages)


def _outage_in(sim: ModelledSim, count: int, fault: Fault, boot: Fate = Fate.CURES) -> float:
    sim.strike(count, fault, boot)
    if count == 1:
        seconds = sim.run_until(lambda: len(_staying_voters(sim)) == 3, LONGEST_S)
        assert sim.acknowledged() <= sim.kept(), "writes were lost beside a quorum"
    else:
        writes = sim.writes()
        seconds = sim.run_until(lambda: sim.writes() > writes and _has_a_target(sim), LONGEST_S)
        seconds += Delay.HEALTH_CHECKS.seconds
    return seconds / 60


def outage_if_two_wake(minute: int, hung_grace: str) -> float:
    """Hang all instances beyond a reboot's help, wake the first two, and return the minutes until clients write."""
    sim = ModelledSim(0, hung_grace)
    sim.strike(3, Fault.HUNG, Fate.HANGS)
    sim.run(60 * minute)
    for machine in sim.victims[:2]:
        sim.wake(machine.id)
    return served_from(sim)


def served_from(sim: ModelledSim) -> float:
    """Run until the group is done, and return the minute from which clients are served without a further gap."""
    last_gap = sim.minutes
    while not _has_settled(sim):
        assert 60 * sim.minutes < LONGEST_S, f"no end; clients had no target at minute {last_gap:.0f}"
        sim.run(STEP_S)
        if not _has_a_target(sim):
            last_gap = sim.minutes
    writes = sim.writes()
    sim.run_until(lambda: sim.writes() > writes, within=60)
    return last_gap + Delay.HEALTH_CHECKS.seconds / 60


def _has_settled(sim: ModelledSim) -> bool:
    """While a woken member has clients, the agents leave a hung one to the operator: the group might take either."""
    is_replacing = any(machine.up and machine.unhealthy for machine in sim.victims)
    awaits_operator = Reason.HUNG_INSTANCES in map(alert_of, sim.agents.values())
    return _has_a_target(sim) and (awaits_operator or not is_replacing)


def deadlines(hung_grace: str) -> tuple[float, float]:
    """Return the earliest minutes at which the group begins to terminate a hung instance, and shuts it down.

    They are earliest if the role may not reboot it, because the grace then waits for no boot.
    """
    sim = ModelledSim(0, hung_grace, early=True)
    sim.strike(2, Fault.HUNG, Fate.DENIED)
    first = sim.victims[0]
    sim.run_until(lambda: first.lifecycle != "InService", LONGEST_S)
    terminating_from = sim.minutes
    sim.run_until(lambda: not first.up, LONGEST_S)
    return terminating_from, sim.minutes


def _staying_voters(sim: ModelledSim) -> list[str]:
    return [voter.id for voter in sim.serving_voters() if voter not in sim.victims]


def _has_a_target(sim: ModelledSim) -> bool:
    return any(map(sim.gets_clients, sim.serving_voters()))


def measure() -> tuple[Table, ...]:
    """Time is virtual, so the figures depend on no machine, and one run is enough."""
    outages = Table(
        title="Outages on AWS, modelled",
        how="Minutes from the fault, without an operator. While one instance is replaced, clients are served. "
        "The agents start or reboot a stopped or hung majority, and here that cures it. "
        "The survivor of two terminations recovers alone. If the group notices them first, "
        f"the recovery waits for the replacements' boot, and takes up to {longest_outage_if_two_are_terminated():.1f} "
        "minutes.",
        columns=("instances", *Fault),
        rows=tuple((end, *(f"{outage(count, fault):.1f}" for fault in Fault)) for count, end in ENDS.items()),
    )
    uncured = Table(
        title="If no boot brings a majority back, modelled",
        how="Minutes from the fault until clients write, on recovered data. With a vCPU quota for only four instances, "
        f"a hang of all that no reboot cures lasts {outage(3, Fault.HUNG, quota=4, boot=Fate.HANGS):.0f} minutes.",
        columns=("the agents' calls", "two stopped", "all stopped", "two hung", "all hung"),
        rows=tuple(
            (what, *(f"{outage(count, fault, boot=boot):.1f}" for fault, count in MAJORITIES))
            for boot, what in UNCURED.items()
        ),
    )
    graces = Table(
        title="What `hung_grace` trades, modelled",
        how="Minutes from the hang until clients write, if no reboot cures it. In the last three columns all instances "
        "hang, and the two that the group takes first wake up, which is the worst pair.",
        columns=("hung_grace", "two stay hung", "all stay hung", *(f"two wake at {minute}" for minute in WAKE_AT)),
        rows=tuple(_row_of(grace) for grace in GRACES),
    )
    time_left = Table(
        title="Time to save a hung instance, modelled",
        how="Minutes from the hang of a majority, with the shortest likely delays of the group's health checks, "
        "and a role that may not reboot. "
        "Until the first disk is deleted, instances that wake up or are rebooted lose no write.",
        columns=("hung_grace", "the first termination cannot be undone", "the first disk is deleted"),
        rows=tuple((grace, *(f"{minutes:.1f}" for minutes in deadlines(grace))) for grace in GRACES),
    )
    delays = Table(
        title="AWS's delays in that model",
        how="Some are guesses, and any may be far off on your account. "
        "[`make aws-check`](aws-check.md) reports those that it meets. "
        "The repository's `tests/kit/aws_delays.py` has the source of each.",
        columns=("phase", "seconds", "likely range"),
        rows=tuple((each.what, str(each.seconds), f"{each.least}-{each.most}") for each in Delay),
    )
    return outages, uncured, graces, time_left, delays


def _row_of(grace: str) -> tuple[str, ...]:
    lasting = [outage(count, Fault.HUNG, grace, boot=Fate.HANGS) for count in (2, 3)]
    ending = [outage_if_two_wake(minute, grace) for minute in WAKE_AT]
    return grace, *(f"{minutes:.1f}" for minutes in (*lasting, *ending))
