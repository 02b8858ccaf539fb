"""Follows the raft log of a running etcd for the log archive, and reads its committed entries.

The log is a sequence of files, the *segments*. A segment is a sequence of *records*, each after a *frame* of 8 bytes
that gives its length. A record holds a raft entry, or something else, such as the position of a raft snapshot. The
module `records` describes the format. This module has a faster parser of its own, because it sees every write.

- `LogTail` answers the shipper's questions. It holds no file open between calls, and locks none.
- `_Scan` remembers where each entry lies in the files. It keeps no content, so a backlog costs little memory.
- `_whole_records` finds the records in the bytes of one read.

The files do not show what is committed: raft writes its commit index late. So the caller first asks etcd for its last
applied entry. If the log has an entry of that term at or after that index, all entries up to that index are committed
(raft's log matching). Otherwise a deposed leader's entries may still be in their place, and nothing is returned yet.

The entry of a client's login holds a part of its token, so it is returned without its content (`without_login`). The
digests of `read` and `ends_with` are of the original entries, because each agent compares them with its own raft log.
"""

import os
import re
import struct
from array import array
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import groupby
from pathlib import Path
from typing import NamedTuple

import google_crc32c

from agent.etcd.files import bolt
from agent.etcd.files.btree import Tree
from agent.etcd.files.damage import Damage
from agent.etcd.files.records import CRC, ENTRY, FRAME, LENGTH_MASK, SNAPSHOT, UNUSED, entry_header, without_login
from agent.etcd.files.wal import begins_at, segment_paths
from agent.etcd.protobuf_fields import bytes_fields, int_fields, varint
from agent.model.bucket.log_archive import CommittedEntries, NotInLog
from agent.model.etcd.members import LogEnd
from agent.model.faults import Unavailable
from agent.model.known import UnknownReason
from agent.model.limits import RAFT_FILE
from agent.system import durable_files

READ_BYTES = 256 << 10
"""The size of one read, unless a single record is larger."""
MARK_BYTES = 24
"""The most bytes of a `_Landmark`. So many bytes from a frame on include its record's length, type and checksum."""

HEAD = struct.Struct("<I5xB")
"""Unpacks the length from a frame, skips 5 bytes, and unpacks the type from the record that follows."""
VARINT = rb"[\x80-\xff]{0,9}+[\x00-\x7f]"
RECORD = re.compile(rb"\x08.\x10(?P<crc>%b)(?:\x1a%b|\Z)" % (VARINT, VARINT), re.DOTALL)
"""A walpb.Record up to its data. Decoding the numbers of every record would be most of the log archive's CPU time."""


def digest(entry: bytes) -> int:
    """Return a checksum of the entry's term and content. It is the same for the encodings of all etcd versions."""
    # Item 1 of the header is the term, which seeds the checksum. Field 4 of a raftpb.Entry is its content.
    return int(google_crc32c.extend(entry_header(entry)[1] & 0xFFFFFFFF, bytes_fields(entry).get(4, b"")))


