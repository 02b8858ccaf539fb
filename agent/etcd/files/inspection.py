"""What etcd's files say by themselves, whether or not etcd runs on them: the log to its end, and the database.

The database has the members' names and addresses. Where raft gets its voters at a start depends on the line
(etcdserver/bootstrap.go):

- Up to 3.6: from the newest .snap file and the changes in the log after it. The database may differ: old releases of
  3.5 do not write a promotion to it, or leave a removed member in it.
- From 3.7 on: from the database and the changes in the log after its index. No .snap file is read.

The cluster version in the database selects the rule. Both lines start on data of 3.6, so there both lists count.

How far is a log committed? Raft's own note (HardState) comes late to the disk: the database may be ahead of it, and
the database may be behind (etcd writes it every 100 ms, and in 3.4 its index only with a key). So the list is the one
at the highest index that either of them knows. Where raft, started again from its note alone, would have other
voters, that list is told, too: both are possible then.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from agent.etcd.files import bolt, wal
from agent.etcd.files.damage import Damage
from agent.etcd.files.records import Change, ChangeKind, Mark, Segment
from agent.model.cluster import minor_of
from agent.model.faults import Unavailable
from agent.model.ids import MemberId
from agent.model.known import UnknownReason
from agent.model.members import Damaged, DataInspection, LogEnd, LogPosition, MemberEntry
from agent.system import durable

SENT_NAME: Final = "{:016x}.snap.db"
ATTEMPTS: Final = 20
KEPT_SEGMENTS: Final = 64  # 4 GiB of log
STARTS_FROM_DATABASE: Final = (3, 7)
STARTS_EITHER_WAY: Final = (3, 6)


class SegmentMemory:
    """Sealed segments, read once: etcd writes only to the last one. A file that changed all the same is read anew."""

    def __init__(self) -> None:
        self._kept: OrderedDict[tuple[object, ...], Segment] = OrderedDict()

    def __call__(self, path: Path, make: Callable[[], Segment]) -> Segment:
        mark = _mark(path)
        found = self._kept.get(mark)
        if found is None:
            found = self._kept[mark] = make()
        self._kept.move_to_end(mark)
        if len(self._kept) > KEPT_SEGMENTS:
            self._kept.popitem(last=False)
        return found


def survey(data_dir: Path, keep: wal.Keep = lambda _, make: make()) -> DataInspection | Damaged:
    """Reads only. Damage is what two looks in a row find, with not one file written in between.

    Unavailable: a file cannot be read (that says nothing about its content), or etcd wrote under every look.
    """
    seen: tuple[object, Damaged] | None = None
    for _ in range(ATTEMPTS):
        before = _marks(data_dir)
        found = _look(data_dir, keep)
        if isinstance(found, DataInspection):
            return found
        if found is not None and seen == (before, found) and before == _marks(data_dir):
            return found
        seen = None if found is None else (before, found)
    raise Unavailable(UnknownReason.FAILED, f"{data_dir} changed under every one of {ATTEMPTS} looks")


def _look(data_dir: Path, keep: wal.Keep) -> DataInspection | Damaged | None:
    """None: etcd took a file away while we looked."""
    try:
        return _told(*read_files(data_dir, keep))
    except Damage as damage:
        return Damaged(str(damage))
    except FileNotFoundError as error:
        if Path(error.filename).exists() or not data_dir.exists():
            raise Unavailable(UnknownReason.FAILED, f"reading {data_dir}: {durable.explained(error)}") from error
        return None
    except OSError as error:
        raise Unavailable(UnknownReason.OURS, f"reading {data_dir}: {durable.explained(error)}") from error


def read_files(data_dir: Path, keep: wal.Keep) -> tuple[wal.Log, bolt.Contents]:
    """The log and the database that etcd would start from. Raises what `wal.read` raises.

    The database is read first: what it has applied by then is in the log that is read after it.
    A log that ends before that has lost entries for which this member may have voted. etcd would run on it.
    """
    data_dir.stat()  # a directory that is gone says nothing of its content
    contents = _database(data_dir / "member" / "snap" / "db")
    snap_files = _line(_newest_database(data_dir, contents)) < STARTS_FROM_DATABASE
    log = wal.read(data_dir, keep, snap_files=snap_files)
    if log.start.index > contents.consistent_index:
        contents = _from_the_leader(data_dir, log.start)
    if log.last_index < contents.consistent_index:
        raise Damage(f"log: it ends at entry {log.last_index}, and the database has {contents.consistent_index}")
    return log if snap_files else log.on_database(contents), contents


def _line(contents: bolt.Contents) -> tuple[int, int]:
    """The cluster version; 3.0 until the first leader has determined it."""
    return minor_of(contents.cluster_version or "") or (3, 0)


def _newest_database(data_dir: Path, own: bolt.Contents) -> bolt.Contents:
    """The member's own database, or a newer one that the leader has sent: a joiner's own has no cluster version."""
    sent = max(data_dir.glob("member/snap/*.snap.db"), default=None)
    if sent is not None and sent.name > SENT_NAME.format(own.consistent_index):
        with suppress(Damage):  # `_from_the_leader` reports it if the log needs this file
            return _database(sent)
    return own


def _database(path: Path) -> bolt.Contents:
    """Where there is none, etcd makes an empty one, and fills it from a log that is whole."""
    return bolt.read(path) if path.exists() and path.stat().st_size else bolt.NOTHING


def _from_the_leader(data_dir: Path, start: Mark) -> bolt.Contents:
    """A member that fell behind was sent a whole database, and did not come to put it in the old one's place.

    etcd does that at its next start, and refuses to start where it is missing (recoverSnapshotBackend).
    """
    sent = data_dir / "member" / "snap" / SENT_NAME.format(start.index)
    if not sent.exists():
        raise Damage(f"database: it ends before the log's snapshot at entry {start.index}, and {sent.name} is missing")
    return _database(sent)


def _told(log: wal.Log, contents: bolt.Contents) -> DataInspection:
    served = [each.id for each in contents.members]
    applied = (change.index for change in log.valid_changes(served) if _shows(contents, change))
    committed = max(log.state.commit, contents.consistent_index, *applied)
    listed = log.membership_at(committed, served)
    at_restart = [log.membership_at(log.state.commit, served)]
    if _line(contents) == STARTS_EITHER_WAY:
        at_restart.append(log.on_database(contents).membership_at(committed, served))
    other = _the_other(listed, at_restart)
    kept = max(committed, wal.rescuable_end(log))
    return DataInspection(
        log.cluster_id,
        log.member_id,
        _members(log, contents, listed),
        LogPosition(log.term_at(kept), kept, committed, ends=_ends(log, kept)),
        contents.revision,
        () if other is None else _members(log, contents, other),
    )


def _the_other(listed: wal.Membership, at_restart: list[wal.Membership]) -> wal.Membership | None:
    """The membership with other voters than `listed`, if any. Unavailable if there are two: a report holds only one."""
    others = {each.voters: each for each in at_restart if each.voters != listed.voters}
    if len(others) > 1:
        raise Unavailable(UnknownReason.MALFORMED, "the raft log and the database give three different sets of voters")
    return next(iter(others.values()), None)


def _ends(log: wal.Log, kept: int) -> tuple[LogEnd, ...]:
    """Up to what a rescue keeps. A term may go on over several segments."""
    ends = {each.term: each.index for each in log.ends[1:] if each.index < kept}
    last_of = ends | {log.term_at(kept): kept}
    return (LogEnd(log.start.term, log.start.index), *(LogEnd(*each) for each in last_of.items()))


def _shows(contents: bolt.Contents, change: Change) -> bool:
    """etcd 3.4 writes a change of the membership to the database, and its index only with the next key."""
    if change.kind is ChangeKind.REMOVE:
        return change.member in contents.removed
    listed = next((each for each in contents.members if each.id == change.member), None)
    if listed is None or change.kind is ChangeKind.UPDATE:
        return False
    return not (change.promotes and listed.is_learner)


def _members(log: wal.Log, contents: bolt.Contents, listed: wal.Membership) -> tuple[MemberEntry, ...]:
    """Raft's list, with the names and addresses of the database, or of the change that added them."""
    known = {each.id: each for each in contents.members}
    return tuple(
        MemberEntry(entry.id, entry.name, entry.peer_urls, is_learner=member in listed.learners)
        for member in sorted(listed.voters | listed.learners)
        for entry in (known.get(member) or _as_added(log, member),)
    )


def _as_added(log: wal.Log, member: MemberId) -> MemberEntry:
    described = (each.entry for each in (*log.earlier, *log.changes) if each.member == member and each.entry.peer_urls)
    return next(described, MemberEntry(member, "", ()))


def _marks(data_dir: Path) -> tuple[object, ...]:
    """Differs after any of the files was written, replaced, made or taken away."""
    found = []
    for folder in (data_dir / "member" / "wal", data_dir / "member" / "snap"):
        with suppress(OSError):
            found += [_mark(path) for path in sorted(folder.iterdir())]
    return tuple(found)


def _mark(path: Path) -> tuple[object, ...]:
    seen = path.stat()
    return (str(path), seen.st_dev, seen.st_ino, seen.st_size, seen.st_mtime_ns)
