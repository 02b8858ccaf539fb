"""Keeps the data disk tidy, and measures it for the metrics.

It rotates etcd.log, and deletes the quarantined data that a rule has already expired. That can take long, so it runs on
its own thread, and neither a round nor a scrape waits for it.
"""

import shutil
import threading
from contextlib import suppress
from functools import partial
from pathlib import Path

from agent.host import etcd_log, expiring_copies, quarantine
from agent.model.containment import OnException, Where, attempt
from agent.model.faults import CallError
from agent.telemetry.metrics import Metrics

INTERVAL_SECONDS = 15


def run(data_root: Path, metrics: Metrics, stop: threading.Event, on_exception: OnException) -> None:
    """Check at once, and then at each interval until `stop` is set."""
    while not stop.is_set():
        attempt(Where.OTHER, partial(check, data_root, metrics), on_exception)
        stop.wait(INTERVAL_SECONDS)


def check(data_root: Path, metrics: Metrics) -> None:
    """Free space and update the disk metrics. A size that cannot be measured is reported as unknown."""
    etcd_log.rotate(data_root / etcd_log.NAME)
    expiring_copies.free_space(data_root)

    quarantined = size = free = None
    with suppress(CallError):
        quarantined = sum(entry.size_bytes for entry in quarantine.entries(data_root))
    with suppress(OSError):
        size, _, free = shutil.disk_usage(data_root)
    metrics.disk(quarantine_bytes=quarantined, size_bytes=size, free_bytes=free)
