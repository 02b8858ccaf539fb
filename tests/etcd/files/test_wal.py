"""Which entries and membership changes in a log count. The reference for changes is etcd's ValidateConfigurationChange.

`test_inspection.py` shows that a real etcd agrees.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import google_crc32c
import pytest

from agent.etcd.files import records, wal
from agent.etcd.files.bolt import NOTHING
from agent.etcd.files.inspection import _build_inspection
from agent.etcd.files.records import Change, ChangeKind, HardState, Mark, Run
from agent.etcd.files.wal import End, Log, Membership, _replay
from agent.etcd.protobuf_fields import encode_ints
from agent.model.etcd.members import MemberEntry
from agent.model.faults import Unavailable
from agent.model.ids import ClusterId, MemberId, PeerUrl

A, B, C, D = map(MemberId, range(1, 5))


def entry(member: MemberId, url: str = "", *, learner: bool = False) -> MemberEntry:
    return MemberEntry(member, "", (PeerUrl(url or f"http://{member}:2380"),), learner)


def add(member: MemberId, url: str = "") -> Change:
    return Change(0, ChangeKind.ADD, entry(member, url), promotes=False)


def add_learner(member: MemberId, url: str = "") -> Change:
    return Change(0, ChangeKind.ADD_LEARNER, entry(member, url, learner=True), promotes=False)


def promote(member: MemberId) -> Change:
    return Change(0, ChangeKind.ADD, MemberEntry(member, "", ()), promotes=True)


def remove(member: MemberId) -> Change:
    return Change(0, ChangeKind.REMOVE, MemberEntry(member, "", ()), promotes=False)


def move(member: MemberId, url: str) -> Change:
    return Change(0, ChangeKind.UPDATE, entry(member, url), promotes=False)


def a_log(*changes: Change, of: MemberId = A) -> Log:
    """Return a log whose initial members are A and B."""
    numbered = tuple(replace(each, index=index) for index, each in enumerate((add(A), add(B), *changes), start=1))
    ends, end = (Mark(), Mark(1, len(numbered))), End(Path("none"), 0, 0)
    return Log(ClusterId(1), of, Mark(), Membership(), ends, HardState(), numbered, (), end, torn=False)


def members(log: Log, *served: MemberId) -> str:
    found = log.membership_at(log.last_index, served)
    return f"{sorted(map(int, found.voters))} {sorted(map(int, found.learners))}"


CHANGES = {
    "a second learner": ([add_learner(C), add_learner(D)], "[1, 2] [3]"),
    "a second learner, once the first votes": ([add_learner(C), promote(C), add_learner(D)], "[1, 2, 3] [4]"),
    "a second learner, once the first is gone": ([add_learner(C), remove(C), add_learner(D)], "[1, 2] [4]"),
    "a voter beside a learner": ([add_learner(C), add(D)], "[1, 2, 4] [3]"),
    "a voter with an address that is taken": ([add(C, "http://1:2380")], "[1, 2] []"),
    "a learner with an address that is taken": ([add_learner(C, "http://1:2380")], "[1, 2] []"),
    "an address that a member moved away from": ([move(B, "http://5:2380"), add(C, "http://2:2380")], "[1, 2, 3] []"),
    "an address that a member moved to": ([move(B, "http://3:2380"), add(C)], "[1, 2] []"),
    "a move to an address that is taken": ([move(B, "http://1:2380"), add(C, "http://2:2380")], "[1, 2] []"),
    "an address whose member was removed": ([remove(B), add(C, "http://2:2380")], "[1, 3] []"),
    "a member that was removed": ([remove(B), add(B)], "[1] []"),
    "a member that is there": ([add_learner(B, "http://5:2380")], "[1, 2] []"),
    "the promotion of a voter, and of a non-member": ([promote(B), promote(C)], "[1, 2] []"),
    "the removal of a non-member that joins later": ([remove(C), add(C)], "[1, 2, 3] []"),
}


@pytest.mark.parametrize("what", CHANGES, ids=lambda what: what.replace(" ", "_"))
def test_a_change_counts_where_etcd_finds_it_valid(what: str) -> None:
    changes, made = CHANGES[what]
    assert members(a_log(*changes)) == made


def test_a_second_learner_counts_only_with_proof_that_etcd_accepted_it() -> None:
    """The files do not record `--max-learners`."""
    both = add_learner(C), add_learner(D)
    assert members(a_log(*both), A, B, C, D) == "[1, 2] [3, 4]", "the database lists it"
    assert members(a_log(*both, of=D)) == "[1, 2] [3, 4]", "the log is its own"
    assert members(a_log(*both, promote(D))) == "[1, 2, 4] [3]", "the log promotes it"


def test_a_repeated_change_is_not_committed_just_because_the_first_one_is() -> None:
    log = a_log(remove(B), add(C), remove(B))
    found = _build_inspection(log, replace(NOTHING, members=(entry(A),), removed=frozenset({B})))
    assert found.position.committed_index == 3
    assert [each.id for each in found.members] == [A]


def test_from_a_database_only_the_changes_after_its_index_are_judged() -> None:
    """The first addition of D was refused. Judged again by the database's list, it would pass."""
    log = a_log(add(D, "http://2:2380"), remove(B), add(B), add_learner(C))
    database = replace(NOTHING, consistent_index=4, members=(entry(A),), removed=frozenset({B}))
    assert members(log.on_database(database)) == members(log) == "[1] [3]"


