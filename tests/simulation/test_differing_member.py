"""A bug of etcd leaves one member with other data than the majority. No simulation may call a sound one different."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.decide.upkeep.backup_turns import backup_turn
from agent.model.decision.actions import Wait
from agent.model.decision.reasons import Blocker
from agent.model.ids import InstanceId
from agent.model.memory.differences import Agreement
from agent.summary.values import Health
from tests.kit.examples.memories import memory_with
from tests.simulation.scenes.archive_scenarios import all_are_lost, archived, the_shipper
from tests.simulation.scenes.fixtures import Kept
from tests.simulation.scenes.scenarios import (
    Begin,
    backed_up,
    decision_of,
    is_gone,
    members,
    recovers,
    snapshots,
    the_leader,
)
from tests.simulation.simulator.logs import acknowledged
from tests.simulation.simulator.sim import Sim
from tests.simulation.simulator.walks.features import Feature
from tests.simulation.simulator.walks.seeds import Trial, play


def first_in_turn(sim: Sim) -> InstanceId:
    return next(name for name, each in sim.agents.items() if backup_turn(each.last.observation, each.memory) == 0)


def wrong_snapshots(sim: Sim) -> list[object]:
    return [name for name, content in sim.sound_snapshots() if name.revision != content.revision]


def crashes_into_a_difference(sim: Sim, name: InstanceId, offset: int) -> None:
    sim.kill_etcd(name)
    sim.machines[name].data.revision_offset = offset


def differs_and_stays(sim: Sim, name: InstanceId, offset: int) -> None:
    """Its agent restarts, and so has never seen it agree with the others."""
    sim.machines[name].data.revision_offset = offset
    sim.kill_agent(name, after=0)


def test_an_idle_followers_word_undoes_no_snapshot(begin: Begin) -> None:
    sim = backed_up(begin, 0, has_status=True)
    sim.raft.idle = True
    sim.run_until(lambda: snapshots(sim)[-1].revision == sim.current().committed.revision, within=600)
    odd = first_in_turn(sim)
    crashes_into_a_difference(sim, odd, -3)
    sim.kill_agent(odd)  # or it would leave
    sim.run(90)
    assert snapshots(sim) == sim.snapshot_names()
    assert not wrong_snapshots(sim)
    for agent in sim.agents.values():
        assert agent.summary().verdict.startswith(f"Degraded: {odd} has other data than the majority")


@pytest.mark.parametrize("offset", [-3, 3])
@pytest.mark.parametrize("chosen", [first_in_turn, the_leader, the_shipper])
def test_the_others_make_the_backups_until_it_has_joined_again(begin: Begin, chosen, offset: int) -> None:
    sim = archived(begin, 0, has_status=True)
    odd = chosen(sim)
    crashes_into_a_difference(sim, odd, offset)
    agent = sim.agents[odd]
    agent.memory = memory_with(agent.memory, agreement=Agreement())  # so it stays, although its agent runs on
    sim.run(60)
    taken, shipped = snapshots(sim), len(sim.archive.of(1))
    sim.run_until(lambda: snapshots(sim)[-1] > taken[-1], within=330)
    assert not wrong_snapshots(sim)
    chunks = [each.chunk.header for number, each in sim.archive.of(1).items() if number > shipped]
    assert chunks
    assert odd not in {each.instance for each in chunks}

    sim.raft.remove_by_hand(sim.current(), members(sim)[odd])
    sim.run_until(lambda: bool(sim.machines[odd].quarantine) and sim.whole(), within=240)
    sim.run(10)
    assert sim.agents[odd].summary().health is Health.HEALTHY
    wanted = acknowledged(sim.current().committed)
    sim.run(30)
    all_are_lost(sim)
    recovers(sim)
    assert wanted <= sim.kept()


def test_a_restarted_member_is_compared_in_the_first_round_in_which_it_serves(begin: Begin) -> None:
    """Its agent is new too, and has seen no silent member that would make it look at the others."""
    sim = backed_up(begin, 0)
    sim.raft.idle = True
    sim.run(20)
    odd = min(set(sim.live()) - {the_leader(sim)})
    findings = []

    def note_them(_rule: str) -> None:
        if (agent := sim.agents.get(odd)) is not None and agent is not old and agent.memory.etcd.serving_since:
            findings.append(agent.memory.cluster.differing)

    old, sim.after_round = sim.agents[odd], note_them
    differs_and_stays(sim, odd, 3)
    sim.run_until(lambda: bool(findings), within=30)
    assert findings[0].keys() == {members(sim)[odd]}


@pytest.mark.parametrize("offset", [-1, 1])
def test_a_member_that_catches_up_after_a_crash_is_compared_before_it_ships(begin: Begin, offset: int) -> None:
    """Its first answer to Status is from before the writes that it missed, and so fits any small difference."""
    sim = archived(begin, 0)
    odd = min(set(sim.live()) - {the_leader(sim)})
    agent = sim.agents[odd]
    crashes_into_a_difference(sim, odd, offset)
    sim.run_until(lambda: agent.memory.etcd.serving_since is None, within=10)
    findings = []

    def note_them(_rule: str) -> None:
        if agent.memory.etcd.serving_since:
            findings.append(agent.memory.cluster.differing)

    member, sim.after_round = members(sim)[odd], note_them
    sim.run_until(lambda: bool(findings), within=30)
    assert findings[0].keys() == {member}


def test_a_restarted_member_ships_nothing_until_its_own_read_has_let_it_be_compared(begin: Begin) -> None:
    """Its agent gets the member list through another member meanwhile, and counts it as serving."""
    sim = archived(begin, 0)
    odd = min(set(sim.live()) - {the_leader(sim)})
    agent, machine, leader = sim.agents[odd], sim.machines[odd], members(sim)[the_leader(sim)]
    crashes_into_a_difference(sim, odd, 1)
    sim.run_until(lambda: agent.memory.etcd.serving_since is None, within=10)
    assignments = []

    def fail_its_reads_until_it_serves(_rule: str) -> None:
        machine.stuck = machine.running and agent.memory.etcd.serving_since is None
        machine.answers, machine.followed = machine.running, leader
        assignments.append(agent.shipper.assignment)

    sim.after_round = fail_its_reads_until_it_serves
    sim.run_until(lambda: agent.memory.etcd.serving_since is not None, within=30)
    assert machine.ip not in agent.last.observation.membership.via
    sim.run_until(lambda: machine.ip in agent.last.observation.membership.via, within=30)
    assert agent.memory.cluster.differing.keys() == {members(sim)[odd]}
    assert not any(assignments)


@pytest.mark.parametrize("offset", [-3, 30])
def test_a_snapshot_that_it_took_unnoticed_is_replaced(begin: Begin, offset: int) -> None:
    sim = backed_up(begin, 0)
    odd = first_in_turn(sim)
    others = [each for each in sim.live() if each not in (odd, the_leader(sim))]
    sim.stop(*others)
    sim.machines[odd].data.revision_offset = offset
    sim.run_until(lambda: bool(wrong_snapshots(sim)), within=600)
    sim.raft.idle = True
    sim.reboot(*others)
    sim.run_until(lambda: snapshots(sim)[-1] not in wrong_snapshots(sim), within=90)
    sim.run(120)
    replacing = [each for each in snapshots(sim) if each.revision == sim.current().committed.revision]
    assert len(replacing) <= len(sim.live()) - 1, "no sound voter takes a second one"


def test_of_two_voters_neither_differs_and_neither_proves_a_rollback(begin: Begin) -> None:
    sim = backed_up(begin, 0, 2)
    sim.raft.idle = True
    sim.run_until(lambda: snapshots(sim)[-1].revision == sim.current().committed.revision, within=600)
    sound = snapshots(sim)
    sim.machines[first_in_turn(sim)].data.revision_offset = -3
    sim.run(600)
    assert snapshots(sim)[-1] == sound[-1]
    assert 0 < len(wrong_snapshots(sim)) <= 2, "they go on, but only at their interval"


def one_differs(sim: Sim) -> tuple[InstanceId, InstanceId, InstanceId]:
    """Return the leader, a sound follower, and one that differs. That one has the lower ID, so it wins a tie."""
    sim.raft.idle = True
    leader = the_leader(sim)
    odd, sound = sorted(set(sim.live()) - {leader}, key=members(sim).get)
    differs_and_stays(sim, odd, -3)
    sim.run_until(lambda: all(each.memory.cluster.differing for each in sim.agents.values()), within=30)
    return leader, sound, odd


def with_wrong_data(sim: Sim) -> list[InstanceId]:
    return [each for each in sim.voters() if sim.machines[each].data.is_wrong]


def agents_ask_each_other(begin: Begin) -> Sim:
    return backed_up(begin, 0, has_status=True, tune=lambda policy: replace(policy, replace_unhealthy=True))


@pytest.mark.parametrize("end", ["terminate", "terminate_with_hook"])
@pytest.mark.parametrize("keeps_volumes", [False, True])
def test_it_stays_alone_while_both_sound_voters_are_replaced(kept: Kept, end: str, keeps_volumes: bool) -> None:
    sim = kept(0, keeps=keeps_volumes)
    leader, sound, odd = one_differs(sim)
    for name in (leader, sound):
        getattr(sim, end)(name)
        sim.launch()
        sim.run_until(lambda name=name: is_gone(sim, name) and sim.whole(), within=600)
        assert with_wrong_data(sim) == [odd]
        assert the_leader(sim) != odd
    assert snapshots(sim) == sim.snapshot_names()


def test_a_replacement_waits_for_another_leader(begin: Begin) -> None:
    sim = agents_ask_each_other(begin)
    leader, sound, odd = one_differs(sim)
    sim.terminate(leader)

    def raft_elects_it(_rule: str) -> None:
        if the_leader(sim) == sound:
            sim.raft.move_leader(sim.machines[sound], members(sim)[odd])

    sim.after_round = raft_elects_it
    new = sim.launch()
    sim.run(120)
    assert decision_of(sim.agents[new]).action == Wait(Blocker.DIFFERENCE)
    assert not sim.learners()
    sim.after_round = lambda _rule: None
    sim.run_until(sim.whole, within=120)
    assert with_wrong_data(sim) == [odd]


def test_a_learner_that_has_copied_it_gets_no_vote_and_the_advice_heals_both(begin: Begin) -> None:
    sim = agents_ask_each_other(begin)
    leader, sound, odd = one_differs(sim)
    sim.terminate(leader)
    new = sim.launch()
    sim.run_until(lambda: sim.machines[new].data is not None and sim.machines[new].data.appended, within=120)
    sim.machines[new].data.revision_offset = -3  # an election came between its start and its copy
    sim.run(120)
    assert sim.learners() == [new]
    summary = sim.agents[sound].summary()
    assert {each.instance for each in summary.members if each.differs_by} == {odd, new}
    advised = [step.command[-1] for problem in summary.problems for step in problem.advice if "remove" in step.command]
    assert advised == [str(members(sim)[name]) for name in (new, odd)], "the learner has the only slot"
    for name in (new, odd):
        sim.raft.remove_by_hand(sim.current(), members(sim)[name])
    sim.run_until(sim.whole, within=300)
    assert not with_wrong_data(sim)


@pytest.mark.parametrize("leads", [False, True])
def test_its_kept_volume_is_no_source_after_scaling_to_zero(kept: Kept, leads: bool) -> None:
    """The recovery would see three equal raft logs, and choose by the new instances' IDs."""
    sim = kept(0)
    leader, sound, odd = one_differs(sim)
    if leads:
        sim.raft.move_leader(sim.machines[leader], members(sim)[odd])
    old, sim.desired = sim.live(), 0
    for name in old:
        sim.terminate_with_hook(name)
    sim.run_until(lambda: not sim.live(), within=90)
    assert {name for name in old if sim.machines[name].data is not None} == {leader, sound}

    sim.desired, sim.raft.idle = 3, False
    for _ in old:
        sim.launch()
    recovers(sim)


