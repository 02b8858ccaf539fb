"""Following a raft log while it is written: only committed entries come out, whatever else the files hold."""

from pathlib import Path

import google_crc32c
import pytest

from agent.etcd.files.records import CRC, ENTRY, SNAPSHOT, UNUSED, encode_record
from agent.etcd.files.tail import LogTail, digest
from agent.etcd.protobuf_fields import encode_bytes, encode_ints
from agent.model.bucket.log_archive import CommittedEntries, NotInLog
from agent.model.etcd.members import LogEnd
from agent.model.faults import Unavailable


def entry(term: int, index: int, data: bytes = b"data") -> bytes:
    return encode_ints(0, term, index) + encode_bytes(4, data)


class Log:
    """A raft log that the test writes as etcd would."""

    def __init__(self, data: Path) -> None:
        self.folder, self.tail = data / "member" / "wal", LogTail(data)
        self.folder.mkdir(parents=True)
        self.segments, self.crc = 0, 0
        self.cut(0)

    def cut(self, first: int) -> None:
        self.path = self.folder / f"{self.segments:016x}-{first:016x}.wal"
        self.segments += 1
        self.record(CRC, b"")

    def record(self, kind: int, data: bytes) -> None:
        with self.path.open("ab") as file:
            file.write(encode_record(kind, data, self.crc))
        self.crc = google_crc32c.extend(self.crc, data)

    def append(self, term: int, first: int, last: int) -> list[bytes]:
        entries = [entry(term, index) for index in range(first, last + 1)]
        for each in entries:
            self.record(ENTRY, each)
        return entries

    def read(self, first: int, term: int, applied: int, most_bytes: int = 1 << 20) -> object:
        found = self.tail.read(first, LogEnd(term, applied), most_bytes)
        return found.entries if isinstance(found, CommittedEntries) else found


@pytest.fixture
def log(tmp_path: Path) -> Log:
    return Log(tmp_path)


def test_only_applied_entries_are_read_across_segments(log: Log) -> None:
    entries = log.append(2, 1, 5)
    assert log.read(2, 2, 3) == entries[1:3]
    log.cut(6)
    entries += log.append(2, 6, 9)
    assert log.read(3, 2, 8) == entries[2:8]
    assert log.read(3, 2, 8, most_bytes=len(entries[3]) + 1) == entries[2:5]
    assert log.read(1, 2, 8, most_bytes=0) == entries[:1]
    assert log.read(8, 2, 10) is None, "applied, and not written yet"


def test_an_uncommitted_entry_in_the_place_of_an_applied_one_is_never_read(log: Log) -> None:
    old = log.append(2, 1, 16)
    assert log.read(13, 3, 15) is None
    log.cut(17)
    new = log.append(3, 14, 15)
    assert log.read(13, 3, 15) == [old[12], *new]
    assert LogTail(log.folder.parent.parent).read(13, LogEnd(3, 15), 0) == log.tail.read(13, LogEnd(3, 15), 0)


def test_a_record_that_is_half_written_is_read_once_it_is_whole(log: Log) -> None:
    entries = log.append(2, 1, 3)
    whole = log.path.read_bytes()
    for written in range(len(whole) - 30, len(whole.rstrip(b"\0"))):
        for preallocated in (0, len(whole) + 64):
            log.path.write_bytes(whole[:written].ljust(preallocated, b"\0"))
            assert (log.read(1, 2, 2), log.read(1, 2, 3)) == (entries[:2], None)
    log.path.write_bytes(whole)
    assert log.read(1, 2, 3) == entries


def test_a_purged_segment_is_a_gap(log: Log) -> None:
    log.append(2, 1, 5)
    first = log.path
    log.cut(6)
    later = log.append(2, 6, 9)
    assert log.read(2, 2, 9, most_bytes=0) == [entry(2, 2)]
    first.unlink()
    assert (log.read(2, 2, 9), log.read(6, 2, 9)) == (NotInLog(), later)


