"""Reads etcd's write-ahead log without etcd, and tells what raft would find in it at its next start.

The log is a row of segments `SEQUENCE-INDEX.wal` (server/storage/wal: wal.go); one by itself is read in `etcd_records`.

House rules. What a crash leaves is not damage: a log that breaks off within its last record, of which a sector was
never written; etcd cuts it off there (wal.Repair, decoder.isTornEntry). Everything else is, and here we are stricter
than etcd: it also cuts the log off, and runs on the rest, where a length in the last segment was garbled (measured:
3.4.23, 3.5.16, 3.5.30). etcd reads *all* segments that are there at its start (wal.ValidSnapshotEntries), and refuses
to start where an old one is garbled, so we read them, too; old ones may have been purged. A later entry with
an index that was there before replaces it and all that came after it. The log counts from the newest snapshot that
the log knows to be committed; up to etcd 3.6 its .snap file must be whole, too. May be read while etcd writes.

Not every change of the membership that is in the log was made. etcd writes it there first, and judges it once it is
committed, by its own list of the members. What it refuses (a second learner, a peer URL that is taken) stays in the
log, and raft never hears of it. A refused voter that is counted, or a real one that is not, makes another quorum, and
either may prove a loss that is none. So we judge as etcd does, by the same list: each snapshot has it, and a log
without one begins empty; etcd 3.7 takes it from the database. What the files do not tell is not guessed:

- A snapshot whose list we cannot make out (no etcd up to 3.7 writes one) makes the log unknown, not damaged.
- etcd allows one learner, or as many as `--max-learners` (3.6) says. So a learner beyond the first counts where
  something proves that it was taken in: the database lists it, the log promotes it, or the log is its own. One that
  is left out wrongly was added a moment before this etcd ended, and has no vote.
"""

from __future__ import annotations

import itertools
import json
import re
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import reduce
from pathlib import Path

import google_crc32c

from agent.etcd.files.bolt import Contents, member_from
from agent.etcd.files.damage import Damage
from agent.etcd.files.records import (
    Change,
    ChangeKind,
    HardState,
    Mark,
    Run,
    Segment,
    parsed,
)
from agent.etcd.protobuf_fields import fields, numbers, texts, varint
from agent.model.faults import Unavailable
from agent.model.ids import ClusterId, MemberId
from agent.model.known import UnknownReason
from agent.model.limits import RAFT_FILE
from agent.model.members import MemberEntry
from agent.system import bounded

NAME = re.compile(r"([0-9a-f]{16})-([0-9a-f]{16})\.wal")
SNAP_NAME = "{term:016x}-{index:016x}.snap"

CHUNK_BYTES = 1 << 20


@dataclass(frozen=True, slots=True)
class End:
    """Where the log goes on."""

    path: Path
    offset: int
    crc: int


@dataclass(frozen=True, slots=True)
class Membership:
    """Raft's own list: who counts, and who only listens."""

    voters: frozenset[MemberId] = frozenset()
    learners: frozenset[MemberId] = frozenset()
    listed: Mapping[MemberId, MemberEntry] = field(default_factory=dict)  # etcd's, by which it judges the next change
    removed: frozenset[MemberId] = frozenset()  # they never come back


