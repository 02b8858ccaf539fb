"""The outages of the production example are no longer than the manual says, and its deadlines no shorter."""

from itertools import product

import pytest

from tests.kit.selection import only
from tests.simulation.simulator.boots import Fate
from tests.simulation.simulator.kept import KeptSim
from tests.simulation.simulator.second_faults import RARELY
from tools.bench.modelled_group import AUTOSCALING, Fault, ModelledSim
from tools.bench.outages import MAJORITIES, UNCURED, deadlines, longest_outage_if_two_are_terminated, outage

MINUTES = {Fault.TERMINATED: (2, 1, 4), Fault.STOPPED: (2, 3, 5), Fault.HUNG: (11, 14, 15)}
"""For one, two and three instances."""

WITHOUT_BOOTS = dict(zip(MAJORITIES, (12.1, 13.8, 30.7, 34.2), strict=True))
"""The minutes of 0.7.0, whose agents start and reboot nothing."""


@pytest.mark.tier("release")
@pytest.mark.parametrize("count", [1, 2, 3])
@pytest.mark.parametrize("fault", Fault)
def test_an_outage_takes_no_longer_than_published(fault: Fault, count: int) -> None:
    assert outage(count, fault) < MINUTES[fault][count - 1] + 1


OUTAGES = (
    *product(Fault, (1, 2, 3), [Fate.CURES]),
    *((fault, count, boot) for fault, count in MAJORITIES for boot in UNCURED),
)


@pytest.mark.tier("release")
@pytest.mark.parametrize(("fault", "count", "boot"), only(OUTAGES, (Fault.STOPPED, 2, Fate.HANGS)))
def test_rare_failed_reads_cost_at_most_a_minute(fault: Fault, count: int, boot: Fate) -> None:
    assert outage(count, fault, boot=boot, flaky=RARELY) <= outage(count, fault, boot=boot) + 1


class WithKeptVolumes(ModelledSim, KeptSim):
    """A volume is free once its instance is terminated, and is attached within seconds."""


@pytest.mark.tier("release")
@pytest.mark.parametrize("fault", Fault)
def test_one_instance_with_a_kept_volume_is_replaced_as_fast(fault: Fault) -> None:
    sim = WithKeptVolumes(0, AUTOSCALING["hung_grace"])
    sim.strike(1, fault)
    (victim,) = sim.victims

    def three_others_vote() -> bool:
        return sum(voter is not victim for voter in sim.serving_voters()) == 3

    sim.run_until(three_others_vote, within=60 * (MINUTES[fault][0] + 1))
    assert sim.acknowledged() <= sim.kept()


@pytest.mark.tier("release")
@pytest.mark.parametrize(("fault", "count"), MAJORITIES)
def test_boots_that_cure_nothing_cost_at_most_five_minutes(fault: Fault, count: int) -> None:
    denied = outage(count, fault, boot=Fate.DENIED)
    assert denied == pytest.approx(WITHOUT_BOOTS[fault, count], abs=0.5)
    assert outage(count, fault, boot=Fate.HANGS) <= denied + 5


@pytest.mark.tier("release")
def test_a_quicker_group_keeps_the_outage_of_two_terminations_within_the_published_range() -> None:
    assert round(longest_outage_if_two_are_terminated()) == 2


@pytest.mark.tier("release")
def test_an_operator_has_the_published_time_to_save_a_hung_instance() -> None:
    assert deadlines(AUTOSCALING["hung_grace"]) == pytest.approx((7, 17.5), abs=0.5)
