"""Rotates etcd.log, and reports the size of quarantine/ and the free disk space as metrics.

It runs on its own thread, so that neither a round nor a scrape waits while the quarantine is measured.
"""

from __future__ import annotations

import shutil
import threading
from contextlib import suppress
from pathlib import Path

from agent.host import etcd_log, quarantine
from agent.model.faults import CallError
from agent.telemetry.metrics import Metrics

INTERVAL_SECONDS = 15


def start(data_root: Path, metrics: Metrics, stop: threading.Event) -> None:
    """Start a thread that checks now and then at each interval, until `stop` is set."""

    def run() -> None:
        while not stop.is_set():
            check(data_root, metrics)
            stop.wait(INTERVAL_SECONDS)

    threading.Thread(target=run, name="disk-watch", daemon=True).start()


def check(data_root: Path, metrics: Metrics) -> None:
    """Rotate the log and update the disk metrics. A size that cannot be measured is reported as unknown."""
    etcd_log.rotate(data_root / etcd_log.NAME)
    quarantined = size = free = None
    with suppress(CallError):
        quarantined = sum(each.size_bytes for each in quarantine.entries(data_root))
    with suppress(OSError):
        size, _, free = shutil.disk_usage(data_root)
    metrics.disk(quarantine_bytes=quarantined, size_bytes=size, free_bytes=free)