def test_three_possible_sets_of_voters_are_unknown() -> None:
    log = replace(a_log(add(C)), state=HardState(commit=2))
    database = replace(NOTHING, consistent_index=3, members=tuple(map(entry, (A, B, C, D))), cluster_version="3.6.0")
    with pytest.raises(Unavailable, match="three different sets of voters"):
        _build_inspection(log, database)
    found = _build_inspection(log, replace(database, cluster_version="3.5.0"))
    assert [each.id for each in found.restart_members] == [A, B]


VOID_AFTER_50 = {
    "a deposed leader received the snapshot": [Run(1, 100, term=2)],
    "its next segment begins right after the snapshot": [Run(1, 50, term=2), Run(51, 100, term=2)],
    "it led in later terms than the snapshot has": [Run(1, 60, term=3), Run(11, 70, term=4), Run(71, 100, term=5)],
    "it was sent entries and took the snapshot itself": [Run(1, 100, term=2), Run(11, 50, term=3)],
}


@pytest.mark.parametrize("what", VOID_AFTER_50, ids=lambda what: what.replace(" ", "_"))
def test_only_entries_that_continue_the_snapshot_count(what: str) -> None:
    snapshot, runs = Mark(term=3, index=50), VOID_AFTER_50[what]
    assert _replay(snapshot, runs)[0] == (snapshot,)
    for later in (Run(40, 52, term=3), Run(51, 52, term=3), Run(51, 52, term=6)):
        assert _replay(snapshot, [*runs, later])[0] == (snapshot, Mark(later.term, 52))


@pytest.mark.parametrize(
    ("term_before", "snapshot_after", "end"),
    [(2, 6, Mark(3, 3)), (2, 3, Mark(4, 6)), (3, 6, Mark(4, 6))],
    ids=["it led, and then received the snapshot", "it received the snapshot first", "it took the snapshot itself"],
)
def test_a_term_that_begins_right_after_the_snapshot(tmp_path, term_before, snapshot_after, end) -> None:
    written = [(records.ENTRY, encode_ints(0, term_before if index <= 3 else 4, index)) for index in range(1, 7)]
    written.insert(snapshot_after, (records.SNAPSHOT, encode_ints(3, 3)))
    head = [(records.CRC, b""), (records.METADATA, encode_ints(1, 1))]
    content, crc = b"", 0
    for kind, data in (*head, *written, (records.STATE, encode_ints(5, 0, 3))):
        content, crc = content + records.encode_record(kind, data, crc), google_crc32c.extend(crc, data)
    (tmp_path / "member/wal").mkdir(parents=True)
    (tmp_path / f"member/wal/{0:016x}-{0:016x}.wal").write_bytes(content)
    assert wal.read(tmp_path, snap_files=False).ends[-1] == end
