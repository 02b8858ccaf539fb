"""Parses one segment of etcd's raft log, and encodes records for it.

A *segment* is one file of the raft log; `wal` combines the segments. A *record* is the unit that etcd appends to it,
and holds one of these: a raft entry, raft's hard state, the position of a raft snapshot, the IDs of the member and its
cluster (metadata), or a checksum.

The format is etcd's (server/storage/wal: encoder.go, decoder.go; walpb and raftpb). A segment is a sequence of frames.
Each has an 8-byte length, whose top byte gives the padding to a multiple of 8, and a record {type, crc, data}. The
CRC-32C runs over all records of all segments. Each segment begins with a record of type CRC: the value so far.

A crash can leave the last record *torn*: some of its sectors were never written, and still hold zeros. etcd cuts the
log off there, so a torn record at the log's end is no damage. Any other invalid record raises `LogDamage`.

For speed, the messages are decoded by hand. These are their protobuf tags:

    walpb.Record   0x08 type   0x10 crc    0x1a data
    raftpb.Entry   0x08 type   0x10 term   0x18 index   0x22 data (field 4)
"""

import re
import struct
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from enum import IntEnum

import google_crc32c

from agent.etcd.files.bolt import member_from
from agent.etcd.files.damage import LogDamage
from agent.etcd.protobuf_fields import bytes_fields, encode_bytes, encode_varint, int_fields, varint
from agent.model.documents import load
from agent.model.etcd.members import MemberEntry
from agent.model.ids import MemberId
from agent.model.limits import RAFT_FILE

FRAME = struct.Struct("<q")  # signed: the top bit says that the record has padding
UNUSED = bytes(FRAME.size)  # in place of a frame: the rest of the file is preallocated space
LENGTH_MASK = (1 << 56) - 1
SECTOR_BYTES = 512  # etcd's minSectorSize: the unit that a disk writes atomically
UNWRITTEN_SECTOR = bytes(SECTOR_BYTES)  # stands in for a record that the end of the file cuts off: it counts as torn

METADATA, ENTRY, STATE, CRC, SNAPSHOT = 1, 2, 3, 4, 5  # walpb.Record's types

LOGIN = 1012  # the field `authenticate` of InternalRaftRequest
LOGIN_TAG = encode_bytes(LOGIN, b"")[:-1]  # an empty field without its length


class ChangeKind(IntEnum):
    """raftpb.ConfChangeType."""

    ADD = 0  # also: promote
    REMOVE = 1
    UPDATE = 2
    ADD_LEARNER = 3


@dataclass(frozen=True, slots=True)
class Change:
    """A log entry that proposes a membership change. etcd may have rejected it."""

    index: int
    kind: ChangeKind
    entry: MemberEntry  # for a removal or a promotion, only the ID is set
    promotes: bool  # this ADD makes a learner a voter (`isPromote` in etcd's ConfigChangeContext)

    @property
    def member(self) -> MemberId:
        return self.entry.id


@dataclass(frozen=True, slots=True)
class HardState:
    """Raft's persistent state: the term, the vote in that term, and the commit index."""

    term: int = 0
    vote: int = 0
    commit: int = 0


@dataclass(frozen=True, slots=True)
class Mark:
    """A position in the raft log. Term 0, index 0 is the beginning."""

    term: int = 0
    index: int = 0


@dataclass(slots=True)
class Run:
    """Consecutive entries of one term. It says where they lie, so that a parsed log need not keep their data."""

    first: int  # the index of its first entry
    last: int  # the index of its last entry
    term: int
    segment: str = ""  # the name of its file
    offset: int = 0  # of its first record in that file
    changes: list[Change] = field(default_factory=list)  # those of its entries that propose a change of the members

    # Requests of the v2 API, at which a newer etcd may exit (see `v2_requests`).
    v2_requests: list[int] = field(default_factory=list)  # the indices of all
    v2_of_clients: list[int] = field(default_factory=list)  # those among them that are not etcd's own


