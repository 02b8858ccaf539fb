"""Which membership changes in a log count. The reference is etcd's ValidateConfigurationChange.

`test_inspection.py` shows that a real etcd agrees.
"""

from dataclasses import replace
from pathlib import Path

import pytest

from agent.etcd.files.bolt import NOTHING, Contents
from agent.etcd.files.inspection import inspection_of
from agent.etcd.files.records import Change, ChangeKind, HardState, Mark, Run
from agent.etcd.files.rescuable import Database, Rescuable
from agent.etcd.files.wal import End, Log, Membership
from agent.model.etcd.members import DataInspection, MemberEntry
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
    runs, end = (Run(1, len(numbered), term=1, changes=list(numbered)),), End(Path("none"), 0, 0)
    return Log(ClusterId(1), of, Mark(), Membership(), runs, HardState(), (), end, torn=False)


def inspected(log: Log, contents: Contents) -> DataInspection:
    database = Database(Path("none"), contents)
    return inspection_of(Rescuable(database, log, database))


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


def test_voters_that_depend_on_the_limit_on_learners_are_reported_both_ways() -> None:
    """etcd has accepted either the second learner, or the voter at its address."""
    voter = MemberId(5)
    log = replace(a_log(add_learner(C), add_learner(D), add(voter, "http://4:2380")), state=HardState(commit=5))
    before = replace(NOTHING, consistent_index=2, members=(entry(A), entry(B)), cluster_version="3.6.0")

    def voters(database: Contents) -> list[list[MemberId]]:
        found = inspected(log, database)
        return [[each.id for each in one if not each.is_learner] for one in (found.members, found.restart_members)]

    assert voters(before) == [[A, B, voter], [A, B]]
    assert voters(replace(before, cluster_version="3.5.0")) == [[A, B, voter], []], "3.5 allows only one"
    refused = replace(before, consistent_index=4, members=(*before.members, entry(C, learner=True)))
    assert voters(refused) == [[A, B, voter], []], "the database shows that the learner was refused"


def test_a_learner_was_refused_if_its_successor_at_that_address_is_promoted() -> None:
    retry = MemberId(5)
    log = a_log(add_learner(C), add_learner(D), promote(C), add_learner(retry, "http://4:2380"), promote(retry))
    before = replace(NOTHING, consistent_index=2, members=(entry(A), entry(B)), cluster_version="3.6.0")
    found = inspected(replace(log, state=HardState(commit=7)), before)
    assert ([each.id for each in found.members], found.restart_members) == ([A, B, C, retry], ())


def test_a_promotion_that_depends_on_a_later_learner_rules_out_no_earlier_one() -> None:
    """With room for three learners, the voters are A, B and the promoted one. No report may omit that."""
    third, promoted = MemberId(5), MemberId(8)
    learners = (add_learner(C), add_learner(D), add_learner(third))
    voters = (add(MemberId(6), "http://4:2380"), add(MemberId(7), "http://5:2380"))
    log = a_log(*learners, *voters, remove(third), add_learner(promoted, "http://5:2380"), promote(promoted))
    before = replace(NOTHING, consistent_index=2, members=(entry(A), entry(B)), cluster_version="3.6.0")
    with pytest.raises(Unavailable, match="three different sets of voters"):
        inspected(replace(log, state=HardState(commit=10)), before)


def test_a_removed_learner_had_been_accepted() -> None:
    log = a_log(add_learner(C), add_learner(D), add(MemberId(5), "http://4:2380"), remove(D))
    listed = (entry(A), entry(B), entry(C, learner=True))
    found = inspected(log, replace(NOTHING, consistent_index=6, members=listed, removed=frozenset({D})))
    assert found.members == listed


def test_a_repeated_change_is_not_committed_just_because_the_first_one_is() -> None:
    log = a_log(remove(B), add(C), remove(B))
    found = inspected(log, replace(NOTHING, members=(entry(A),), removed=frozenset({B})))
    assert found.position.committed_index == 3
    assert [each.id for each in found.members] == [A]


def test_from_a_database_only_the_changes_after_its_index_are_judged() -> None:
    """The first addition of D was refused. Judged again by the database's list, it would pass."""
    log = a_log(add(D, "http://2:2380"), remove(B), add(B), add_learner(C))
    database = replace(NOTHING, consistent_index=4, members=(entry(A),), removed=frozenset({B}))
    assert members(log.on_database(database)) == members(log) == "[1] [3]"


def test_a_received_database_displaces_no_list_that_a_restart_may_give() -> None:
    log = replace(a_log(add(C)), state=HardState(commit=2))
    own = replace(NOTHING, consistent_index=3, members=tuple(map(entry, (A, B, C))), cluster_version="3.6.0")
    received = replace(own, consistent_index=90, term=2, members=tuple(map(entry, (A, D))))
    found = inspection_of(Rescuable(Database(Path("sent"), received), log, Database(Path("own"), own)))
    assert ([each.id for each in found.members], [each.id for each in found.restart_members]) == ([A, B, C], [A, B])
    assert (found.position.last_index, found.position.committed_index) == (90, 3)


def test_three_possible_sets_of_voters_are_unknown() -> None:
    log = replace(a_log(add(C)), state=HardState(commit=2))
    database = replace(NOTHING, consistent_index=3, members=tuple(map(entry, (A, B, C, D))), cluster_version="3.6.0")
    with pytest.raises(Unavailable, match="three different sets of voters"):
        inspected(log, database)
    found = inspected(log, replace(database, cluster_version="3.5.0"))
    assert [each.id for each in found.restart_members] == [A, B]