@dataclass(frozen=True, slots=True)
class Log:
    """The whole log, as raft would find it."""

    cluster_id: ClusterId
    member_id: MemberId
    start: Mark  # the snapshot that it counts from
    start_membership: Membership  # as of that snapshot, or as of `applied`
    ends: tuple[
        Mark, ...
    ]  # how far the entries of one term reach, each; the first is the start, the last the log's end
    state: HardState
    changes: tuple[Change, ...]  # after the start, committed or not
    earlier: tuple[Change, ...]  # before it, as far as segments hold them: what became of them is in the snapshot
    end: End
    torn: bool
    v2_requests: tuple[int, ...] = ()  # the indices of those after the start, committed or not
    applied: int = 0  # the changes up to this index are in `start_membership` already

    @property
    def last_term(self) -> int:
        return self.ends[-1].term

    @property
    def last_index(self) -> int:
        return self.ends[-1].index

    def term_at(self, index: int) -> int:
        """Of this entry; of the log's first or last one for what is before or behind it."""
        return next((each.term for each in self.ends if each.index >= index), self.last_term)

    def on_database(self, database: Contents) -> Log:
        """This log as etcd 3.7 applies it: to the database's members, from the database's index on."""
        listed = {each.id: each for each in database.members}
        learners = frozenset(each.id for each in database.members if each.is_learner)
        membership = Membership(frozenset(listed) - learners, learners, listed, database.removed)
        return replace(self, start_membership=membership, applied=database.consistent_index)

    def valid_changes(self, served: Iterable[MemberId] = ()) -> Iterator[Change]:
        """Those that etcd makes once they are committed. `served`: whom the database lists."""
        taken_in = {self.member_id, *served, *(each.member for each in self.changes if each.promotes)}
        now = self.start_membership
        for change in (each for each in self.changes if each.index > self.applied):
            if _is_valid(change, now, taken_in):
                yield change
                now = _changed(now, change)

    def membership_at(self, index: int, served: Iterable[MemberId] = ()) -> Membership:
        """As raft has it once it has applied this entry and everything before it."""
        made = (each for each in self.valid_changes(served) if each.index <= index)
        return reduce(_changed, made, self.start_membership)


Keep = Callable[[Path, Callable[[], Segment]], Segment]
"""A memory for segments that will not change any more: the one it has, or the one that it is given to make."""


def read(data_dir: Path, keep: Keep = lambda _, make: make(), *, snap_files: bool = True) -> Log:
    """Raises Damage; OSError where a file cannot be read, FileNotFoundError where etcd purged it meanwhile.

    Without `snap_files` the log starts where etcd 3.7 starts it, and has no membership until `Log.on_database`.
    """
    paths = segment_paths(data_dir)
    segments = [_segment(path, path is paths[-1], keep) for path in paths]
    _check_the_chain(paths, segments)
    member_id, cluster_id = _identity([each for segment in segments for each in segment.metadata])
    state = next((segment.state for segment in reversed(segments) if segment.state is not None), HardState())
    marks = _committed_snapshots(segments, state)
    start, membership = _newest_with_file(data_dir, marks) if snap_files else (next(iter(marks), Mark()), Membership())
    if start.index == 0 and _begins_at(paths[0]) > 0:
        raise Damage(f"log: it begins at entry {_begins_at(paths[0])}, and no snapshot reaches up to there")
    if _begins_at(paths[0]) > start.index:
        raise Damage(f"log: the snapshot ends at entry {start.index}, and the log begins at {_begins_at(paths[0])}")
    runs = [run for segment in segments for run in segment.runs]
    ends, changes, v2_requests = _played(start, runs)
    return Log(
        cluster_id=cluster_id,
        member_id=member_id,
        start=start,
        start_membership=membership,
        ends=ends,
        state=state,
        changes=changes,
        earlier=tuple(change for run in runs for change in run.changes if change.index <= start.index),
        end=End(paths[-1], segments[-1].end, segments[-1].crc),
        torn=segments[-1].torn,
        v2_requests=v2_requests,
    )


# ---- segments -------------------------------------------------------------------------------------------------------


def segment_paths(data_dir: Path) -> list[Path]:
    """The segments, oldest first. Raises Damage if one is missing."""
    folder = data_dir / "member" / "wal"
    try:
        paths = sorted(path for path in folder.iterdir() if NAME.fullmatch(path.name))
    except FileNotFoundError:
        raise Damage("log: there is none") from None
    if not paths:
        raise Damage("log: it has no segment")
    sequence = [int(path.name[:16], 16) for path in paths]
    for before, number in itertools.pairwise(sequence):
        if number != before + 1:
            raise Damage(f"log: segment {before + 1:016x} is missing")
    return paths


def segments_before(data_dir: Path, start: Mark) -> list[Path]:
    """The segments that etcd does not replay when it starts from this snapshot (wal.selectWALFiles)."""
    pairs = itertools.pairwise(segment_paths(data_dir))
    return [path for path, following in pairs if _begins_at(following) <= start.index]


def _begins_at(path: Path) -> int:
    """The first entry that this segment may hold, by its name; 0: the log's beginning."""
    return int(path.name[17:33], 16)


