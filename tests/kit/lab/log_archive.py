"""Tools for the lab tests of the log archive: a cluster that has one, writes that reach it, and sudden deaths."""

import base64
import os
import signal
import time
from collections.abc import Mapping
from typing import Any

from lab.client import Instance, Lab
from lab.machines import processes
from tests.kit.lab.evidence import Document
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import wait_until, wait_whole
from tests.kit.lab.recovery import PACE, QUICK, document, terminate_together
from tests.kit.lab.stored_chunks import wait_in_archive
from tests.kit.load import Writer, steady_load

SETTINGS: dict[str, dict[str, Any]] = {
    "timing": {
        **{name: value for name, value in QUICK["timing"].items() if name != "loop_interval"},
        "report_interval": "1s",
        "report_max_age": "6s",
        "leaderless_grace": "6s",
        "fleet_interval": "10s",
        "trouble_fleet_interval": "1s",
        "patient_trouble_fleet_interval": "2s",
        "etcd_status_timeout": "3s",
    },
    "snapshots": {"interval": "1h", "drill_interval": "0s"},
}
"""A loss is proven within seconds. Rounds and the archive keep their defaults, and no snapshot is taken by schedule."""

CHUNK_UPLOADS: Document = {"service": "s3", "operation": "PutObject", "match": "/log/"}
SLOW_DOWN: Document = {"status": 503, "code": "SlowDown"}


def size_of_run(variable: str, full: float) -> float:
    return float(os.environ.get(variable, full))


def with_snapshots(**changes: Any) -> dict[str, dict[str, Any]]:
    return {**SETTINGS, "snapshots": {**SETTINGS["snapshots"], **changes}}


def archiving_lab(make_lab: MakeLab, **wanted: Any) -> Lab:
    """Return three voters whose archive has begun."""
    lab = make_lab(**{"settings": SETTINGS, "pace": PACE, **wanted})
    wait_whole(lab, 3, 120)
    wait_in_archive(lab, 1)
    return lab


def kill_at_once(lab: Lab, *instances: Instance, after_s: float = 0.0) -> float:
    """End all processes of these instances in one moment, and terminate the instances. Return that moment.

    The agents are suspended first and get their SIGKILL with the termination: until then the lab would restart them.
    """
    ids = [each.id for each in instances]
    agents = {each.agent_pid for each in lab.instances() if each.id in ids}
    pids = sorted((each.pid for each in processes.marked(ids)), key=lambda pid: pid not in agents)
    time.sleep(after_s)
    for pid in pids:
        processes.send(pid, signal.SIGSTOP if pid in agents else signal.SIGKILL)
    killed_at = time.monotonic()
    terminate_together(lab, *instances)
    wait_until(lambda: not processes.marked(ids), 60, "their processes to end")
    return killed_at


def source_of(lab: Lab, record: Mapping[str, Any]) -> Document:
    """Return the manifest of the snapshot that a generation began with."""
    return document(lab, record["seed"]["manifest"])


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def write_and_archive(lab: Lab, generation: int = 1, chunks: int = 1) -> Writer:
    """Write for at least so many chunks. Return the ended load, once the archive has all of it."""
    with steady_load(lab, 50) as load:
        for _ in range(chunks):
            load.grows(20)
            wait_in_archive(lab, generation, load.revision)
    wait_in_archive(lab, generation, load.revision)
    return load
