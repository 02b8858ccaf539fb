"""Rollbacks of disks to an older copy: all together, to undo writes, or one alone, by mistake.

The copy is from any moment since the last membership change. If there is no such moment, a function changes nothing and
returns False.

The guarantees after a rollback of all disks:
- The undone writes no longer count as acknowledged. All other guarantees hold for the rest.
- Once a snapshot task of the current history has finished, and a majority has confirmed the rollback to it, no
  generation starts from the undone history while that snapshot is sound. Until then no agent can tell the two apart.
- A snapshot of the current history is never marked as undone.
"""

from itertools import takewhile
from random import Random

from agent.model.bucket.snapshot import SnapshotName
from agent.model.host.disk import Stage
from tests.simulation.simulator.logs import Entry, Lineage, history, holds, keeps_a_quorum
from tests.simulation.simulator.machines import Broken, Machine
lazy from tests.simulation.simulator.sim import Sim


def together(sim: Sim, chance: Random, to: Entry | None = None) -> bool:
    """Roll back every disk of the cluster, and reboot the instances that are up."""
    lineage = _serving(sim)
    if lineage is None:
        return False
    disks = _disks(sim, lineage)
    moments = _moments(lineage, disks)
    if not moments:
        return False
    to = to or chance.choice(moments)
    assert to in moments
    for log in (lineage.committed, *(each.data.appended for each in disks if each.data)):
        for entry in takewhile(lambda each: each is not to, history(log)):
            entry.acknowledged, entry.undone = False, True
    lineage.committed, lineage.term, lineage.saved = to, to.term, set()
    lineage.was_rolled_back = True
    own = takewhile(lambda each: each is not lineage.first, history(to))
    lineage.last_acknowledged = next((each for each in own if each.acknowledged), None)
    sim.tell(f"all disks are put back to revision {to.revision}")
    for machine in disks:
        _put_back(sim, machine, to, chance)
    return True


def alone(sim: Sim, chance: Random, machine: Machine) -> bool:
    """Roll back one disk, if the other members have every committed entry and keep a quorum.

    A former leader catches up with the next one. Any other member's etcd panics at each start, because its leader
    remembers a longer log.
    """
    lineage, data = _serving(sim), machine.data
    if lineage is None or data is None or data.lineage is not lineage or not machine.up or machine.broken_at:
        return False
    others = [each.data for each in _disks(sim, lineage) if each is not machine and each.data and not each.ending]
    complete = [each for each in others if holds(each.appended, lineage.committed)]
    moments = _moments(lineage, [machine])
    if not moments or not keeps_a_quorum(lineage, complete):
        return False
    to = chance.choice(moments)
    data.unfit |= not data.leads
    sim.tell(f"the disk of {machine.id} alone is put back to revision {to.revision}")
    _put_back(sim, machine, to, chance)
    return True


def _serving(sim: Sim) -> Lineage | None:
    lineage = sim.lineage_of(sim.newest()) if sim.records else None
    return lineage if lineage is not None and sim.leader(lineage) is not None else None


def _disks(sim: Sim, lineage: Lineage) -> list[Machine]:
    return [
        each for _, each in sorted(sim.machines.items()) if each.exists and each.data and each.data.lineage is lineage
    ]


def _moments(lineage: Lineage, disks: list[Machine]) -> list[Entry]:
    """Return the earlier entries with the current member list that all these disks have committed."""
    if any(each.identity is None or each.identity.stage is not Stage.MEMBER for each in disks):
        return []
    reached = min(each.data.committed.index if each.data and each.data.committed else 0 for each in disks)
    since = takewhile(lambda each: each.members == lineage.members, history(lineage.committed))
    return [each for each in since if each.index < reached]


def _put_back(sim: Sim, machine: Machine, to: Entry, chance: Random) -> None:
    if machine.up:
        sim.reboot(machine.id, after=chance.uniform(0, 10))
    elif machine.running or machine.id in sim.agents:
        sim.terminate(machine.id)  # it was shutting down
    data = machine.data
    assert data is not None
    data.appended = data.committed = data.applied = data.noted = to
    data.stored, data.leads, data.purged_before = None, False, min(data.purged_before, to.index)


# ---- promises


def at_marking(sim: Sim, name: SnapshotName, lineage: Lineage) -> None:
    content = dict(sim.sound_snapshots()).get(name)
    if content is not None and name.revision == content.revision and holds(lineage.committed, content):
        raise Broken(f"{name} is marked as undone, and the cluster has all of it")


def at_restoring(sim: Sim, lineage: Lineage, seed: Entry) -> None:
    """Check that restoring the undone history was unavoidable, and give up the writes since the rollback."""
    living = [name for name, content in sim.sound_snapshots() if content in lineage.saved]
    if living:
        raise Broken(f"an undone state is restored, although {living[-1]} was stored since")
    for entry in set(history(lineage.committed)) - set(history(seed)):
        entry.acknowledged = False