def until_all_have_agreed(sim: Sim) -> None:
    """Pause the writes until each follower's agent has looked at the others."""
    sim.raft.idle = True
    sim.run(20)
    sim.raft.idle = False


@pytest.mark.parametrize("keeps_volumes", [False, True])
@pytest.mark.parametrize("leads", [False, True])
def test_it_leaves_and_rejoins_once_and_its_data_is_kept(kept: Kept, leads: bool, keeps_volumes: bool) -> None:
    sim = kept(0, keeps=keeps_volumes)
    until_all_have_agreed(sim)
    odd = next(each for each in sim.live() if (each == the_leader(sim)) == leads)
    machine, old = sim.machines[odd], sim.machines[odd].data
    old.revision_offset = 3
    sim.run_until(lambda: not machine.running, within=60)
    sim.kill_agent(odd)  # the mark on the disk is enough from here on
    sim.run_until(lambda: bool(machine.quarantine) and sim.whole(), within=120)
    assert not with_wrong_data(sim)
    assert machine.quarantine == [old]
    assert not machine.noted
    assert sim.acknowledged() <= sim.kept()

    until_all_have_agreed(sim)
    machine.data.revision_offset = 3
    sim.run(120)
    assert with_wrong_data(sim) == [odd]


def test_it_leaves_after_a_crash_but_only_once_the_hold_has_ended(begin: Begin) -> None:
    sim = backed_up(begin, 0)
    until_all_have_agreed(sim)
    odd = the_leader(sim)
    sim.hold()
    crashes_into_a_difference(sim, odd, 3)
    sim.run(120)
    assert with_wrong_data(sim) == [odd]
    sim.release()
    sim.run_until(lambda: not with_wrong_data(sim) and sim.whole(), within=180)


