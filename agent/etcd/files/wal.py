"""Reads etcd's raft log (write-ahead log) without etcd, as raft would find it at its next start.

The agent uses it to learn how far a member's log reaches, and which voters it names, also while etcd is stopped. The
log is a sequence of files, the *segments* `SEQUENCE-INDEX.wal` (server/storage/wal: wal.go). All but the last are
*sealed*: etcd no longer writes to them. Reading is safe while etcd writes. `records` parses each segment into these:

    Mark        a position in the log: a term and an index
    Run         consecutive entries of one term, and where they lie; not their content
    Change      an entry that proposes a change of the members
    HardState   raft's term, vote and commit index

A *snapshot* here is raft's own, and no backup: a Mark up to which raft needs no entries, and a .snap file with the
members at that point. `read` combines the segments by these rules. Names in parentheses are those in etcd's source.

- A last record with an unwritten sector results from a crash and is not damage. etcd truncates the log there
  (wal.Repair, decoder.isTornEntry).
- Any other invalid record is damage. This is stricter than etcd, which also truncates at a corrupt length in the last
  segment and runs on the rest (measured: 3.4.23, 3.5.16, 3.5.30).
- All segments that are not yet purged are read: etcd refuses to start on a corrupt old one (wal.ValidSnapshotEntries).
- An entry that repeats an index replaces the earlier entry and all entries after it.
- The log starts at the newest snapshot that it knows to be committed. Up to etcd 3.6, its .snap file must be intact.
- A snapshot from the leader replaces all entries that were written before it. Those may include a deposed leader's
  uncommitted entries with higher indices. etcd still loads such entries (wal.ReadAll), but they are void.

etcd logs a membership change first, and validates it against its member list once it is committed. A rejected change (a
second learner, a peer URL in use) stays in the log but never reaches raft. A wrong set of voters could falsely prove
the cluster lost, so this module repeats etcd's validation on the same list. That list comes from the snapshot (3.7: the
database), and is empty for a log without one. Nothing is guessed:

- A snapshot with a member list in an unknown format (no etcd up to 3.7 writes one) makes the log unknown, not damaged.
- etcd allows one learner, or `--max-learners` (3.6), which no file records. So a second learner counts only with proof
  that etcd accepted it: the database knows it, the log promotes it, or it is the member that wrote this log. A learner
  that this misses was added just before etcd stopped, and has no vote.
"""

import itertools
import json
import re
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import reduce
from pathlib import Path

import google_crc32c

from agent.etcd.files import records
from agent.etcd.files.bolt import Contents, member_from
from agent.etcd.files.damage import LogDamage
from agent.etcd.protobuf_fields import bytes_fields, fields, int_fields, varint
from agent.model.etcd.members import MemberEntry
from agent.model.faults import Unavailable
from agent.model.ids import ClusterId, MemberId
from agent.model.known import UnknownReason
from agent.model.limits import RAFT_FILE
from agent.system import bounded_reads

NAME = re.compile(r"([0-9a-f]{16})-([0-9a-f]{16})\.wal")
SNAP_NAME = "{term:016x}-{index:016x}.snap"

CHUNK_BYTES = 1 << 20
"""The size of one read of the last segment."""


@dataclass(frozen=True, slots=True)
class End:
    """The position in the files at which the next record is appended."""

    path: Path
    offset: int
    crc: int  # the running checksum, which that record continues


@dataclass(frozen=True, slots=True)
class Membership:
    """Raft's voters and learners, and the lists against which etcd validates a change."""

    voters: frozenset[MemberId] = frozenset()
    learners: frozenset[MemberId] = frozenset()
    listed: Mapping[MemberId, MemberEntry] = frozendict()  # etcd's member list
    removed: frozenset[MemberId] = frozenset()  # etcd never accepts these IDs again

    @classmethod
    def of(cls, members: Iterable[MemberEntry], removed: frozenset[MemberId] = frozenset()) -> Membership:
        """Return the membership that has this member list."""
        listed = {member.id: member for member in members}
        learners = frozenset(member.id for member in listed.values() if member.is_learner)
        return cls(frozenset(listed) - learners, learners, listed, removed)


