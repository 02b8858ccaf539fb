"""Follows the raft log of a running etcd, and reads its committed entries. It holds no file open, and locks none.

The files do not show what is committed: raft writes its commit index late. So the caller asks etcd for its last applied
entry first. If the log then has an entry of that term at or after that index, all entries up to it are the committed
ones (raft's log matching). Otherwise an overwritten entry may still be in their place, and nothing is returned yet.

Only the positions of entries are kept in memory, so a backlog costs little.
"""

from __future__ import annotations

import os
from array import array
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import groupby
from pathlib import Path

import google_crc32c

from agent.etcd.files import bolt
from agent.etcd.files.damage import Damage
from agent.etcd.files.records import CRC, ENTRY, FRAME, LENGTH_MASK, SNAPSHOT, entry_header, parse_record
from agent.etcd.files.wal import begins_at, segment_paths
from agent.etcd.protobuf_fields import bytes_fields, int_fields
from agent.model.faults import Unavailable
from agent.model.known import UnknownReason
from agent.model.limits import RAFT_FILE
from agent.model.log_archive import CommittedEntries, NotInLog
from agent.model.members import LogEnd
from agent.system import durable

READ_BYTES = 256 << 10
MARK_BYTES = 24
"""The start of a record: its length, type and checksum."""


def digest(entry: bytes) -> int:
    """Return a checksum of the entry's term and content. It is the same for the encodings of all etcd versions."""
    return int(google_crc32c.extend(entry_header(entry)[1] & 0xFFFFFFFF, bytes_fields(entry).get(4, b"")))


class LogTail:
    """`agent.interfaces.RaftLog` on a data directory."""

    def __init__(self, data_dir: Path) -> None:
        self._data_dir = data_dir
        self._scan: _Scan | None = None

    def cluster_version(self) -> str | None:
        with self._reading():
            return bolt.read(self._data_dir / "member" / "snap" / "db").cluster_version

    def ends_with(self, index: int, last_digest: int) -> bool:
        with self._reading():
            scan = self._scanned_from(index)
            return scan is not None and scan.last == index and digest(scan.entries(1)[0]) == last_digest

    def read(self, first: int, applied: LogEnd, most_bytes: int) -> CommittedEntries | NotInLog | None:
        with self._reading():
            scan = self._scanned_from(first)
            if scan is None:
                return NotInLog()
            if applied.index < first or applied.term not in scan.terms[applied.index - first :]:
                return None
            count, size = 1, 0
            while first + count <= applied.index and size < most_bytes:
                size += scan.lengths[count]
                count += 1
            entries = scan.entries(count)
            end = LogEnd(scan.terms[count - 1], first + count - 1)
            return CommittedEntries(entries, end, digest(entries[0]), digest(entries[-1]))

    @contextmanager
    def _reading(self) -> Iterator[None]:
        """Translate errors, and begin anew after one: etcd may have purged a segment."""
        try:
            yield
        except (OSError, Damage, ValueError, IndexError) as error:
            self._scan = None
            why = durable.explained(error) if isinstance(error, OSError) else error
            raise Unavailable(UnknownReason.OURS, f"reading the raft log in {self._data_dir}: {why}") from error

    def _scanned_from(self, first: int) -> _Scan | None:
        """Return the positions of all entries from `first` on, or None if the log will never have that entry."""
        paths, scan = segment_paths(self._data_dir), self._scan
        if scan is None or not scan.can_continue(first, paths):
            start = max((each for each in paths if begins_at(each) <= first), default=None)
            scan = self._scan = None if start is None else _Scan(start, first)
        if scan is None:
            return None
        scan.forget_before(first)
        scan.advance(paths)
        return None if scan.has_gap else scan