@pytest.mark.parametrize(
    ("unseen", "after", "absent"),
    [
        *(("never", after, 8) for after in range(0, 16, 2)),
        ("never", 0, 40),
        ("agents restart", 0, 40),
        ("its agent is frozen", 0, 40),
        ("the copy restarts", 10, 8),
    ],
)
def test_the_right_member_stays_although_a_voter_has_got_the_wrong_leaders_database(
    begin: Begin, unseen: str, after: int, absent: int
) -> None:
    sim = backed_up(begin, 0)
    until_all_have_agreed(sim)
    sim.run(after)
    leader = the_leader(sim)
    right, behind = sorted(set(sim.live()) - {leader})
    if unseen == "its agent is frozen":
        sim.agents[right].wakes_at = sim.now + timedelta(seconds=90)
    sim.isolate(behind)
    sim.run(absent)
    sim.machines[leader].data.revision_offset = 3
    sim.purge_log(leader)
    sim.heal(behind)
    # A look before the copy would still find a majority with the right data, and name the leader.
    sim.agents[right].wakes_at = max(sim.agents[right].wakes_at, sim.now + timedelta(seconds=2))
    sim.run_until(lambda: len(with_wrong_data(sim)) == 2, within=2)
    if unseen == "the copy restarts":
        sim.kill_etcd(behind)  # that resets its count of the databases that it has received
    for name in sim.live() if unseen == "agents restart" else ():
        sim.kill_agent(name)
    sim.run(240)
    assert sim.agents[right].memory.cluster.differing.keys() == {members(sim)[right]}
    assert not sim.machines[right].quarantine