@dataclass(frozen=True, slots=True)
class Log:
    """The whole log, as raft would find it."""

    cluster_id: ClusterId
    member_id: MemberId
    start: records.Mark  # the snapshot at which the log starts
    start_membership: Membership  # as of that snapshot; after `on_database`, as of the index `applied`
    runs: tuple[records.Run, ...]  # they have all entries after the start, and the first may begin earlier
    state: records.HardState  # the last one
    earlier: tuple[records.Change, ...]  # changes up to the start, if still in a segment; the snapshot has their effect
    end: End  # a place in a file, unlike `ends`, which are raft positions
    torn: bool  # a partly written record lies at `end`
    is_restored: bool = False
    """Whether the log records a snapshot of term 1, which only a restore writes. No entry has the restored keys."""
    applied: int = 0  # set by `on_database`: the changes up to this index are in `start_membership` already

    @property
    def ends(self) -> tuple[records.Mark, ...]:
        """The start, and the last entry of each term after it."""
        # The runs are in the log's order, so each term keeps the index of its last run.
        last_of = {run.term: run.last for run in self.runs}
        return (self.start, *(records.Mark(term, index) for term, index in last_of.items()))

    @property
    def last_term(self) -> int:
        return self.ends[-1].term

    @property
    def last_index(self) -> int:
        return self.ends[-1].index

    @property
    def changes(self) -> tuple[records.Change, ...]:
        """The membership changes after the start, committed or not."""
        # A run that later entries have cut short still lists its overwritten changes, so `run.last` is a limit too.
        return tuple(
            change for run in self.runs for change in run.changes if self.start.index < change.index <= run.last
        )

    @property
    def v2_requests(self) -> tuple[int, ...]:
        """The indices of v2 requests after the start, committed or not."""
        return tuple(index for run in self.runs for index in run.v2_requests if self.start.index < index <= run.last)

    @property
    def v2_of_clients(self) -> tuple[int, ...]:
        """The indices of those `v2_requests` that are not etcd's own."""
        return tuple(index for run in self.runs for index in run.v2_of_clients if self.start.index < index <= run.last)

    def term_at(self, index: int) -> int:
        """Return the term of an entry. An index outside the log gets the term of the nearer end."""
        return next((end.term for end in self.ends if end.index >= index), self.last_term)

    def on_database(self, database: Contents) -> Log:
        """Return the log as etcd 3.7 applies it: to the database's members, from the database's index on."""
        membership = Membership.of(database.members, database.removed)
        return replace(self, start_membership=membership, applied=database.consistent_index)

    def valid_changes(self, in_database: Iterable[MemberId] = ()) -> Iterator[records.Change]:
        """Yield the changes after `start_membership` that etcd accepts once they are committed.

        `in_database` has the IDs of the database's present and removed members, which etcd has provably accepted.
        """
        # The members that etcd has provably accepted, whatever its limit on learners.
        admitted = {self.member_id, *in_database, *(change.member for change in self.changes if change.promotes)}

        membership = self.start_membership
        for change in (logged for logged in self.changes if logged.index > self.applied):
            if _is_valid(change, membership, admitted):
                yield change
                membership = _apply_change(membership, change)

    def membership_at(self, index: int, in_database: Iterable[MemberId] = ()) -> Membership:
        """Return raft's membership after it has applied all entries up to this index."""
        made = (change for change in self.valid_changes(in_database) if change.index <= index)
        return reduce(_apply_change, made, self.start_membership)


SegmentLoader = Callable[[Path, Callable[[], records.Segment]], records.Segment]
"""A cache of sealed segments, such as `inspection.SegmentCache`. It takes a path, and a function that parses it."""


def uncached(_path: Path, parse: Callable[[], records.Segment]) -> records.Segment:
    """The `SegmentLoader` that parses each segment every time."""
    return parse()