def _segment(path: Path, last: bool, keep: Keep) -> Segment:
    bounded.checked(path, RAFT_FILE)  # an OSError, not Damage: etcd may well run on it
    if last:
        return _last_segment(path)
    return keep(path, lambda: parsed(path.read_bytes(), path.name, last=False))


def _last_segment(path: Path) -> Segment:
    """Most of it is space that etcd has reserved: read up to there, unless that is in the middle of a record."""
    segment = parsed(b"".join(_until_zeros(path)), path.name, last=True)
    return parsed(path.read_bytes(), path.name, last=True) if segment.torn else segment


def _until_zeros(path: Path) -> Iterator[bytes]:
    with path.open("rb", buffering=0) as file:
        while (chunk := file.read(CHUNK_BYTES)) and any(chunk):
            yield chunk


def _check_the_chain(paths: Sequence[Path], segments: Sequence[Segment]) -> None:
    for path, before, segment in zip(paths[1:], segments, segments[1:], strict=False):
        if before.crc != segment.begins_with and before.crc != 0:
            raise Damage(f"log: {path.name} does not continue the segment before it")


# ---- what the segments say together ---------------------------------------------------------------------------------


def _identity(metadata: list[bytes]) -> tuple[MemberId, ClusterId]:
    """etcdserverpb.Metadata {NodeID, ClusterID}."""
    if len(set(metadata)) != 1:
        raise Damage("log: it does not say whose it is" if not metadata else "log: it is of two members")
    said = numbers(metadata[0])
    return MemberId(said.get(1, 0)), ClusterId(said.get(2, 0))


def _committed_snapshots(segments: Sequence[Segment], state: HardState) -> list[Mark]:
    """The disk snapshots that the log records and knows to be committed, newest first (wal.ValidSnapshotEntries)."""
    marks = {mark for segment in segments for mark in segment.snapshots if 0 < mark.index <= state.commit}
    return sorted(marks, key=lambda mark: (mark.term, mark.index), reverse=True)


def _newest_with_file(data_dir: Path, marks: Sequence[Mark]) -> tuple[Mark, Membership]:
    """The snapshot that etcd up to 3.6 starts from: the newest whose file is whole (snap.LoadNewestAvailable)."""
    for mark in marks:
        membership = snapshot_membership(data_dir / "member" / "snap" / SNAP_NAME.format(**_as_dict(mark)), mark)
        if membership is not None:
            return mark, membership
    return Mark(), Membership()


def _as_dict(mark: Mark) -> dict[str, int]:
    return {"term": mark.term, "index": mark.index}


def snapshot_membership(path: Path, mark: Mark) -> Membership | None:
    """The lists as of this snapshot; None where the file is missing or not what was written.

    snappb.Snapshot {crc, data} around raftpb.Snapshot {data, metadata {conf_state {voters, learners}, index, term}}.
    Unavailable where etcd's list is there in a way that we do not know.
    """
    try:
        bounded.checked(path, RAFT_FILE)
        outer = path.read_bytes()
    except FileNotFoundError:
        return None
    try:
        content = texts(outer)[2]
        metadata = texts(content)[2]
        if google_crc32c.value(content) != numbers(outer)[1]:
            return None
        said = numbers(metadata)
        if (said.get(3, 0), said.get(2, 0)) != (mark.term, mark.index):
            return None
        voters, learners = _conf_state(texts(metadata).get(1, b""))
    except (IndexError, KeyError, ValueError):
        return None
    try:
        return Membership(voters, learners, *_store(texts(content).get(1, b"")))
    except (KeyError, ValueError, TypeError, AttributeError, RecursionError) as error:
        raise Unavailable(
            UnknownReason.MALFORMED, f"{path.name} lists the members in a way that is not known"
        ) from error


def _conf_state(data: bytes) -> tuple[frozenset[MemberId], frozenset[MemberId]]:
    found: dict[int, set[MemberId]] = {1: set(), 2: set()}
    for number, value in fields(data):
        if number in found:
            found[number] |= set(_ids(value))
    return frozenset(found[1]), frozenset(found[2])


