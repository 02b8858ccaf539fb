"""What etcd reports about itself: members, their status and alarms. Also quorum arithmetic."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import timedelta
from enum import StrEnum

from agent.model.ids import ClientUrl, ClusterId, MemberId, PeerUrl, is_foreign_name
from agent.model.known import Unknown

MOST_VOTERS = 7


def quorum_of(voters: int) -> int:
    """Return how many of this many voters make a quorum."""
    return voters // 2 + 1


def voter_target(desired_capacity: int) -> int:
    """Return how many voters a fleet of this size should have: 1, 2, 3, 5 or 7.

    An even number of voters tolerates no more failures than the odd number below it. Two is the exception, because it
    keeps a second copy of the data. Above seven, slower writes outweigh the gain (etcd's FAQ).
    """
    if desired_capacity <= 2:
        return max(1, desired_capacity)
    return min(MOST_VOTERS, desired_capacity - (1 - desired_capacity % 2))  # rounded down to an odd number


@dataclass(frozen=True, slots=True)
class Member:
    """An entry of the member list."""

    id: MemberId
    name: str  # the instance ID; "" until the member first starts
    peer_urls: tuple[PeerUrl, ...]
    client_urls: tuple[ClientUrl, ...] = ()
    is_learner: bool = False
    in_handover: bool = field(default=False, compare=False)
    """Whether a handover names it as a member without an agent.

    etcd does not know this. `marked` in `agent.model.bucket.handover` sets it after the member list was read.
    """

    @property
    def started(self) -> bool:
        return self.name != ""

    @property
    def is_unnamed_voter(self) -> bool:
        """Whether it votes, and has never served: usually an initial member that has not finished its first start.

        An initial member is a voter from the beginning, whereas agents give a learner its vote only once it serves.
        Without a name, only the peer URL ties the member to an instance. So it cannot move with a kept volume.
        """
        return not self.started and not self.is_learner

    @property
    def is_unmanaged(self) -> bool:
        """Whether it has no agent."""
        return self.in_handover or is_foreign_name(self.name)

    def __str__(self) -> str:
        return f"{self.name or 'unstarted'} ({self.id})"


class AlarmKind(StrEnum):
    """etcd's AlarmType."""

    NOSPACE = "NOSPACE"
    CORRUPT = "CORRUPT"


@dataclass(frozen=True, slots=True)
class Alarm:
    """An active alarm. A restored cluster inherits the alarms in its snapshot."""

    member: MemberId  # the member that raised it
    kind: AlarmKind


STOP_ALARM = Alarm(MemberId(int.from_bytes(b"recover")), AlarmKind.NOSPACE)
"""The alarm with which `recover` stops puts. Its member ID spells "recover", which tells it from a member's own alarm.

If the operator abandons `recover` and releases its hold, an agent disarms the alarm.
"""


@dataclass(frozen=True, slots=True)
class MemberStatus:
    """One member's answer to Status. This is its local view, which may lag behind the other members."""

    member_id: MemberId
    cluster_id: ClusterId
    version: str  # of its etcd
    leader: MemberId | None  # None: it knows no leader
    raft_term: int
    committed_index: int
    applied_index: int
    is_learner: bool
    db_size_bytes: int  # allocated on disk, including free pages
    revision: int  # of the key-value store
    errors: tuple[str, ...] = ()  # etcd's own messages, such as active alarms
    db_size_in_use_bytes: int = 0
    storage_version: str = ""  # the format of its data, which follows the cluster's version; "" before etcd 3.6
    downgrade_to: str = ""  # the target of an enabled downgrade; "" without one, and before etcd 3.6
    due_index: int = 0
    """The raft index that this member must have applied to count as working. It is not part of etcd's answer.

    The agent sets it with `with_due`: to an index that it saw committed some seconds ago, or to that of a probe.
    Until then it is 0, and every member that names a leader counts as working.
    """

    def with_due(self, index: int) -> MemberStatus:
        """Return the status with `due_index` raised to this index."""
        return replace(self, due_index=max(self.due_index, index))

    @property
    def works(self) -> bool:
        """Whether it applies what the leader commits.

        A member whose disk hangs still answers, names a leader and reports no error. Its own commit index stands still
        too, so only `due_index` shows that it is behind.
        """
        return self.leader is not None and self.applied_index >= self.due_index

    @property
    def has_unapplied(self) -> bool:
        """Whether it knows of committed entries that it has not applied."""
        return self.applied_index < self.committed_index

    @property
    def leads(self) -> bool:
        return self.leader == self.member_id

    @property
    def refuses_puts_for_recovery(self) -> bool:
        """Whether it has `STOP_ALARM`, which is the only error that `faults` leaves out."""
        return self.faults != self.errors

    @property
    def is_full(self) -> bool:
        """Whether it lists a NOSPACE alarm, whichever member has raised it. That includes `STOP_ALARM`."""
        return any("NOSPACE" in error for error in self.errors)

    @property
    def is_corrupt(self) -> bool:
        """Whether it lists a CORRUPT alarm, whichever member has raised it. etcd then refuses puts and deletes."""
        return any("CORRUPT" in error for error in self.errors)

    @property
    def faults(self) -> tuple[str, ...]:
        """Its errors without `STOP_ALARM`."""
        # The text of an alarm has the member ID in decimal, whereas `str` of a `MemberId` is hexadecimal.
        return tuple(error for error in self.errors if str(int(STOP_ALARM.member)) not in error)

    @property
    def sees_a_leader(self) -> bool:
        """Whether this member is evidence of a leader. A learner is not: it names its last leader until it exits."""
        return self.leader is not None and not self.is_learner


@dataclass(frozen=True, slots=True)
class DatabaseOrigin:
    """Where a member's database comes from. While this is unchanged, the member has only applied the raft log to it."""

    started_at: float  # its process's start, in seconds by its own clock; a restart resets the count below
    databases_received: int  # from a leader, since then; etcd counts each before it installs it


@dataclass(frozen=True, slots=True)
class MemberMetrics:
    """Part of a member's metrics page. etcd serves that from memory, even while a hung disk blocks Status."""

    applied_index: int
    has_leader: bool
    defragments: bool  # it is defragmenting its database now
    sync_count: int  # how often it has synced its raft log since its start
    sync_time: timedelta  # their total duration
    transfers: int | None = None  # the requests to transfer its leadership, since its start; None: unknown
    origin: DatabaseOrigin | None = None  # None: unknown


@dataclass(frozen=True, slots=True)
class Keyspace:
    """What a member's metrics say about its keys. Reading them scans nothing."""

    key_count: int
    size_bytes: int  # of the database, including free pages
    compact_revision: int  # -1 before the first compaction


@dataclass(frozen=True, slots=True)
class Membership:
    """The member list, confirmed by a quorum: it was read after a linearizable read through the same member."""

    cluster_id: ClusterId
    members: tuple[Member, ...]
    via: ClientUrl  # the endpoint that answered

    @property
    def voters(self) -> tuple[Member, ...]:
        return tuple(member for member in self.members if not member.is_learner)

    @property
    def managed_voters(self) -> tuple[Member, ...]:
        return tuple(member for member in self.voters if not member.is_unmanaged)

    @property
    def has_unmanaged(self) -> bool:
        return any(member.is_unmanaged for member in self.members)

    @property
    def learners(self) -> tuple[Member, ...]:
        return tuple(member for member in self.members if member.is_learner)

    def find(self, member: MemberId | None) -> Member | None:
        """Return the member with this ID. None if it is not listed, or if the caller has no ID and passes None."""
        return next((listed for listed in self.members if listed.id == member), None)

    def named(self, name: str) -> tuple[Member, ...]:
        """Return the members with this name. etcd does not keep names unique, so there may be several."""
        return tuple(member for member in self.members if member.name == name)

    def at(self, url: PeerUrl) -> tuple[Member, ...]:
        """Return the members with this peer URL."""
        return tuple(member for member in self.members if url in member.peer_urls)


@dataclass(frozen=True, slots=True)
class Answers:
    """The members' answers to Status in this round. A member that did not answer is Unknown, not dead."""

    of: Mapping[MemberId, MemberStatus | Unknown] = frozendict()  # empty: the members were not asked

    def answered(self, member: MemberId) -> bool:
        return isinstance(self.of.get(member), MemberStatus)

    def works(self, member: MemberId) -> bool:
        status = self.of.get(member)
        return isinstance(status, MemberStatus) and status.works

    def with_due(self, index: int) -> Answers:
        """Return the answers with each member's `due_index` raised to this index."""
        return Answers(
            {id_: status if isinstance(status, Unknown) else status.with_due(index) for id_, status in self.of.items()}
        )
