"""What must hold when an agent deletes a copy from its quarantine. It is judged by the true logs, not by positions.

- Every entry of the copy, and so every acknowledged write, is in the history of the cluster that this disk serves.
- A sound snapshot of that cluster has them too.
- The volume is kept, and has another copy.
- The copy is not of a member that has left because it differed.
"""

from tests.simulation.simulator.logs import DataDir, history
from tests.simulation.simulator.machines import Broken, Machine
lazy from tests.simulation.simulator.sim import Sim


def at_deletion(sim: Sim, machine: Machine, copy: DataDir) -> None:
    deletes = f"{machine.id} deletes a quarantined copy"
    if machine.volume is None or not any(each not in (None, copy) for each in machine.quarantine):
        raise Broken(f"{deletes} that is the last one, or not on a kept volume")
    if machine.data is None or machine.data.lineage is copy.lineage or copy.damaged:
        raise Broken(f"{deletes} that is damaged, or that no later cluster has replaced")
    if copy.member in sim.promises.left_differing:
        raise Broken(f"{deletes} of a member that has left because it differed")
    living, entries = machine.data.lineage, set(history(copy.appended))
    if lacking := entries - set(history(living.committed)):
        acknowledged = sum(each.acknowledged for each in lacking)
        raise Broken(f"{deletes} with {len(lacking)} entries ({acknowledged} acknowledged) that the cluster lacks")
    backups = (set(history(content)) for _, content in sim.sound_snapshots())
    if not any(living.first in each and entries <= each for each in backups):
        raise Broken(f"{deletes}, and no sound snapshot of the living cluster has its entries")