def read(data_dir: Path, cache: SegmentLoader = uncached, *, snap_files: bool = True) -> Log:
    """Read the raft log. Raise Damage or OSError; FileNotFoundError means that etcd purged a file meanwhile.

    With `snap_files`, the log starts as in etcd up to 3.6: at the newest committed snapshot whose .snap file is intact.
    Without, it starts as in etcd 3.7: at the newest committed snapshot. It then has no members until `Log.on_database`.
    """
    # Parse the segments, and check that they belong together.
    paths = segment_paths(data_dir)
    segments = [_segment(path, path is paths[-1], cache) for path in paths]
    _check_crc_chain(paths, segments)
    member_id, cluster_id = _identity([data for segment in segments for data in segment.metadata])

    # Find the snapshot at which raft starts.
    state = next((segment.state for segment in reversed(segments) if segment.state is not None), records.HardState())
    marks = _committed_snapshots(segments, state)
    if snap_files:
        start, membership = _newest_with_file(data_dir, marks)
    else:
        start, membership = next(iter(marks), records.Mark()), Membership()

    # The remaining segments must reach back to that snapshot. The two checks differ only in their messages.
    if start.index == 0 and begins_at(paths[0]) > 0:
        raise LogDamage(f"it begins at entry {begins_at(paths[0])}, and no snapshot reaches up to there")
    if begins_at(paths[0]) > start.index:
        raise LogDamage(f"the snapshot ends at entry {start.index}, and the log begins at {begins_at(paths[0])}")

    written = [item for segment in segments for item in segment.written]
    changes = (change for item in written if isinstance(item, records.Run) for change in item.changes)
    return Log(
        cluster_id=cluster_id,
        member_id=member_id,
        start=start,
        start_membership=membership,
        runs=_runs_after(start, written),
        state=state,
        earlier=tuple(change for change in changes if change.index <= start.index),
        end=End(paths[-1], segments[-1].end, segments[-1].crc),
        torn=segments[-1].torn,
        is_restored=any(mark.term == 1 for mark in marks),
    )


def entries(folder: Path, runs: Iterable[records.Run], after: int) -> Iterator[bytes]:
    """Yield the runs' encoded entries whose index is above `after`. Raise Damage or OSError.

    `folder` has the segments. They are read again, because a run has only the place of its entries.
    """
    for name, of_segment in itertools.groupby(runs, key=lambda run: run.segment):
        content = (folder / name).read_bytes()
        for run in of_segment:
            stored = (data for kind, data in records.records(content, run.offset) if kind == records.ENTRY)
            for index in range(run.first, run.last + 1):
                entry = _next_entry(stored, records.Mark(run.term, index))
                if index > after:
                    yield entry


def _next_entry(stored: Iterator[bytes], wanted: records.Mark) -> bytes:
    """Return the next stored entry. Raise Damage unless it is the wanted one."""
    with suppress(StopIteration, IndexError, ValueError):
        entry = next(stored)
        if records.entry_header(entry)[1:3] == (wanted.term, wanted.index):
            return entry
    raise LogDamage(f"entry {wanted.index} changed while it was read")


# ---- segments -------------------------------------------------------------------------------------------------------


def segment_paths(data_dir: Path) -> list[Path]:
    """Return the segments, oldest first. Raise Damage if one is missing."""
    folder = data_dir / "member" / "wal"
    try:
        paths = sorted(path for path in folder.iterdir() if NAME.fullmatch(path.name))
    except FileNotFoundError:
        raise LogDamage("there is none") from None
    if not paths:
        raise LogDamage("it has no segment")

    sequence = [int(path.name[:16], 16) for path in paths]
    for before, number in itertools.pairwise(sequence):
        if number != before + 1:
            raise LogDamage(f"segment {before + 1:016x} is missing")

    return paths


def begins_at(path: Path) -> int:
    """Return the first index that the segment may hold, from its name. 0 is the beginning of the log."""
    return int(path.name[17:33], 16)  # INDEX in `SEQUENCE-INDEX.wal`, where each has 16 digits


def _segment(path: Path, last: bool, cache: SegmentLoader) -> records.Segment:
    """Parse a segment. Only a sealed one may come from the cache, because etcd still writes to the last."""
    bounded_reads.checked(path, RAFT_FILE)  # raises OSError, not Damage: etcd may still run on an oversized file
    if last:
        return _last_segment(path)
    return cache(path, lambda: records.parse_segment(path.read_bytes(), path.name, last=False))


def _last_segment(path: Path) -> records.Segment:
    """Parse the last segment, without reading the preallocated zeros at its end."""
    segment = records.parse_segment(b"".join(_until_zeros(path)), path.name, last=True)

    # If the last record seems torn, the zeros may have been a part of it, such as a large value. So parse it all.
    return records.parse_segment(path.read_bytes(), path.name, last=True) if segment.torn else segment


def _until_zeros(path: Path) -> Iterator[bytes]:
    """Yield the file in chunks, up to the first chunk that has only zeros."""
    with path.open("rb", buffering=0) as file:
        while (chunk := file.read(CHUNK_BYTES)) and any(chunk):
            yield chunk


def _check_crc_chain(paths: Sequence[Path], segments: Sequence[records.Segment]) -> None:
    """Raise Damage unless each segment begins with the previous one's checksum. Like etcd, accept any after a 0."""
    for path, before, segment in zip(paths[1:], segments, segments[1:], strict=False):
        if before.crc != segment.begins_with and before.crc != 0:
            raise LogDamage(f"{path.name} does not continue the segment before it")


