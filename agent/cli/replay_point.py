"""Replays the log archive to the point that `--at` names, for `snapshot take` and `recover`.

The result is stored as an imported snapshot. In its own generation, a lower revision that is stored later would look
like a rollback, and agents would treat the newer snapshots as undone.
"""

from __future__ import annotations

import os
import signal
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from agent.cli.parse_point import describe_point, refuse_the_future
from agent.cli.progress import progress
from agent.decide.recovery.points import Reached, gap_warnings, generation_at
from agent.etcd.files import bolt
from agent.host.scratch import translate_copy_errors
from agent.model.faults import Refused
from agent.model.log_archive import AtTime, ChunkHeader, Point
from agent.model.snapshot import IMPORTED_GENERATION, BackupInspection, Manifest, Origin
from agent.system import durable

if TYPE_CHECKING:
    from agent.settings.schema import Settings
    from agent.tasks.replay import ArchiveTasks


@dataclass(frozen=True, slots=True)
class ReplayedPoint:
    """The database of a point in time, in a scratch folder."""

    reached: Reached
    contents: BackupInspection
    store: Callable[[], Manifest]  # uploads it as a snapshot


@contextmanager
def replay_with(settings: Settings, point: Point) -> Iterator[ReplayedPoint]:
    """Replay on this machine. It needs the bucket, etcd and its restore tool, and no running member."""
    from agent.daemon.wiring import operators_archive_tasks

    with (
        _interrupted_by_signals(),
        scratch_directory(settings.etcd.data_root) as scratch,
        replay_to(operators_archive_tasks(settings, scratch), point) as replayed,
    ):
        yield replayed


@contextmanager
def replay_to(tasks: ArchiveTasks, point: Point) -> Iterator[ReplayedPoint]:
    """Provide the database of exactly this point, and write nothing to the bucket. Raise Refused if there is none."""
    refuse_the_future(point, tasks.clock.wall())
    with tasks.replayer(lambda _: None) as replayer:
        print(f"replaying the log archive to {describe_point(point)} ...", file=sys.stderr)
        replay = replayer.to_point(
            point, generation_at(point.time, tasks.records()) if isinstance(point, AtTime) else None
        )
        database, wanted = replay.database, replay.wanted
        if replay.stopped:
            best = f"the nearest point before it is --at {database.revision}"
            raise Refused(f"{describe_point(point)} cannot be reached: {replay.stopped}; {best}")
        at = replay.facts.at
        warnings = tuple[str, ...]()
        if isinstance(point, AtTime):
            following = tasks.chunks.header(wanted.generation, wanted.number + 1)
            readable = following if isinstance(following, ChunkHeader) else None
            damaged = following is not None and readable is None
            at = wanted.at
            warnings = gap_warnings(point, wanted, database.revision, readable, replayer.listed, damaged=damaged)

        def store() -> Manifest:
            with progress("storing the snapshot", database.path.stat().st_size, sys.stderr) as on_bytes:
                return tasks.store_snapshot(replay, IMPORTED_GENERATION, Origin.DEMAND, on_bytes)

        reached = Reached(
            describe_point(point), replay.base.name, database.revision, at, replayer.etcd_version, warnings
        )
        with translate_copy_errors("the replayed database"):
            contents = BackupInspection(database.path.stat().st_size, database.revision, bolt.users(database.path))
        yield ReplayedPoint(reached, contents, store)


@contextmanager
def scratch_directory(data_root: Path) -> Iterator[Path]:
    """Provide a directory for large temporary files. The caller deletes what it creates there.

    That is the agent's own, which outlasts the block, if this user may write to `data_root`. Otherwise it is a new one
    in TMPDIR, which is deleted afterwards.
    """
    if os.access(data_root, os.W_OK | os.X_OK):
        yield _ensure_agent_scratch(data_root)
    else:
        with durable.refusing("making a folder in TMPDIR"):
            temporary = tempfile.TemporaryDirectory(prefix="etcd-asg-agent-")
        with temporary as name:
            yield Path(name)


def _ensure_agent_scratch(data_root: Path) -> Path:
    """Return the agent's scratch directory. If root has to create it, the agent's user still owns it."""
    scratch = data_root / "scratch"
    with durable.refusing(f"creating {scratch}"):
        if not scratch.exists():
            scratch.mkdir(exist_ok=True)
            if os.geteuid() == 0:
                owner = data_root.stat()
                os.chown(scratch, owner.st_uid, owner.st_gid, follow_symlinks=False)
    return scratch


@contextmanager
def _interrupted_by_signals() -> Iterator[None]:
    """Treat SIGTERM and a closed terminal like Ctrl-C, so that the command cleans up. `nohup` keeps its effect."""
    fatal = [each for each in (signal.SIGTERM, signal.SIGHUP) if signal.getsignal(each) is signal.SIG_DFL]
    for each in fatal:
        signal.signal(each, signal.default_int_handler)
    try:
        yield
    finally:
        for each in fatal:
            signal.signal(each, signal.SIG_DFL)