@dataclass(frozen=True, slots=True)
class Segment:
    """The contents of one segment file."""

    begins_with: int  # the final checksum of the previous segment
    crc: int  # the checksum after its last record
    end: int  # the byte offset for the next record
    torn: bool  # the file has a partly written record at `end`
    metadata: tuple[bytes, ...]  # each names the member and the cluster
    state: HardState | None  # the last one in this segment
    snapshots: frozenset[Mark]  # all that it records, committed or not
    written: tuple[Run | Mark, ...]
    """The runs of entries and the committed snapshots, in the order in which etcd wrote them.

    The order matters, because a later run or a snapshot from the leader can replace earlier entries.
    """


class _Builder:
    """The state of a segment while it is parsed."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.begins_with: int | None = None
        self.crc = 0
        self.metadata: list[bytes] = []
        self.state: HardState | None = None
        self.snapshots: set[Mark] = set()
        self.written: list[Run | Mark] = []
        self._undecided: list[int] = []  # the places in `written` of the snapshots that no hard state follows yet

    def add(self, kind: int, crc: int, data: bytes, offset: int) -> None:
        """Add a record whose checksum is verified, or one of type CRC."""
        if kind == ENTRY:
            self._entry(data, offset)
        elif kind == STATE:
            values = int_fields(data)
            self.state = HardState(term=values.get(1, 0), vote=values.get(2, 0), commit=values.get(3, 0))
            self._drop_snapshots_above(self.state.commit)
        elif kind == METADATA:
            self.metadata.append(data)
        elif kind == CRC:
            # The first such record gives the checksum's starting value. A later one must repeat the running checksum,
            # unless that is 0: etcd does not compare in that case either.
            if self.begins_with is not None and self.crc not in (0, crc):
                raise LogDamage(f"{self.name}: a checksum within it is wrong")
            self.begins_with = crc if self.begins_with is None else self.begins_with
            self.crc = crc
        elif kind == SNAPSHOT:
            values = int_fields(data)
            mark = Mark(term=values.get(2, 0), index=values.get(1, 0))
            self.snapshots.add(mark)
            self._undecided.append(len(self.written))
            self.written.append(mark)
        else:
            raise LogDamage(f"{self.name}: a record of the unknown type {kind}")

    def _drop_snapshots_above(self, commit: int) -> None:
        """Decide the snapshots in `_undecided`: remove from `written` those that lie above this commit index.

        A follower records a snapshot from its leader, and then writes a hard state that commits it. After a crash in
        between, etcd goes on without that snapshot.
        """
        # The last place comes first, so that a deletion does not shift the places that remain.
        while self._undecided:
            place = self._undecided.pop()
            mark = self.written[place]
            if isinstance(mark, Mark) and mark.index > commit:
                del self.written[place]

    def _entry(self, data: bytes, offset: int) -> None:
        """Add an entry to the last run, or begin a new run with it."""
        entry_type, term, index, at = entry_header(data)
        run = self.written[-1] if self.written else None
        if not isinstance(run, Run) or index != run.last + 1 or term != run.term:
            run = Run(index, index, term, self.name, offset)
            self.written.append(run)

        run.last = index
        if entry_type:  # any other type than 0 changes the members
            run.changes.append(_change(index, entry_type, bytes_fields(data).get(4, b"")))
        elif is_v2_request(data, at):
            run.v2_requests.append(index)
            if not _is_etcds_own(bytes_fields(bytes_fields(data)[4])):
                run.v2_of_clients.append(index)

    def build(self, end: int, torn: bool) -> Segment:
        """Return the segment, whose records end at this offset."""
        # No hard state follows the snapshots that are still undecided, so the segment's last one decides them.
        self._drop_snapshots_above(0 if self.state is None else self.state.commit)
        return Segment(
            begins_with=self.begins_with or 0,
            crc=self.crc,
            end=end,
            torn=torn,
            metadata=tuple(self.metadata),
            state=self.state,
            snapshots=frozenset(self.snapshots),
            written=tuple(self.written),
        )


def entry_header(entry: bytes) -> tuple[int, int, int, int]:
    """Return the type, term and index of a raftpb.Entry, and the offset of its Data field.

    etcd writes the fields in this order. 3.7 omits the type of a normal entry. Raft always sets term and index.
    """
    # The type takes two bytes, its tag and its value. Then follow the term and the index, each after its tag.
    entry_type, at = (entry[1], 2) if entry[0] == 0x08 else (0, 0)
    if entry[at] != 0x10:
        raise ValueError("an entry has no term")
    term, at = varint(entry, at + 1)
    if entry[at] != 0x18:
        raise ValueError("an entry has no index")
    index, at = varint(entry, at + 1)
    return entry_type, term, index, at


def is_v2_request(entry: bytes, at: int) -> bool:
    """Return whether the Data field at this offset is an etcdserverpb.Request. A v3 request has no field 2."""
    if at == len(entry):
        return False

    # A v2 request begins with its ID (tag 0x08), which its method follows (field 2, tag 0x12).
    length, at = varint(entry, at + 1)
    return length > 0 and entry[at] == 0x08 and entry.startswith(b"\x12", varint(entry, at + 1)[1])


def _is_etcds_own(request: Mapping[int, bytes]) -> bool:
    """Return whether a v2 request sets a member's attributes or the cluster version (3.6: v2ToV3Request)."""
    method = request.get(2)
    path = request.get(3, b"")
    return method == b"PUT" and re.fullmatch(rb"/0/(version|members/[0-9a-fA-F]{1,16}/attributes)", path) is not None


