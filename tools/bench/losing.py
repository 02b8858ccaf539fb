"""The seconds of writes that are lost with all instances, and how long a fault leaves writes without a backup.

The scenarios are those of the lab tests, at a higher rate and with more rounds. They check for lost writes here too.
"""

import os
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import cycle
from pathlib import Path
from typing import Any

from lab.client import Lab
from lab.spec import LabSpec
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.lab import archive_faults, kept_volumes, log_archive
from tests.kit.lab.recovery import PACE, wait_recovered, wait_snapshot
from tests.kit.lab.stored_chunks import wait_in_archive
from tests.kit.load import STEADY_RATE, steady_load
from tools.bench.report import Table, spread

Row = tuple[str, str, str]


def measure(etcd: EtcdVersion, rounds: int) -> Table:
    """Run each scenario in a lab of its own. No round is dropped."""
    rows = tuple(row for each in (_losses, _first_seconds, _kills, _gaps, _kept_volumes) for row in each(etcd, rounds))
    return Table(
        title="Writes at risk: lost instances and gaps in the log archive",
        how=f"Rounds: {rounds}. Clients attempt at least 200 writes a second. The archive has its default interval, "
        f"and the proof of loss has short timings. Load average: {os.getloadavg()[1]:.1f}.",
        columns=("what", "measured", "limit"),
        rows=rows,
    )


def _limited(what: str, seconds: list[float], most_s: int) -> Row:
    is_enforced = os.environ.get("BENCH_LIMITS") != "off"
    assert max(seconds) <= most_s or not is_enforced, f"{what}: {spread(seconds)}, and the limit is {most_s} s"
    return what, spread(seconds), f"at most {most_s} s"


@contextmanager
def _lab(etcd: EtcdVersion, **wanted: Any) -> Iterator[Lab]:
    with tempfile.TemporaryDirectory(prefix="bench-") as folder:
        lab = Lab.start(LabSpec(etcd=str(etcd.etcd), pace=PACE, **wanted), Path(folder) / "lab", lifeline=True)
        try:
            yield lab
        finally:
            lab.down()


def _losses(etcd: EtcdVersion, rounds: int) -> Iterator[Row]:
    with _lab(etcd, settings=archive_faults.DEFAULT_POLLING) as lab:
        losses, unprotected_s = archive_faults.lose_generations(lab, rounds, STEADY_RATE)
        lost_s = [each.seconds_lost() for each in losses]
    rates = [each.load.rate(each.at - 2, each.at) for each in losses]
    yield _limited("from a generation's first write to its backup", unprotected_s, 6)
    yield _limited("all disks lost: age of the oldest lost write", lost_s, 2)
    yield "… acknowledged just before", spread(rates, "writes/s", 0), ""


def _first_seconds(etcd: EtcdVersion, rounds: int) -> Iterator[Row]:
    """A recovered generation has its seed to go back to, so it may be lost before its first snapshot."""
    with _lab(etcd, settings=archive_faults.DEFAULT_POLLING, launch_hook_s=60, terminate_hook_s=60) as lab:
        wait_snapshot(lab, 1)
        log_archive.kill_at_once(lab, *lab.instances())
        losses = []
        for generation, after_s in zip(range(2, rounds + 2), cycle((3, 1, 6))):
            archive_faults.wait_record(lab, generation)
            with steady_load(lab, 50) as load:
                archive_faults.wait_first_write(load)
                losses.append(archive_faults.lose_all_disks(lab, generation, load, after_s))
        wait_recovered(lab, rounds + 2)
        lost_s = [each.seconds_lost() for each in losses]
    yield _limited("the same age in a generation's first 6 s, with hooks, at 50 writes/s", lost_s, 2)


def _kills(etcd: EtcdVersion, rounds: int) -> Iterator[Row]:
    with _lab(etcd, settings=log_archive.with_snapshots(interval="5m")) as lab:
        wait_recovered(lab, 1)
        wait_in_archive(lab, 1)
        pauses_s, open_s = archive_faults.kill_shippers_and_leaders(lab, rounds, STEADY_RATE)
    for what, seconds in pauses_s.items():
        yield f"{what} killed: time without a chunk", spread(seconds), ""
    yield _limited("… a gap without its snapshot", open_s or [0.0], 10)


def _gaps(etcd: EtcdVersion, rounds: int) -> Iterator[Row]:
    """S3 refuses all requests for chunks in one round, and only the uploads in the next."""
    seconds = []
    for number in range(rounds):
        with _lab(etcd, settings=archive_faults.SHORT_RAFT_LOG) as lab:
            wait_recovered(lab, 1)
            seconds.append(archive_faults.force_gap(lab, "PutObject" if number % 2 else "*", STEADY_RATE))
    yield _limited("a gap: from S3's return to the snapshot that closes it", seconds, 10)


def _kept_volumes(etcd: EtcdVersion, rounds: int) -> Iterator[Row]:
    back_s, rates = [], []
    with _lab(etcd, kept_volumes=True, settings=kept_volumes.settings()) as lab:
        kept_volumes.wait_settled(lab)
        for _ in range(rounds):
            outage = kept_volumes.terminate_all_under_load(lab, 1000)
            kept_volumes.wait_next_generation(lab, outage)
            back_s.append(time.monotonic() - outage.at)
            rates.append(outage.load.rate(outage.at - 2, outage.at))
            kept_volumes.assert_nothing_lost(lab, outage.load)
    yield "kept volumes, all instances terminated: until three voters have every write", spread(back_s), ""
    yield "… acknowledged just before", spread(rates, "writes/s", 0), ""
