"""The membership of a formed cluster through reboots, address changes, losses and scaling."""

from collections.abc import Callable

import pytest

from agent.model.ids import InstanceId, MemberId, PeerUrl
from tests.kit.selection import crash_points, only
from tests.simulation.scenes.scenarios import Begin, alert_of, lose, members, seeds, settled
from tests.simulation.simulator.sim import Sim

SEEDS = seeds(2)


def member_of(sim: Sim, name: InstanceId) -> MemberId:
    (found,) = (each.id for each in sim.current().members.values() if each.name == name)
    return found


@pytest.mark.parametrize("seed", SEEDS)
def test_all_instances_rebooted_are_the_same_cluster_again(begin: Begin, seed: int) -> None:
    sim = settled(begin, seed)
    before, written = members(sim), sim.writes()
    for name in sim.live():
        sim.reboot(name, after=sim.random.uniform(0, 60))
    sim.run_until(sim.whole, within=90)
    assert members(sim) == before
    assert sim.writes() > written
    assert len(sim.lineages) == 1


@pytest.mark.parametrize("broken", ["s3", "ec2", "imds"])
@pytest.mark.parametrize("seed", SEEDS)
def test_all_rebooted_while_a_neighbour_is_down_start_in_place(begin: Begin, seed: int, broken: str) -> None:
    sim = settled(begin, seed)
    before = members(sim)
    for name in sim.live():
        sim.reboot(name)
        sim.agents[name].faults.down = {broken}
    sim.run(60)
    assert members(sim) == before
    assert set(sim.serving(sim.current())) == set(before.values())
    assert not any(map(alert_of, sim.agents.values())), "a bucket that cannot be read is not an empty one"


@pytest.mark.parametrize("seed", SEEDS)
def test_a_member_that_moved_keeps_its_id_and_is_told_of_before_it_starts(begin: Begin, seed: int) -> None:
    sim = settled(begin, seed)
    moved = sim.live()[seed % 3]
    before = members(sim)
    sim.reboot(moved, ip="10.0.7.7")
    sim.run_until(lambda: sim.machines[moved].running, within=30)
    entry = sim.current().members[before[moved]]
    assert entry.peer_urls == ("http://10.0.7.7:2380",), "the list is right before etcd starts"
    sim.run_until(sim.whole, within=30)
    assert members(sim) == before


@pytest.mark.parametrize("seed", SEEDS)
def test_when_all_but_one_moved_at_once_they_start_and_correct_the_list(begin: Begin, seed: int) -> None:
    """They find the member that stayed, which need not find them."""
    sim = settled(begin, seed)
    before = members(sim)
    stays, *moved = sim.random.sample(sim.live(), 3)
    for each, name in enumerate(moved):
        sim.reboot(name, ip=f"10.0.8.{each}")
    sim.run_until(sim.whole, within=60)
    assert members(sim) == before
    urls = {url for each in sim.current().members.values() for url in each.peer_urls}
    assert urls == {f"http://{each}:2380" for each in (sim.machines[stays].ip, "10.0.8.0", "10.0.8.1")}


@pytest.mark.parametrize("seed", SEEDS)
def test_a_new_port_is_told_of_when_etcd_restarts_and_not_when_its_agent_does(begin: Begin, seed: int) -> None:
    sim = settled(begin, seed)
    before = members(sim)
    for name in sim.live():
        sim.machines[name].peer_port = 12380
        sim.kill_agent(name)
    sim.run(30)
    assert sim.whole(), "each is listed where it listens"
    for name in sim.live():
        sim.kill_etcd(name)
        sim.run_until(sim.whole, within=60)
    assert members(sim) == before
    assert all(str(each.peer_urls).count(":12380") == 1 for each in sim.current().members.values())


@pytest.mark.parametrize("instances", [1, 2, 3])
@pytest.mark.parametrize("seed", SEEDS)
def test_all_rebooted_with_a_new_port_find_each_other_at_the_old_one(begin: Begin, seed: int, instances: int) -> None:
    sim = settled(begin, seed, instances)
    before = members(sim)
    for name in sim.live():
        sim.machines[name].peer_port = 12380
        sim.reboot(name)
    sim.run_until(sim.whole, within=90)
    assert members(sim) == before
    urls = {url for each in sim.current().members.values() for url in each.peer_urls}
    assert urls == {f"http://{each.ip}:12380" for each in sim.machines.values()}


