"""The simulation's own checks, those that no mutant of the agent breaks: each is forced here, and speaks."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from agent.model.actions import Launch
from agent.model.dns import RecordSet, RecordType
from agent.model.generation import SourceSnapshot
from agent.model.ids import GenerationNumber, PeerUrl
from tests.simulation.disasters import Begin, backed_up, snapshots, whole
from tests.simulation.machines import Broken, Machine
from tests.simulation.sim import Sim

RECORD = "generations/000001.json"


def seed_of(manifest: str) -> SourceSnapshot:
    return SourceSnapshot(manifest, 1, "a digest", "a snapshot", 0)


def one_of(sim: Sim) -> Machine:
    return sim.machines[sim.live()[0]]


def launch_on(machine: Machine) -> Launch:
    return Launch(machine.id, PeerUrl(f"http://{machine.ip}:2380"), "new", "token", ())


# ---- never two clusters


def test_an_older_generation_writes(begin: Begin) -> None:
    sim = whole(begin, 0)
    sim.proclaim({})
    with pytest.raises(Broken, match="writes although a newer generation exists"):
        sim.run(10)


def test_two_lineages_write(begin: Begin) -> None:
    sim = whole(begin, 0)
    sim.lineages["another"] = replace(sim.current())
    with pytest.raises(Broken, match="two lineages accepted writes"):
        sim.run(10)


def test_a_member_runs_on_two_instances(begin: Begin) -> None:
    """The second one was launched from an image of the first one's disk."""
    sim = whole(begin, 0)
    first, second = (sim.machines[name] for name in sim.live()[:2])
    sim.reboot(second.id)
    second.data = first.data
    with pytest.raises(Broken, match=rf"starts on {second.id}, and runs on {first.id}"):
        sim.run(10)


def test_etcd_is_started_beside_itself_or_on_a_disk_that_nobody_prepared(begin: Begin) -> None:
    sim = whole(begin, 0)
    with pytest.raises(Broken, match="starts etcd a second time"):
        sim.start_etcd(one_of(sim), launch_on(one_of(sim)))
    newcomer = sim.machines[sim.launch()]
    with pytest.raises(Broken, match="without a prepared directory"):
        sim.start_etcd(newcomer, launch_on(newcomer))


# ---- never less than the disks hold


def test_a_leader_lacks_what_was_acknowledged(begin: Begin) -> None:
    """All disks have forgotten what they said was written."""
    sim = whole(begin, 0)
    for machine in sim.machines.values():
        assert machine.data is not None
        machine.data.appended = machine.data.committed = machine.data.applied = sim.current().first
        machine.data.leads = False
    with pytest.raises(Broken, match="without all acknowledged writes"):
        sim.run(10)


def test_a_generation_starts_from_what_nobody_took_or_empty_behind_a_restored_one(begin: Begin) -> None:
    sim = begin(0, 0)
    first = sim.proclaim({})
    second = replace(first, generation=GenerationNumber(2), seed=seed_of("snapshots/nowhere"))
    with pytest.raises(Broken, match="starts from what nobody ever took"):
        sim.generation_begins(second)
    sim.records[first.generation] = replace(first, seed=second.seed)
    with pytest.raises(Broken, match="starts empty, and 1 was restored"):
        sim.generation_begins(replace(second, seed=None))


def test_founders_start_from_two_seeds(begin: Begin) -> None:
    sim = whole(begin, 0)
    with pytest.raises(Broken, match="start from None and from another"):
        sim.promises.at_founding(sim.current(), "another")


# ---- never a deletion


@pytest.mark.parametrize(
    "harm", [lambda sim: sim.objects.pop(RECORD), lambda sim: sim.objects.update({RECORD: ("", sim.now)})]
)
def test_a_record_is_deleted_or_written_anew(begin: Begin, harm: Callable[[Sim], object]) -> None:
    sim = whole(begin, 0)
    harm(sim)
    with pytest.raises(Broken, match=f"{RECORD} was changed or deleted"):
        sim.run(10)


def test_snapshots_go_that_are_needed(begin: Begin) -> None:
    sim = backed_up(begin, 0)
    sim.run_until(lambda: len(snapshots(sim)) > 1, within=600)
    oldest, *_ = taken = snapshots(sim)
    with pytest.raises(Broken, match="no newer sound snapshot stays"):
        sim.promises.at_expiry(taken)
    sim.records[GenerationNumber(1)] = replace(sim.newest(), seed=seed_of(oldest.manifest_key))
    with pytest.raises(Broken, match="which the head started from"):
        sim.promises.at_expiry([oldest])


# ---- the data plane is left alone


def test_what_serves_is_stopped_moved_or_given_up(begin: Begin) -> None:
    sim = whole(begin, 0)
    machine = one_of(sim)
    with pytest.raises(Broken, match="moves away what is not fenced"):
        sim.promises.may_be_set_aside(machine, "moves away")
    with pytest.raises(Broken, match="asks to be replaced, and its etcd runs"):
        sim.set_unhealthy(machine.id)
    sim.records.clear()
    with pytest.raises(Broken, match="stops what no generation knows"):
        sim.promises.at_stop(machine)


def test_one_is_let_go_that_still_leads(begin: Begin) -> None:
    """All that it holds is in the bucket, and it goes on writing."""
    sim = backed_up(begin, 0)
    sim.raft.idle = True
    sim.run(600)
    with pytest.raises(Broken, match="is let go while it serves"):
        sim.promises.at_letting_go(one_of(sim))


def test_an_etcd_trusts_nobody(begin: Begin) -> None:
    sim = whole(begin, 0, certified=True)
    one_of(sim).trusts = frozenset()
    with pytest.raises(Broken, match=f"{one_of(sim).id} does not believe"):
        sim.run(10)


# ---- the hold, and where clients are sent


def test_somebody_is_removed_although_the_cluster_is_held(begin: Begin) -> None:
    """The operator was told that it is held, and whoever asks the bucket is told that it is not."""
    sim = whole(begin, 0)
    sim.held_since = sim.now
    sim.terminate(sim.live()[0])
    with pytest.raises(Broken, match="does RemoveMember while the cluster is held"):
        sim.run(60)


def test_clients_are_sent_nowhere_or_to_nobody(begin: Begin) -> None:
    sim = whole(begin, 0, target_groups=("clients",))
    with pytest.raises(Broken, match="is emptied"):
        sim.promises.at_publishing([RecordSet("etcd.internal.", RecordType.A, 30, frozenset())])
    with pytest.raises(Broken, match="is no target any more, and a voter that stays"):
        sim.promises.at_deregistering(one_of(sim), "clients")
    with pytest.raises(Broken, match="becomes a target, and is no voter"):
        sim.promises.at_registering(sim.machines[sim.launch()])
