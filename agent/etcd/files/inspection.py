"""Inspects etcd's raft log and database, whether or not etcd is running.

Member names and peer URLs come from the database. Where raft gets its voters at startup depends on the version
(etcdserver/bootstrap.go):

- Up to 3.6: from the newest .snap file and the changes in the log after it. The database may differ: old releases of
  3.5 do not write a promotion to it, or leave a removed member in it.
- From 3.7 on: from the database and the changes in the log after its index. No .snap file is read.

The cluster version in the database selects the rule. Both 3.6 and 3.7 start on data of 3.6, so there both lists count.

Neither file alone gives the commit index. Raft's HardState reaches the disk late, so the database may be ahead of it.
The database may also be behind: etcd writes it every 100 ms, and 3.4 writes its index only with a key. The member list
is taken at the higher of the two. If a restart from the HardState alone would give other voters, both lists are
possible and both are reported.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from agent.etcd.files import bolt, wal
from agent.etcd.files.damage import Damage, LogDamage
from agent.etcd.files.records import Change, ChangeKind, Mark, Segment
from agent.model.etcd.members import Damaged, DataInspection, LogEnd, LogPosition, MemberEntry
from agent.model.etcd.versions import minor_of
from agent.model.faults import Unavailable
from agent.model.ids import MemberId
from agent.model.known import UnknownReason
from agent.system import durable_files

RECEIVED_NAME: Final = "{:016x}.snap.db"
ATTEMPTS: Final = 20
CACHED_SEGMENTS: Final = 64  # 4 GiB of log
STARTS_FROM_DATABASE: Final = (3, 7)
STARTS_EITHER_WAY: Final = (3, 6)


class SegmentCache:
    """A cache of sealed segments. etcd writes only to the last segment. A file that changes anyway is read again."""

    def __init__(self) -> None:
        self._segments: OrderedDict[tuple[object, ...], Segment] = OrderedDict()

    def __call__(self, path: Path, make: Callable[[], Segment]) -> Segment:
        key = _file_stamp(path)
        found = self._segments.get(key)
        if found is None:
            found = self._segments[key] = make()
        self._segments.move_to_end(key)
        if len(self._segments) > CACHED_SEGMENTS:
            self._segments.popitem(last=False)
        return found


def inspect_files(data_dir: Path, keep: wal.SegmentLoader = lambda _, make: make()) -> DataInspection | Damaged:
    """Inspect a data directory, read-only. Damage counts only if two reads find it with no write in between.

    Raise Unavailable if a file cannot be read, or if etcd wrote during every attempt.
    """
    previous: tuple[object, Damaged] | None = None
    for _ in range(ATTEMPTS):
        before = _file_stamps(data_dir)
        found = _inspect_once(data_dir, keep)
        if isinstance(found, DataInspection):
            return found
        if found is not None and previous == (before, found) and before == _file_stamps(data_dir):
            return found
        previous = None if found is None else (before, found)
    raise Unavailable(UnknownReason.FAILED, f"{data_dir} changed during each of {ATTEMPTS} reads")


def _inspect_once(data_dir: Path, keep: wal.SegmentLoader) -> DataInspection | Damaged | None:
    """Inspect once. Return None if etcd deleted a file meanwhile."""
    try:
        return _build_inspection(*read_files(data_dir, keep))
    except Damage as damage:
        return Damaged(str(damage))
    except FileNotFoundError as error:
        if Path(error.filename).exists() or not data_dir.exists():
            raise Unavailable(UnknownReason.FAILED, f"reading {data_dir}: {durable_files.explained(error)}") from error
        return None
    except OSError as error:
        raise Unavailable(UnknownReason.OURS, f"reading {data_dir}: {durable_files.explained(error)}") from error


def read_files(data_dir: Path, keep: wal.SegmentLoader) -> tuple[wal.Log, bolt.Contents]:
    """Return the raft log and the database that etcd would start from. Raise like `wal.read`.

    The database is read first, so everything that it has applied must be in the log. A shorter log has lost entries
    that this member may have acknowledged. That is damage, even though etcd would run on it.
    """
    data_dir.stat()  # a missing directory is an OSError, not damage
    contents = _database(data_dir / "member" / "snap" / "db")
    snap_files = _cluster_minor(_newest_database(data_dir, contents)) < STARTS_FROM_DATABASE
    log = wal.read(data_dir, keep, snap_files=snap_files)
    if log.start.index > contents.consistent_index:
        contents = _received_database(data_dir, log.start)
    if log.last_index < contents.consistent_index:
        raise LogDamage(f"log: it ends at entry {log.last_index}, and the database has {contents.consistent_index}")
    return log if snap_files else log.on_database(contents), contents


def _cluster_minor(contents: bolt.Contents) -> tuple[int, int]:
    """Return the cluster's minor version, or 3.0 until the first leader has determined it."""
    return minor_of(contents.cluster_version or "") or (3, 0)


