"""The thread that runs the shipper of the log archive, so that a slow bucket or disk never delays a round."""

from __future__ import annotations

import logging
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta

from agent.archive.shipper import Shipper
from agent.model.containment import OnException, Where, attempt
from agent.model.log_archive import Shipping, ShippingState
from agent.telemetry.log import facts

log = logging.getLogger("agent.archive")

AFTER_EXCEPTION = timedelta(seconds=5)
STOP_WITHIN_SECONDS = 3.0
TROUBLES = (ShippingState.DENIED, ShippingState.FAILING)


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
    logged = ShippingState.WAITING
    while shipper is not None and not stop.is_set():
        pause = attempt(Where.OTHER, shipper.step, on_exception)
        now = shipper.state()
        if now.state is not logged and now.state is not ShippingState.WAITING:
            logged = now.state
            _log_change(now)
        stop.wait((AFTER_EXCEPTION if isinstance(pause, Exception) else pause).total_seconds())


def _log_change(now: Shipping) -> None:
    because = {} if now.trouble is None else {"because": now.trouble.detail}
    level = logging.WARNING if now.state in TROUBLES else logging.INFO
    log.log(level, "log archive: %s", now.state, extra=facts(**because))
