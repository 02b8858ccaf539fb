"""Random walks through all faults, and the tools that run and shrink them. `make simulate` runs more seeds."""

import os
import subprocess
import sys
from dataclasses import replace
from itertools import combinations

import pytest

from tests.kit.checkout import ROOT
from tests.kit.selection import only
from tests.simulation.scenes.scenarios import Begin, every_seed, whole
from tests.simulation.simulator.machines import Broken
from tests.simulation.simulator.walks.features import (
    DRAWN,
    Feature,
    features_of,
    like_a_users,
    may_be_combined,
    table_of_pairs,
)
from tests.simulation.simulator.walks.seeds import LONG, PARTS, Ended, Trial, play, shrink, trial_of
from tests.simulation.simulator.walks.walk import FAULTS, Step, Walk

LAST_LINES = 60


@pytest.mark.parametrize("seed", only(every_seed(32), 1))
def test_after_a_random_walk_the_cluster_is_whole(seed: int) -> None:
    """With an even seed a majority of the disks survives. With an odd one it may not."""
    ended = play(trial_of(seed, LONG))
    assert ended.broke is None, "\n".join((ended.broke, "the end of the timeline:", *ended.story[-LAST_LINES:]))


def test_a_window_changes_neither_the_fleet_nor_the_faults_of_a_seed() -> None:
    for seed in range(20):
        plain = trial_of(seed)
        assert replace(trial_of(seed, also={Feature.WINDOW}), features=plain.features) == plain


def test_every_fault_has_a_method() -> None:
    assert all(callable(getattr(Walk, fault)) for fault in FAULTS)
    assert all(callable(getattr(part, fault)) for part in PARTS.values() for fault in (*part.adds, *part.adds_if_fatal))


def test_every_pair_of_features_occurs_often() -> None:
    fleets = [features_of(seed, like_a_users(seed)) for seed in range(6750)]  # of which 3,000 draw freely
    for pair in map(set, combinations(DRAWN, 2)):
        times = sum(pair <= each for each in fleets)
        assert times >= 40 if may_be_combined(pair) else times == 0, pair


@pytest.mark.parametrize("feature", [Feature.PRODUCTION, Feature.AGED, Feature.WINDOW])
def test_a_third_of_the_walks_are_like_a_users_cluster(feature: Feature) -> None:
    assert sum(feature in like_a_users(seed) for seed in range(1000)) == pytest.approx(333, abs=40)


def test_the_table_counts_each_pair() -> None:
    table = table_of_pairs([{Feature.ARCHIVE, Feature.KEPT}, {Feature.KEPT}]).splitlines()
    assert [each.split() for each in table[1:3]] == [["archive", "1"], ["kept", "1", "2"]]
    assert table[-1].endswith(": 0 seeds")


@pytest.mark.tier("night")
def test_a_seed_gives_the_same_timeline_with_any_hash_seed() -> None:
    first, second = (_run("--first", "14", "--seeds", "1", "--story", hash_seed=each) for each in ("1", "2"))
    assert "all promises held" in first
    assert first == second


@pytest.mark.tier("night")
def test_seeds_run_in_several_processes() -> None:
    assert "2 seeds, 0 failed" in _run("--first", "14", "--seeds", "2", "--jobs", "2", "--steps", "2")


def _run(*arguments: str, hash_seed: str = "0") -> str:
    command = [sys.executable, "-m", "tests.simulation", *arguments]
    env = {**os.environ, "PYTHONHASHSEED": hash_seed, "PYTHONPATH": str(ROOT)}
    done = subprocess.run(command, cwd=ROOT, env=env, capture_output=True, text=True, check=False, timeout=240)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_waiting_for_a_quorum_that_is_gone_fails_the_walk(begin: Begin) -> None:
    """An operator could help, but the agents should have recovered by themselves."""
    sim = whole(begin, 0)
    survivor, stopped, lost = sim.live()
    sim.terminate(lost)
    sim.stop(stopped)
    sim.promises.waits_rightly(survivor)
    sim.terminate(stopped)
    with pytest.raises(Broken, match="has no quorum left"):
        sim.promises.waits_rightly(survivor)


def test_the_larger_partition_keeps_serving(begin: Begin) -> None:
    sim = whole(begin, 0, 5)
    before, larger = sim.writes(), sim.live()[:3]
    sim.isolate(*larger)
    sim.run(120)
    assert sim.writes() > before
    assert sorted(each.id for each in sim.serving(sim.current()).values()) == larger


def test_shrinking_keeps_only_the_needed_steps() -> None:
    """Two of twenty steps are needed. A walk that fails another check shows another bug."""
    steps = tuple(Step("forget", each, 1.0) for each in range(20))
    needed = {steps[4], steps[17]}

    def played(trial: Trial) -> Ended:
        broke = "7 writes are lost" if needed <= {*trial.steps} else "another" if steps[5] in trial.steps else None
        return Ended(trial, [], 0.0, broke, len(trial.steps))

    shortest = shrink(played(Trial(0, steps=steps)), played)
    assert shortest.broke == "7 writes are lost"
    assert {*shortest.trial.steps} == needed
