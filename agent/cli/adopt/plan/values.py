"""The input and output of a handover's steps: the request, the facts, and what comes next."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from enum import Enum

from agent.cli.adopt.plan.unmanaged import refreshed
from agent.model.aws.fleet import Fleet
from agent.model.bucket.generation import Formed, GenerationRecord
from agent.model.bucket.handover import Direction, Handover, Phase, marked, named_members
from agent.model.decision.actions import ActionTraits, AddLearner, MoveLeader, PromoteMember, RemoveMember, WriteFormed
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.etcd.members import UnmanagedMember
from agent.model.hold import Hold
from agent.model.ids import ClientUrl, MemberId
from agent.model.known import Unknown
from agent.model.memory.learners import Tracks


class Goal(Enum):
    """What a command works towards: the phase that it begins with, and the one that it ends in."""

    SHARE = (Phase.SHARED, Phase.SHARED)
    TAKE_OVER = (Phase.TAKING_OVER, Phase.TAKEN_OVER)
    HAND_OVER = (Phase.HANDING_OVER, Phase.HANDED_OVER)


COMMANDS: Mapping[tuple[Direction, Goal], str] = {
    (Direction.ADOPT, Goal.SHARE): "adopt",
    (Direction.ADOPT, Goal.TAKE_OVER): "adopt --finish",
    (Direction.ADOPT, Goal.HAND_OVER): "adopt --back",
    (Direction.RELEASE, Goal.SHARE): "release",
    (Direction.RELEASE, Goal.TAKE_OVER): "release --back",
    (Direction.RELEASE, Goal.HAND_OVER): "release --finish",
}


@dataclass(frozen=True, slots=True)
class Request:
    """An operator's command."""

    direction: Direction
    goal: Goal
    by: str
    newcomers: tuple[UnmanagedMember, ...] = ()  # the members that `release` adds
    one_zone: bool = False  # the fleet's voters may all be in one zone


@dataclass(frozen=True, slots=True)
class Alert:
    """What the agent of an instance without a member tells the operator. It is not authenticated."""

    reason: str  # a `Reason`, or one of a later version
    because: str
    hint: str


@dataclass(frozen=True, slots=True)
class Facts:
    """What a command reads before each step."""

    now: datetime  # wall time
    record: GenerationRecord
    formed: Formed | None
    last: Handover | None  # the last entry, of whichever generation
    entry: Handover | None  # the same, if it applies to this generation
    snapshot_age: timedelta | None  # of this generation's last valid snapshot
    hold: Hold | None
    fleet: Fleet | Unknown
    membership: Membership | Unknown
    statuses: Mapping[MemberId, MemberStatus]  # of the members that answer
    urls: Mapping[MemberId, ClientUrl]  # where they answer
    alerts: Mapping[str, Alert] = field(default_factory=dict)  # by instance; read while the fleet's members join
    tracks: Tracks = field(default_factory=dict)  # of the learners, since this command began

    @property
    def direction(self) -> Direction | None:
        """That of this generation's handover. An adoption writes the record before its first entry."""
        if self.entry is not None:
            return self.entry.direction
        return Direction.ADOPT if self.record.is_adopted else None

    @property
    def phase(self) -> Phase | None:
        return None if self.entry is None else self.entry.phase

    @property
    def members(self) -> tuple[Member, ...]:
        """The members, with the unmanaged ones marked even if no entry names them yet. Empty without a quorum."""
        if isinstance(self.membership, Unknown):
            return ()
        named = named_members(self.record, self.entry)
        if isinstance(self.fleet, Fleet):
            named, _ = refreshed(named, (), self.membership, self.fleet, self.urls)
        return marked(self.membership, named).members


@dataclass(frozen=True, slots=True)
class StoreSnapshot:
    """Store a snapshot of this member."""

    member: MemberId


Change = Handover | WriteFormed | StoreSnapshot | AddLearner | PromoteMember | MoveLeader | RemoveMember


@dataclass(frozen=True, slots=True)
class Step:
    """One change, and a line that describes it."""

    change: Change
    text: str
    via: ClientUrl | None = None  # the leader: it takes a change of the members, and the probe before a step

    @property
    def relies_on_voters(self) -> bool:
        """Whether a probe comes first. A phase does if it cannot be undone."""
        if isinstance(self.change, Handover):
            return self.via is not None
        return isinstance(self.change, ActionTraits) and self.change.relies_on_voters()


@dataclass(frozen=True, slots=True)
class Await:
    """Nothing can be done now, but that may pass."""

    text: str
    to_start: Member | None = None  # a learner that the operator has to start


@dataclass(frozen=True, slots=True)
class Done:
    """The goal is reached."""

    text: str


@dataclass(frozen=True, slots=True)
class Refusal:
    """The command does not begin, or cannot go on."""

    text: str


Next = Step | Await | Done | Refusal
