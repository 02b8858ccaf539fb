"""Instances lose only etcd's data, or only the agent's files."""

import pytest

from tests.simulation.scenes.scenarios import (
    Begin,
    backed_up,
    in_generation_2,
    recovers,
    whole,
)
from tests.simulation.simulator.walks.final_state import follows_status


@pytest.mark.parametrize(("generation", "keep_directory"), [(1, True), (2, False)])
def test_initial_members_whose_data_is_deleted_recover(begin: Begin, generation: int, keep_directory: bool) -> None:
    """Their identity files still match their claims. In generation 2 the source is not the newest snapshot."""
    sim = backed_up(begin, 0) if generation == 1 else in_generation_2(begin)
    newest = sim.newest_manifest()
    for name in sim.live():
        sim.delete_data(name, keep_directory=keep_directory)
    recovers(sim, generation + 1)
    assert sim.newest().seed.sha256 == newest.sha256


def test_members_without_identity_files_are_not_taken_for_lost(begin: Begin) -> None:
    """They have joined later, are a quorum, and keep running. No record could fence them."""
    sim = whole(begin, 0)
    for name in sim.live()[:2]:
        sim.terminate(name)
        sim.launch()
        sim.run_until(sim.whole, within=120)
    for name in sim.live()[1:]:
        sim.delete_agents_files(name)
        sim.isolate(name)
    sim.run(90)
    follows_status(sim)
    assert list(sim.records) == [1]
    assert sim.acknowledged() <= sim.kept()
