"""A small model of raft as etcd runs it: logs, votes, commits, and one membership change at a time.

It follows etcd where that differs from the paper (go.etcd.io/raft, `raft.go`; etcd's `server/etcdserver`):

- A membership change takes effect when it is applied, not when it is appended, on leader and follower alike.
- A member does not campaign while it has a committed but unapplied change (`hup`), or is no voter in its own list.
- Only the up-to-date rule decides a vote. Learners and removed members vote too, even for unknown candidates.
- A new leader appends an empty entry, and commits by counting only in its own term.
- Initial members start with one committed entry of term 1 for each of them.
- The commit index reaches the disk late, because it is written without a sync. `Member.saved_commit` may be behind what
  the process knew, and even behind what it has applied (etcd-io/etcd#20055). A `forgetful` restart shows the effect.

The caller delivers every message, so a partition is a step that omits some members.

Omitted: pre-vote and leader leases, which only refuse elections; snapshots, which a complete log replaces; and etcd's
transport, which refuses removed members. So elections are easier here than in etcd.
"""

import functools
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum

from agent.model.etcd.cluster import quorum_of
from agent.model.etcd.members import LogEnd


class Kind(Enum):
    """The type of a log entry."""

    WRITE = "write"  # a client's, or a new leader's empty one
    PUBLISH = "publish"  # a member publishes its name
    ADD_VOTER = "add voter"  # only for initial members
    ADD_LEARNER = "add learner"
    PROMOTE = "promote"
    REMOVE = "remove"


CHANGES = frozenset({Kind.ADD_VOTER, Kind.ADD_LEARNER, Kind.PROMOTE, Kind.REMOVE})


@dataclass(frozen=True, slots=True)
class Entry:
    """One entry of a log; its index is its place there, counted from 1."""

    term: int
    kind: Kind = Kind.WRITE
    member: int = 0  # the subject of a change or of a published name

    def __str__(self) -> str:
        return f"{self.term}:{self.kind.value}{f' {self.member}' if self.member else ''}"


Log = tuple[Entry, ...]


@dataclass(frozen=True, slots=True)
class Lists:
    """The configuration that some prefix of a log amounts to."""

    voters: frozenset[int] = frozenset()
    learners: frozenset[int] = frozenset()
    named: frozenset[int] = frozenset()

    def after(self, entry: Entry) -> Lists:
        who = frozenset({entry.member})
        match entry.kind:
            case Kind.WRITE:
                return self
            case Kind.PUBLISH:
                return replace(self, named=self.named | who)
            case Kind.ADD_VOTER:
                return replace(self, voters=self.voters | who, named=self.named | who)
            case Kind.ADD_LEARNER:
                return self if entry.member in self.voters else replace(self, learners=self.learners | who)
            case Kind.PROMOTE:
                known = entry.member in self.learners
                return replace(self, voters=self.voters | who, learners=self.learners - who) if known else self
            case Kind.REMOVE:
                last = self.voters == who  # raft refuses to remove the last voter
                return self if last else replace(self, voters=self.voters - who, learners=self.learners - who)

    @property
    def quorum(self) -> int:
        return quorum_of(len(self.voters))


@functools.lru_cache(maxsize=200_000)
def lists_of(log: Log) -> Lists:
    return lists_of(log[:-1]).after(log[-1]) if log else Lists()


def has_changes(log: Log) -> bool:
    return any(entry.kind in CHANGES for entry in log)


def initial_log(initial_members: Iterable[int]) -> Log:
    return tuple(Entry(1, Kind.ADD_VOTER, member) for member in sorted(initial_members))


@dataclass(slots=True)
class Member:
    """One member: what its disk holds, and what its running process knows."""

    id: int
    log: Log = ()
    term: int = 0
    voted_for: int | None = None
    saved_commit: int = 0  # the commit of the hard state that has reached the disk
    saved_applied: int = 0  # what the database on the disk has applied
    commit: int = 0
    applied: int = 0
    leading: bool = False
    match: dict[int, int] = field(default_factory=dict)  # on a leader: how far each log is known to match its own

    @classmethod
    def initial(cls, who: int, initial_members: Iterable[int]) -> Member:
        log = initial_log(initial_members)
        whole = len(log)
        return cls(who, log, term=1, saved_commit=whole, saved_applied=whole, commit=whole, applied=whole)

    @property
    def lists(self) -> Lists:
        """The configuration under which its process acts."""
        return lists_of(self.log[: self.applied])

    @property
    def position(self) -> tuple[int, int]:
        """What raft compares: the last entry's term, then its index."""
        return (self.log[-1].term if self.log else 0, len(self.log))

    @property
    def may_campaign(self) -> bool:
        pending = has_changes(self.log[self.applied : self.commit])
        return not self.leading and not pending and self.id in self.lists.voters

    def apply(self, upto: int | None = None) -> None:
        self.applied = max(self.applied, min(self.commit, self.commit if upto is None else upto))

    def save(self) -> None:
        """Sync the log, which also writes the commit index known so far."""
        self.saved_commit = self.commit

    def settle(self) -> None:
        """Apply and save all that it knows, as a process does after a while or on SIGTERM."""
        self.apply()
        self.save()
        self.saved_applied = self.applied

    def restart(self, *, forgetful: bool = False) -> None:
        """Kill and restart the process. If `forgetful`, it knows only the commit index on its disk."""
        known = self.saved_commit if forgetful else self.commit
        self.commit = self.applied = self.saved_commit = known
        self.stand_down()

    def stand_down(self) -> None:
        self.leading = False
        self.match.clear()

    def see(self, term: int) -> None:
        if term > self.term:
            self.term, self.voted_for = term, None
            self.save()
            self.stand_down()


