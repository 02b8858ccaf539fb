"""The end of a walk: all faults have ended, and an operator helps where the agents rightly wait for one."""

from __future__ import annotations

from agent.model.actions import AlertOperator
from agent.model.handover import Phase
from agent.model.reasons import Reason
from tests.simulation.handover_faults import HandoverFaults
from tests.simulation.handovers import PROOF
from tests.simulation.kept import VOLUME_WAIT, KeptSim
from tests.simulation.scenarios import becomes_whole, lose
from tests.simulation.walk import WITHIN, Walk


def comes_to_an_end(walk: Walk) -> bool:
    """Run until the cluster is whole, or handed over. Return whether an operator had to help."""
    sim = walk.sim
    if not isinstance(walk, HandoverFaults):
        is_helped = _supplies_volumes(walk)
        return becomes_whole(sim, WITHIN * (1 + 2 * sim.on_root)) or is_helped  # one member after the other joins anew
    if walk.fatal:
        return _loses_all_unmanaged(walk)
    walk.end_the_handover()
    return False


def _loses_all_unmanaged(walk: HandoverFaults) -> bool:
    """Let the agents try to recover beside the unmanaged members, then without. Return whether they needed help."""
    sim = walk.sim
    sim.run(PROOF)
    if Phase.SHARED not in sim.phases:
        return False  # there may be no snapshot
    walk.took_a_quorum = True
    lose(sim, *(each.id for each in sim.unmanaged))
    is_helped = _supplies_volumes(walk)
    if sim.phase is Phase.TAKEN_OVER:
        return becomes_whole(sim, WITHIN) or is_helped
    sim.run(PROOF / 2)  # an exclusion covers only the logs that were reported before it
    lineage = sim.lineage_of(sim.newest())
    if lineage is not None and sim.leader(lineage) is not None:
        return False
    walk.met.add(f"a recovery in the phase {sim.phase}")
    sim.exclude_unmanaged()
    becomes_whole(sim, WITHIN)
    return True


def _supplies_volumes(walk: Walk) -> bool:
    """Launch an instance for each kept volume if an alert asks for that. Return whether one did."""
    sim = walk.sim
    if not isinstance(sim, KeptSim):
        return False
    sim.run(60, until=sim.whole)  # an alert from before the end of the faults may be outdated
    sim.run(VOLUME_WAIT + WITHIN, until=lambda: sim.whole() or alerts_on_missing_volume(sim))
    is_asked = not sim.whole() and alerts_on_missing_volume(sim)
    if is_asked:
        launch_for_missing_volumes(sim)
    return is_asked


def launch_for_missing_volumes(sim: KeptSim) -> None:
    for volume, owner in sorted(sim.machine_of.items()):
        if not owner.exists and sim.entry(volume) is not None and not sim.is_retired(volume):
            sim.zones = [owner.zone]
            sim.launch()


def alerts_on_missing_volume(sim: KeptSim) -> bool:
    actions = [each.last.decision.action for each in sim.agents.values() if each.last is not None]
    return any(isinstance(each, AlertOperator) and each.reason is Reason.VOLUME_MISSING for each in actions)
