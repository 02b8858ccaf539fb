"""The operators' commands, typed into the simulation."""

import re

import pytest

from agent.bucket.client import record_key
from tests.simulation.scenes.handovers import ready_for
from tests.simulation.simulator.kept import KeptSim
from tests.simulation.simulator.logs import acknowledged, holds
from tests.simulation.simulator.machines import Broken
from tests.simulation.simulator.operators.commands import Ended, run_command, type_command
from tests.simulation.simulator.operators.shell import CommandFaults, Shell
from tests.simulation.simulator.promises.command_promises import WILL_ARCHIVE, WILL_STOP
from tests.simulation.simulator.sim import Sim
from tests.simulation.simulator.unmanaged import MixedSim

ALIVE = "--replace-living-cluster"


def typed(sim: Sim, line: str, on: str | None = None, **faults) -> Ended:
    return run_command(sim, ("etcd-asg-agent", *line.split()), on, CommandFaults(**faults))


def serving(kind: type[Sim] = Sim, seed: int = 1, **choices) -> Sim:
    sim = kind(seed, has_status=True, **choices)
    sim.run_until(sim.whole, within=300)
    sim.run(20)
    return sim


def becomes(sim: Sim, generation: int) -> None:
    sim.run_until(lambda: max(sim.records) == generation and sim.whole(), within=300)


def test_what_cannot_be_typed_is_a_fault_of_the_advice() -> None:
    sim = Sim(1)
    for words in ("etcd-asg-agent recover --exclude", "etcd-asg-agent lab demo", "reboot"):
        with pytest.raises(Broken):
            type_command(sim, words.split())


def test_hold_needs_a_reason_and_ends_with_off() -> None:
    sim = serving()
    assert (typed(sim, "hold on").code, sim.held_since) == (2, None)
    assert (typed(sim, "hold on --why test").code, sim.held_since) == (0, sim.now)
    assert (typed(sim, "hold off").code, sim.held_since) == (0, None)


def test_systemctl_starts_a_stopped_agent_and_leaves_a_running_one() -> None:
    sim = serving()
    stopped, running, _ = sim.live()
    sim.stop_agent(stopped)
    before = sim.agents[running]
    for each in (stopped, running):
        assert type_command(sim, ("systemctl", "start", "etcd-asg-agent"), each) == 0
    assert stopped in sim.agents
    assert sim.agents[running] is before


@pytest.mark.parametrize("kind", [Sim, KeptSim])
def test_exclusions_are_refused_while_the_cluster_serves_and_end_the_wait_for_stopped_voters(kind: type[Sim]) -> None:
    sim = serving(kind)
    one, two, _ = sim.live()
    names = [one, two, *(sim.machines[each].volume for each in (one, two) if kind is KeptSim)]
    line = "recover" + "".join(f" --exclude {each}" for each in names)
    assert typed(sim, line).code == 1
    for each in (one, two):
        sim.stop(each)
        sim.launch()
    sim.run(60)
    assert typed(sim, line).code == 0
    becomes(sim, 2)


@pytest.mark.parametrize("source", ["latest", "empty"])
def test_a_living_cluster_is_replaced_only_with_the_flag(source: str) -> None:
    sim = serving()
    saved = sim.contents[sim.newest_manifest().sha256]
    assert ALIVE in typed(sim, f"recover --from {source}").text
    assert max(sim.records) == 1
    assert typed(sim, f"recover --from {source} {ALIVE}").code == 0
    becomes(sim, 2)
    assert holds(sim.current().committed, saved) == (source == "latest")
    assert sim.kept() == sim.acknowledged()


def test_at_goes_to_the_point_and_the_printed_command_returns() -> None:
    sim = serving(archive_interval=1.0)
    old, point = sim.current(), sim.current().last_acknowledged
    sim.run(10)
    ended = typed(sim, f"recover --at {point.revision} {ALIVE}", sim.live()[0])
    assert ended.code == 0
    becomes(sim, 2)
    assert acknowledged(sim.current().first) == acknowledged(point) < acknowledged(old.committed)

    sim.run(20)
    assert typed(sim, f"{re.search('(recover --at [^`]+)` once', ended.text)[1]} {ALIVE}").code == 0
    becomes(sim, 3)
    assert acknowledged(sim.current().first) == acknowledged(old.committed)


