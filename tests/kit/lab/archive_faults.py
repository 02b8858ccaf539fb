"""Faults of the log archive under load, for the lab tests and for `tools.bench.losing`.

Each scenario fails if a write is lost that should survive. It returns the seconds that it measured, and bounds none.
"""

import os
import random
import signal
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path

from lab.client import Instance, Lab
from lab.etcd import members
from tests.kit.lab import log_archive
from tests.kit.lab.harness import is_whole, the_leader, wait_until
from tests.kit.lab.recovery import generations, manifests, wait_recovered
from tests.kit.lab.stored_chunks import StoredChunk, gaps, read_chunks, stored_at, wait_in_archive, written_in
from tests.kit.load import Writer, steady_load

DEFAULT_POLLING = {**log_archive.SETTINGS, "timing": {**log_archive.SETTINGS["timing"], "patient_interval": "5s"}}
SHORT_RAFT_LOG = {**log_archive.SETTINGS, "etcd": {"extra": {"max-wals": "1", "snapshot-count": "500"}}}


# ---- all disks lost --------------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Loss:
    """The end of all disks under load."""

    load: Writer
    at: float
    archived: set[str]  # the keys in the generation's chunks; none if it had no snapshot to replay them on

    def seconds_lost(self) -> float:
        """Return the age of the oldest lost write. Call it after the recovery."""
        return max([0.0, *(self.at - each.ended for each in self.load.missing_tail())])

    def assert_only_unarchived_writes_lost(self) -> None:
        """Call it after the recovery. The lost writes must also be the last ones."""
        lost = [each for each in self.load.missing_tail() if each.key in self.archived]
        assert not lost, f"{len(lost)} archived writes are gone: {lost[:3]}"


def lose_all_disks(lab: Lab, generation: int, load: Writer, after_s: float) -> Loss:
    at = log_archive.kill_at_once(lab, *lab.instances(), after_s=after_s)
    return Loss(load, at, written_in(read_chunks(lab, generation)) if manifests(lab, generation) else set())


def wait_record(lab: Lab, generation: int) -> None:
    """Return before its members serve, and once they have their addresses."""
    wait_until(lambda: generation in generations(lab) and len(lab.addresses()) == 3, 120, f"record {generation}")


def wait_first_write(load: Writer) -> float:
    """Return the monotonic time of the first acknowledgement."""
    return wait_until(lambda: min((each.ended for each in load.acknowledged), default=None), 60, "a write", 0.01)


def lose_generations(lab: Lab, times: int, per_second: float) -> tuple[list[Loss], list[float]]:
    """Write from each generation's start on, and lose it 2 to 6 s after its first write is archived.

    Return the losses, and the seconds from each first write until it was seen in the archive, beside a snapshot.
    """
    losses, unprotected_s = [], []
    for generation in range(1, times + 1):
        wait_record(lab, generation)
        with steady_load(lab, per_second) as load:
            first_at = wait_first_write(load)
            wait_in_archive(lab, generation, load.revision)
            unprotected_s.append(time.monotonic() - first_at)
            wait_recovered(lab, generation)
            losses.append(lose_all_disks(lab, generation, load, random.uniform(2, 6)))
    wait_recovered(lab, times + 1)
    for each in losses:
        each.assert_only_unarchived_writes_lost()
    return losses, unprotected_s


# ---- gaps ------------------------------------------------------------------------------------------------------------


def closed_gaps(lab: Lab, load: Writer, chunks: Sequence[StoredChunk]) -> list[tuple[datetime, datetime]]:
    """Return when the chunk after each gap was stored, and when its snapshot was.

    Fails unless every acknowledged write is in a chunk, or in a gap and in that gap's snapshot.
    """
    stored, snapshots, written = stored_at(lab), manifests(lab, 1), written_in(chunks)
    absent, times = [each for each in load.acknowledged if each.key not in written], []
    for before, after in gaps(chunks):
        closing = next((each for each in snapshots if each["raft_index"] >= after.indexes.start), None)
        assert closing is not None, f"no snapshot follows the gap before {after.key}"
        absent = [each for each in absent if not before.header["revision"] < each.revision <= closing["revision"]]
        times.append((stored[after.key], stored[f"{closing['snapshot']}.json"]))
    assert absent == []
    return times


def shipper(lab: Lab) -> Instance:
    return lab.instance(wait_in_archive(lab, 1).header["instance"])


def kill_agent(lab: Lab, instance: Instance) -> None:
    """Restart it before or after the takeover. It is suspended first, so that it cannot handle the lab's SIGTERM."""
    assert instance.agent_pid is not None
    os.kill(instance.agent_pid, signal.SIGSTOP)
    lab.stop_agent(instance.id)
    os.kill(instance.agent_pid, signal.SIGKILL)
    time.sleep(random.uniform(0, 8))
    lab.start_agent(instance.id)