def a_wrong_value_spreads(sim: Sim) -> tuple[InstanceId, int]:
    """Let all followers but one copy a wrong value of the leader. Return that follower, and the value's revision."""
    revision = sim.change_a_value(the_leader(sim))
    right, *others = sorted(set(sim.live()) - {the_leader(sim)}, reverse=True)
    for name in others:
        sim.terminate(name)
        sim.launch()
        sim.run_until(lambda name=name: is_gone(sim, name) and sim.whole(), within=600)
    until_all_have_agreed(sim)
    assert set(with_wrong_data(sim)) == set(sim.live()) - {right}
    return right, revision


@pytest.mark.parametrize("compacts", [False, True])
def test_the_right_member_stays_although_a_wrong_value_has_spread(begin: Begin, compacts: bool) -> None:
    sim = backed_up(begin, 0, has_status=True)
    right, revision = a_wrong_value_spreads(sim)
    sim.swap_the_value(revision)
    if compacts:
        sim.compacted(sim.current(), sim.current().committed.revision)
    sim.raft.idle = True
    sim.run(400)
    assert not sim.machines[right].quarantine
    assert len(sim.promises.hashed) == (0 if compacts else 2)
    for agent in sim.agents.values():
        assert agent.summary().verdict.startswith(f"Degraded: {right} has other data than the majority")
        assert all(step.only_if for step in agent.summary().advice if step.command), "no script removes it"