def parse_segment(data: bytes, name: str, last: bool) -> Segment:
    """Parse one segment, or raise LogDamage. Only the log's `last` segment may end in a torn record."""
    builder = _Builder(name)
    at = 0
    size = len(data)
    while at < size:
        # The frame's length lies at `at`. The record reaches from `begin` to `end`, and its padding to `padded_end`.
        begin = at + FRAME.size
        if begin > size:  # the file ends inside the length
            return _end_at_bad_record(builder, at, last, UNWRITTEN_SECTOR)
        if data.startswith(UNUSED, at):
            break
        end, padded_end = _frame(data, at)
        if end - begin > RAFT_FILE.most:  # far above --max-request-bytes: a flipped bit in the length
            raise LogDamage(f"{name}: the record at byte {at} is too long")
        if padded_end > size:  # the file ends inside the record or its padding
            return _end_at_bad_record(builder, at, last, UNWRITTEN_SECTOR)
        if not _add_if_intact(builder, data, begin, end):
            return _end_at_bad_record(builder, at, last, data[begin:padded_end], begin)
        at = padded_end

    return builder.build(at, torn=False)


def records(data: bytes, at: int = 0) -> Iterator[tuple[int, bytes]]:
    """Yield the type and data of each record from this offset on, in a segment that `parse_segment` has verified."""
    while at < len(data) and not data.startswith(UNUSED, at):
        end, padded_end = _frame(data, at)
        kind, _, payload = parse_record(data, at + FRAME.size, end)
        yield kind, payload
        at = padded_end


def _frame(data: bytes, at: int) -> tuple[int, int]:
    """Return the end offsets of the record and of the padding, for the frame at this offset."""
    # The low 56 bits are the record's length. If the top bit is set, the three bits above those give the padding.
    (frame,) = FRAME.unpack_from(data, at)
    end = at + FRAME.size + (frame & LENGTH_MASK)
    return end, end + ((frame >> 56) & 7 if frame < 0 else 0)


def _add_if_intact(builder: _Builder, data: bytes, begin: int, end: int) -> bool:
    """Add the record to the builder and return True, or return False if its structure or its checksum is wrong.

    Raise LogDamage if the checksum is right and the content is invalid. A torn write cannot explain that.
    """
    try:
        kind, crc, payload = parse_record(data, begin, end)
    except IndexError, ValueError:
        return False
    if kind != CRC:
        running = google_crc32c.extend(builder.crc, payload)
        if running != crc:
            return False
        builder.crc = running

    try:
        builder.add(kind, crc, payload, begin - FRAME.size)
    except (IndexError, ValueError, TypeError, AttributeError) as error:
        raise LogDamage(f"{builder.name}: a record at byte {begin} is invalid: {error}") from error

    return True


