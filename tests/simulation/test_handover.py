"""`adopt` and `release` with the real steps and the real agents. `unmanaged` lists the guarantees that are checked."""

import random
from collections.abc import Callable, Iterator
from dataclasses import replace
from itertools import count
from typing import Any

import pytest

from agent.cli.adopt.plan.values import Await, Refusal
from agent.cli.recover.reading import read_recovery_report
from agent.model.bucket.handover import Phase
from agent.model.etcd.members import UnmanagedMember
from agent.model.ids import InstanceId
from tests.kit.selection import only
from tests.simulation.scenes import scenarios
from tests.simulation.scenes.fixtures import LAST_LINES
from tests.simulation.scenes.handovers import (
    BACK,
    ENDS,
    FAULTS,
    FINISH,
    PROOF,
    WITHIN,
    Fault,
    check_outcome,
    direction_of,
    excludes_all_but_the_longest_log,
    ready_for,
    with_a_fault,
)
from tests.simulation.simulator.fakes.fake_services import LATEST
from tests.simulation.simulator.machines import Machine
from tests.simulation.simulator.operators.commands import PROGRAM, run_command, type_command
from tests.simulation.simulator.operators.operators import GOALS, Operator
from tests.simulation.simulator.operators.shell import Shell
from tests.simulation.simulator.unmanaged import MixedSim, Naming
from tests.simulation.simulator.walks.features import Feature
from tests.simulation.simulator.walks.final_state import follows_status
from tests.simulation.simulator.walks.seeds import play, trial_of

Mixed = Callable[..., MixedSim]


@pytest.fixture
def mixed() -> Iterator[Mixed]:
    """Create simulators, with three old members unless the command is `release`. Print the last one's timeline."""
    last: list[MixedSim] = []

    def new(command: str, instances: int = 3, seed: int = 0, **choices: Any) -> MixedSim:
        last[:] = [MixedSim(seed, instances, **{"old": 3 * (direction_of(command) == "adopt"), **choices})]
        return last[0]

    yield new
    print("\n".join(("the end of the timeline:", *last[0].story[-LAST_LINES:])))  # noqa: T201 - shown where a test fails


def before(mixed: Mixed, command: str, instances: int = 3, **choices: Any) -> tuple[MixedSim, Operator]:
    sim = mixed(command, instances, **choices)
    return sim, ready_for(sim, command)


def refusal(operator: Operator, command: str) -> str:
    operator.begin(command)
    operator.sim.run_until(lambda: isinstance(operator.said, Refusal), within=30)
    assert operator.said is not None
    text = operator.said.text
    operator.begin()
    return text


def lead_from(sim: MixedSim, machine: Machine) -> None:
    leader = sim.raft.leader(sim.current())
    assert leader is not None
    assert machine.data is not None
    sim.raft.move_leader(leader, machine.data.member)


def an_instance(sim: MixedSim) -> Machine:
    return sim.machines[sim.live()[0]]


# ---- without faults


@pytest.mark.parametrize(
    ("old", "instances"), [(1, 3), (3, 5), (5, 3), pytest.param(7, 3, marks=pytest.mark.tier("night"))]
)
def test_an_adoption_ends_with_the_fleets_voters_and_no_old_process(mixed: Mixed, old: int, instances: int) -> None:
    sim, operator = before(mixed, "adopt --finish", instances, old=old)
    assert len(sim.voters()) == min(7, old + instances)
    operator.finishes("adopt --finish")
    check_outcome(sim)
    assert sim.voters() == sim.live()
    assert [each.exit_code for each in sim.unmanaged] == [0] * old


@pytest.mark.parametrize(
    "instances",
    [4, 5, pytest.param(1, marks=pytest.mark.tier("night")), pytest.param(7, marks=pytest.mark.tier("night"))],
)
@pytest.mark.parametrize("command", ["release --finish", "release --back"])
def test_a_release_finds_room_for_its_members(mixed: Mixed, command: str, instances: int) -> None:
    """Four instances have a standby learner in etcd's only slot. Five and the newcomers would be eight voters."""
    sim, operator = before(mixed, command, instances)
    assert {each.id for each in sim.unmanaged} < {*sim.voters()}
    operator.one_zone = instances == 1
    operator.finishes(command)
    check_outcome(sim)
    assert sim.phase is ENDS[command]


