"""The thread that runs the shipper of the log archive, so that a slow bucket or disk never delays a round."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta
from functools import partial

from agent.archive.shipper import Shipper
from agent.model.containment import OnException, Where, attempt
from agent.system.clock import SystemClock
from agent.telemetry.shipping import ShippingLog

AFTER_EXCEPTION = timedelta(seconds=5)
STOP_WITHIN_SECONDS = 3.0


@contextmanager
def shipping(shipper: Shipper | None, on_exception: OnException) -> Iterator[None]:
    """Run the shipper during the block."""
    stop = threading.Event()
    thread = threading.Thread(target=_run, args=(shipper, stop, on_exception), name="shipper", daemon=True)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join(STOP_WITHIN_SECONDS)  # gRPC may abort the process if it exits during a call


def _run(shipper: Shipper | None, stop: threading.Event, on_exception: OnException) -> None:
    log = ShippingLog()
    clock = SystemClock()
    while shipper is not None and not stop.is_set():
        pause = attempt(Where.OTHER, shipper.step, on_exception)
        attempt(Where.TELEMETRY, partial(log.note, shipper.state(), clock.now()), on_exception)
        stop.wait((AFTER_EXCEPTION if isinstance(pause, Exception) else pause).total_seconds())