class LogTail:
    """`agent.interfaces.RaftLog` on a data directory. That interface documents the methods.

    It keeps its last `_Scan`, so that the next call reads only what etcd has appended since.
    """

    def __init__(self, data_dir: Path) -> None:
        self._data_dir = data_dir
        self._scan: _Scan | None = None
        self._end: tuple[int, int] | None = None  # the index and digest of the scan's last entry, if known
        self._version: str | None = None  # the database's cluster version
        self._version_stamp: object = None  # the database's inode and transaction when that version was read

    def cluster_version(self) -> str | None:
        """Return the database's cluster version.

        An idle shipper asks every second, so the database is parsed only if etcd has committed to it since.
        """
        path = self._data_dir / "member/snap/db"
        with self._reading():
            with path.open("rb", buffering=0) as file:
                stamp = os.fstat(file.fileno()).st_ino, Tree(file.fileno()).meta
            if stamp != self._version_stamp:
                self._version = bolt.read(path).cluster_version
                self._version_stamp = stamp
            return self._version

    def applied(self) -> tuple[LogEnd, int]:
        """Return the last entry that the database has applied, and the database's revision."""
        with self._reading():
            contents = bolt.read(self._data_dir / "member/snap/db")
            return LogEnd(contents.term, contents.consistent_index), contents.revision

    def archived_digest(self, entry: bytes) -> int:
        """Return the digest of an entry without a login's content, so that a local and an archived entry compare."""
        with self._reading():
            return digest(without_login(entry))

    def ends_with(self, index: int, last_digest: int) -> bool:
        """Return whether the log's last entry, committed or not, has this index and this digest."""
        with self._reading():
            # An idle shipper asks the same every second. The last answer holds while nothing was appended to the log.
            is_unchanged = self._end == (index, last_digest) and self._scan is not None and self._scan.is_current()
            if not is_unchanged:
                # The new scan clears `_end`. It stays None, and the answer is False, unless the log ends at `index`.
                scan = self._scanned_from(index)
                if scan is not None and scan.last == index:
                    self._end = (index, digest(scan.entries(1)[0]))
            return self._end == (index, last_digest)

    def read(self, first: int, applied: LogEnd, most_bytes: int) -> CommittedEntries | NotInLog | None:
        """Return the committed entries from the index `first` up to `applied`, or until they reach `most_bytes`.

        `applied` is the last applied entry in etcd's status from before this call. NotInLog means that this log cannot
        supply the entries. None means that the files do not prove them committed yet, so a later call may succeed.
        """
        with self._reading():
            scan = self._scanned_from(first)
            if scan is None:
                return NotInLog()

            # The log must have an entry of the applied term at or after the applied index. Otherwise a deposed leader's
            # uncommitted entries may still be in the place of the committed ones.
            if applied.index < first or applied.term not in scan.terms[applied.index - first :]:
                return None

            # The entry `first` is always returned, and does not count towards `most_bytes`.
            count, size, entries_after_first = 1, 0, applied.index - first
            while count <= entries_after_first and size < most_bytes:
                size += scan.ends[count] - scan.begins[count]
                count += 1

            entries = scan.entries(count)
            end = LogEnd(scan.terms[count - 1], first + count - 1)
            return CommittedEntries([*map(without_login, entries)], end, digest(entries[0]), digest(entries[-1]))

    @contextmanager
    def _reading(self) -> Iterator[None]:
        """Raise any error of the block as Unavailable, and drop the scan: etcd may have purged one of its segments."""
        try:
            yield
        except (OSError, Damage, ValueError, IndexError) as error:
            self._scan = None
            why = durable_files.explained(error) if isinstance(error, OSError) else error
            raise Unavailable(UnknownReason.OURS, f"reading the raft log in {self._data_dir}: {why}") from error

    def _scanned_from(self, first: int) -> _Scan | None:
        """Return the positions of all entries from `first` on, or None if the log will never have that entry."""
        self._end = None
        paths = segment_paths(self._data_dir)

        # Continue the last scan if possible. Otherwise begin in the last segment that starts at or before the entry.
        scan = self._scan
        if scan is None or not scan.can_continue(first, paths):
            start = max((path for path in paths if begins_at(path) <= first), default=None)
            scan = self._scan = None if start is None else _Scan(start, first)
        if scan is None:
            return None

        scan.forget_before(first)
        scan.advance(paths)
        return None if scan.has_gap else scan


class _Landmark(NamedTuple):
    """The start of the last record that was read. A file that still has these bytes there counts as the same file."""

    offset: int = 0
    content: bytes = b""

    def is_in(self, file: int) -> bool:
        return os.pread(file, len(self.content), self.offset) == self.content


