"""No defragmentation begins outside the maintenance window, unless its member is short of room.

This shares no code with the agent's window. The clock that counts is the deciding agent's, at the start of its round.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.model.etcd.cluster import AlarmKind
from agent.model.ids import ClientUrl
from tests.simulation.simulator.machines import Broken
lazy from tests.simulation.simulator.agents import Agent

NEAR_THE_QUOTA = 1_750_000_000
"""With this many unused bytes, a database has over 80% of the default quota."""

LOW_DISK = 700_000_000
"""With this many free bytes, the disk of a fragmented database is getting full."""


@dataclass(frozen=True, slots=True)
class TrueWindow:
    """One occurrence of a window. Both times are whole minutes."""

    opens: datetime
    closes: datetime
    days: int  # between two occurrences: 1 or 7

    @property
    def setting(self) -> str:
        form = "%H:%M" if self.days == 1 else "%a:%H:%M"
        return f"{self.opens:{form}}-{self.closes:{form}}"

    def has(self, moment: datetime) -> bool:
        period = timedelta(days=self.days)
        while moment < self.opens:
            moment += period
        while moment >= self.opens + period:
            moment -= period
        return moment < self.closes


def at_defragmentation(agent: Agent, endpoint: ClientUrl) -> None:
    """Check a defragmentation that this agent begins."""
    sim = agent.sim
    machine = sim.at(endpoint)
    if sim.window is None or machine is None or machine.data is None:
        return

    is_full = any(alarm.kind is AlarmKind.NOSPACE for alarm in machine.data.lineage.alarms)
    if sim.window.has(agent.clock_at_start):
        sim.tell("a defragmentation begins in the window")
    elif is_full or machine.unused_bytes >= NEAR_THE_QUOTA or machine.free_bytes <= LOW_DISK:
        sim.tell("a defragmentation cannot wait for the window")
    else:
        when = f"{agent.clock_at_start:%a %T}"
        raise Broken(f"{machine.id} has room, and is defragmented outside the window {sim.window.setting}, on {when}")