def test_a_received_snapshot_is_a_gap(log: Log) -> None:
    entries = log.append(2, 1, 28)
    log.record(SNAPSHOT, encode_ints(20, 2))
    assert log.read(27, 2, 28) == entries[26:], "a snapshot of its own"
    log.record(SNAPSHOT, encode_ints(728, 2))
    assert log.read(28, 2, 728) == NotInLog()
    later = log.append(2, 729, 730)
    assert (log.read(728, 2, 730), log.read(729, 2, 730)) == (NotInLog(), later)


def test_a_received_snapshot_voids_a_deposed_leaders_longer_log(log: Log) -> None:
    log.append(2, 1, 100)
    log.record(SNAPSHOT, encode_ints(50, 3))
    later = log.append(3, 51, 52)
    assert (log.read(20, 3, 52), log.read(50, 3, 52), log.read(51, 3, 52)) == (NotInLog(), NotInLog(), later)


def test_files_that_were_replaced_are_read_anew(log: Log) -> None:
    log.append(2, 1, 3)
    before, crc = log.path.read_bytes(), log.crc
    (undone,) = log.append(3, 4, 4)
    assert log.tail.ends_with(4, digest(undone))
    log.path.write_bytes(before)
    log.crc = crc
    log.record(ENTRY, entry(3, 4, b"else"))
    assert not log.tail.ends_with(4, digest(undone))
    assert log.read(4, 3, 4) == [entry(3, 4, b"else")]


@pytest.mark.parametrize("change", ["an entry", "a segment", "another entry"])
def test_an_idle_log_is_not_scanned_until_it_changes(log: Log, change: str) -> None:
    log.append(2, 1, 2)
    before, crc = log.path.read_bytes(), log.crc
    (last,) = log.append(2, 3, 3)
    written = log.path.read_bytes()
    log.path.write_bytes(written + UNUSED)
    assert log.tail.ends_with(3, digest(last))
    stray = log.folder / f"{7:016x}-{7:016x}.wal"
    stray.touch()  # a scan would fail on it
    assert log.tail.ends_with(3, digest(last))
    stray.unlink()
    log.path.write_bytes(before if change == "another entry" else written)
    if change == "another entry":
        log.crc = crc
        log.record(ENTRY, entry(2, 3, b"else"))
    else:
        if change == "a segment":
            log.cut(4)
        log.append(2, 4, 4)
    log.path.write_bytes(log.path.read_bytes() + UNUSED)
    assert not log.tail.ends_with(3, digest(last))


def test_entries_of_one_read_replace_each_other(log: Log) -> None:
    entries = log.append(2, 1, 9)[:4] + log.append(3, 5, 7)[:1] + log.append(4, 6, 12)
    assert log.read(2, 4, 12) == entries[1:]
    assert [log.tail.read(each, LogEnd(4, 12), 0) for each in (4, 5, 6)] == [
        CommittedEntries([each], LogEnd(term, term + 2), digest(each), digest(each))
        for term, each in zip((2, 3, 4), entries[3:6], strict=True)
    ]


@pytest.mark.parametrize("index", [2, 11, 20])
def test_the_log_is_read_up_to_a_flipped_bit(log: Log, index: int) -> None:
    entries = log.append(2, 1, 20)
    log.path.write_bytes(log.path.read_bytes().replace(entry(2, index), entry(2, index, b"dada")))
    assert (log.read(1, 2, index - 1), log.read(1, 2, index)) == (entries[: index - 1], None)


def test_a_digest_ignores_the_encoding_and_not_the_term() -> None:
    assert digest(entry(2, 1)) == digest(entry(2, 1)[2:]) != digest(entry(3, 1))


def test_no_log_is_unknown(tmp_path: Path) -> None:
    with pytest.raises(Unavailable, match="reading the raft log"):
        LogTail(tmp_path).ends_with(1, 0)
