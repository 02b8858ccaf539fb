"""The end of a walk: the passing faults are over, and an operator follows `status` to end the lasting ones."""

from functools import partial

from agent.model.bucket.handover import Phase
from agent.model.ids import InstanceId
from tests.simulation.scenes.handovers import PROOF, excludes_all_but_the_longest_log
from tests.simulation.scenes.scenarios import lose
from tests.simulation.simulator.fakes.fake_bucket import ledger
from tests.simulation.simulator.logs import Lineage
from tests.simulation.simulator.operators.follower import Follower
from tests.simulation.simulator.operators.repairs import Repairs
from tests.simulation.simulator.sim import Sim
from tests.simulation.simulator.unmanaged import MixedSim
from tests.simulation.simulator.walks.handover_faults import HandoverFaults
from tests.simulation.simulator.walks.walk import WITHIN, Walk


def comes_to_an_end(walk: Walk) -> bool:
    """Run until the cluster is whole, or handed over. Return whether an operator had to help."""
    sim, repairs = walk.sim, Repairs(walk)
    in_handover = isinstance(walk, HandoverFaults)
    if in_handover and walk.fatal and not _loses_all_unmanaged(walk):
        return False
    operator, is_whole = Follower(sim, repairs, walk.met), partial(_is_whole, sim)
    operator.follows(is_whole)
    if repairs.lasting() or not is_whole():  # status has not shown them, because they do no harm yet
        walk.met.add("a fault lasts beside a healthy cluster")
        walk.mend_all()
        operator.follows(is_whole)
    walk.took_a_quorum |= operator.has_given_up
    if not in_handover or (not walk.fatal and len(sim.records) > 1):  # a recovery from kept volumes has ended it
        sim.run_until(sim.whole, WITHIN)
    elif not walk.fatal:
        walk.end_the_handover()
    return operator.has_helped


def follows_status(sim: Sim, beyond_repair: float = 0) -> set[str]:
    """Let an operator end a scenario's outage. Return what it has met."""
    walk = Walk(sim, ())
    Follower(sim, Repairs(walk, beyond_repair), walk.met).follows(sim.whole)
    return walk.met


def _is_whole(sim: Sim) -> bool:
    """During a handover it is enough that every member serves."""
    lineage = sim.lineage_of(sim.newest()) if sim.records else None
    if isinstance(sim, MixedSim) and lineage is not None and _is_shared(sim, lineage):
        return sim.leader(lineage) is not None and set(sim.serving(lineage)) == set(lineage.members)
    return sim.whole()


def _is_shared(sim: MixedSim, lineage: Lineage) -> bool:
    is_open = sim.phase not in (None, Phase.TAKEN_OVER) and len(sim.records) == 1
    return is_open or any(map(sim.is_unmanaged, lineage.members.values()))


def _loses_all_unmanaged(walk: HandoverFaults) -> bool:
    """Let the agents try to recover beside the unmanaged members, then end those, if the group has the data too."""
    sim = walk.sim
    sim.run(PROOF)
    is_backed_up = any(name.generation == max(sim.records) for name, _ in sim.sound_snapshots() if sim.records)
    if Phase.SHARED not in sim.phases or (sim.phase is Phase.HANDED_OVER and not is_backed_up):
        return False
    walk.took_a_quorum = True
    walk.met.add(f"all unmanaged members are lost in the phase {sim.phase}")
    lose(sim, *(each.id for each in sim.unmanaged))
    if sim.phase is Phase.HANDED_OVER:  # status no longer watches that cluster, so the operator has to know
        walk.mend_all()
        sim.run(PROOF / 2)  # an exclusion covers only the logs that were reported before it
        sim.exclude_unmanaged()
        for each in ledger(sim, sim.objects):  # `recover` names the volumes that no agent has retired
            if not each.retired and not sim.machines[each.instance].exists:
                sim.exclude(InstanceId(each.volume))
        generation = max(sim.records)
        sim.run(PROOF)
        if max(sim.records) == generation:
            excludes_all_but_the_longest_log(sim)
        sim.run_until(lambda: max(sim.records) > generation, WITHIN)
        sim.run(PROOF / 2)
    return True
