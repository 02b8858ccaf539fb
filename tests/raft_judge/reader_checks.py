"""The reader reports the rescue's end, a commit index that is true, and every set of voters that etcd could use."""

from collections.abc import Iterable, Iterator

from agent.model.etcd.members import Damaged, DataInspection, LogEnd, MemberEntry
from tests.raft_judge.findings import Fault, Found
from tests.raft_judge.simulator import Look, Start
from tests.raft_judge.truth import Members, Truth, named


def check_reader(
    truth: Truth, look: Look, start: Start, read: DataInspection | Damaged, rescued_end: LogEnd | None
) -> Iterator[Found]:
    described = read
    if isinstance(read, Damaged):
        yield from _check_damage(truth, start, read)
        described = getattr(read, "readable", None)  # no release has this field
    if described is not None:
        yield from _check_position(truth, start, described, rescued_end)
        yield from _check_members(truth, look, start, described)
    elif not start.error:
        yield Fault.MISSED_VOTERS, f"it reports none: {read.why}"


def _check_damage(truth: Truth, start: Start, damaged: Damaged) -> Iterator[Found]:
    """Only a log that lacks its database's last entry may count as damaged: it looks like a truncated one."""
    log = start.entries[-1] if start.entries else start.snapshot
    if not start.error and truth.has(log, start.database):
        yield Fault.READER_REFUSES, damaged.why


def _check_position(truth: Truth, start: Start, read: DataInspection, rescued_end: LogEnd | None) -> Iterator[Found]:
    position = read.position
    known = max(start.commit, start.database.index)
    if rescued_end is not None and position.end != rescued_end:
        yield Fault.WRONG_END, f"it reports {position.end}, and the rescue ends at {rescued_end}"
    elif position.committed_index > truth.reach(position.end):
        yield Fault.WRONG_COMMIT, f"entry {position.committed_index} of {position.end} is not committed"
    elif position.committed_index < known:
        yield Fault.WRONG_COMMIT, f"it reports {position.committed_index}, and etcd knows of {known}"


def _check_members(truth: Truth, look: Look, start: Start, read: DataInspection) -> Iterator[Found]:
    """The proof of loss holds only if no member can campaign with voters that its report lacks."""
    index = min(read.position.committed_index, truth.committed_index)
    committed = truth.committed[index].members
    reported = _members(read.members)
    excused = _learners_beyond_proof(truth, look, start, committed)
    other = _members(read.restart_members)
    if other.voters == committed.voters and _has_voter_in_place_of(excused, read):
        reported, other = other, reported
    if (
        reported.voters != committed.voters
        or not committed.learners - excused <= reported.learners <= committed.learners
    ):
        yield Fault.WRONG_MEMBERS, f"at entry {index} it reports {reported}, and not {committed}"
    if start.error:
        return
    possible = {reported.voters, other.voters}
    for index in _listed_at_start(look.line, start):
        voters = truth.committed[index].members.voters
        if voters not in possible:
            yield Fault.MISSED_VOTERS, f"{named(voters)}, of entry {index}, are not {' or '.join(map(named, possible))}"


def _learners_beyond_proof(truth: Truth, look: Look, start: Start, committed: Members) -> frozenset[int]:
    """Return the learners that the reader may miss. No file has `--max-learners`, so only the database proves them."""
    if look.max_learners == 1:
        return frozenset()
    return committed.learners - truth.committed[start.database.index].members.learners


def _has_voter_in_place_of(learners: frozenset[int], read: DataInspection) -> bool:
    """Return whether a voter has the peer URL of one of these learners. No file shows which of them etcd accepted."""
    urls = {url for entry in read.restart_members if entry.id in learners for url in entry.peer_urls}
    return any(urls.intersection(entry.peer_urls) for entry in read.members if not entry.is_learner)


def _listed_at_start(line: str, start: Start) -> set[int]:
    """Return the indices whose member list raft has after a start. Both 3.6 and 3.7 start on data of 3.6."""
    by_log = start.commit
    by_database = max(start.commit, start.database.index)
    return {"3.5": {by_log}, "3.6": {by_log, by_database}, "3.7": {by_database}}[line]


def _members(entries: Iterable[MemberEntry]) -> Members:
    learners = frozenset(int(entry.id) for entry in entries if entry.is_learner)
    return Members(frozenset(int(entry.id) for entry in entries) - learners, learners)
