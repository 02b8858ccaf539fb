"""Which database and which entries count, on files that are written here. `tasks/test_rescue.py` uses real etcd."""

import json
from pathlib import Path

import google_crc32c
import pytest

from agent.etcd.files import records, rescuable
from agent.etcd.files.btree_writer import write_database
from agent.etcd.files.damage import Damage
from agent.etcd.files.inspection import inspect_files
from agent.etcd.protobuf_fields import encode_ints
from agent.model.etcd.members import Damaged, LogEnd

MEMBER = json.dumps({"peerURLs": ["http://a:2380"]}).encode()


def run(first, last, term):
    return [(records.ENTRY, encode_ints(0, term, index)) for index in range(first, last + 1)]


def snapshot(term, index):
    return [(records.SNAPSHOT, encode_ints(index, term))]


def commit(index):
    return [(records.STATE, encode_ints(9, 0, index))]


def write_log(data: Path, *parts, begins_at=0) -> Path:
    content, crc = b"", 0
    for kind, record in ((records.CRC, b""), (records.METADATA, encode_ints(1, 1)), *(r for p in parts for r in p)):
        content += records.encode_record(kind, record, crc)
        crc = google_crc32c.extend(crc, record)
    (data / "member/wal").mkdir(parents=True, exist_ok=True)
    path = data / f"member/wal/{0:016x}-{begins_at:016x}.wal"
    path.write_bytes(content)
    return path


def write_db(data: Path, term, index, *, received=False, version="3.7.0") -> None:
    """A database of 3.7 needs no .snap files."""
    (data / "member/snap").mkdir(parents=True, exist_ok=True)
    buckets = {
        b"cluster": [(b"clusterVersion", version.encode())],
        b"members": [(b"1", MEMBER)],
        b"meta": [(b"consistent_index", index.to_bytes(8)), (b"term", term.to_bytes(8))],
    }
    with (data / "member/snap" / (rescuable.RECEIVED_NAME.format(index) if received else "db")).open("wb") as file:
        write_database(file, buckets, 4096)


def rescued(data: Path) -> list[tuple[int, int]]:
    """Return the term and index of the database, and of each entry after it."""
    found = rescuable.read(data)
    entries = [records.entry_header(each)[1:3] for each in found.entries()]
    whole = [(found.database.contents.term, found.database.index), *entries]
    assert found.end.index == whole[-1][1]
    return whole


LOGS = {
    # of a database at term 3, index 5, and the entries that follow it
    "uncommitted entries count": ([run(1, 5, 3), commit(5), run(6, 6, 3), run(7, 7, 4)], [(3, 6), (4, 7)]),
    "a replaced entry does not": ([run(1, 8, 3), run(7, 7, 4)], [(3, 6), (4, 7)]),
    "a deposed leader was sent entries": ([run(1, 9, 2), run(3, 5, 3), snapshot(3, 5), commit(5)], []),
    "a deposed leader was sent the snapshot": ([run(1, 9, 2), snapshot(3, 5), commit(5)], []),
    "its own term began right after it": ([run(1, 5, 2), run(6, 9, 4), snapshot(3, 5), commit(5)], []),
    "entries follow the snapshot": ([run(1, 9, 2), snapshot(3, 5), run(6, 6, 4), commit(5)], [(4, 6)]),
    "it took the snapshot itself": ([run(1, 6, 3), snapshot(3, 5), commit(5)], [(3, 6)]),
    "an older snapshot's entry is purged": ([run(4, 6, 3), snapshot(3, 2), snapshot(3, 5), commit(5)], [(3, 6)]),
    "a snapshot was never committed": ([run(1, 6, 3), snapshot(4, 9), run(7, 7, 3), commit(5)], [(3, 6), (3, 7)]),
}


@pytest.mark.parametrize(("log", "after"), LOGS.values(), ids=LOGS)
def test_the_entries_that_continue_the_database(log, after, tmp_path) -> None:
    write_db(tmp_path, 3, 5)
    write_log(tmp_path, *log)
    assert rescued(tmp_path) == [(3, 5), *after]
    assert inspect_files(tmp_path).position.end == LogEnd(*rescued(tmp_path)[-1])


BEHIND = {
    "a shorter log": [run(1, 4, 3)],
    "a deposed leader's": [run(1, 9, 2)],
    "one with later terms": [run(1, 3, 2), run(4, 9, 4)],
    "one that does not commit the snapshot's record": [run(1, 9, 2), commit(2), snapshot(3, 5)],
}


@pytest.mark.parametrize("log", BEHIND.values(), ids=BEHIND)
def test_a_database_ahead_of_its_log_stands_alone_and_is_reported_as_damaged(log, tmp_path) -> None:
    write_db(tmp_path, 3, 5)
    write_log(tmp_path, *log)
    assert rescued(tmp_path) == [(3, 5)]
    found = inspect_files(tmp_path)
    assert isinstance(found, Damaged)
    assert (found.readable.position.end, found.readable.position.committed_index) == (LogEnd(3, 5), 5)
    assert [each.id for each in found.readable.members] == [1]


@pytest.mark.parametrize("log", BEHIND.values(), ids=BEHIND)
def test_a_received_database_ahead_of_a_whole_log_stands_alone_and_is_no_damage(log, tmp_path) -> None:
    write_db(tmp_path, records.entry_header(log[0][0][1])[1], 2)
    write_db(tmp_path, 3, 5, received=True)
    write_log(tmp_path, *log)
    assert rescued(tmp_path) == [(3, 5)]
    position = inspect_files(tmp_path).position
    assert (position.end, position.committed_index) == (LogEnd(3, 5), 5)


def test_a_received_database_whose_entry_the_log_has_is_no_damage(tmp_path) -> None:
    write_db(tmp_path, 3, 2)
    write_db(tmp_path, 3, 5, received=True)
    write_log(tmp_path, run(1, 6, 3), commit(2))
    assert rescued(tmp_path) == [(3, 5), (3, 6)]
    assert inspect_files(tmp_path).position.end == LogEnd(3, 6)


@pytest.mark.parametrize("term", [0, 2], ids=["none", "the term of a newer leader's snapshot"])
def test_a_database_of_3_4_is_matched_by_its_index(term, tmp_path) -> None:
    write_db(tmp_path, term, 5, version="3.4.0")
    write_db(tmp_path, term, 6, version="3.4.0", received=True)  # nothing shows that it belongs to this log
    write_log(tmp_path, run(1, 6, 3))
    assert rescued(tmp_path) == [(term, 5), (3, 6)]


def test_without_a_database_only_a_log_that_began_empty_counts(tmp_path) -> None:
    write_log(tmp_path, run(1, 1, 1), run(2, 2, 2), commit(2))
    assert rescued(tmp_path) == [(0, 0), (1, 1), (2, 2)]
    write_log(tmp_path, run(1, 1, 1), commit(1), snapshot(1, 1), run(2, 2, 2))
    with pytest.raises(Damage, match="the log begins with a restored one"):
        rescuable.read(tmp_path)


def test_a_gap_and_a_log_that_changes_under_the_reader_are_damage(tmp_path) -> None:
    write_db(tmp_path, 3, 5)
    write_log(tmp_path, run(1, 6, 3), run(8, 9, 3))
    with pytest.raises(Damage, match="entries 7 to 7 are missing"):
        rescuable.read(tmp_path)
    write_log(tmp_path, run(1, 7, 3))
    found = rescuable.read(tmp_path)
    write_log(tmp_path, run(1, 6, 3))
    with pytest.raises(Damage, match="entry 7 changed"):
        list(found.entries())
