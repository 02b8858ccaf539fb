"""A few real chaos runs, and proof that the outside judge finds violations in them. `make chaos` runs every case."""

from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from lab.etcd.members import connection
from tools.chaos import network, runner
from tools.chaos.case import Case
from tools.chaos.cases import CASES
from tools.chaos.clients import HOLDING_PATIENCE_S, REGISTERS, read_over
from tools.chaos.history import Compacted, Outcome
from tools.chaos.planted import PLANTED, findings
from tools.chaos.scene import Scene

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

NAMED = {each.name: each for each in CASES}


def run(case: Case, folder: Path) -> runner.Result:
    result = runner.run(case, folder / "lab", seed=1)
    runner.tell(result)
    return result


@pytest.mark.parametrize("name", ["kill-leader", "kill-follower"])
def test_a_case_passes_and_violations_planted_in_its_ledger_are_found(name: str, tmp_path: Path) -> None:
    result = run(NAMED[name], tmp_path)
    assert result.violations == ()
    assert result.history is not None
    for violation, plant in PLANTED.items():
        assert findings(plant(result.history), tmp_path) == {violation}


def test_watchers_get_a_compaction_error_after_a_restore(tmp_path: Path) -> None:
    result = run(NAMED["wipe-all-after-snapshot"], tmp_path)
    assert result.violations == ()
    assert result.received(Compacted) == 3


def test_a_restore_without_a_revision_bump_misleads_every_watcher(tmp_path: Path) -> None:
    """Which of the two violations occurs depends on whether the new cluster reaches the watcher's revision."""
    snapshots = {"bump_revision": 0, "interval": "1h", "archive_interval": "0s"}
    result = run(replace(NAMED["wipe-all"], settings={"snapshots": snapshots}), tmp_path)
    misled = ("outside judge: silent watcher", "outside judge: unannounced recovery")
    assert sum(each.startswith(misled) for each in result.violations) == 3


def read_from_a_member_that_is_cut_off(scene: Scene) -> None:
    victim = scene.follower()
    with network.one_way(scene.lab, [(each, victim) for each in scene.instances() if each.id != victim.id]):
        scene.crowd.grows(100)
        with closing(connection(victim.address, HOLDING_PATIENCE_S)) as opened:
            stale = read_over(opened, "serializable", REGISTERS[0], serializable=True)
    assert stale.outcome is Outcome.OK
    scene.crowd.reads.append(stale)


@pytest.mark.root
def test_both_judges_find_a_really_stale_read(tmp_path: Path) -> None:
    result = run(Case("stale-read", "a serializable read", read_from_a_member_that_is_cut_off), tmp_path)
    by_checker, by_outside_judge = result.violations
    assert by_checker.startswith("out of order")
    assert by_outside_judge.startswith("outside judge: not linearizable")
    assert by_outside_judge.endswith("(Read by serializable)")