class _Scan:
    """The positions of the entries from `first` on, as far as the log has been read."""

    def __init__(self, path: Path, first: int) -> None:
        self.first = first
        self.has_gap = False  # the log skips an entry from `first` on, and none of them is listed
        self.terms, self.offsets, self.lengths = array("Q"), array("Q"), array("Q")
        self._paths: list[Path] = []  # the segment of each entry
        self._path, self._at, self._crc = path, 0, 0
        self._mark = (0, b"")  # the offset and the start of the last record

    @property
    def last(self) -> int:
        return self.first + len(self.terms) - 1 if self.terms else 0

    def can_continue(self, first: int, paths: list[Path]) -> bool:
        """Return whether the files are still the ones that were read. A disk may be replaced under a running agent."""
        usable = first == self.first or self.first < first <= self.last
        if not usable or self._path not in paths or (self._paths and self._paths[0] not in paths):
            return False
        offset, mark = self._mark
        with self._path.open("rb", buffering=0) as file:
            return os.pread(file.fileno(), len(mark), offset) == mark

    def forget_before(self, first: int) -> None:
        self._drop(slice(first - self.first))
        self.first = first

    def _drop(self, part: slice) -> None:
        del self.terms[part], self.offsets[part], self.lengths[part], self._paths[part]

    def entries(self, count: int) -> list[bytes]:
        """Return the first entries, with one read for each segment."""
        found: list[bytes] = []
        for path, same in groupby(self._paths[:count]):
            part = slice(len(found), len(found) + len(list(same)))
            offsets, lengths = self.offsets[part], self.lengths[part]
            begin = offsets[0]
            with path.open("rb", buffering=0) as file:
                data = os.pread(file.fileno(), offsets[-1] + lengths[-1] - begin, begin)
            found += [data[at - begin : at - begin + size] for at, size in zip(offsets, lengths, strict=True)]
        if entry_header(found[-1])[2] != self.first + count - 1 or len(found[-1]) != self.lengths[count - 1]:
            raise Damage("it changed while it was read")
        return found

    def advance(self, paths: list[Path]) -> None:
        """Read to the end of the log. etcd completes a segment before it creates the next."""
        for path in paths[paths.index(self._path) :]:
            if path != self._path:
                self._path, self._at, self._mark = path, 0, (0, b"")
            with path.open("rb", buffering=0) as file:
                is_whole = self._read_segment(file.fileno())
            if not is_whole and path != paths[-1]:
                self.has_gap = True  # a damaged record: only another member can have its entry

    def _read_segment(self, file: int) -> bool:
        """Read the records from the current offset on. Return False at one that is incomplete or corrupt."""
        while True:
            (frame,) = FRAME.unpack(os.pread(file, FRAME.size, self._at).ljust(FRAME.size, b"\0"))
            if not frame:
                return True
            size, before = (frame & LENGTH_MASK) + 2 * FRAME.size, self._at
            if size <= RAFT_FILE.most:
                self._read_records(os.pread(file, max(size, READ_BYTES), before))
            if self._at == before:
                return False

    def _read_records(self, data: bytes) -> None:
        """Take in the whole, intact records at the start of `data`. This loop is most of the archive's CPU time."""
        at, last, base, crc = 0, -1, self._at, self._crc
        unpack, extend, limit = FRAME.unpack_from, google_crc32c.extend, len(data) - FRAME.size
        while at <= limit and (frame := unpack(data, at)[0]):
            end = at + 8 + (frame & LENGTH_MASK)
            padded_end = end + (-end & 7)
            if padded_end > len(data):
                break
            try:
                kind, stated, payload = parse_record(data, at + 8, end)
            except (IndexError, ValueError):
                break
            if kind != CRC and extend(crc, payload) != stated:
                break
            if kind == ENTRY:
                self._add(payload, base + end - len(payload))
            elif kind == SNAPSHOT and int_fields(payload).get(1, 0) > max(self.last, self.first - 1):
                self.has_gap = True  # the member received raft's snapshot instead of the entries
            crc, last, at = stated, at, padded_end
        if last >= 0:
            self._at, self._crc, self._mark = base + at, crc, (base + last, data[last : min(at, last + MARK_BYTES)])

    def _add(self, entry: bytes, offset: int) -> None:
        _, term, index, _ = entry_header(entry)
        place = index - self.first
        if place != len(self.terms):
            self.has_gap |= place > len(self.terms)
            self._drop(slice(max(place, 0), None))  # an entry replaces all entries from its index on
        if place >= 0 and not self.has_gap:
            self.terms.append(term)
            self.offsets.append(offset)
            self.lengths.append(len(entry))
            self._paths.append(self._path)
