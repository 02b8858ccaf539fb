"""The simulator's checks that no mutant of the agent triggers. Each test forces one to fail."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from agent.model.aws.dns import RecordSet, RecordType
from agent.model.bucket.generation import SourceSnapshot
from agent.model.decision.actions import Launch
from agent.model.ids import GenerationNumber, PeerUrl
from tests.simulation.scenes.scenarios import Begin, backed_up, snapshots, whole
from tests.simulation.simulator.machines import Broken, Machine
from tests.simulation.simulator.sim import Sim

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


def test_etcd_is_started_twice_or_on_an_unprepared_disk(begin: Begin) -> None:
    sim = whole(begin, 0)
    with pytest.raises(Broken, match="starts etcd a second time"):
        sim.start_etcd(one_of(sim), launch_on(one_of(sim)))
    newcomer = sim.machines[sim.launch()]
    with pytest.raises(Broken, match="without a prepared directory"):
        sim.start_etcd(newcomer, launch_on(newcomer))


# ---- no more loss than the disks force


def test_a_leader_lacks_what_was_acknowledged(begin: Begin) -> None:
    """All disks lose what they reported as written."""
    sim = whole(begin, 0)
    for machine in sim.machines.values():
        assert machine.data is not None
        machine.data.appended = machine.data.committed = machine.data.applied = sim.current().first
        machine.data.leads = False
    with pytest.raises(Broken, match="without all acknowledged writes"):
        sim.run(10)


def test_a_generation_starts_from_an_unknown_snapshot_or_empty_after_a_restore(begin: Begin) -> None:
    sim = begin(0, 0)
    first = sim.proclaim({})
    second = replace(first, generation=GenerationNumber(2), seed=seed_of("snapshots/nowhere"))
    with pytest.raises(Broken, match="starts from an unknown snapshot"):
        sim.generation_begins(second)
    sim.records[first.generation] = replace(first, seed=second.seed)
    with pytest.raises(Broken, match="starts empty, and 1 was restored"):
        sim.generation_begins(replace(second, seed=None))


def test_initial_members_restore_different_snapshots(begin: Begin) -> None:
    sim = whole(begin, 0)
    with pytest.raises(Broken, match="start from None and from another"):
        sim.promises.at_forming(sim.current(), "another")


# ---- no deletions


@pytest.mark.parametrize(
    "harm", [lambda sim: sim.objects.pop(RECORD), lambda sim: sim.objects.update({RECORD: ("", sim.now)})]
)
def test_a_record_is_deleted_or_written_anew(begin: Begin, harm: Callable[[Sim], object]) -> None:
    sim = whole(begin, 0)
    harm(sim)
    with pytest.raises(Broken, match=f"{RECORD} was changed or deleted"):
        sim.run(10)


def test_needed_snapshots_expire(begin: Begin) -> None:
    sim = backed_up(begin, 0)
    sim.run_until(lambda: len(snapshots(sim)) > 1, within=600)
    oldest, *_ = taken = snapshots(sim)
    with pytest.raises(Broken, match="no newer sound snapshot stays"):
        sim.promises.at_expiry(taken)
    sim.records[GenerationNumber(1)] = replace(sim.newest(), seed=seed_of(oldest.manifest_key))
    with pytest.raises(Broken, match="which is the newest generation's source"):
        sim.promises.at_expiry([oldest])


def test_the_last_sound_snapshot_of_a_generation_expires_behind_one_that_is_marked_as_bad(begin: Begin) -> None:
    sim = backed_up(begin, 0)
    sim.run_until(lambda: len(snapshots(sim)) > 1, within=600)
    *older, newest = snapshots(sim)
    later = replace(newest, generation=GenerationNumber(2))
    sim.objects[later.data_key] = sim.objects[newest.data_key]
    sim.objects[later.manifest_key] = sim.objects[newest.manifest_key]

    sim.objects[newest.data_key] = ("rotten", sim.now)
    sim.promises.at_expiry(older)

    sim.objects[newest.bad_key] = ("rotten", sim.now)
    with pytest.raises(Broken, match="the newest of its generation"):
        sim.promises.at_expiry(older)


# ---- a running etcd is left alone


def test_a_serving_member_is_stopped_quarantined_or_marked_unhealthy(begin: Begin) -> None:
    sim = whole(begin, 0)
    machine = one_of(sim)
    with pytest.raises(Broken, match="moves away what is not fenced"):
        sim.promises.may_be_set_aside(machine, "moves away")
    with pytest.raises(Broken, match="asks to be replaced, and its etcd runs"):
        sim.set_unhealthy(machine.id)
    sim.records.clear()
    with pytest.raises(Broken, match="stops an etcd of no generation"):
        sim.promises.at_stop(machine)


def test_a_serving_member_completes_its_hook(begin: Begin) -> None:
    """The bucket has all its writes, but it may accept more."""
    sim = backed_up(begin, 0)
    sim.raft.idle = True
    sim.run(600)
    with pytest.raises(Broken, match="completes its hook while it serves"):
        sim.promises.at_completing_termination(one_of(sim))


def test_an_etcd_trusts_no_authority(begin: Begin) -> None:
    sim = whole(begin, 0, certified=True)
    one_of(sim).trusts = frozenset()
    with pytest.raises(Broken, match=f"{one_of(sim).id} does not trust"):
        sim.run(10)


# ---- the hold, and where clients are sent


def test_a_member_is_removed_during_a_hold(begin: Begin) -> None:
    """The simulator considers the cluster held, but the bucket has no hold."""
    sim = whole(begin, 0)
    sim.held_since = sim.now
    sim.terminate(sim.live()[0])
    with pytest.raises(Broken, match="does RemoveMember while the cluster is held"):
        sim.run(60)


def test_clients_are_sent_to_no_voter(begin: Begin) -> None:
    sim = whole(begin, 0, target_groups=("clients",))
    with pytest.raises(Broken, match="is emptied"):
        sim.promises.at_publishing([RecordSet("etcd.internal.", RecordType.A, 30, frozenset())])
    with pytest.raises(Broken, match="deregisters, but stays a voter"):
        sim.promises.at_deregistering(one_of(sim), "clients")
    with pytest.raises(Broken, match="becomes a target, and is no voter"):
        sim.promises.at_registering(sim.machines[sim.launch()])
