"""The work of the two threads that ship the raft log to the log archive.

The thread `shipper` executes `run`, which calls `Shipper.step` until the agent stops. The thread `last shipment`
executes `ship_the_rest`, which sleeps until then, and ships the entries that were applied after the last step.
It is a thread, so that it begins at the stop signal, and the agent can limit its wait for it.
"""

import threading
from datetime import timedelta
from functools import partial

from agent.archive.shipper import Shipper
from agent.model.containment import OnException, Where, attempt
from agent.model.faults import CallError
from agent.system.clock import SystemClock
from agent.telemetry.shipping import ShippingLog, log_unshipped

PAUSE_AFTER_EXCEPTION = timedelta(seconds=5)
STOP_WITHIN_SECONDS = 5.0
"""The longest wait for the last shipment: an absent S3 must not hold up a shutdown."""


def run(shipper: Shipper, stop: threading.Event, on_exception: OnException) -> None:
    """Ship until `stop` is set. Each step returns the pause before the next."""
    log = ShippingLog()  # logs the changes of the shipper's state
    clock = SystemClock()
    while not stop.is_set():
        pause = attempt(Where.OTHER, shipper.step, on_exception)
        attempt(Where.TELEMETRY, partial(log.note, shipper.state(), clock.now()), on_exception)
        stop.wait((PAUSE_AFTER_EXCEPTION if isinstance(pause, Exception) else pause).total_seconds())


def ship_the_rest(
    shipper: Shipper, regular: threading.Thread, stop: threading.Event, on_exception: OnException
) -> None:
    """Wait for `stop`, and then ship what the archive still lacks. `regular` is the thread that executes `run`."""
    stop.wait()
    attempt(Where.OTHER, partial(_finish, shipper, regular), on_exception)


def _finish(shipper: Shipper, regular: threading.Thread) -> None:
    """Make the last shipment, and log if the archive may still lack entries."""
    # The assignment names the member whose log may be shipped, and each round sets it. None means: ship nothing.
    # Take it before the wait below. When the instance shuts down, etcd has stopped already. A round that is under way
    # clears the assignment when it sees that, and etcd's last writes would then not be shipped.
    assignment = shipper.assignment

    regular.join()  # only one thread at a time may use the shipper
    try:
        if assignment is not None and not shipper.finish(assignment):
            log_unshipped("the local raft log does not continue it")  # "it" is the log archive
    except CallError as trouble:
        log_unshipped(str(trouble))
