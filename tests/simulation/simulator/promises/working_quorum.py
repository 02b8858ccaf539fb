"""The promise that no action of an agent ends a working quorum that would have lasted without it."""

from collections import Counter
from contextlib import contextmanager

from agent.model.etcd.cluster import quorum_of
from tests.simulation.simulator.machines import Broken


def working(sim):
    """Return each member that can write to its raft log and is not about to go down, with its partition."""
    able = (each for each in sim.machines.values() if each.speaks and each.data is not None)
    able = (each for each in able if not (each.hangs or each.locked_out or each.never_serves))
    staying = (each for each in able if each.up and not each.may_go and each.lifecycle != "ReplacingRootVolume:Proceed")
    return {(each.data.member, each.side) for each in staying}


def _has_quorum(lineage, members):
    voters = {each.id for each in lineage.voters}
    sides = Counter(side for member, side in members if member in voters)
    return max(sides.values(), default=0) >= quorum_of(len(voters))


@contextmanager
def kept_by(agent):
    """Check one effect of a round. These cases are excused:

    - A member failed after the round began, so the agent could not know.
    - No instance is wanted, or `recover --at` replaces the cluster.
    - A member must stop, and one or two voters have no quorum without it.
    """
    sim = agent.sim
    before = working(sim)
    voters = {id(each): len(each.voters) for each in sim.lineages.values()}
    alive = [each for each in sim.lineages.values() if each.superseded_at is None and _has_quorum(each, before)]
    alive = [each for each in alive if sim.raft.is_connected(each)]  # voters that have all moved are no quorum
    yield
    after = working(sim)
    if not agent.working_at_start <= before or not sim.desired or sim.command_promises.may_stop(agent):
        return
    for lineage in alive:
        had_to_stop = voters[id(lineage)] == len(lineage.voters) <= 2
        if not had_to_stop and not _has_quorum(lineage, after):
            raise Broken(f"{agent.name} ends a working quorum")


def remains_without(machine, agent):
    """Check that an agent ends another instance only beside a quorum, unless a member failed since its round began."""
    now = working(agent.sim)
    if machine.data is None or not agent.working_at_start <= now:
        return
    others = {(member, side) for member, side in now if member != machine.data.member}
    if machine.data.lineage.superseded_at is None and not _has_quorum(machine.data.lineage, others):
        raise Broken(f"{agent.name} completes the hook of {machine.id}, and the other voters are no quorum")