# ---- combining the segments -----------------------------------------------------------------------------------------


def _identity(metadata: list[bytes]) -> tuple[MemberId, ClusterId]:
    """Decode etcdserverpb.Metadata {NodeID, ClusterID}, which must be the same in all segments."""
    if len(set(metadata)) != 1:
        raise LogDamage("it names no member" if not metadata else "it names two different members")
    values = int_fields(metadata[0])
    return MemberId(values.get(1, 0)), ClusterId(values.get(2, 0))


def _committed_snapshots(segments: Sequence[records.Segment], state: records.HardState) -> list[records.Mark]:
    """Return the disk snapshots that the log knows to be committed, newest first (wal.ValidSnapshotEntries)."""
    marks = {mark for segment in segments for mark in segment.snapshots if 0 < mark.index <= state.commit}
    return sorted(marks, key=lambda mark: (mark.term, mark.index), reverse=True)


def _newest_with_file(data_dir: Path, marks: Sequence[records.Mark]) -> tuple[records.Mark, Membership]:
    """Return the snapshot that etcd up to 3.6 starts from: the newest intact one (snap.LoadNewestAvailable).

    Without one, return the log's beginning and no members.
    """
    for mark in marks:
        membership = snapshot_membership(snap_path(data_dir, mark), mark)
        if membership is not None:
            return mark, membership
    return records.Mark(), Membership()


def snap_path(data_dir: Path, mark: records.Mark) -> Path:
    return data_dir / "member" / "snap" / SNAP_NAME.format(term=mark.term, index=mark.index)


def snapshot_membership(path: Path, mark: records.Mark) -> Membership | None:
    """Return the membership in a .snap file, or None if the file is missing or corrupt.

    Raise Unavailable if the file is intact, but etcd's member list in it has an unknown format. The file's protobuf
    messages nest as follows, with the numbers of their fields:

        snappb.Snapshot   1 crc, 2 the raftpb.Snapshot
        raftpb.Snapshot   1 etcd's v2 store as JSON, which has the member list, 2 the metadata
        metadata          1 raft's voters and learners, 2 index, 3 term
    """
    try:
        bounded_reads.checked(path, RAFT_FILE)
        outer = path.read_bytes()
    except FileNotFoundError:
        return None

    try:
        raft_snapshot = bytes_fields(outer)[2]
        metadata = bytes_fields(raft_snapshot)[2]
        if google_crc32c.value(raft_snapshot) != int_fields(outer)[1]:
            return None
        # The file must describe the very position that the log has recorded.
        values = int_fields(metadata)
        if (values.get(3, 0), values.get(2, 0)) != (mark.term, mark.index):
            return None
        voters, learners = _conf_state(bytes_fields(metadata).get(1, b""))
    except IndexError, KeyError, ValueError:
        return None

    try:
        return Membership(voters, learners, *_v2_store_members(bytes_fields(raft_snapshot).get(1, b"")))
    except (KeyError, ValueError, TypeError, AttributeError, RecursionError) as error:
        raise Unavailable(UnknownReason.MALFORMED, f"{path.name} lists the members in an unknown format") from error


def _conf_state(data: bytes) -> tuple[frozenset[MemberId], frozenset[MemberId]]:
    """Return the voters (field 1) and the learners (field 2) of a raftpb.ConfState."""
    ids_by_field: dict[int, set[MemberId]] = {1: set(), 2: set()}
    for number, value in fields(data):
        if number in ids_by_field:
            ids_by_field[number] |= set(_ids(value))
    return frozenset(ids_by_field[1]), frozenset(ids_by_field[2])


def _v2_store_members(data: bytes) -> tuple[dict[MemberId, MemberEntry], frozenset[MemberId]]:
    """Return the members (without names) and the removed IDs from etcd's v2 store (membership: storev2.go)."""
    folders = json.loads(data)["Root"]["Children"]["0"]["Children"]
    nodes = {MemberId(int(name, 16)): node["Children"] for name, node in folders["members"]["Children"].items()}
    listed = {member: member_from(member, node["raftAttributes"]["Value"]) for member, node in nodes.items()}
    removed = folders.get("removed_members", {"Children": {}})["Children"]
    return listed, frozenset(MemberId(int(name, 16)) for name in removed)