@pytest.mark.parametrize("seed", SEEDS)
def test_after_all_addresses_change_an_operator_must_exclude_all_but_one(begin: Begin, seed: int) -> None:
    """Every address in every list is wrong, and no list can be corrected without a quorum."""
    sim = settled(begin, seed)
    written = sim.acknowledged()
    for each, name in enumerate(sim.live()):
        sim.reboot(name, ip=f"10.0.8.{each}")
    sim.run(300)
    assert sim.leader(sim.current()) is None
    assert len(sim.records) == 1
    *others, best = sorted(sim.live(), key=lambda name: sim.machines[name].data.position)  # type: ignore[union-attr]
    for name in others:
        sim.exclude(name)
    sim.run_until(lambda: sim.formed(2) and sim.whole(), within=300)
    assert written <= sim.kept(), f"{best} had all of it"


@pytest.mark.parametrize("seed", SEEDS)
def test_a_volume_that_moves_to_another_instance_serves_there(begin: Begin, seed: int) -> None:
    sim = settled(begin, seed)
    old, new = sim.live()[seed % 3], sim.launch(after=20)
    sim.move_volume(old, new)
    sim.run(3)
    sim.run_until(sim.whole, within=60)
    assert sim.voters() == sim.live()


@pytest.mark.parametrize("seed", SEEDS)
def test_a_terminated_member_is_removed_and_its_replacement_votes(begin: Begin, seed: int) -> None:
    sim = settled(begin, seed)
    dead = sim.live()[seed % 3]
    before = member_of(sim, dead)
    sim.terminate(dead)
    assert sim.run_until(lambda: before in sim.current().gone, within=10) < 10
    new = sim.launch()
    sim.run_until(sim.whole, within=60)
    assert new in sim.voters()


@pytest.mark.parametrize("seed", SEEDS)
def test_two_terminated_of_five_leave_one_at_a_time(begin: Begin, seed: int) -> None:
    sim = settled(begin, seed, 5)
    dead = sim.random.sample(sim.live(), 2)
    lose(sim, *dead)
    sim.run_until(lambda: len(sim.current().voters) == 3, within=15)
    sim.launch()
    sim.launch()
    sim.run_until(sim.whole, within=90)
    assert not set(dead) & set(sim.voters())


@pytest.mark.parametrize("seed", SEEDS)
def test_a_member_that_ec2_forgot_is_removed_if_it_was_known_for_an_hour(begin: Begin, seed: int) -> None:
    sim = settled(begin, seed)
    sim.skip(4000)
    dead = sim.live()[seed % 3]
    sim.terminate(dead)
    sim.forgotten.add(dead)
    sim.launch()
    sim.run_until(lambda: sim.whole() and dead not in sim.voters(), within=480)


@pytest.mark.parametrize("seed", SEEDS)
def test_an_instance_that_ec2_forgot_too_soon_is_not_proven_gone(begin: Begin, seed: int) -> None:
    """InvalidInstanceID.NotFound alone means nothing: EC2 may not know it yet."""
    sim = settled(begin, seed)
    before = members(sim)
    dead = sim.live()[seed % 3]
    sim.stop(dead)
    sim.forgotten.add(dead)
    sim.run(600)
    assert not any(map(alert_of, sim.agents.values()))
    assert members(sim) == before


@pytest.mark.parametrize("seed", SEEDS)
def test_the_groups_activities_prove_a_termination(begin: Begin, seed: int) -> None:
    sim = settled(begin, seed)
    dead = sim.live()[seed % 3]
    sim.terminate(dead)
    sim.forgotten.add(dead)
    sim.ended_by_group.add(dead)
    sim.run_until(lambda: dead not in sim.voters(), within=30)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("count", only([1, 2], 2))
def test_the_stopped_the_unreachable_and_the_unlisted_stay_members(begin: Begin, seed: int, count: int) -> None:
    sim = settled(begin, seed, 5)
    before = members(sim)
    sim.skip(4000)
    away = sim.random.sample(sim.live(), count)
    harms: tuple[Callable[[InstanceId], None], ...] = (sim.stop, sim.isolate, sim.hide)
    for name, harm in zip(away, sim.random.sample(harms, count), strict=True):
        harm(name)
    sim.run(900)
    assert members(sim) == before


@pytest.mark.parametrize("seed", SEEDS)
def test_a_member_that_answers_is_not_gone_whatever_ec2_says(begin: Begin, seed: int) -> None:
    """With a wrong region, account or credentials, EC2 answers but denies some or all of the instances."""
    sim = settled(begin, seed)
    sim.skip(4000)
    before = members(sim)
    denied = sim.random.sample(sim.live(), sim.random.choice((1, 3)))
    for agent in sim.agents.values():
        agent.cloud.denied = set(denied)
    sim.run(600)
    assert members(sim) == before


