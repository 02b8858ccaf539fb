"""The shipper's states are logged without floods."""

import logging
from datetime import timedelta

import pytest

from agent.model.bucket.log_archive import Shipping, ShippingState
from agent.model.known import Unknown, UnknownReason
from agent.telemetry.shipping import INFO_MESSAGES, ShippingLog
from tests.kit.examples.cluster import NOW

SHIPS, STANDS_BY = Shipping(ShippingState.SHIPPING), Shipping(ShippingState.STANDBY)
FAILS = Shipping(ShippingState.FAILING, trouble=Unknown(UnknownReason.TIMEOUT))
DENIED = Shipping(ShippingState.DENIED, trouble=Unknown(UnknownReason.DENIED))
WAITS = Shipping(ShippingState.WAITING)
OURS, THEIRS = INFO_MESSAGES[SHIPS.state], INFO_MESSAGES[STANDS_BY.state]
CANNOT, AGAIN = "cannot ship the log archive", "can ship the log archive again"


@pytest.mark.parametrize(
    ("states", "every_seconds", "lines"),
    [
        ([WAITS, *[SHIPS, STANDS_BY] * 1000], 2, [OURS, THEIRS]),
        ([SHIPS, *[FAILS] * 5, *[SHIPS] * 30], 5, [OURS]),
        ([STANDS_BY, FAILS] * 1000 + [STANDS_BY] * 11, 5, [THEIRS, CANNOT]),
        (([FAILS] * 7 + [SHIPS] * 12) * 2, 5, [CANNOT, OURS, AGAIN, CANNOT, AGAIN]),
        ([DENIED] * 300 + [WAITS, DENIED, SHIPS], 300, ["the log archive is off: the role may not write it", OURS]),
    ],
    ids=["takeovers", "a short failure", "flapping", "two outages", "denied for a day"],
)
def test_lines(states: list[Shipping], every_seconds: int, lines: list[str], caplog: pytest.LogCaptureFixture) -> None:
    log = ShippingLog()
    with caplog.at_level(logging.INFO, "agent.telemetry.shipping"):
        for number, state in enumerate(states):
            log.note(state, NOW + timedelta(seconds=number * every_seconds))
    assert caplog.messages == lines
