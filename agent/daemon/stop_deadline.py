"""Ends an agent that is still at work shortly before systemd would kill it.

After a stop signal, the agent finishes its round. But a round may wait for AWS, for etcd's exit, for a trial of etcd or
for the disk, each for longer than systemd waits for the agent. SIGKILL would then leave the unit in the state `failed`.

An exit in the middle of a round is safe, as a crash is: the next agent reads the outcome.
"""

import logging
import threading
from collections.abc import Callable
from datetime import timedelta

from agent.telemetry.log import facts

log = logging.getLogger(__name__)

STOP_WITHIN = timedelta(seconds=12)
"""It is below the unit's TimeoutStopSec=, and above the sum of the waits for the threads in `threads.py`."""


def run(stop: threading.Event, sleep: Callable[[timedelta], None], exit_process: Callable[[], object]) -> None:
    """Wait for `stop`, and end the process `STOP_WITHIN` later. An agent that stops in time has exited by then."""
    stop.wait()
    sleep(STOP_WITHIN)

    log.warning("agent stopped before its round ended; etcd is left as it is", extra=facts(waited=STOP_WITHIN))
    exit_process()