def test_a_release_ends_although_a_learner_lost_its_publication_in_an_idle_cluster(mixed: Mixed) -> None:
    sim, operator = before(mixed, "release")
    sim.raft.idle = True
    operator.begin("release")
    sim.run_until(lambda: bool(sim.learners()), within=60)
    for each in sim.unmanaged:
        each.publishes_after = sim.current().committed.index
    sim.run_until(lambda: not operator.plan, within=120)


def test_the_leader_is_removed_last_and_not_as_the_leader(mixed: Mixed) -> None:
    sim, operator = before(mixed, "adopt --finish")
    leader = sim.machines[InstanceId(min(sim.listed(unmanaged=True), key=lambda each: each.id).name)]
    lead_from(sim, leader)  # by its ID it would go first
    operator.begin("adopt --finish")
    sim.run_until(lambda: leader.data is not None and not leader.data.leads, within=60)
    assert [each.name for each in sim.listed(unmanaged=True)] == [leader.id]
    assert not any(f"remove {leader.id}" in line for line in sim.story)


def test_no_agent_forms_or_joins_a_cluster_before_the_snapshot_is_stored(mixed: Mixed) -> None:
    sim, operator = before(mixed, "adopt")
    sim.run(60)
    assert not sim.records
    operator.begin("adopt")
    sim.run_until(sim.formed, within=10)
    operator.begin()
    sim.run(60)
    assert not sim.listed(unmanaged=False)
    operator.begin("adopt")
    sim.run_until(lambda: sim.phase is not None, within=10)
    assert scenarios.snapshots(sim)


def test_a_cluster_that_was_handed_back_takes_no_instance_until_it_is_adopted_again(mixed: Mixed) -> None:
    sim, operator = before(mixed, "adopt --back")
    operator.finishes("adopt --back")
    sim.terminate(sim.live()[0])
    sim.launch()
    sim.run(60, until=lambda: bool(sim.listed(unmanaged=False)))
    assert not sim.listed(unmanaged=False)
    operator.finishes("adopt", "adopt --finish")
    check_outcome(sim)


@pytest.mark.parametrize("command", ["adopt --finish", "release --back"])
def test_a_hung_disk_in_an_idle_cluster_is_found_before_the_point_of_no_return(mixed: Mixed, command: str) -> None:
    sim, operator = before(mixed, command)
    lead_from(sim, sim.unmanaged[0])
    sim.raft.idle = True
    sim.run(2)
    sim.hang_disk(an_instance(sim).id)
    assert "2 healthy voters of the 3" in refusal(operator, command)
    assert sim.phase is Phase.SHARED


def test_a_member_that_was_cut_off_during_a_whole_release_learns_of_its_removal(mixed: Mixed) -> None:
    sim, operator = before(mixed, "release", 5)
    away = scenarios.a_follower(sim)
    sim.isolate(away)
    operator.finishes("release", "release --finish")
    sim.heal(away)
    check_outcome(sim, within=400)


# ---- one fault at each step


def at_every_step(mixed: Mixed, command: str, instances: int, fault_at: Callable[[int], Fault], by: int = 1) -> None:
    for step in count(0, by):
        fault = fault_at(step)
        chance = random.Random(f"{command} {instances} {step} {fault.__name__}")
        naming, strict, in_flight = chance.choice(list(Naming)), chance.random() < 0.5, chance.random() < 0.5
        sim = mixed(command, instances, chance.getrandbits(32), naming=naming, strict=strict)
        if not with_a_fault(sim, command, step, fault, in_flight=in_flight):
            assert step >= 5
            return


