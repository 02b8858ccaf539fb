"""The outages of the production example are no longer than the manual says."""

from __future__ import annotations

import pytest

from tests.bench.modelled_group import Fault
from tests.bench.outages import outage

MINUTES = {Fault.TERMINATED: (2, 1, 4), Fault.STOPPED: (2, 12, 14), Fault.HUNG: (7, 25, 27)}
"""For one, two and three instances."""


@pytest.mark.tier("release")
@pytest.mark.parametrize("count", [1, 2, 3])
@pytest.mark.parametrize("fault", Fault)
def test_an_outage_takes_no_longer_than_published(fault: Fault, count: int) -> None:
    assert outage(count, fault).minutes < MINUTES[fault][count - 1] + 1
