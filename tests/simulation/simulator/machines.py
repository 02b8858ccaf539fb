"""Simulated instances with their disks, and the simulator's exceptions."""

import hashlib
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

from agent.model.aws.fleet import SHUTTING_DOWN_OR_TERMINATED, InstanceState, Transition
from agent.model.aws.lifecycle import TERMINATING_OR_IN_WARM_POOL, LifecyclePhase, phase_of
from agent.model.aws.spot import SpotNotice
from agent.model.decision.tasks import RestoreSource
from agent.model.etcd.cluster import DatabaseOrigin
from agent.model.faults import Refused
from agent.model.host.certificates import IssuedCertificates
from agent.model.host.disk import Identity, StartFailure, StartFailureKind
from agent.model.host.quarantine import QuarantinedCopy
from agent.model.ids import ClientUrl, InstanceId, MemberId, Nonce, PeerUrl, VolumeId
from agent.model.known import UnknownReason
from tests.simulation.simulator.logs import DataDir

START = datetime(2026, 1, 1, tzinfo=UTC)


class Broken(AssertionError):
    """A guarantee was violated. The seed that raises this shows a bug."""


class Crash(BaseException):
    """The agent's process dies here."""


def number(*words: object) -> int:
    """Return a stable hash of the arguments."""
    digest = hashlib.sha256("|".join(map(str, words)).encode()).digest()
    return int.from_bytes(digest[:8], "big")


@dataclass
class Crashing:
    """An etcd that exits soon after each start, although its files are sound. It stores what it receives."""

    words: str  # its fatal message
    after: float  # seconds from its start
    serves: bool  # it answers until then
    members: set[MemberId]  # those that it hits: the one that ran there, and each that has joined since


@dataclass(frozen=True)
class TlsSetting:
    """`tls.mode` and `tls.also`."""

    mode: str = "off"
    also: str = ""

    def __str__(self) -> str:
        return f"{self.mode}, also {self.also}" if self.also else self.mode

    def uses(self, mode: str) -> bool:
        return mode in (self.mode, self.also)