@pytest.mark.parametrize("command", only(GOALS, "adopt --finish", "release --finish"))
def test_a_command_survives_another_fault_at_every_third_step(mixed: Mixed, command: str) -> None:
    first = 3 * list(GOALS).index(command)
    at_every_step(mixed, command, 3, lambda step: FAULTS[(first + step // 3) % len(FAULTS)], by=3)


@pytest.mark.tier("night")
@pytest.mark.timeout(600)
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("instances", [3, 5])
@pytest.mark.parametrize("command", GOALS)
def test_a_command_survives_this_fault_at_every_step(mixed: Mixed, command: str, instances: int, fault: Fault) -> None:
    at_every_step(mixed, command, instances, lambda step: fault)


@pytest.mark.parametrize("seed", scenarios.seeds(4))
def test_after_a_random_walk_the_handover_ends(seed: int) -> None:
    ended = play(trial_of(seed, 6, {Feature.RELEASE if seed // 2 % 2 else Feature.ADOPT}))
    assert ended.broke is None, "\n".join((ended.broke, "the end of the timeline:", *ended.story[-LAST_LINES:]))


# ---- races


@pytest.mark.parametrize("direction", ["adopt", "release"])
@pytest.mark.parametrize("slower", [FINISH, BACK], ids=["finish", "back"])
def test_of_two_operators_who_go_opposite_ways_one_wins(mixed: Mixed, direction: str, slower: dict[str, str]) -> None:
    """The second begins after the first has chosen its first step, and before that takes effect."""
    sim, first = before(mixed, slower[direction])
    second, faster = Operator(sim, "second"), (BACK if slower is FINISH else FINISH)[direction]

    def overtake(by: object, service: str) -> None:
        if by is first and not second.plan:
            second.begin(faster)
            sim.run_until(lambda: sim.phase is not Phase.SHARED, within=10)

    sim.before_effect = overtake
    first.begin(slower[direction])
    sim.run_until(lambda: isinstance(first.said, Refusal), within=30)
    assert "second has changed the handover" in str(first.said)
    sim.run_until(lambda: not second.plan, within=60)
    check_outcome(sim)
    assert sim.phase is ENDS[faster]


def test_a_learner_that_is_added_after_the_handover_is_removed_again(mixed: Mixed) -> None:
    sim, operator = before(mixed, "adopt", 1)

    def go_back(by: object, service: str) -> None:
        if service == "etcd":
            sim.before_effect = lambda by, service: None
            operator.finishes("adopt --back")

    sim.before_effect = go_back
    operator.begin("adopt")
    sim.run_until(lambda: bool(sim.listed(unmanaged=False)), within=60)
    assert sim.phase is Phase.HANDED_OVER
    sim.run(LATEST)
    assert not sim.listed(unmanaged=False)
    assert an_instance(sim).starts == 0


# ---- what the agents leave alone


@pytest.mark.parametrize(
    ("naming", "seconds"),
    [
        (Naming.INSTANCES, 300),
        *(pytest.param(each, 3 * scenarios.AN_HOUR, marks=pytest.mark.tier("night")) for each in Naming),
    ],
)
def test_a_dead_old_member_stays_until_the_adoption_is_finished(mixed: Mixed, naming: Naming, seconds: int) -> None:
    sim, operator = before(mixed, "adopt --finish", naming=naming)
    lead_from(sim, an_instance(sim))
    sim.terminate(sim.unmanaged[0].id)
    sim.run(seconds)
    assert len(sim.listed(unmanaged=True)) == 3
    operator.finishes("adopt --finish")
    check_outcome(sim)


def test_no_agent_removes_a_newcomer_that_is_started_late(mixed: Mixed) -> None:
    sim, operator = before(mixed, "release")
    sim.stop(sim.unmanaged[0].id)
    operator.begin("release")
    sim.run_until(lambda: bool(sim.listed(unmanaged=True)), within=30)
    operator.begin()
    sim.run(operator.policy.join_timeout.total_seconds() + 60)
    assert [each.started for each in sim.listed(unmanaged=True)] == [False]


def test_a_group_that_is_emptied_leaves_the_old_members_with_their_quorum(mixed: Mixed) -> None:
    sim, _ = before(mixed, "adopt --finish")
    sim.desired = 0
    for name in sim.live():
        sim.terminate_with_hook(name)
    sim.run_until(lambda: not sim.live(), within=WITHIN)
    assert sim.voters() == [each.id for each in sim.unmanaged]
    assert sim.leader(sim.current()) is not None


# ---- refusals and waits


def test_no_old_member_is_removed_for_a_fleet_in_one_zone(mixed: Mixed) -> None:
    sim, operator = before(mixed, "adopt --finish")
    for name in sim.live():
        sim.machines[name].zone = "z0"
    assert "--one-zone" in refusal(operator, "adopt --finish")
    operator.one_zone = True
    operator.finishes("adopt --finish")


@pytest.mark.parametrize("command", ["adopt --finish", "adopt --back"])
@pytest.mark.parametrize("has_begun", [False, True])
def test_no_member_leaves_while_the_side_that_stays_is_too_weak(mixed: Mixed, command: str, has_begun: bool) -> None:
    sim, operator = before(mixed, command, strict=False)
    if has_begun:
        operator.begin(command)
        sim.run_until(lambda: sim.phase is not Phase.SHARED, within=10)
    for machine in sim.unmanaged[:2] if command == "adopt --back" else [an_instance(sim)]:
        sim.stop(machine.id)
    operator.begin(command)
    sim.run(20)
    assert isinstance(operator.said, Await if has_begun else Refusal)
    assert len(sim.voters()) == 6


def test_a_release_makes_no_room_at_the_cost_of_the_quorum(mixed: Mixed) -> None:
    """Four of seven voters are healthy, and the three silent ones are not the fleet's."""
    sim = mixed("release", 3, strict=False)
    operator = ready_for(sim, "release", newcomers=4)
    operator.finishes("release")
    sim.add_unmanaged()
    operator.begin("release")
    sim.run_until(lambda: sim.unmanaged[-1].running, within=60)
    lead_from(sim, sim.unmanaged[3])
    for machine in sim.unmanaged[:3]:
        sim.stop(machine.id)
    sim.run(20)
    assert len(sim.voters()) == 7
    assert "too few other voters" in str(operator.said)


# ---- the loss of the quorum


@pytest.mark.parametrize("command", ["adopt --finish", pytest.param("release --back", marks=pytest.mark.tier("night"))])
@pytest.mark.parametrize("lost", only([2, 3], 2))
def test_a_cluster_that_was_taken_over_recovers_by_itself(mixed: Mixed, command: str, lost: int) -> None:
    """The newest snapshot still lists the unmanaged members."""
    sim, operator = before(mixed, command)
    operator.finishes(command)
    scenarios.lose(sim, *sim.live()[:lost])
    scenarios.replace_the_lost(sim)
    scenarios.recovers(sim)


@pytest.mark.tier("push")
@pytest.mark.parametrize("lost", [2, 3])
def test_the_instances_of_removed_members_need_no_agent(mixed: Mixed, lost: int) -> None:
    """They still run, EC2 knows them, and the newest snapshot lists their members."""
    sim, operator = before(mixed, "adopt --finish", naming=Naming.INSTANCES, has_status=True)
    operator.finishes("adopt --finish")
    scenarios.lose(sim, *sim.live()[:lost])
    scenarios.replace_the_lost(sim)

    follows_status(sim)

    assert max(sim.records) == 2
    assert not [line for line in sim.story if "status on" in line and Naming.INSTANCES in line]


def test_the_instances_of_excluded_members_need_not_be_terminated(mixed: Mixed) -> None:
    sim, _ = before(mixed, "adopt --finish", naming=Naming.INSTANCES)
    for each in sim.unmanaged:
        sim.kill_etcd(each.id)
    sim.run(PROOF)

    ended = run_command(sim, [PROGRAM, "recover", "--exclude", "unmanaged", "--replace-living-cluster"])

    assert ended.code == 0
    scenarios.recovers(sim)
    assert "still wait" not in ended.text


def test_a_member_that_was_taken_for_another_tools_does_not_block_the_exclusion(mixed: Mixed) -> None:
    sim, _ = before(mixed, "adopt --finish")
    clients = Shell(sim).tools
    entry, own = clients.bucket.handover(), read_recovery_report(clients).observed.membership.managed_voters[0]
    mistaken = UnmanagedMember(own.name, own.peer_urls, own.id, own.client_urls[0])
    clients.bucket.write_handover(replace(entry, number=entry.number + 1, members=(*entry.members, mistaken)))
    scenarios.lose(sim, *(each.id for each in sim.unmanaged))
    sim.run(PROOF)
    assert type_command(sim, ["etcd-asg-agent", "recover", "--exclude", "unmanaged", "--replace-living-cluster"]) == 0
    scenarios.recovers(sim)
    assert sim.acknowledged() <= sim.kept()


def test_without_the_old_members_only_an_exclusion_lets_the_fleet_recover(mixed: Mixed) -> None:
    sim, _ = before(mixed, "adopt --finish", naming=Naming.INSTANCES)
    scenarios.lose(sim, *(each.id for each in sim.unmanaged))
    sim.run(PROOF)
    assert [*sim.records] == [1]
    sim.exclude_unmanaged()
    scenarios.recovers(sim)
    assert sim.acknowledged() <= sim.kept()
    scenarios.lose(sim, *sim.live()[1:])
    scenarios.replace_the_lost(sim)
    scenarios.recovers(sim, 3)


def test_members_that_never_saw_their_removal_block_a_recovery_until_they_are_excluded(mixed: Mixed) -> None:
    sim, operator = before(mixed, "adopt --back", old=1)
    sim.run_until(lambda: bool(sim.sound_snapshots()), within=WITHIN)
    for name in sim.live():
        sim.stop_agent(name)
    sim.run(6)
    operator.finishes("adopt --back")
    sim.run(6)
    scenarios.lose(sim, *(each.id for each in sim.unmanaged))
    for name in sim.live():
        sim.kill_agent(name)
    sim.run(PROOF)
    sim.exclude_unmanaged()
    sim.run(PROOF)
    assert [*sim.records] == [1]
    excludes_all_but_the_longest_log(sim)
    scenarios.recovers(sim)


@pytest.mark.parametrize(
    "steps",
    [pytest.param(1, marks=pytest.mark.tier("night")), 2, pytest.param(None, marks=pytest.mark.tier("night"))],
    ids=["no snapshot", "no entry", "handed over"],
)
def test_agents_that_reach_no_member_begin_no_generation(mixed: Mixed, steps: int | None) -> None:
    sim, operator = before(mixed, "adopt", naming=Naming.FOREIGN)
    operator.begin("adopt", "adopt --back")
    sim.run_until(lambda: not operator.plan or sum("`: Step" in line for line in sim.story) == steps, within=120)
    operator.begin()
    sim.isolate(*(each.id for each in sim.unmanaged))
    sim.run(PROOF)
    assert [*sim.records] == [1]


def test_new_instances_begin_no_generation_beside_a_released_cluster(mixed: Mixed) -> None:
    """The newest snapshot lists only members of terminated instances, so only the entry tells of the others."""
    sim, operator = before(mixed, "release")
    scenarios.set_faults(sim, down={"s3"})
    operator.finishes("release", "release --finish")
    sim.isolate(*(each.id for each in sim.unmanaged))
    scenarios.lose(sim, *sim.live())
    scenarios.replace_the_lost(sim, within=1)
    sim.run(PROOF)
    assert [*sim.records] == [1]


def test_status_counts_released_members_that_no_snapshot_lists(mixed: Mixed) -> None:
    sim, _ = before(mixed, "release --finish", 1, has_status=True)
    sim.hang(sim.unmanaged[0].id)
    sim.reboot(an_instance(sim).id, wipe=True)
    sim.run(20)
    for _ in range(3):  # most rounds do not read the handover
        sim.run(5)
        voters = sim.agents[an_instance(sim).id].summary().voters
        assert (voters.answering, voters.present) == (2, 4)


def test_status_expects_no_agent_on_a_released_member_that_is_named_like_an_instance(mixed: Mixed) -> None:
    sim = mixed("release", naming=Naming.INSTANCES, has_status=True)
    operator = ready_for(sim, "release")
    sim.run(60)  # the agents now read the handover rarely
    operator.begin("release")
    sim.run_until(lambda: any(member.started for member in sim.listed(unmanaged=True)), within=30)
    sim.run(10)

    for agent in sim.agents.values():
        released = [row for row in agent.summary().members if row.instance.startswith(Naming.INSTANCES)]
        assert {row.unmanaged for row in released} == {True}
