"""The outages of the production example are no longer than the manual says, and its deadlines no shorter."""

from __future__ import annotations

import pytest

from tests.bench.modelled_group import AUTOSCALING, Fault
from tests.bench.outages import MAJORITIES, deadlines, longest_outage_if_two_are_terminated, outage
from tests.simulation.simulator.boots import Fate

MINUTES = {Fault.TERMINATED: (2, 1, 4), Fault.STOPPED: (2, 3, 5), Fault.HUNG: (11, 14, 15)}
"""For one, two and three instances."""

WITHOUT_BOOTS = dict(zip(MAJORITIES, (12.1, 13.8, 30.7, 34.2), strict=True))
"""The minutes of 0.7.0, whose agents start and reboot nothing."""


@pytest.mark.tier("release")
@pytest.mark.parametrize("count", [1, 2, 3])
@pytest.mark.parametrize("fault", Fault)
def test_an_outage_takes_no_longer_than_published(fault: Fault, count: int) -> None:
    assert outage(count, fault) < MINUTES[fault][count - 1] + 1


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
