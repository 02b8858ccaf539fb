"""Faults in the middle of a change of the TLS mode."""

from itertools import permutations

import pytest

from tests.kit.selection import only
from tests.simulation.scenes.scenarios import Begin, seeds, whole
from tests.simulation.simulator.machines import TlsSetting
from tests.simulation.simulator.walks.tls_settings import steps_between


@pytest.mark.parametrize("seed", seeds(3))
def test_two_members_that_lost_their_data_do_not_wait_for_each_other(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed, 5, tls=TlsSetting("files", "ca"))
    for name in sim.live()[:2]:
        sim.reboot(name, wipe=True)
    sim.run_until(sim.whole, within=120)


@pytest.mark.parametrize(("old", "new"), only(list(permutations(("off", "files", "ca"), 2)), ("off", "ca")))
def test_a_refresh_for_each_step_changes_the_mode_without_a_recovery(begin: Begin, old: str, new: str) -> None:
    sim = whole(begin, 0, tls=TlsSetting(old))
    for step in steps_between(old, new)[1:]:
        sim.tls.template = step
        for name in sim.live():
            sim.terminate(name)
            sim.launch()
            sim.run_until(sim.whole, within=120)
    assert {url.startswith("https") for each in sim.current().voters for url in each.peer_urls} == {new != "off"}
    assert len(sim.records) == 1