KILLS: dict[str, tuple[Callable[[Lab], Instance], Callable[[Lab, Instance], object]]] = {
    "the shipping agent": (shipper, kill_agent),
    "the shipper's instance": (shipper, log_archive.kill_at_once),
    "the leader's etcd": (the_leader, lambda lab, instance: lab.kill_etcd(instance.id)),
    "the leader's instance": (the_leader, log_archive.kill_at_once),
}


def kill_shippers_and_leaders(lab: Lab, rounds: int, per_second: float) -> tuple[dict[str, list[float]], list[float]]:
    """Do each of `KILLS` once a round, and then lose all disks.

    Return the seconds without a chunk at each kill, and those for which each gap stayed open.
    """
    kills: list[tuple[str, datetime, datetime]] = []  # what, when, and when chunks came again
    with steady_load(lab, per_second) as load:
        for _ in range(rounds):
            for what in random.sample(sorted(KILLS), len(KILLS)):
                choose, kill = KILLS[what]
                time.sleep(random.uniform(1, 12))
                victim, since = choose(lab), datetime.now(UTC)
                kill(lab, victim)
                load.grows(100)
                wait_in_archive(lab, 1, load.revision)
                kills.append((what, since, datetime.now(UTC)))
                wait_until(lambda: is_whole(lab, 3), 120, "three healthy voters", 1)
    wait_in_archive(lab, 1, load.revision)
    chunks, stored = read_chunks(lab, 1), stored_at(lab)
    open_s = [(snapshot - chunk).total_seconds() for chunk, snapshot in closed_gaps(lab, load, chunks)]
    assert_writes_outlive_all_disks(lab, load)
    times = [stored[each.key] for each in chunks]
    pauses_s = {
        what: [longest_pause_s(times, since, until) for kind, since, until in kills if kind == what] for what in KILLS
    }
    return pauses_s, open_s


def assert_writes_outlive_all_disks(lab: Lab, *loads: Writer) -> None:
    log_archive.kill_at_once(lab, *lab.instances())
    wait_recovered(lab, 2)
    lost = [write for each in loads for write in each.missing_tail()]
    assert not lost, f"{len(lost)} acknowledged writes are gone: {lost[:3]}"


def longest_pause_s(stored: Sequence[datetime], since: datetime, until: datetime) -> float:
    """Return the longest time between two chunks that overlaps this period."""
    return max(
        (later - earlier).total_seconds() for earlier, later in pairwise(stored) if later > since and earlier < until
    )


def make_etcd_purge(lab: Lab) -> None:
    """Wait until every member has purged its present segments. Failing transactions fill the log, and no database."""
    segments = [path for each in lab.instances() for path in each.disk.glob("data/member/wal/*.wal")]
    failing = {
        "compare": [{"key": log_archive.encoded("absent"), "target": "VERSION", "version": 1}],
        "success": [
            {"request_put": {"key": log_archive.encoded("absent"), "value": log_archive.encoded("x" * 1_000_000)}}
        ],
    }
    address = the_leader(lab).address
    for _ in range(66):
        wait_until(lambda: "header" in (members.ask(address, "/v3/kv/txn", failing, 20) or {}), 60, "a transaction")
    wait_until(lambda: not any(map(Path.exists, segments)), 180, "etcd to purge its raft log", 0.5)


def force_gap(lab: Lab, operation: str, per_second: float) -> float:
    """Refuse requests for chunks until etcd has purged what the archive lacks. Lose all disks once the gap is closed.

    Return the seconds from the end of the refusals to the gap's snapshot. The lab needs `SHORT_RAFT_LOG`.
    """
    with steady_load(lab, per_second) as load:
        load.grows(100)
        wait_in_archive(lab, 1, load.revision)
        with lab.injecting(service="s3", operation=operation, match="/log/", **log_archive.SLOW_DOWN):
            make_etcd_purge(lab)
            time.sleep(random.uniform(0, 5))
        accepted_at = datetime.now(UTC)
        series = wait_in_archive(lab, 1, load.revision).header["series"]
        wait_until(lambda: manifests(lab, 1)[-1]["raft_index"] >= series["first_index"], 60, "a snapshot", 0.5)
    after = log_archive.write_and_archive(lab)
    ((_, snapshot_at),) = closed_gaps(lab, load, read_chunks(lab, 1))
    assert_writes_outlive_all_disks(lab, load, after)
    return (snapshot_at - accepted_at).total_seconds()
