"""Faults in the middle of a change of the TLS mode."""

from __future__ import annotations

import pytest

from tests.simulation.machines import TlsSetting
from tests.simulation.scenarios import Begin, seeds, whole


@pytest.mark.parametrize("seed", seeds(3))
def test_two_members_that_lost_their_data_do_not_wait_for_each_other(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed, 5, tls=TlsSetting("files", "ca"))
    for name in sim.live()[:2]:
        sim.reboot(name, wipe=True)
    sim.run_until(sim.whole, within=120)