def write_at_once(sim: Sim) -> None:
    """Let a client write, and no time pass."""
    before = sim.writes()
    while sim.writes() == before:
        sim.raft.pass_time()


def test_the_undo_on_a_single_voter_has_a_write_that_is_archived_at_the_instant_of_the_record() -> None:
    sim = serving(instances=1, archive_interval=1.0)
    old, point = sim.current(), sim.current().last_acknowledged
    sim.run(5)

    def write_and_ship_before_the_alarm(shell: Shell) -> None:
        if sim.held_since is not None and not old.alarms:
            write_at_once(sim)
            sim.leader_agent().ship()

    ended = typed(sim, f"recover --at {point.revision} {ALIVE}", before_call=write_and_ship_before_the_alarm)
    assert ended.code == 0
    assert old.last_acknowledged.acknowledged_at == sim.objects[record_key(2)][1]

    becomes(sim, 2)
    sim.run(20)
    assert typed(sim, f"{re.search('(recover --at [^`]+)` once', ended.text)[1]} {ALIVE}").code == 0
    becomes(sim, 3)
    assert acknowledged(sim.current().first) == acknowledged(old.committed)


def test_the_check_of_the_undo_notices_a_write_that_no_chunk_has_at_the_instant_of_the_record() -> None:
    sim = serving(instances=1, archive_interval=1.0)
    old, point = sim.current(), sim.current().last_acknowledged
    sim.run(5)

    def write_after_the_decision(shell: Shell) -> None:
        if sim.command_promises.orders:
            old.alarms.clear()
            write_at_once(sim)

    with pytest.raises(Broken, match="beyond return"):
        typed(sim, f"recover --at {point.revision} {ALIVE}", before_call=write_after_the_decision)


@pytest.mark.parametrize(("kind", "source"), [(Sim, "empty"), (KeptSim, "latest")])
def test_the_printed_undo_of_from_brings_back_every_acknowledged_write(kind: type[Sim], source: str) -> None:
    sim = serving(kind, archive_interval=1.0)
    old = sim.current()
    ended = typed(sim, f"recover --from {source} {ALIVE}")
    assert WILL_STOP in ended.text, "the promises know a stop by these words"
    assert WILL_ARCHIVE in ended.text
    becomes(sim, 2)
    sim.run(20)
    assert typed(sim, f"{re.search('(recover --at [^`]+)` once', ended.text)[1]} {ALIVE}").code == 0
    becomes(sim, 3)
    assert acknowledged(sim.current().first) == acknowledged(old.committed)


@pytest.mark.parametrize("is_killed", [False, True])
@pytest.mark.parametrize("write", range(6))
def test_an_at_that_is_cut_short_after_any_write_loses_nothing_beyond_return(write: int, is_killed: bool) -> None:
    """Its writes are the hold, the alarm, the stop of the followers, the decision, the record, and the release."""
    sim = serving(archive_interval=1.0)
    old, point = sim.current(), sim.current().last_acknowledged
    sim.run(5)
    ended = typed(sim, f"recover --at {point.revision} {ALIVE}", changes_left=write, is_killed=is_killed)
    assert ended.code == 130
    sim.run(10)
    if is_killed or "hold off` starts" in ended.text:
        typed(sim, "hold off")
    becomes(sim, 1 if write < (3 if is_killed else 4) else 2)
    writes = sim.writes()
    sim.run_until(lambda: sim.writes() > writes, within=60)
    assert acknowledged(old.committed) <= sim.kept() | sim.archive_promises.restorable(1)