def test_a_recovery_does_not_rank_the_only_right_log_last(begin: Begin) -> None:
    sim = backed_up(begin, 0, 5)
    right, revision = a_wrong_value_spreads(sim)
    sim.hold()  # so that only the recovery can do harm
    sim.swap_the_value(revision)
    sim.raft.idle = True
    sim.run(60)
    for name in [each for each in sim.live() if each > right]:  # of equal logs, that of the highest ID is first
        sim.terminate(name)
        sim.launch()
    sim.release()
    sim.run_until(lambda: len(sim.records) == 2, within=300)
    assert sim.newest().seed.source == f"survivor {right}"


def test_it_stays_while_a_learner_that_differs_has_the_only_slot(begin: Begin) -> None:
    sim = backed_up(begin, 0, 4)
    until_all_have_agreed(sim)
    (standby,), odd = sim.learners(), min(set(sim.voters()) - {the_leader(sim)})
    for name in (standby, odd):
        sim.machines[name].data.revision_offset = 3
    sim.run(180)
    assert odd in sim.voters()
    sim.raft.remove_by_hand(sim.current(), members(sim)[standby])
    sim.run_until(lambda: not any(sim.machines[name].data.is_wrong for name in sim.voters()) and sim.whole(), 300)


def test_after_its_reboot_the_other_agents_prove_it_wrong_one_after_another(begin: Begin) -> None:
    sim = backed_up(begin, 0, has_status=True)
    until_all_have_agreed(sim)
    leader = the_leader(sim)
    odd, follower = sorted(set(sim.live()) - {leader})
    sim.machines[odd].data.revision_offset = 3
    sim.reboot(odd)
    sim.raft.idle = True
    sim.run(110)
    assert not sim.promises.hashed
    sim.run(300)
    assert [by for by, *_ in sim.promises.hashed] in ([leader] * 3 + [follower] * 3, [follower] * 3 + [leader] * 3)
    assert "proven to be the wrong one" in sim.agents[odd].summary().problems[0].detail
    assert sim.agents[follower].memory.cluster.differing[members(sim)[odd]].is_proven


def test_two_of_five_leave_although_they_differ_from_each_other(begin: Begin) -> None:
    sim = backed_up(begin, 0, 5)
    until_all_have_agreed(sim)
    sim.run(10)  # so that the writes which one of them skips are after the agreement
    above, below = sorted(set(sim.live()) - {the_leader(sim)})[:2]
    sim.machines[above].data.revision_offset = 3
    sim.machines[below].data.revision_offset = -3
    sim.run_until(lambda: not with_wrong_data(sim) and sim.whole(), within=300)


@pytest.mark.parametrize("odd_is_highest", [False, True])
def test_a_recovery_prefers_the_equal_log_of_another_member(begin: Begin, odd_is_highest: bool) -> None:
    sim = backed_up(begin, 0, 5)
    sim.run(20)
    sim.raft.idle = True
    odd, sound = sorted(set(sim.live()) - {the_leader(sim)}, reverse=odd_is_highest)[:2]
    sim.run(20)
    sim.machines[odd].data.revision_offset = 3
    sim.run_until(lambda: bool(sim.agents[odd].memory.cluster.differing), within=20)
    sim.run(20)  # it has not left yet
    for name in sorted(set(sim.live()) - {odd, sound}):
        sim.terminate(name)
    for _ in range(3):
        sim.launch()
    sim.run_until(lambda: len(sim.records) == 2, within=300)
    assert sim.newest().seed.source == f"survivor {sound}"


def test_no_walk_with_wrong_data_removes_another_member() -> None:
    features = frozenset({Feature.DIFFERS, Feature.HOOKS, Feature.ARCHIVE})
    met: set[str] = set()
    for seed in range(5):
        ended = play(Trial(seed, features, archive_interval=3))
        assert ended.broke is None, "\n".join((f"seed {seed}: {ended.broke}", *ended.story[-60:]))
        met |= ended.met

    assert "a member that differs leaves, with wrong clocks" in met
    assert "wrong data outvotes a right member" in met
    assert "a wrong value outvotes a right member that saw all agree" in met
    assert "wrong data outvotes a right member, after a restart of all agents" in met