def campaign(candidate: Member, heard: Sequence[Member]) -> bool:
    """Run an election among the members that hear of it. Return whether the candidate won."""
    if not candidate.may_campaign:
        return False
    candidate.see(candidate.term + 1)
    candidate.voted_for = candidate.id
    votes = {candidate.id} | {voter.id for voter in heard if voter is not candidate and grants(voter, candidate)}
    lists = candidate.lists
    if len(votes & lists.voters) < lists.quorum:
        return False
    candidate.leading = True
    propose(candidate, Kind.WRITE)
    return True


def grants(voter: Member, candidate: Member) -> bool:
    voter.see(candidate.term)
    free = voter.term == candidate.term and voter.voted_for in (None, candidate.id)
    if not free or candidate.position < voter.position:
        return False
    voter.voted_for = candidate.id
    voter.save()
    return True


def propose(leader: Member, kind: Kind, member: int = 0) -> bool:
    """Append an entry to the leader's log. Refuse a membership change while another is pending."""
    assert leader.leading
    if kind in CHANGES and has_changes(leader.log[leader.applied :]):
        return False
    leader.log = (*leader.log, Entry(leader.term, kind, member))
    leader.match[leader.id] = len(leader.log)
    leader.save()
    count_commits(leader)
    return True


def replicate(leader: Member, follower: Member, upto: int | None = None) -> bool:
    """Copy the leader's log up to an index and its commit index to the follower, and process the answer."""
    assert leader.leading
    if follower.term > leader.term:
        leader.see(follower.term)
        return False
    follower.see(leader.term)
    follower.stand_down()
    upto = max(follower.commit, len(leader.log) if upto is None else upto)
    assert follower.log[: follower.commit] == leader.log[: follower.commit], "two histories have been committed"
    appended = follower.log[:upto] != leader.log[:upto]
    if appended:
        follower.log = leader.log[:upto]
    follower.commit = max(follower.commit, min(leader.commit, upto))
    if appended:
        follower.save()
    leader.match[follower.id] = max(leader.match.get(follower.id, 0), upto)
    count_commits(leader)
    return True


def count_commits(leader: Member) -> None:
    """Commit up to the last entry of the leader's term that a quorum of its applied voters holds."""
    lists = leader.lists
    reached = sorted((leader.match.get(voter, 0) for voter in lists.voters), reverse=True)
    agreed = reached[lists.quorum - 1] if len(reached) >= lists.quorum else 0
    if agreed > leader.commit and leader.log[agreed - 1].term == leader.term:
        leader.commit = agreed


def ends_of(log: Log) -> tuple[LogEnd, ...]:
    """Return the last entry of each term, as in a report."""
    last_of = {entry.term: index for index, entry in enumerate(log, 1)}
    return (LogEnd(0, 0), *(LogEnd(*each) for each in last_of.items()))


# ---- what can still happen ------------------------------------------------------------------------------------------


def can_ever_lead(
    members: Sequence[Member], *, also_voting: Sequence[Member] = (), forgetful: bool = False
) -> Member | None:
    """Return a member that can be elected or keep leading under some schedule, or None.

    This is a closed form. No log changes before the first election, and a higher term overrides all earlier votes.
    So only the candidate's own list, the logs and the set of members matter.
    """
    voting = [*members, *also_voting]
    for member in members:
        willing = {other.id for other in voting if other.position <= member.position}
        for known in sorted(_commits_it_may_know(member, forgetful=forgetful)):
            lists = lists_of(member.log[:known])
            if member.id in lists.voters and len(willing & lists.voters) >= lists.quorum:
                return member
        if member.leading and len({each.id for each in voting} & member.lists.voters) >= member.lists.quorum:
            return member
    return None


def _commits_it_may_know(member: Member, *, forgetful: bool) -> Iterable[int]:
    """Return the commit indexes that it may campaign with. A forgetful restart falls back to the one on disk."""
    return {member.commit, member.saved_commit} if forgetful else {member.commit}


State = tuple[tuple[object, ...], ...]


def explore(members: Sequence[Member], *, forgetful: bool = False, limit: int = 20_000) -> bool:
    """Return whether any order of campaigns and restarts elects a leader, by exhaustive search.

    Terms are only compared, so the search stops at a ceiling that is high enough to override every earlier vote.
    """
    ceiling = max(member.term for member in members) + len(members) + 1
    start = [copied(member) for member in members]
    for member in start:
        member.stand_down()
        member.apply()
    seen, queue = {_state(start)}, [start]
    while queue:
        now = queue.pop()
        assert len(seen) < limit, "too many states to explore"
        for elected, then in _steps(now, ceiling, forgetful=forgetful):
            if elected:
                return True
            state = _state(then)
            if state not in seen:
                seen.add(state)
                queue.append(then)
    return False


def _steps(now: Sequence[Member], ceiling: int, *, forgetful: bool) -> Iterator[tuple[bool, list[Member]]]:
    for place, member in enumerate(now):
        if member.term < ceiling and member.may_campaign:
            for heard in range(2 ** len(now)):
                then = [copied(each) for each in now]
                won = campaign(then[place], [each for bit, each in enumerate(then) if heard >> bit & 1])
                yield won, then
        if forgetful and member.saved_commit < member.commit:
            then = [copied(each) for each in now]
            then[place].restart(forgetful=True)
            yield False, then


def _state(members: Sequence[Member]) -> State:
    return tuple((m.id, m.term, m.voted_for, m.commit, m.applied, m.saved_commit, m.log) for m in members)


def copied(member: Member) -> Member:
    return replace(member, match=dict(member.match))
