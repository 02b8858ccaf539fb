"""The nouns of the simulated world: instances with their disks, and what breaks a promise."""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

from agent.model.certificates import IssuedCertificates
from agent.model.disk import Identity, StartFailure
from agent.model.fleet import SHUTTING_DOWN_OR_TERMINATED, InstanceState, Transition
from agent.model.ids import InstanceId, MemberId, Nonce, PeerUrl
from agent.model.lifecycle import TERMINATING_OR_IN_WARM_POOL, LifecyclePhase, phase_of
from agent.model.spot import SpotNotice
from agent.model.work import RestoreSource
from tests.simulation.logs import DataDir

START = datetime(2026, 1, 1, tzinfo=UTC)


class Broken(AssertionError):
    """A promise was broken: the seed that shows it is a bug."""


class Crash(BaseException):
    """The agent's process dies here, between two effects."""


def number(*words: object) -> int:
    """A number that depends on nothing but these words."""
    digest = hashlib.sha256("|".join(map(str, words)).encode()).digest()
    return int.from_bytes(digest[:8], "big")


@dataclass
class Machine:
    """An instance with a disk, an address, and perhaps an etcd process and an agent."""

    id: InstanceId
    ip: str
    zone: str
    group: str | None  # None: detached from it
    launched_at: datetime
    state: InstanceState = InstanceState.RUNNING
    lifecycle: str | None = "InService"
    skew: timedelta = timedelta(0)  # how far its clock is ahead
    protected: bool = False  # from scale-in
    awaited: bool = False  # its terminating hook ends when its agent completes it, and not before
    may_go: bool = False  # its agent has completed it
    other_hook: float = 0.0  # seconds for which somebody else's hook keeps it after that
    beaten_at: datetime = START  # when its hook was last kept
    notice: SpotNotice | None = None  # EC2 takes it back
    told_at: datetime | None = None  # that it comes to its end, by its group or by EC2
    target: Callable[[], str | None] | None = None  # what IMDS says of its target state, whatever its group does
    on_root: bool = False  # its data lies on the volume that it boots from
    # ---- the disk
    identity: Identity | None = None
    prepared: bool = False
    data: DataDir | None = None
    seeds: set[str] = field(default_factory=set)  # digests of snapshots that lie here
    restored: dict[Nonce, RestoreSource] = field(default_factory=dict)
    quarantine: list[DataDir | None] = field(default_factory=list)
    broken_at: list[datetime] = field(default_factory=list)  # when data was put aside that etcd kept ending on
    obstacle: StartFailure | None = None  # no etcd runs here, whatever its data is
    issued: IssuedCertificates | None = None  # its certificates
    # ---- etcd
    peer_port: int = 2380  # by its agent's settings
    etcd: str = "3.5.30"  # which one is installed
    runs: str = ""  # which one was started last
    running: bool = False
    frozen: bool = False  # SIGSTOP: it runs, and does nothing
    blocked: bool = False  # it is being defragmented: it beats, and answers nobody
    answers: bool = False  # its client port: not before it has seen a leader once since its start
    followed: MemberId | None = None  # the last leader that it heard since its start
    trusts: frozenset[int] = frozenset()  # whose certificates its etcd takes, since its last start
    launched_as: str = ""  # etcd's --name at its last start
    listens_at: tuple[PeerUrl, ...] = ()  # for its peers, since its last start
    side: int = 0  # of a partition: it reaches whoever is on the same
    steady_since: datetime | None = None  # since when etcd runs, and is on this side
    exit_code: int | None = None
    unused_bytes: int = 0  # of its database
    cannot_be_rescued: bool = False  # a copy of its log does not run
    hook: Transition = Transition.LAUNCHING  # on the way into a warm pool
    cannot_drill: bool = False  # it has no tool to restore with
    boot: int = 1
    starts: int = 0
    stops: int = 0  # of etcd, by its agent

    @property
    def up(self) -> bool:
        return self.state is InstanceState.RUNNING

    @property
    def speaks(self) -> bool:
        """Its etcd runs, and would answer whoever reaches it."""
        return self.running and not self.frozen

    def reaches(self, other: Machine) -> bool:
        return self.side == other.side

    @property
    def ending(self) -> bool:
        """On its way to its end, which nothing stops any more."""
        taken = self.notice is not None and self.notice.is_termination
        return (
            taken
            or self.state in SHUTTING_DOWN_OR_TERMINATED
            or phase_of(self.lifecycle) in TERMINATING_OR_IN_WARM_POOL
        )

    @property
    def leaving(self) -> bool:
        """It is, or only its disk is: that is on the root volume, which is about to be replaced."""
        return self.ending or (self.on_root and phase_of(self.lifecycle) is LifecyclePhase.REPLACING)

    @property
    def exists(self) -> bool:
        return self.state is not InstanceState.TERMINATED

    def end_etcd(self, exit_code: int | None = None) -> None:
        self.running, self.frozen, self.answers, self.exit_code = False, False, False, exit_code
        self.blocked, self.followed = False, None

    def end_defragmenting(self) -> None:
        if self.blocked:
            self.blocked, self.unused_bytes = False, 0

    def lose_disk(self) -> None:
        self.identity, self.data, self.prepared = None, None, False
        self.seeds, self.restored = set(), {}
        self.issued = None

    def take_disk_of(self, other: Machine) -> None:
        self.identity, self.data, self.prepared = other.identity, other.data, other.prepared
        self.seeds, self.restored = other.seeds, other.restored
        self.issued = other.issued
        other.lose_disk()
