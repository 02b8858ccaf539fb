"""The whole agent, on a clock that runs `SPEED` times as fast, to count the calls of an hour in minutes.

    python hurried_agent.py MARK ARGUMENTS...

It is the unchanged agent until the file MARK exists at its start. The file's age gives all agents the same wall time.
"""

import os
import sys
import threading
from datetime import UTC, datetime
from pathlib import Path

# Loaded only after `sys.path` is corrected below.
lazy from agent.cli.main import main
lazy from agent.system.clock import SystemClock

SPEED = 20


def hurry(since: datetime) -> None:
    """Speed up the agent's only source of time, and the pauses of its threads. Deadlines of calls stay as they are."""
    now, wall, wait = SystemClock.now, SystemClock.wall, threading.Event.wait
    SystemClock.now = lambda self: since + (now(self) - since) * SPEED
    SystemClock.wall = lambda self: since + (wall(self) - since) * SPEED
    threading.Event.wait = lambda self, timeout=None: wait(self, timeout and timeout / SPEED)


if __name__ == "__main__":
    mark = Path(sys.argv.pop(1))
    if not mark.exists():
        os.execv(sys.executable, [sys.executable, "-m", "agent.cli", *sys.argv[1:]])  # noqa: S606
    del sys.path[0]  # this folder's modules must hide no others
    hurry(datetime.fromtimestamp(mark.stat().st_mtime, UTC))
    sys.exit(main())
