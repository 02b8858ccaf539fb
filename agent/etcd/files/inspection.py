"""Inspects etcd's raft log and database for a member's report, whether or not etcd is running.

The proof of a loss needs to know where the raft log ends, and under which voters this member could be elected. A wrong
set of voters could falsely prove the cluster lost. So if the files leave two sets possible, the report has both.
`rescuable` reads the files. Of its two databases, `files.database` is the newest, which the leader may have sent, and
`files.at_start` is the one on which etcd would start. Usually they are the same.

The voters. Member names and peer URLs come from the database. Where raft gets its voters at startup depends on the
version (etcdserver/bootstrap.go):

- Up to 3.6: from the newest .snap file and the changes in the log after it. The database may differ: old releases of
  3.5 do not write a promotion to it, or leave a removed member in it.
- From 3.7 on: from the database and the changes in the log after its index. No .snap file is read.

The cluster version in the database selects the rule. Both 3.6 and 3.7 start on data of 3.6, so there both lists count.

The commit index. Only committed changes of the members count, and neither file alone gives the commit index. The log
has it in raft's HardState, which reaches the disk late, so the database may be ahead of it. The database may also be
behind: etcd writes it every 100 ms, and 3.4 writes its index only with a key. The member list is taken at the higher of
the two. If a restart from the HardState alone would give other voters, both lists are possible and both are reported.
The same holds if the voters depend on `--max-learners`, which no file records.

The log's end. The report names the last entry that a rescue could use. A member counts as damaged if its own database
is ahead of its log. A truncated log looks like that, and may have lost writes that the member acknowledged. If the
report called the member intact, agents of every version would count on it to have those writes. etcd still runs on such
files, so their member lists are reported too.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final, NamedTuple

from agent.etcd.files import bolt, rescuable, wal
from agent.etcd.files.damage import Damage
from agent.etcd.files.records import Change, ChangeKind, Segment
from agent.model.etcd.members import Damaged, DataInspection, LogPosition, MemberEntry
from agent.model.faults import Unavailable
from agent.model.ids import MemberId
from agent.model.known import UnknownReason
from agent.system import durable_files

ATTEMPTS: Final = 20
"""How often the files are read before the inspection gives up on files that keep changing."""
CACHED_SEGMENTS: Final = 64  # 4 GiB of log

# Minor versions of the cluster.
VERSION_WITH_BOTH_RULES: Final = (3, 6)  # both etcd 3.6 and 3.7 start on its data
FIRST_WITH_MAX_LEARNERS: Final = (3, 6)  # from it on, etcd may allow more than one learner


class SegmentCache:
    """A `wal.SegmentLoader` that parses each sealed segment once.

    etcd writes only to the last segment. A file that changes anyway is read again.
    """

    def __init__(self) -> None:
        self._segments: OrderedDict[tuple[object, ...], Segment] = OrderedDict()

    def __call__(self, path: Path, parse: Callable[[], Segment]) -> Segment:
        """Return the cached segment of this file, or else the one that `parse` returns."""
        key = _file_stamp(path)
        segment = self._segments.get(key)
        if segment is None:
            segment = self._segments[key] = parse()

        # Keep only the most recently used segments.
        self._segments.move_to_end(key)
        if len(self._segments) > CACHED_SEGMENTS:
            self._segments.popitem(last=False)
        return segment


def inspect_files(data_dir: Path, cache: wal.SegmentLoader = wal.uncached) -> DataInspection | Damaged:
    """Inspect a data directory, read-only. Damage counts only if two reads find it with no write in between.

    Raise Unavailable if a file cannot be read, or if etcd wrote during every attempt.
    """
    previous: tuple[object, Damaged] | None = None  # the last attempt's damage, with the files' stamps before it
    for _ in range(ATTEMPTS):
        before = _file_stamps(data_dir)
        result = _inspect_once(data_dir, cache)
        if isinstance(result, DataInspection):
            return result

        # A write of etcd can look like damage. So the same damage must be found twice, in files that have not changed.
        # None means that etcd deleted a file meanwhile, and the count begins again.
        if result is not None and previous == (before, result) and before == _file_stamps(data_dir):
            return result
        previous = None if result is None else (before, result)
    raise Unavailable(UnknownReason.FAILED, f"{data_dir} changed during each of {ATTEMPTS} reads")


def _inspect_once(data_dir: Path, cache: wal.SegmentLoader) -> DataInspection | Damaged | None:
    """Inspect once. Return None if etcd deleted a file meanwhile."""
    try:
        return inspection_of(rescuable.read(data_dir, cache))
    except Damage as damage:
        return Damaged(str(damage))
    except FileNotFoundError as error:
        # etcd purges old files while it runs. Another attempt helps only in that case: the file is really gone, and
        # the directory is still there.
        if Path(error.filename).exists() or not data_dir.exists():
            raise Unavailable(UnknownReason.FAILED, f"reading {data_dir}: {durable_files.explained(error)}") from error
        return None
    except OSError as error:
        raise Unavailable(UnknownReason.OURS, f"reading {data_dir}: {durable_files.explained(error)}") from error


def inspection_of(files: rescuable.Rescuable) -> DataInspection | Damaged:
    """Describe the files for a report. Raise Unavailable if they allow more than two sets of voters.

    If the log may be truncated, return Damaged, which then has the description in its field `readable`.
    """
    try:
        lists = _member_lists(files)
    except Unavailable:
        # There are three different lists, and a report holds only two. The third may come from a database that the
        # leader has sent, and on which etcd does not start. So try again with the database on which etcd starts.
        lists = _member_lists(replace(files, database=files.at_start))

    position = LogPosition(files.end.term, files.end.index, lists.commit_index, ends=files.ends)
    inspection = DataInspection(
        cluster_id=files.log.cluster_id,
        member_id=files.log.member_id,
        members=lists.members,
        position=position,
        revision=files.database.contents.revision,
        restart_members=lists.restart_members,
    )
    if not files.may_be_truncated:
        return inspection

    why = f"log: it lacks entry {files.end.index} of term {files.end.term}, and the database has that"
    return Damaged(f"{why}; only `recover --from` uses such data", inspection)


class _MemberLists(NamedTuple):
    """The member lists under which a member could be elected."""

    commit_index: int  # the highest index that is known to be committed
    members: tuple[MemberEntry, ...]  # at that index
    restart_members: tuple[MemberEntry, ...]  # a list with other voters that a restart may give; (): there is none


def _member_lists(files: rescuable.Rescuable) -> _MemberLists:
    """Return the lists for a report. Raise Unavailable if the files give three different sets of voters."""
    log = files.log
    contents = files.at_start.contents

    # etcd has accepted every member that the database knows, including those that were removed since. `log` needs that
    # proof to count a second learner, which it otherwise takes for refused.
    in_database = [*(member.id for member in contents.members), *contents.removed]

    # 1. The highest index that is known to be committed (`committed`), and the members at that index (`listed`).
    if files.is_ahead_of_log:
        # The log does not continue the newest database, so that database alone counts.
        contents = files.database.contents
        committed = contents.consistent_index
        listed = log.on_database(contents).start_membership
        known_at_start = log.state.commit  # the commit index that a starting etcd would know
    else:
        # Either file may be behind, so the higher index counts. A change of members that shows in the database is
        # committed too, even if the database's own index has not reached it yet.
        applied = (change.index for change in log.valid_changes(in_database) if _is_applied(contents, change))
        committed = known_at_start = max(log.state.commit, contents.consistent_index, *applied)
        listed = log.membership_at(committed, in_database)

    # 2. The lists that a restart may give: by the HardState alone, by the rule of etcd 3.7 on data of 3.6, and with
    # each higher `--max-learners`. Only a list with other voters than `listed` is reported.
    at_restart = [log.membership_at(log.state.commit, in_database)]
    if files.at_start.cluster_minor == VERSION_WITH_BOTH_RULES:
        at_restart.append(log.on_database(files.at_start.contents).membership_at(known_at_start, in_database))
    if files.at_start.cluster_minor >= FIRST_WITH_MAX_LEARNERS:
        at_restart += _with_further_learners(log, files.at_start.index, in_database)

    other = _alternative_membership(listed, at_restart)
    return _MemberLists(
        commit_index=committed,
        members=_members(log, contents, listed),
        restart_members=() if other is None else _members(log, contents, other),
    )


def _with_further_learners(log: wal.Log, database_index: int, in_database: list[MemberId]) -> Iterator[wal.Membership]:
    """Yield the membership for each higher limit on learners, admitting one more learner each time.

    The limit can change the voters. If etcd accepted a second learner, it refused a later voter with the same peer URL.
    """
    unapplied = [change for change in log.changes if change.index > database_index]
    learners = [change.member for change in unapplied if change.kind is ChangeKind.ADD_LEARNER]
    promoted = {change.member for change in unapplied if change.promotes and change.member in learners}
    admitted = list(in_database)

    def promotions(members: list[MemberId]) -> set[MemberId]:
        """Return the learners whose logged promotion is valid if these members were admitted."""
        return promoted & {change.member for change in log.valid_changes(members)}

    for learner in learners:
        # A logged promotion shows that etcd had accepted that learner. If admitting this one would make the promotion
        # invalid, as by taking its peer URL, etcd must have refused this one.
        if promotions(admitted) <= promotions([*admitted, learner]):
            admitted.append(learner)
            yield log.membership_at(log.state.commit, admitted)


def _alternative_membership(listed: wal.Membership, at_restart: list[wal.Membership]) -> wal.Membership | None:
    """Return the membership whose voters differ from `listed`, or None.

    Raise Unavailable if there are two such sets of voters, because a report holds only one.
    """
    others = {membership.voters: membership for membership in at_restart if membership.voters != listed.voters}
    if len(others) > 1:
        raise Unavailable(UnknownReason.MALFORMED, "the raft log and the database give three different sets of voters")
    return next(iter(others.values()), None)


def _is_applied(contents: bolt.Contents, change: Change) -> bool:
    """Return whether the database reflects the change. 3.4 writes a change at once, but its index with the next key."""
    if change.kind is ChangeKind.REMOVE:
        return change.member in contents.removed

    # An addition shows as a listed member, and a promotion as one that is no learner. An update is never counted.
    listed = next((member for member in contents.members if member.id == change.member), None)
    if listed is None or change.kind is ChangeKind.UPDATE:
        return False
    return not (change.promotes and listed.is_learner)


def _members(log: wal.Log, contents: bolt.Contents, listed: wal.Membership) -> tuple[MemberEntry, ...]:
    """Return raft's members, with names and peer URLs from the database or from the change that added them."""
    known = {member.id: member for member in contents.members}
    members = []
    for member in sorted(listed.voters | listed.learners):
        entry = known.get(member) or _as_added(log, member)
        members.append(MemberEntry(entry.id, entry.name, entry.peer_urls, is_learner=member in listed.learners))
    return tuple(members)


def _as_added(log: wal.Log, member: MemberId) -> MemberEntry:
    """Return the member as the change that added it describes it, or only its ID if the log has no such change."""
    described = (
        change.entry for change in (*log.earlier, *log.changes) if change.member == member and change.entry.peer_urls
    )
    return next(described, MemberEntry(member, "", ()))


def _file_stamps(data_dir: Path) -> tuple[object, ...]:
    """Return a value that changes when any of the files is written, replaced, created or deleted."""
    stamps = []
    for folder in (data_dir / "member" / "wal", data_dir / "member" / "snap"):
        with suppress(OSError):
            stamps += [_file_stamp(path) for path in sorted(folder.iterdir())]
    return tuple(stamps)


def _file_stamp(path: Path) -> tuple[object, ...]:
    status = path.stat()
    return (str(path), status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns)