@pytest.mark.parametrize("seed", SEEDS)
def test_an_ec2_that_does_not_know_ourselves_proves_nothing_of_others(begin: Begin, seed: int) -> None:
    """A stopped member must not be taken for one that EC2 has forgotten."""
    sim = settled(begin, seed)
    sim.skip(4000)
    before = members(sim)
    for agent in sim.agents.values():
        agent.cloud.denied = set(sim.live())
    sim.stop(sim.live()[seed % 3])
    sim.run(600)
    assert members(sim) == before


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(("effect", "moment"), crash_points(range(9)))
def test_fencing_survives_the_death_of_the_agent_at_any_step(begin: Begin, seed: int, effect: int, moment: str) -> None:
    """Its etcd is still running when the newer generation's record is written."""
    sim = settled(begin, seed)
    old, *lost = sim.live()
    lose(sim, *lost)
    new = [sim.launch(), sim.launch()]
    sim.proclaim({name: PeerUrl(f"http://{sim.machines[name].ip}:2380") for name in new})
    setattr(sim.agents[old].faults, f"crash_{moment}", effect)
    if seed % 2:
        sim.agents[old].at_crash = lambda: sim.reboot(old)
    sim.run_until(lambda: sim.formed(2), within=60)
    sim.run_until(lambda: bool(sim.machines[old].quarantine), within=400)
    sim.run_until(sim.whole, within=120)
    assert len(sim.machines[old].quarantine) == 1
    assert sim.voters() == sorted([old, *new])


@pytest.mark.parametrize("seed", SEEDS)
def test_a_waiting_agent_checks_for_a_new_generation_in_every_round(begin: Begin, seed: int) -> None:
    sim = settled(begin, seed)
    for name in sim.live()[:2]:
        sim.stop(name)
    sim.terminate(sim.live()[0])
    waiting = sim.agents[sim.launch()]
    sim.run(600)
    assert sim.live() == [waiting.name]
    assert not any("look-first" in line for line in sim.story)


@pytest.mark.parametrize("seed", SEEDS)
def test_the_dead_are_removed_while_a_clock_is_set_back_an_hour(begin: Begin, seed: int) -> None:
    sim = settled(begin, seed)
    leader = sim.leader_agent().name
    for name in sim.live():
        sim.set_clock(name, -3600)
    dead = next(name for name in sim.live() if name != leader)
    sim.terminate(dead)
    sim.run_until(lambda: dead not in sim.voters(), within=15)


@pytest.mark.parametrize("seed", SEEDS)
def test_an_instance_at_a_terminated_members_address_joins(begin: Begin, seed: int) -> None:
    sim = settled(begin, seed)
    dead = sim.live()[seed % 3]
    ip = sim.machines[dead].ip
    sim.terminate(dead)
    new = sim.launch(ip=ip)
    sim.run_until(sim.whole, within=60)
    assert new in sim.voters()


@pytest.mark.parametrize("seed", SEEDS)
def test_scaling_up_and_down_ends_with_the_target_of_voters(begin: Begin, seed: int) -> None:
    sim = settled(begin, seed)
    for desired in (5, 4, 7, 5, 3):
        sim.desired = desired
        while len(sim.live()) < desired:
            sim.launch()
        while len(sim.live()) > desired:
            sim.terminate(sim.random.choice(sim.live()))
            sim.run_until(lambda: set(sim.voters()) <= set(sim.live()), within=60)
        sim.run_until(sim.whole, within=120)
        assert len(sim.voters()) <= desired


@pytest.mark.parametrize("seed", SEEDS)
def test_one_instance_grows_to_five_and_shrinks_to_two(begin: Begin, seed: int) -> None:
    sim = settled(begin, seed, 1)
    for desired in (2, 3, 5):
        sim.desired = desired
        while len(sim.live()) < desired:
            sim.launch()
        sim.run_until(sim.whole, within=120)
        assert len(sim.voters()) == desired
    for desired in (4, 3, 2):
        sim.desired = desired
        sim.terminate(sim.live()[seed % len(sim.live())])
        sim.run_until(sim.whole, within=60)
        assert len(sim.voters()) == desired


@pytest.mark.parametrize("seed", SEEDS)
def test_a_killed_etcd_is_started_in_place(begin: Begin, seed: int) -> None:
    sim = settled(begin, seed)
    before = members(sim)
    killed = sim.live()[seed % 3]
    sim.kill_etcd(killed)
    sim.run_until(lambda: sim.machines[killed].running, within=10)
    sim.run_until(sim.whole, within=30)
    assert members(sim) == before