def _ids(value: int | bytes) -> Iterator[MemberId]:
    """Yield the IDs of a repeated field, packed or not."""
    if isinstance(value, int):
        yield MemberId(value)
        return
    at = 0
    while at < len(value):
        number, at = varint(value, at)
        yield MemberId(number)


def _runs_after(start: records.Mark, written: Iterable[records.Run | records.Mark]) -> tuple[records.Run, ...]:
    """Repeat raft's writes, and return the runs that remain after the start. Raise Damage if entries are missing.

    `written` has the runs and the snapshots (as a Mark) in the order in which etcd wrote them.
    """
    runs = list[records.Run]()
    for item in written:
        if isinstance(item, records.Run):
            # A run replaces all earlier entries from its first index on.
            while runs and runs[-1].first >= item.first:
                runs.pop()
            if runs and runs[-1].last >= item.first:
                runs[-1] = replace(runs[-1], last=item.first - 1)
            runs.append(item)
        elif item.index >= start.index and not any(_has(run, item) for run in runs):
            # The log lacks this snapshot's last entry, so the snapshot came from the leader in place of the entries.
            runs.clear()

    # Each run must begin no later than right after the one before it, and the first right after the start.
    kept = tuple(run for run in runs if run.last > start.index)
    last = start.index
    for run in kept:
        if run.first > last + 1:
            raise LogDamage(f"entries {last + 1} to {run.first - 1} are missing")
        last = run.last

    return kept


def _has(run: records.Run, entry: records.Mark) -> bool:
    return run.term == entry.term and run.first <= entry.index <= run.last


def after_change(membership: Membership, change: records.Change) -> Membership:
    """Return the membership after a committed change, for a caller that cannot see the later entries.

    A second learner is left out until its promotion proves that etcd had accepted it. The voters are right either way.
    """
    if change.promotes and change.member not in {*membership.listed, *membership.removed}:
        membership = _apply_change(membership, replace(change, kind=records.ChangeKind.ADD_LEARNER, promotes=False))
        return _apply_change(membership, change)
    return _apply_change(membership, change) if _is_valid(change, membership, admitted=()) else membership


def _is_valid(change: records.Change, membership: Membership, admitted: Container[MemberId]) -> bool:
    """Validate a change like etcd's ValidateConfigurationChange (membership: cluster.go), the same in 3.4 to 3.7.

    `admitted` holds the IDs that provably became members, whatever the limit on learners.
    """
    if change.member in membership.removed:
        return False  # etcd never accepts a removed ID again

    existing = membership.listed.get(change.member)
    if change.kind is records.ChangeKind.REMOVE:
        return existing is not None
    if change.promotes:
        return existing is not None and existing.is_learner

    # An update or an addition remains. Neither may use a peer URL of another member.
    others = [member for member in membership.listed.values() if member is not existing]
    urls_in_use = {url for member in others for url in member.peer_urls}
    if not urls_in_use.isdisjoint(change.entry.peer_urls):
        return False
    if change.kind is records.ChangeKind.UPDATE:
        return existing is not None
    if existing is not None:
        return False  # an addition needs a new ID
    if change.kind is records.ChangeKind.ADD_LEARNER and any(member.is_learner for member in others):
        return change.member in admitted  # the log does not record --max-learners

    return True


def _apply_change(membership: Membership, change: records.Change) -> Membership:
    """Return the membership after a valid change."""
    member = change.member
    this_member = {member}
    if change.kind is records.ChangeKind.REMOVE:
        return Membership(
            voters=membership.voters - this_member,
            learners=membership.learners - this_member,
            listed={other: entry for other, entry in membership.listed.items() if other != member},
            removed=membership.removed | this_member,
        )

    # etcd's member list. Before 3.5.31 an update also cleared the learner flag there. No file shows whether that
    # happened, so the flag is kept.
    entry = change.entry
    if change.promotes:
        entry = replace(membership.listed[member], is_learner=False)
    elif change.kind is records.ChangeKind.UPDATE:
        entry = replace(membership.listed[member], peer_urls=entry.peer_urls)
    changed = replace(membership, listed={**membership.listed, member: entry})

    # Raft's voters and learners. A promotion is an ADD, and an update affects neither.
    if change.kind is records.ChangeKind.ADD:
        return replace(changed, voters=changed.voters | this_member, learners=changed.learners - this_member)
    if change.kind is records.ChangeKind.ADD_LEARNER:
        return replace(changed, learners=changed.learners | this_member)
    return changed
