"""A terminated member back with its own data, beside a newcomer that joins anew.

One lab with kept volumes does both in turn, under write load. Both times run from the mount of the volume until the
new instance's etcd is a voter that answers a linearizable read. For a join, the old volume is retired before the
launch, and the old member is already removed. A moved etcd first reads all of its raft log, so that size is noted too.
"""

import json
import os
import tempfile
import time
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path

from agent.bucket.volume_ledger import VOLUMES
from agent.model.bucket.kept_volumes import VolumeEntry
from lab.client import Instance, Lab
from lab.etcd import members
from lab.etcd.ledger import Ledger
from lab.spec import LabSpec
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.lab.evidence import member_id
from tests.kit.lab.harness import a_follower, member_list, wait_until
from tests.kit.lab.kept_volumes import ledger, no_launches, volumes, wait_newcomer, wait_settled
from tests.kit.lab.recovery import keys, root
from tools.bench import bare, processes
from tools.bench.report import Table, spread

PATIENCE_S = 600.0
STEADY_S = 6.0
"""etcd changes its members only after they have been connected for 5 s."""
SETTINGS = {
    "etcd": {"quota_backend_bytes": "8GiB"},
    "snapshots": {"interval": "24h", "archive_interval": "0s", "drill_interval": "0s"},
}
"""No snapshot competes for the cores."""


@dataclass(frozen=True)
class Start:
    """The start of a successor."""

    seconds: float
    log_mb: float  # the raft log's files on the terminated instance
    peak_mb: float  # of the new etcd


@dataclass(frozen=True)
class Round:
    """One start of each kind, and the load average at the end."""

    moved: Start
    joined: Start
    load: float


def measure(etcd: EtcdVersion, rounds: int, sizes_mb: list[int]) -> Table:
    """Grow one database to each size, and measure the rounds there. A first round without data is dropped."""
    rows = []
    with tempfile.TemporaryDirectory(prefix="bench-") as folder:
        spec = LabSpec(etcd=str(etcd.etcd), kept_volumes=True, settings=SETTINGS)
        lab = Lab.start(spec, Path(folder) / "lab", lifeline=True)
        try:
            wait_settled(lab)
            wait_until(lambda: keys(lab, "snapshots/"), PATIENCE_S, "the first snapshot")
            _round(lab, 0)
            for before_mb, size_mb in pairwise([0, *sorted(sizes_mb)]):
                bare.fill(lab.instance("leader").address, size_mb - before_mb)
                taken = [_round(lab, size_mb) for _ in range(rounds)]
                rows.append(_row(lab, size_mb, taken))
        finally:
            lab.down()
    return Table(
        title="Moving a volume",
        how=f"{rounds} rounds; a ratio is that of a round. From the mount to a voter that answers a linearizable read.",
        columns=(
            "values",
            "database file",
            "moved with its volume",
            "joined as a new member",
            "ratio",
            "fastest move",
            "slowest move",
            "load average",
        ),
        rows=tuple(rows),
    )


def _row(lab: Lab, size_mb: int, taken: list[Round]) -> tuple[str, ...]:
    status = wait_until(lambda: members.status(lab.instance("leader").address), PATIENCE_S, "the leader's status")
    moves = sorted((each.moved for each in taken), key=lambda each: each.seconds)
    return (
        f"{size_mb} MB",
        f"{status.size_bytes / 1e6:.0f} MB",
        spread([each.moved.seconds for each in taken]),
        spread([each.joined.seconds for each in taken]),
        spread([each.moved.seconds / each.joined.seconds for each in taken], "").strip(),
        *(f"raft log {each.log_mb:.0f} MB, etcd's memory {each.peak_mb:.0f} MB" for each in (moves[0], moves[-1])),
        spread([each.load for each in taken], "", 1).strip(),
    )


def _round(lab: Lab, size_mb: int) -> Round:
    taken = Round(_replace(lab, moves=True), _replace(lab, moves=False), os.getloadavg()[0])
    print(f"moving, {size_mb} MB: {taken}", flush=True)
    return taken


def _replace(lab: Lab, *, moves: bool) -> Start:
    """Terminate a follower, and measure its successor from the mount until it serves."""
    time.sleep(STEADY_S)
    before, lost = lab.instances(), a_follower(lab)
    old = member_id(lost)
    log_mb = sum(each.stat().st_size for each in lost.disk.glob("*/member/wal/*.wal")) / 1e6
    with Ledger(lambda: [each.address for each in before if each.id != lost.id]):
        with no_launches(lab):
            lab.terminate(lost.id)
            if not moves:
                _discard(lab, lost)
        new = wait_newcomer(lab, before)
        wait_until(new.log.exists, PATIENCE_S, "the mount, at which the agent starts", every_s=0.01)
        mounted = time.monotonic()
        wait_until(lambda: _serves(new), PATIENCE_S, "the new instance to serve", every_s=0.05)
        took = time.monotonic() - mounted
    assert (member_id(new) == old) == moves
    wait_settled(lab)
    return Start(took, log_mb, processes.peak_mb(lab.instance(new.id).etcd_pids[0]))


def _discard(lab: Lab, lost: Instance) -> None:
    """Retire the volume in the agents' place. A `volume_wait` short enough for this could also end before a move."""
    wait_until(lambda: volumes(lab)[lost.volume]["State"] == "available", PATIENCE_S, "a free volume")
    entry = VolumeEntry.from_json(json.dumps(ledger(lab)[lost.volume])).retirement("a benchmark", datetime.now(UTC))
    bucket, prefix = root(lab)
    lab.aws("s3").put_object(Bucket=bucket, Key=prefix + VOLUMES + entry.key, Body=entry.to_json(), IfNoneMatch="*")
    lab.aws("ec2").delete_volume(VolumeId=lost.volume)
    wait_until(lambda: len(member_list(lab) or ()) == 2, PATIENCE_S, "the removal of its member", every_s=0.5)


def _serves(instance: Instance) -> bool:
    """A learner refuses linearizable reads, and a voter answers one only when it has caught up."""
    return members.get_prefix(instance.address, "bench/", 1.0) is not None
