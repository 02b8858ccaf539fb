"""Commands that stall or lose their credentials. `mishaps` lets the walks do the same at random."""

from collections.abc import Callable

import pytest

from agent.model.etcd.cluster import STOP_ALARM
from tests.simulation.scenes.scenarios import keep_little
from tests.simulation.simulator.operators.commands import PROGRAM, Ended, run_command
from tests.simulation.simulator.operators.shell import CommandFaults, Shell
from tests.simulation.simulator.sim import Sim
from tests.simulation.simulator.walks.features import Feature
from tests.simulation.simulator.walks.final_state import follows_status
from tests.simulation.simulator.walks.mishaps import IN_EVERY_WALK
from tests.simulation.simulator.walks.seeds import play, trial_of


def serving(instances: int = 3, **choices) -> Sim:
    sim = Sim(1, instances, has_status=True, **choices)
    sim.run_until(sim.whole, within=300)
    sim.run(20)
    return sim


def typed(sim: Sim, line: str, before_call: Callable[[Shell], None] = lambda _: None, **faults) -> Ended:
    return run_command(sim, (PROGRAM, *line.split()), None, CommandFaults(before_call=before_call, **faults))


@pytest.mark.parametrize("is_broken", [False, True])
def test_replace_ends_with_a_whole_cluster(is_broken: bool) -> None:
    sim = serving()
    old = sim.live()[0]
    if is_broken:
        sim.stop_agent(old)
        sim.kill_etcd(old)
        sim.run(5)
    ended = typed(sim, f"replace {old}")
    assert (ended.code, ended.changes, sim.voters()) == (0, 1 + is_broken, sim.live())
    assert old not in sim.live()
    assert sim.kept() == sim.acknowledged()


@pytest.mark.parametrize("faults", [{"lost_replies": 1.0}, {"changes_left": 0}])
def test_an_upgrade_back_that_is_cut_short_says_how_to_end_the_downgrade(faults) -> None:
    sim = serving(image="3.6.18")
    ended = typed(sim, "upgrade back --to 3.5", **faults)
    assert ended.code != 0
    assert sim.current().downgrade_to is not None
    assert "upgrade back --cancel" in ended.text


def test_a_simulated_leader_that_steps_down_under_an_alarm_takes_no_put() -> None:
    sim = serving(1)
    sim.current().alarms.add(STOP_ALARM)
    before = sim.acknowledged()
    for _ in range(20):  # a put is in flight only at times
        sim.raft.lose_touch(sim.machines[sim.live()[0]])
        sim.raft.pass_time()
    assert sim.acknowledged() == before


def recover_while_its_source_expires(sim: Sim, flags: str, is_the_moment: Callable[[Shell], bool]) -> Ended:
    source = sim.newest_manifest().name

    def stall(shell: Shell) -> None:
        if source.manifest_key in sim.objects and is_the_moment(shell):
            sim.run_until(lambda: source.manifest_key not in sim.objects, within=600)

    return typed(sim, f"recover --from latest --replace-living-cluster {flags}", stall)


@pytest.mark.parametrize("flags", ["", "--keep-locks"])
def test_no_record_names_a_source_that_has_expired_since_its_verification(flags: str) -> None:
    undisturbed = recover_while_its_source_expires(serving(1, tune=keep_little), flags, lambda _: False)
    sim, moment = serving(1, tune=keep_little), undisturbed.requests.index(True)  # the last read before any change
    ended = recover_while_its_source_expires(sim, flags, lambda shell: len(shell.requests) == moment)
    assert (ended.code, max(sim.records), sim.held_since) == (1, 1, None)
    assert "is not in the bucket any more" in ended.text


def test_recover_fails_and_status_helps_if_the_source_expires_after_the_last_check() -> None:
    sim = serving(1, tune=keep_little)
    ended = recover_while_its_source_expires(sim, "", lambda shell: shell.requests[-1])
    assert ended.code == 1
    assert "CANNOT START" in ended.text
    assert "advice: repair" in follows_status(sim)


def test_a_hold_off_that_fails_in_a_stopped_cluster_says_to_repeat_it() -> None:
    def expire_after_a_change(shell: Shell) -> None:
        shell.faults.has_expired = shell.changes > 0

    sim = serving()
    typed(sim, "recover --from latest --keep-locks --replace-living-cluster", changes_left=3, is_killed=True)
    assert "run this command again" in typed(sim, "hold off", expire_after_a_change).text
    assert typed(sim, "hold off").code == 0
    sim.run_until(lambda: max(sim.records) == 2 and sim.whole(), within=300)


def test_a_walk_has_each_kind_of_mishap() -> None:
    ended = play(trial_of(0, 0, {Feature.MISHAPS}))
    assert ended.broke is None
    assert ended.met >= {*IN_EVERY_WALK}
