"""The input and output of `steps.next_step`, which plans `adopt` and `release`: a `Request`, the `Facts`, and `Next`.

A handover has two sides, the fleet's members and the unmanaged ones. Its state in the bucket is a series of numbered
*entries* (`Handover`). The last entry has the phase, and names the unmanaged members.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from enum import Enum

from agent.cli.shared.unmanaged_members import refreshed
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
    """What a command works towards. The value is the phase that the command writes first, and the one it ends in."""

    SHARE = (Phase.SHARED, Phase.SHARED)  # both sides have members
    TAKE_OVER = (Phase.TAKING_OVER, Phase.TAKEN_OVER)  # only the fleet's members stay
    HAND_OVER = (Phase.HANDING_OVER, Phase.HANDED_OVER)  # only the unmanaged members stay

    def has_begun(self, phase: Phase | None) -> bool:
        """Return whether the handover is in one of this goal's own phases."""
        return phase in self.value


COMMANDS: Mapping[tuple[Direction, Goal], str] = {
    (Direction.ADOPT, Goal.SHARE): "adopt",
    (Direction.ADOPT, Goal.TAKE_OVER): "adopt --finish",
    (Direction.ADOPT, Goal.HAND_OVER): "adopt --back",
    (Direction.RELEASE, Goal.SHARE): "release",
    (Direction.RELEASE, Goal.TAKE_OVER): "release --back",
    (Direction.RELEASE, Goal.HAND_OVER): "release --finish",
}


# ---- the input -------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Request:
    """An operator's command."""

    direction: Direction  # which command: `adopt` or `release`
    goal: Goal  # from `--finish`, `--back` or neither, as in `COMMANDS`
    by: str  # the operator
    newcomers: tuple[UnmanagedMember, ...] = ()  # the members that `release` adds
    one_zone: bool = False  # the fleet's voters may all be in one zone


@dataclass(frozen=True, slots=True)
class Alert:
    """What the agent of an instance without a member tells the operator. It is not authenticated."""

    reason: str  # the alert's name: a value of `Reason`, or one of a later version
    because: str  # what is wrong, in words
    hint: str  # what to do


@dataclass(frozen=True, slots=True)
class Facts:
    """What a command reads before each step."""

    now: datetime  # wall time

    # From the bucket.
    record: GenerationRecord  # of the newest generation
    formed: Formed | None  # None until an agent or an adoption's first step has written `formed.json`
    last: Handover | None  # the last entry, even of a replaced generation; it serves only to number the next entry
    entry: Handover | None  # the same entry, or None if its generation was replaced; the steps follow from this one
    snapshot_age: timedelta | None  # of this generation's last valid snapshot; None: it has none
    hold: Hold | None  # in the bucket, or by a group's tag

    # From EC2, the members and the agents.
    fleet: Fleet | Unknown
    membership: Membership | Unknown  # as a quorum lists it; use `members` below to tell the two sides apart
    statuses: Mapping[MemberId, MemberStatus]  # of the members that answer
    urls: Mapping[MemberId, ClientUrl]  # where they answer
    alerts: Mapping[str, Alert] = frozendict()  # by instance; read only while `adopt` awaits the joins
    tracks: Tracks = frozendict()  # each learner's recent health; only the runner fills it, as it waits

    @property
    def direction(self) -> Direction | None:
        """The direction of this generation's last handover, or None if it has had none."""
        if self.entry is not None:
            return self.entry.direction
        # An adoption writes the record before its first entry.
        return Direction.ADOPT if self.record.is_adopted else None

    @property
    def phase(self) -> Phase | None:
        """The handover's phase, or None if this generation has no entry."""
        return None if self.entry is None else self.entry.phase

    @property
    def members(self) -> tuple[Member, ...]:
        """The members, with the unmanaged ones marked even if no entry names them yet. Empty without a quorum."""
        if isinstance(self.membership, Unknown):
            return ()
        # Begin with the members that the bucket names. With the fleet, add those that answer from outside it.
        named = named_members(self.record, self.entry)
        if isinstance(self.fleet, Fleet):
            named, _ = refreshed(named, (), self.membership, self.fleet, self.urls)
        return marked(self.membership, named).members


# ---- the output ------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class StoreSnapshot:
    """Store a snapshot of this member."""

    member: MemberId


Change = Handover | WriteFormed | StoreSnapshot | AddLearner | PromoteMember | MoveLeader | RemoveMember
"""What a step does. A `Handover` stands for writing that entry to the bucket."""


@dataclass(frozen=True, slots=True)
class Step:
    """One change, and a line that describes it."""

    change: Change
    text: str
    via: ClientUrl | None = None
    """The leader's URL, through which the members are changed and probed. A hold pauses every step that has a URL.

    It is None for a snapshot, and for a write to the bucket. The exception is the write of the phase `taking-over`,
    which cannot be undone and so needs a probe.
    """

    @property
    def relies_on_voters(self) -> bool:
        """Whether the step is safe only if the voters work. The runner then probes them, and chooses again.

        An action of the agent, such as a removal, says so itself. A snapshot never needs a probe.
        """
        if isinstance(self.change, Handover):
            return self.via is not None
        return isinstance(self.change, ActionTraits) and self.change.relies_on_voters()


@dataclass(frozen=True, slots=True)
class Await:
    """Nothing can be done now, but that may pass."""

    text: str
    to_start: Member | None = None  # a learner that the operator has to start
    # What is awaited, if `text` quotes an error or an alert, whose figures change although the wait is the same.
    gist: object = field(default=None, compare=False)

    @property
    def identity(self) -> object:
        """A value that is equal for two rounds of the same wait."""
        return self.text if self.gist is None else self.gist


@dataclass(frozen=True, slots=True)
class Done:
    """The goal is reached."""

    text: str


@dataclass(frozen=True, slots=True)
class Refusal:
    """The command does not begin, or cannot go on."""

    text: str


Next = Step | Await | Done | Refusal