def _newest_database(data_dir: Path, own: bolt.Contents) -> bolt.Contents:
    """Return the member's database, or a newer one from the leader: a joining member's has no cluster version."""
    sent = max(data_dir.glob("member/snap/*.snap.db"), default=None)
    if sent is not None and sent.name > RECEIVED_NAME.format(own.consistent_index):
        with suppress(Damage):  # `_received_database` reports it if the log needs this file
            return _database(sent)
    return own


def _database(path: Path) -> bolt.Contents:
    """Read a database. A missing one counts as empty: etcd creates it and replays a complete log into it."""
    return bolt.read(path) if path.exists() and path.stat().st_size else bolt.NOTHING


def _received_database(data_dir: Path, start: Mark) -> bolt.Contents:
    """Read the database that the leader sent to a lagging member, which stopped before installing it.

    etcd installs it at its next start, and refuses to start if it is missing (recoverSnapshotBackend).
    """
    sent = data_dir / "member" / "snap" / RECEIVED_NAME.format(start.index)
    if not sent.exists():
        raise Damage(f"database: it ends before the log's snapshot at entry {start.index}, and {sent.name} is missing")
    return _database(sent)


def _build_inspection(log: wal.Log, contents: bolt.Contents) -> DataInspection:
    """Combine the raft log and the database. An entry that is applied in the database counts as committed."""
    in_database = [each.id for each in contents.members]
    applied = (change.index for change in log.valid_changes(in_database) if _is_applied(contents, change))
    committed = max(log.state.commit, contents.consistent_index, *applied)
    listed = log.membership_at(committed, in_database)
    at_restart = [log.membership_at(log.state.commit, in_database)]
    if _cluster_minor(contents) == STARTS_EITHER_WAY:
        at_restart.append(log.on_database(contents).membership_at(committed, in_database))
    other = _alternative_membership(listed, at_restart)
    kept = max(committed, wal.rescuable_end(log))
    return DataInspection(
        log.cluster_id,
        log.member_id,
        _members(log, contents, listed),
        LogPosition(log.term_at(kept), kept, committed, ends=_term_ends(log, kept)),
        contents.revision,
        () if other is None else _members(log, contents, other),
    )


def _alternative_membership(listed: wal.Membership, at_restart: list[wal.Membership]) -> wal.Membership | None:
    """Return the membership whose voters differ from `listed`. Raise Unavailable for two: a report holds only one."""
    others = {each.voters: each for each in at_restart if each.voters != listed.voters}
    if len(others) > 1:
        raise Unavailable(UnknownReason.MALFORMED, "the raft log and the database give three different sets of voters")
    return next(iter(others.values()), None)


def _term_ends(log: wal.Log, kept: int) -> tuple[LogEnd, ...]:
    """Return the last entry of each term, up to the last entry that a rescue keeps. A term may span segments."""
    ends = {each.term: each.index for each in log.ends[1:] if each.index < kept}
    last_of = ends | {log.term_at(kept): kept}
    return (LogEnd(log.start.term, log.start.index), *(LogEnd(*each) for each in last_of.items()))


def _is_applied(contents: bolt.Contents, change: Change) -> bool:
    """Return whether the database reflects the change. 3.4 writes a change at once, but its index with the next key."""
    if change.kind is ChangeKind.REMOVE:
        return change.member in contents.removed
    listed = next((each for each in contents.members if each.id == change.member), None)
    if listed is None or change.kind is ChangeKind.UPDATE:
        return False
    return not (change.promotes and listed.is_learner)


def _members(log: wal.Log, contents: bolt.Contents, listed: wal.Membership) -> tuple[MemberEntry, ...]:
    """Return raft's members, with names and peer URLs from the database or from the change that added them."""
    known = {each.id: each for each in contents.members}
    return tuple(
        MemberEntry(entry.id, entry.name, entry.peer_urls, is_learner=member in listed.learners)
        for member in sorted(listed.voters | listed.learners)
        for entry in (known.get(member) or _as_added(log, member),)
    )


def _as_added(log: wal.Log, member: MemberId) -> MemberEntry:
    described = (each.entry for each in (*log.earlier, *log.changes) if each.member == member and each.entry.peer_urls)
    return next(described, MemberEntry(member, "", ()))


def _file_stamps(data_dir: Path) -> tuple[object, ...]:
    """Return a value that changes when any of the files is written, replaced, created or deleted."""
    found = []
    for folder in (data_dir / "member" / "wal", data_dir / "member" / "snap"):
        with suppress(OSError):
            found += [_file_stamp(path) for path in sorted(folder.iterdir())]
    return tuple(found)


def _file_stamp(path: Path) -> tuple[object, ...]:
    status = path.stat()
    return (str(path), status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns)