def parse_record(data: bytes, begin: int, end: int) -> tuple[int, int, bytes]:
    """Return the type, the checksum and the data of a walpb.Record. etcd always writes the fields in this order."""
    if data[begin] != 0x08 or data[begin + 2] != 0x10:
        raise ValueError("not a record")

    # The type is the single byte at `begin + 1`. A record without data ends after its checksum.
    crc, at = varint(data, begin + 3)
    if at == end:
        return data[begin + 1], crc, b""
    if data[at] != 0x1A:
        raise ValueError("not a record")

    length, at = varint(data, at + 1)
    if at + length != end:
        raise ValueError("not a record")

    return data[begin + 1], crc, data[at:end]


def _end_at_bad_record(builder: _Builder, at: int, last: bool, record: bytes, offset: int = 0) -> Segment:
    """End the segment at the invalid record at `at`, if etcd would truncate the log there. Otherwise raise Damage.

    `record` has its bytes, which begin at `offset` in the file. `last`: this is the log's last segment.
    """
    if last and _is_torn(record, offset):
        return builder.build(at, torn=True)
    raise LogDamage(f"{builder.name}: the record at byte {at} is corrupt")


def _is_torn(record: bytes, offset: int) -> bool:
    """Return whether a sector of the record was never written (decoder.isTornEntry)."""
    at = 0
    while at < len(record):
        length = SECTOR_BYTES - (offset + at) % SECTOR_BYTES
        if not any(record[at : at + length]):
            return True
        at += length
    return False


def change_in(entry: bytes) -> Change | None:
    """Return the change of the members that this raftpb.Entry proposes, or None if it is a normal entry."""
    entry_type, _, index, _ = entry_header(entry)
    return _change(index, entry_type, bytes_fields(entry).get(4, b"")) if entry_type else None


def _change(index: int, entry_type: int, data: bytes) -> Change:
    """Decode a raftpb.ConfChange {ID, Type, NodeID, Context as JSON}. etcd up to 3.7 writes no other kind."""
    if entry_type != 1:
        raise ValueError(f"a membership change of the unknown kind {entry_type}")
    values = int_fields(data)
    context = bytes_fields(data).get(4, b"{}")
    entry = member_from(MemberId(values.get(3, 0)), context)
    return Change(index, ChangeKind(values.get(2, 0)), entry, promotes=load(context).get("isPromote") is True)


def without_login(entry: bytes) -> bytes:
    """Return the entry as the log archive stores it: a login loses its data, and any other entry is unchanged.

    A client's login token consists of a random part, which is in the login's entry, and that entry's index. So anyone
    who reads the archive could use the token. The entry therefore loses its whole request, which changes nothing in the
    database. If only the random part were emptied, a replay would issue a token that can be guessed.
    """
    # The search for the tag is only a quick filter, because a key or a value may contain the same bytes.
    if LOGIN_TAG not in entry:
        return entry
    entry_type, _, _, at = entry_header(entry)
    is_login = not entry_type and LOGIN in bytes_fields(bytes_fields(entry).get(4, b""))
    return entry[:at] if is_login else entry


def encode_record(kind: int, data: bytes, crc: int) -> bytes:
    """Encode a record and its frame, continuing from the checksum `crc`."""
    checksum = encode_varint(google_crc32c.extend(crc, data))
    record = b"\x08%c\x10%b\x1a%b%b" % (kind, checksum, encode_varint(len(data)), data)  # type, crc and data, with tags
    # The frame's top byte is 0x80 plus the number of padding bytes, or 0 without padding.
    padding = -len(record) % 8
    frame = len(record) | ((0x80 | padding) << 56 if padding else 0)
    return struct.pack("<Q", frame) + record + b"\0" * padding