@dataclass
class Machine:
    """An instance with a disk, an address, and perhaps an etcd process and an agent."""

    id: InstanceId
    ip: str
    zone: str
    group: str | None  # None: detached
    launched_at: datetime
    state: InstanceState = InstanceState.RUNNING
    lifecycle: str | None = "InService"
    skew: timedelta = timedelta(0)  # how far its clock is ahead
    protected: bool = False  # from scale-in
    hung_since: datetime | None = None  # nothing on it answers, while EC2 says `running`
    unhealthy: bool = False  # as its group lists it
    awaited: bool = False  # its terminating hook waits for the agent
    may_go: bool = False  # the agent has completed the hook
    other_hook: float = 0.0  # seconds for which a third-party hook keeps it after that
    beaten_at: datetime = START  # the hook's last heartbeat
    notice: SpotNotice | None = None  # AWS reclaims it
    told_at: datetime | None = None  # when its group or EC2 announced the termination
    terminated_at: datetime | None = None
    target: Callable[[], str | None] | None = None  # overrides the target state in IMDS
    on_root: bool = False  # etcd's data is on the root volume
    tls: TlsSetting = field(default_factory=TlsSetting)  # of its agent and its etcd
    wrong_password: bool = False  # in `auth.password_file`
    # ---- the disk
    volume: VolumeId | None = None  # None: the disk ends with the instance
    identity: Identity | None = None
    lost_identity: Identity | None = None  # the deleted file, which an operator may have a backup of
    prepared: bool = False
    data: DataDir | None = None
    seeds: set[str] = field(default_factory=set)  # digests of the downloaded snapshots
    restored: dict[Nonce, RestoreSource] = field(default_factory=dict)
    quarantine: list[DataDir | None] = field(default_factory=list)
    noted: dict[QuarantinedCopy, DataDir] = field(default_factory=dict)  # what may expire, of `quarantine`
    broken_at: list[datetime] = field(default_factory=list)  # when data was quarantined because etcd kept exiting
    start_failure: StartFailure | None = None  # keeps etcd from starting, whatever its data is
    issued: IssuedCertificates | None = None  # its certificates
    hangs: bool = False  # no sync returns; etcd notices nothing until it has to write
    sync_seconds: float = 0.002
    # ---- etcd
    peer_port: int = 2380  # from the agent's settings
    etcd: str = "3.5.30"  # the installed version
    runs: str = ""  # the version that was started last
    peer_port_closed: bool = False  # to new connections, so it cannot join
    checks_changes: bool = True  # --strict-reconfig-check
    running: bool = False
    frozen: bool = False  # suspended by SIGSTOP
    blocked: bool = False  # being defragmented: it sends heartbeats, and answers no client
    stuck: bool = False  # its raft loop waits for a sync; it stays connected, and answers with its last state
    killed: bool = False  # it got SIGKILL while stuck, and ends when the sync returns
    blocked_at: int | None = None  # its applied index when a sync of its database hung, which blocks Status
    syncs: tuple[int, float] = (0, 0.0)  # their number and seconds since its start
    transfers: int = 0  # requests to transfer its leadership, likewise
    databases_received: int = 0  # from a leader, likewise
    answers: bool = False  # its client port answers once it has seen a leader since its start
    publishes_after: int = 0  # it has installed a snapshot of this index, and proposes nothing before a later entry
    republishes_at: datetime | None = None  # its publication is in its first snapshot, so it serves no earlier
    followed: MemberId | None = None  # the last leader that it heard since its start
    trusts: frozenset[int] = frozenset()  # the authorities that etcd loaded at its last start
    locked_out: bool = False  # TLS has kept its etcd from the other members since its start
    launched_as: str = ""  # etcd's --name at its last start
    listens_at: tuple[PeerUrl, ...] = ()  # the peer URLs of its last start
    side: int = 0  # its network partition
    steady_since: datetime | None = None  # since when etcd runs in this partition
    exit_code: int | None = None
    last_words: str = ""  # its fatal message
    crashing: Crashing | None = None
    unused_bytes: int = 0  # of its database
    free_bytes: int = 20 << 30  # of its disk, as its agent measures them
    cannot_be_rescued: bool = False  # etcd does not run on a copy of its log
    hook: Transition = Transition.LAUNCHING  # the hook that waits on the way into the warm pool
    cannot_test_restores: bool = False  # etcdutl is missing
    boot: int = 1
    starts: int = 0
    stops: int = 0  # of etcd, by its agent

    @property
    def up(self) -> bool:
        return self.state is InstanceState.RUNNING

    @property
    def peer_url(self) -> PeerUrl:
        return PeerUrl(f"{'http' if self.tls.uses('off') else 'https'}://{self.ip}:{self.peer_port}")

    @property
    def client_urls(self) -> tuple[ClientUrl, ...]:
        schemes = ("http",) * self.tls.uses("off") + ("https",) * (self.tls.mode != "off")
        return tuple(ClientUrl(f"{each}://{self.ip}:2379") for each in schemes)

    @property
    def speaks(self) -> bool:
        """Whether its etcd runs, and is neither suspended nor stuck."""
        return self.running and not self.frozen and not self.stuck

    @property
    def crashes(self) -> bool:
        return self.crashing is not None and self.data is not None and self.data.member in self.crashing.members

    @property
    def never_serves(self) -> bool:
        return self.crashes and self.crashing is not None and not self.crashing.serves

    @property
    def awaits_an_entry(self) -> bool:
        applied = self.data.applied if self.data is not None else None
        return self.publishes_after > 0 and (applied is None or applied.index <= self.publishes_after)

    def reaches(self, other: Machine) -> bool:
        return self.side == other.side

    @property
    def ending(self) -> bool:
        """Whether it is terminating, terminated, being reclaimed or in the warm pool."""
        taken = self.notice is not None and self.notice.is_termination
        return (
            taken
            or self.state in SHUTTING_DOWN_OR_TERMINATED
            or phase_of(self.lifecycle) in TERMINATING_OR_IN_WARM_POOL
        )

    @property
    def terminating(self) -> bool:
        """Whether it is `ending`, or about to lose its data with the root volume."""
        return self.ending or (self.on_root and phase_of(self.lifecycle) is LifecyclePhase.REPLACING)

    @property
    def exists(self) -> bool:
        return self.state is not InstanceState.TERMINATED

    @property
    def disk_fails(self) -> bool:
        return self.start_failure is not None and self.start_failure.kind is StartFailureKind.DISK

    def write_to_disk(self) -> None:
        """Raise Refused if the disk has failed. It can still be read."""
        if self.disk_fails:
            raise Refused(str(self.start_failure), UnknownReason.OURS)

    def end_etcd(self, exit_code: int | None = None, last_words: str = "") -> None:
        self.running, self.frozen, self.answers, self.exit_code = False, False, False, exit_code
        self.blocked, self.followed, self.last_words = False, None, last_words
        self.stuck, self.killed, self.blocked_at, self.syncs = False, False, None, (0, 0.0)
        self.transfers, self.databases_received = 0, 0

    @property
    def database_origin(self) -> DatabaseOrigin:
        """Linux derives a process's start from the present wall time, so a step of the clock changes it."""
        return DatabaseOrigin(self.starts / 100 + self.skew.total_seconds(), self.databases_received)

    def sync(self) -> bool:
        """Sync the raft log. Return False if that does not end."""
        self.stuck = self.stuck or self.hangs
        if not self.stuck:
            self.syncs = self.syncs[0] + 1, self.syncs[1] + self.sync_seconds
        return not self.stuck

    def end_defragmenting(self) -> None:
        if self.blocked:
            self.blocked, self.unused_bytes = False, 0

    @property
    def lacks_its_identity(self) -> bool:
        return self.data is not None and self.identity is None

    @property
    def owner_of_data(self) -> Identity | None:
        """Its identity file, even if that was deleted."""
        return self.lost_identity if self.lacks_its_identity else self.identity

    def lose_disk(self) -> None:
        self.lose_agents_files()
        self.data, self.prepared, self.lost_identity = None, False, None

    def lose_agents_files(self) -> None:
        self.identity, self.lost_identity = None, self.identity or self.lost_identity
        self.seeds, self.restored = set(), {}
        self.issued, self.noted = None, {}

    def take_disk_of(self, other: Machine) -> None:
        self.identity, self.data, self.prepared = other.identity, other.data, other.prepared
        self.lost_identity = other.lost_identity
        self.seeds, self.restored = other.seeds, other.restored
        self.issued, self.noted = other.issued, other.noted
        self.hangs, self.sync_seconds = other.hangs, other.sync_seconds
        if other.disk_fails:
            self.start_failure, other.start_failure = other.start_failure, None
        other.lose_disk()
