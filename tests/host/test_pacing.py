"""A tool without a rate limit is stopped while its pace waits."""

from __future__ import annotations

from datetime import datetime, timedelta
from pathlib import Path

import pytest

from agent.host.etcd_restore import run_tool
from agent.host.pacing import BYTES_PER_SECOND, Pace
from agent.model.faults import Unavailable
from agent.system.clock import ZERO, SystemClock
from tests.kit.etcd.cluster import wait_until


def test_a_tool_stands_still_for_the_time_that_its_bytes_may_take(tmp_path: Path) -> None:
    slept: list[timedelta] = []

    class Clock(SystemClock):
        def now(self) -> datetime:
            return ZERO

        def sleep(self, duration: timedelta) -> None:
            status = Path(f"/proc/{int((tmp_path / 'pid').read_text())}/status")
            wait_until(lambda: "(stopped)" in status.read_text(), "the tool runs on")
            slept.append(duration)
            (tmp_path / "slept").touch()

    script = f"cd {tmp_path}; echo $$ >pid; truncate -s {2 * BYTES_PER_SECOND} db; until [ -e slept ]; do :; done"
    run_tool(["sh", "-c", script], "copy", timedelta(minutes=1), Pace(tmp_path / "db", Clock()))
    assert slept == [timedelta(seconds=2)]


def test_a_paced_tool_has_its_time_limit(tmp_path: Path) -> None:
    with pytest.raises(Unavailable, match="did not end within"):
        run_tool(["sleep", "infinity"], "copy", timedelta(seconds=0.1), Pace(tmp_path / "db", SystemClock()))
