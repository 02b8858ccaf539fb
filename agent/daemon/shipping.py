"""The thread that runs the shipper of the log archive, so that a slow bucket or disk never delays a round."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta
from functools import partial

from agent.archive.shipper import Shipper
from agent.model.containment import OnException, Where, attempt
from agent.model.faults import CallError
from agent.system.clock import SystemClock
from agent.telemetry.shipping import ShippingLog, log_unshipped

AFTER_EXCEPTION = timedelta(seconds=5)
STOP_WITHIN_SECONDS = 5.0
"""The longest wait for the last shipment: an absent S3 must not hold up a shutdown."""


@contextmanager
def shipping(shipper: Shipper | None, stop: threading.Event, on_exception: OnException) -> Iterator[None]:
    """Run the shipper until `stop` is set, which the block's end does too. Then ship the last writes."""
    if shipper is None:
        yield
        return

    steps = threading.Thread(target=_run, args=(shipper, stop, on_exception), name="shipper", daemon=True)
    finish = partial(attempt, Where.OTHER, partial(_finish, shipper, stop, steps), on_exception)
    last = threading.Thread(target=finish, name="last shipment", daemon=True)
    steps.start()
    last.start()
    try:
        yield
    finally:
        stop.set()
        last.join(STOP_WITHIN_SECONDS)
        if last.is_alive():
            log_unshipped(f"S3, etcd or the disk took more than {STOP_WITHIN_SECONDS:.0f} s")


def _run(shipper: Shipper, stop: threading.Event, on_exception: OnException) -> None:
    log = ShippingLog()
    clock = SystemClock()
    while not stop.is_set():
        pause = attempt(Where.OTHER, shipper.step, on_exception)
        attempt(Where.TELEMETRY, partial(log.note, shipper.state(), clock.now()), on_exception)
        stop.wait((AFTER_EXCEPTION if isinstance(pause, Exception) else pause).total_seconds())


def _finish(shipper: Shipper, stop: threading.Event, steps: threading.Thread) -> None:
    stop.wait()
    job = shipper.assignment  # at once: a round that is under way withdraws it when it finds etcd stopped
    steps.join()
    try:
        if job is not None and not shipper.finish(job):
            log_unshipped("the local raft log does not continue it")
    except CallError as trouble:
        log_unshipped(str(trouble))
