"""Tools for the lab tests of the log archive: a cluster that has one, a steady write load, and sudden deaths."""

from __future__ import annotations

import base64
import http.client
import itertools
import json
import os
import random
import signal
import threading
import time
from collections.abc import Mapping
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Any, Self

from agent.lab.client import Instance, Lab
from agent.lab.etcd import members
from agent.lab.machines import processes
from tests.kit.lab.evidence import Document
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import wait_until, wait_whole
from tests.kit.lab.recovery import PACE, QUICK, document, terminate_together
from tests.kit.lab.stored_chunks import wait_in_archive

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

RATE = 205
"""Writes a second. It is a little above 200, so that an ordinary delay does not take a run below that."""
CONNECTIONS = 12
_LOADS = itertools.count()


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


@dataclass(frozen=True, order=True)
class Acknowledged:
    """A write that etcd acknowledged at the monotonic time `at`. Its value is its key."""

    revision: int
    at: float
    key: str


class SteadyLoad:
    """Writes new keys at a fixed rate. It keeps its connections open, which costs far less CPU than `Writer`."""

    def __init__(self, lab: Lab, rate: float = RATE) -> None:
        self.prefix = f"ledger/{next(_LOADS)}/"
        self.acknowledged: list[Acknowledged] = []
        self._lab, self._period_s = lab, CONNECTIONS / rate
        self._numbers, self._stop = itertools.count(), threading.Event()
        self._addresses = lab.addresses()
        self._wants_addresses = threading.Event()
        self._threads = [threading.Thread(target=self._write, daemon=True) for _ in range(CONNECTIONS)]
        self._threads.append(threading.Thread(target=self._find_addresses, daemon=True))

    def __enter__(self) -> Self:
        for each in self._threads:
            each.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        for each in self._threads:
            each.join(60)

    def _find_addresses(self) -> None:
        while not self._stop.wait(0.5):
            if self._wants_addresses.is_set():
                self._wants_addresses.clear()
                self._addresses = self._lab.addresses()

    def _write(self) -> None:
        while not self._stop.wait(random.uniform(0, 0.4)):
            with suppress(OSError, http.client.HTTPException, LookupError, ValueError):
                self._write_through(random.choice(self._addresses))
            self._wants_addresses.set()

    def _write_through(self, address: str) -> None:
        """Write until an attempt fails. Up to a second of delay is made up for."""
        with closing(members.connection(address, 5.0)) as connection:
            due = time.monotonic()
            while not self._stop.wait(due - time.monotonic()):
                key = f"{self.prefix}{next(self._numbers):08d}"
                connection.request(
                    "POST", "/v3/kv/put", json.dumps({"key": encoded(key), "value": encoded(key)}).encode()
                )
                revision = int(json.loads(connection.getresponse().read())["header"]["revision"])
                now = time.monotonic()
                self.acknowledged.append(Acknowledged(revision, now, key))
                due = max(due + self._period_s, now - 1)

    @property
    def revision(self) -> int:
        """The highest acknowledged revision."""
        return max(each.revision for each in self.acknowledged)

    def grows(self, writes: int = 100) -> None:
        """Wait for that many further acknowledged writes."""
        wanted = len(self.acknowledged) + writes
        wait_until(lambda: len(self.acknowledged) >= wanted, 60, f"{writes} more acknowledged writes")

    def rate(self, since: float, until: float) -> float:
        """Return the acknowledged writes a second between two monotonic times."""
        return sum(since <= each.at < until for each in self.acknowledged) / (until - since)

    def missing(self) -> list[Acknowledged]:
        """Return the acknowledged writes that the cluster lacks. Fails unless they are the last ones."""
        held = members.get_prefix(self._lab.addresses()[0], self.prefix, 120)
        assert held is not None, "the cluster does not answer"
        ordered = sorted(self.acknowledged)
        missing = [each for each in ordered if held.get(each.key) != each.key]
        assert missing == ordered[len(ordered) - len(missing) :], f"{missing[0]} is missing, and a later write is not"
        return missing


def write_and_archive(lab: Lab, generation: int = 1, chunks: int = 1) -> SteadyLoad:
    """Write for at least so many chunks. Return the ended load, once the archive has all of it."""
    with SteadyLoad(lab, 50) as load:
        for _ in range(chunks):
            load.grows(20)
            wait_in_archive(lab, generation, load.revision)
    wait_in_archive(lab, generation, load.revision)
    return load