def test_a_record_that_fences_a_member_lets_it_finish_the_copy_of_its_last_writes() -> None:
    sim = serving(instances=1, on_root=True)
    old, (only,) = sim.current(), sim.live()
    sim.longest_step = 20
    sim.replace_root(only)
    sim.run_until(lambda: sim.agents[only].rule == "await-copy", within=300)
    assert typed(sim, f"recover --from latest {ALIVE}").code == 0
    sim.run_until(lambda: sim.machines[only].quarantine, within=300)
    assert any(acknowledged(old.committed) <= acknowledged(each) for _, each in sim.sound_snapshots())


def test_in_a_handover_a_members_url_saves_its_writes_and_the_printed_command_restores_them() -> None:
    sim = MixedSim(1, old=3, has_status=True)
    ready_for(sim, "adopt").finishes("adopt")
    sim.run(20)
    sim.raft.idle = True  # a follower's snapshot has only what it has applied
    sim.run(5)
    written = sim.kept()
    saved = typed(sim, f"recover --from {sim.unmanaged[0].client_urls[0]} {ALIVE}")
    rest = f"{re.search('run `etcd-asg-agent (recover [^`]+)`', saved.text)[1]} {ALIVE}"
    assert (saved.code, typed(sim, rest).code) == (1, 1)
    for each in sim.unmanaged:
        sim.terminate(each.id)
    assert typed(sim, rest).code == 0
    sim.raft.idle = False
    becomes(sim, 2)
    assert written <= sim.kept()


def test_a_stopped_members_directory_keeps_what_no_snapshot_has() -> None:
    sim = serving()
    written, leader = sim.kept(), sim.leader_agent().name
    for each in sim.live():
        sim.stop(each)
    for _ in range(3):
        sim.launch()
    sim.run(30)
    assert typed(sim, f"recover --from /mnt/{leader} {ALIVE}").code == 0
    becomes(sim, 2)
    assert written <= sim.kept()


def test_switchover_moves_the_leadership() -> None:
    sim = serving()
    other = next(each for each in sim.live() if each != sim.leader_agent().name)
    assert typed(sim, f"switchover --to {other}").code == 0
    assert sim.leader_agent().name == other


def test_snapshot_take_stores_the_present_or_a_point() -> None:
    sim = serving(archive_interval=1.0)
    point = sim.current().last_acknowledged
    assert typed(sim, "snapshot take", sim.leader_agent().name).code == 0
    assert holds(sim.contents[sim.newest_manifest().sha256], point)
    assert typed(sim, f"snapshot take --at {point.revision}").code == 0
    assert [each.revision for name, each in sim.sound_snapshots() if not name.generation] == [point.revision]


def test_upgrade_back_ends_once_the_older_etcd_is_rolled_out_and_has_a_snapshot() -> None:
    sim = serving(image="3.6.18")
    assert typed(sim, "upgrade back --to 3.5 --no-wait").code == 0
    for each in sim.live():
        sim.machines[each].etcd = "3.5.30"
        sim.reboot(each)
        sim.run(30)
    assert "Done: every member runs etcd 3.5" in typed(sim, "upgrade back --to 3.5").text
    assert sim.kept() == sim.acknowledged()


def test_a_drill_tests_the_newest_snapshot() -> None:
    sim = serving()
    assert typed(sim, "snapshot drill", on=next(iter(sim.agents))).code == 0


def test_status_names_the_failed_snapshot_after_a_newer_one_and_its_advice_marks_it() -> None:
    sim = serving()
    on = next(iter(sim.agents))
    assert typed(sim, "snapshot take", on=on).code == 0
    damaged = max(sim.snapshot_names())
    sim.objects[damaged.data_key] = ("rotten", sim.objects[damaged.data_key][1])
    assert typed(sim, "snapshot drill", on=on).code == 1
    sim.run(60)
    assert typed(sim, "snapshot take", on=on).code == 0
    assert max(sim.snapshot_names()) > damaged

    summary = sim.agents[on].summary()
    assert summary.verdict == f"Degraded: {damaged} failed its restore test."
    assert [type_command(sim, step.command, *step.instances) for step in summary.advice] == [1, 0, 0]
    assert damaged.bad_key in sim.objects
    sim.run(60)
    assert "EtcdDrillFailed" not in [each.entry for each in sim.agents[on].summary().problems]