def _store(data: bytes) -> tuple[dict[MemberId, MemberEntry], frozenset[MemberId]]:
    """Whom etcd lists, here without names, and whom it has removed: its v2 store (membership: storev2.go)."""
    folders = json.loads(data)["Root"]["Children"]["0"]["Children"]
    said = {MemberId(int(name, 16)): each["Children"] for name, each in folders["members"]["Children"].items()}
    listed = {member: member_from(member, each["raftAttributes"]["Value"]) for member, each in said.items()}
    removed = folders.get("removed_members", {"Children": {}})["Children"]
    return listed, frozenset(MemberId(int(name, 16)) for name in removed)


def _ids(value: int | bytes) -> Iterator[MemberId]:
    """One, or several that are packed."""
    if isinstance(value, int):
        yield MemberId(value)
        return
    at = 0
    while at < len(value):
        number, at = varint(value, at)
        yield MemberId(number)


def _played(start: Mark, runs: Sequence[Run]) -> tuple[tuple[Mark, ...], tuple[Change, ...], tuple[int, ...]]:
    """Where each term ends, and the changes and v2 requests that are left once later runs have replaced earlier."""
    ends, changes, v2_requests = [start], list[Change](), list[int]()
    for run in runs:
        if run.last <= start.index:
            continue
        first = max(run.first, start.index + 1)
        if first > ends[-1].index + 1:
            raise Damage(f"log: entries {ends[-1].index + 1} to {first - 1} are missing")
        changes = [each for each in changes if each.index < first]
        changes += [each for each in run.changes if each.index > start.index]
        v2_requests = [each for each in v2_requests if each < first]
        v2_requests += [each for each in run.v2_requests if each > start.index]
        ends = [*_cut_off_before(first, ends), Mark(run.term, run.last)]
    return tuple(ends), tuple(changes), tuple(v2_requests)


def _cut_off_before(first: int, ends: Sequence[Mark]) -> list[Mark]:
    kept = [each for each in ends if each.index < first]
    if len(kept) < len(ends) and kept[-1].index < first - 1:
        kept.append(Mark(ends[len(kept)].term, first - 1))
    return kept


def _is_valid(change: Change, now: Membership, taken_in: Container[MemberId]) -> bool:
    """etcd's ValidateConfigurationChange (membership: cluster.go), the same from 3.4 to 3.7.

    `taken_in`: who is proven to have become a member, however many learners there were.
    """
    known = now.listed.get(change.member)
    if change.member in now.removed:
        return False
    if change.kind is ChangeKind.REMOVE:
        return known is not None
    if change.promotes:
        return known is not None and known.is_learner
    if (known is not None) is not (change.kind is ChangeKind.UPDATE):
        return False
    others = [each for each in now.listed.values() if each is not known]
    if any(url in each.peer_urls for each in others for url in change.entry.peer_urls):
        return False
    is_one_more = change.kind is ChangeKind.ADD_LEARNER and any(each.is_learner for each in others)
    return not is_one_more or change.member in taken_in


def _changed(now: Membership, change: Change) -> Membership:
    """An update tells raft nothing; whether etcd before 3.5.31 then forgets that this is a learner is in no file."""
    member, entry, one = change.member, change.entry, {change.member}
    if change.kind is ChangeKind.REMOVE:
        rest = {each: known for each, known in now.listed.items() if each != member}
        return Membership(now.voters - one, now.learners - one, rest, now.removed | one)
    if change.promotes:
        entry = replace(now.listed[member], is_learner=False)
    elif change.kind is ChangeKind.UPDATE:
        entry = replace(now.listed[member], peer_urls=entry.peer_urls)
    now = replace(now, listed={**now.listed, member: entry})
    if change.kind is ChangeKind.ADD:
        return replace(now, voters=now.voters | one, learners=now.learners - one)
    return replace(now, learners=now.learners | one) if change.kind is ChangeKind.ADD_LEARNER else now


def rescuable_end(log: Log) -> int:
    """The last entry that a rescue keeps: all but this member's own uncommitted removal and what follows it."""
    leaving = (
        each.index - 1
        for each in log.changes
        if each.kind is ChangeKind.REMOVE and each.member == log.member_id and each.index > log.state.commit
    )
    return min(leaving, default=log.last_index)