class _Scan:
    """The positions of the entries from `first` on, as far as the log has been read."""

    def __init__(self, path: Path, first: int) -> None:
        self.first = first
        # True if the log lacks an entry from `first` on. The positions must not be used then. It is never reset.
        self.has_gap = False

        # Parallel sequences. Item 0 describes the entry `first`, item 1 the next entry, and so on.
        self.terms = array("Q")
        self.begins = array("Q")  # the entry's offset in its segment
        self.ends = array("Q")  # the offset after the entry
        self._paths: list[Path] = []  # its segment

        # Where the reading continues.
        self._path = path
        self._at = 0  # the offset of the next record
        self._crc = 0  # the running checksum up to there
        self._landmark = _Landmark()

    @property
    def last(self) -> int:
        """The index of the last entry that was read, or 0 if no entry from `first` on was read."""
        return self.first + len(self.terms) - 1 if self.terms else 0

    def can_continue(self, first: int, paths: list[Path]) -> bool:
        """Return whether this scan covers the index `first`, and the files are still the ones that it has read."""
        # A scan that began at this index fits even before it has found an entry. No scan fits once etcd has purged the
        # segment in which it continues, or that of its oldest entry.
        usable = first == self.first or self.first < first <= self.last
        if not usable or self._path not in paths or (self._paths and self._paths[0] not in paths):
            return False

        # A disk may be replaced under a running agent, by one whose files have the same names.
        with self._path.open("rb", buffering=0) as file:
            return self._landmark.is_in(file.fileno())

    def is_current(self) -> bool:
        """Return whether nothing was written since the scan: unused space still follows its last record.

        That also rules out a new segment, because etcd cuts the unused space off before it begins one.
        """
        try:
            file = os.open(self._path, os.O_RDONLY)
        except FileNotFoundError:
            return False
        try:
            return self._landmark.is_in(file) and os.pread(file, FRAME.size, self._at) == UNUSED
        finally:
            os.close(file)

    def forget_before(self, first: int) -> None:
        """Drop the positions of the entries before this index. `can_continue` must hold for it, or the scan be new."""
        self._drop(slice(first - self.first))
        self.first = first

    def _drop(self, part: slice) -> None:
        del self.terms[part], self.begins[part], self.ends[part], self._paths[part]

    def entries(self, count: int) -> list[bytes]:
        """Read `count` entries from `first` on, with one read for each segment. At least one must be asked for."""
        contents: list[bytes] = []
        for path, in_segment in groupby(self._paths[:count]):
            part = slice(len(contents), len(contents) + len(list(in_segment)))
            begins = self.begins[part]
            ends = self.ends[part]
            base = begins[0]
            with path.open("rb", buffering=0) as file:
                data = os.pread(file.fileno(), ends[-1] - base, base)
            contents += [data[begin - base : end - base] for begin, end in zip(begins, ends, strict=True)]

        # The positions are from an earlier read. They are void if the file has changed since.
        size = self.ends[count - 1] - self.begins[count - 1]
        _, _, last_index, _ = entry_header(contents[-1])
        if last_index != self.first + count - 1 or len(contents[-1]) != size:
            raise Damage("it changed while it was read")

        return contents

    def advance(self, paths: list[Path]) -> None:
        """Read to the end of the log. `paths` are all its segments, oldest first."""
        for path in paths[paths.index(self._path) :]:
            if path != self._path:
                self._path = path
                self._at = 0
                self._landmark = _Landmark()
            with path.open("rb", buffering=0) as file:
                is_whole = self._read_segment(file.fileno())
            # etcd may be writing the last segment's last record. But it completes a segment before it creates the next,
            # so a bad record in an earlier segment is damage.
            if not is_whole and path != paths[-1]:
                self.has_gap = True

    def _read_segment(self, file: int) -> bool:
        """Read the records from the current offset on. Return False at one that is incomplete or corrupt."""
        while True:
            (frame,) = FRAME.unpack(os.pread(file, FRAME.size, self._at).ljust(FRAME.size, b"\0"))
            if not frame:
                return True  # the end of the file, or the zeros of its preallocated space

            # Read at least this whole record, with its frame and its padding, which is shorter than a frame.
            size = (frame & LENGTH_MASK) + 2 * FRAME.size
            start = self._at
            # A length above the limit is taken for corrupt, and nothing is read. The offset then stays where it was.
            if size <= RAFT_FILE.most:
                self._read_records(os.pread(file, max(size, READ_BYTES), start))
            if self._at == start:
                return False

    def _read_records(self, data: bytes) -> None:
        """Take in whole, intact records from the start of `data`: at least one, if there is any."""
        records = _whole_records(data, self._crc, len(data))
        # The checksum runs over all records, so only the last record's is tested. If it is wrong, some record is bad:
        # try again with the records that begin in the first half, and so on. The limit 1 gives only the first record.
        # If even that record is bad (`last_at` is 0), the limit 0 gives None and ends the loop.
        while records is not None and not records.are_intact:
            records = _whole_records(data, self._crc, max(records.last_at // 2, 1) if records.last_at else 0)
        if records is None:
            return

        self._add(data, records.begins, records.ends)
        # If the log lacks a snapshot's last entry, the leader has sent that snapshot instead of the entries up to it.
        if self._lacks(records.snapshot):
            self.has_gap = True
            self._drop(slice(None))

        # Continue after these records next time. Their offsets are relative to `_at`, where `data` was read.
        landmark_end = min(records.end, records.last_at + MARK_BYTES)
        self._landmark = _Landmark(self._at + records.last_at, data[records.last_at : landmark_end])
        self._at += records.end
        self._crc = records.crc

    def _lacks(self, snapshot: LogEnd) -> bool:
        """Return whether the log lacks a snapshot's last entry. False for no snapshot (zeros) or one before `first`."""
        # The term must match too, because a deposed leader may have an uncommitted entry at that index.
        place = snapshot.index - self.first
        return snapshot.index > 0 and place >= 0 and snapshot.term not in self.terms[place : place + 1]

    def _add(self, data: bytes, begins: list[int], ends: list[int]) -> None:
        """Note the positions of these entries, which are given as offsets in `data`."""
        if not begins:
            return

        # For speed, decode only the term and the index of the first and the last entry. If the terms are equal and the
        # indices differ by the number of entries between, all are consecutive. Otherwise treat each half on its own.
        _, term, index, _ = entry_header(data[begins[0] : ends[0]])
        if entry_header(data[begins[-1] : ends[-1]])[1:3] != (term, index + len(begins) - 1):
            half = len(begins) // 2
            self._add(data, begins[:half], ends[:half])
            self._add(data, begins[half:], ends[half:])
            return

        # `place` is the first entry's position in the arrays. It is negative if these entries begin before `first`.
        place = index - self.first
        self.has_gap |= place > len(self.terms)  # entries are missing between the known ones and these
        self._drop(slice(max(place, 0), None))  # an entry replaces all entries from its index on
        if not self.has_gap:
            wanted = slice(max(-place, 0), None)
            base = self._at
            self.begins.extend([base + offset for offset in begins[wanted]])
            self.ends.extend([base + offset for offset in ends[wanted]])
            count = len(self.begins) - len(self.terms)
            self.terms += array("Q", (term,)) * count
            self._paths += [self._path] * count


class _Records(NamedTuple):
    """Consecutive records in the bytes of one read. All offsets are relative to the start of those bytes."""

    begins: list[int]  # the offset of each raft entry; records of other types are left out
    ends: list[int]  # the offset after each raft entry
    last_at: int  # the offset of the last record
    end: int  # the offset after it
    crc: int  # the running checksum after the last record
    are_intact: bool  # the last record's checksum, which covers all before it, is right
    snapshot: LogEnd  # if the last record names a raft snapshot, that snapshot's last entry; else zeros


def _whole_records(data: bytes, crc: int, limit: int) -> _Records | None:
    """Return the whole records that begin before the offset `limit`, or None if there is no such record.

    They end with the first record of a snapshot, so that the caller can compare it with the entries before it.
    `crc` is the running checksum before them. The loop sees every record of the log, so it avoids lookups and calls.
    """
    begins = list[int]()
    ends = list[int]()
    last = None
    unpack = HEAD.unpack_from
    match = RECORD.match
    extend = google_crc32c.extend
    at, size, limit = 0, len(data), min(limit, len(data) - HEAD.size + 1)
    while at < limit:
        # A record follows its frame of 8 bytes, and is padded to a multiple of 8.
        length, kind = unpack(data, at)
        end = at + 8 + length
        padded_end = (end + 7) & -8
        if padded_end > size or not (record := match(data, at + 8, end)):
            break
        last = record
        at = padded_end
        begin = record.end()
        # Each segment begins with a record of the type CRC, which sets the running checksum.
        crc = varint(record["crc"], 0)[0] if kind == CRC else extend(crc, data[begin:end])
        if kind == ENTRY:
            begins.append(begin)
            ends.append(end)
        elif kind == SNAPSHOT:
            break

    if last is None:
        return None

    # The match covers the last record up to its data: its second byte is the type, and `endpos` is the record's end.
    are_intact = crc == varint(last["crc"], 0)[0]
    snapshot = data[last.end() : last.endpos] if are_intact and data[last.start() + 1] == SNAPSHOT else b""
    fields = int_fields(snapshot)
    reached = LogEnd(term=fields.get(2, 0), index=fields.get(1, 0))
    return _Records(begins, ends, last.start() - FRAME.size, at, crc, are_intact, reached)
