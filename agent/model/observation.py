"""The Observation: all facts that one round has read, in one frozen value. It is the input of `decide`.

Every field that has to be read may be Unknown. A field that was not due in this round is `NOT_ASKED`. A rule treats
that like any other Unknown.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from datetime import datetime, timedelta

from agent.model.certificates import Authorities, IssuedCertificates
from agent.model.cluster import Alarm, Answers, Membership, MemberStatus
from agent.model.disk import Data, Disk, EtcdProcess, Stage, StartFailure
from agent.model.dns import RecordSet
from agent.model.fleet import Fleet
from agent.model.generation import Claim, Exclusion, FiledReport, Formed, GenerationRecord
from agent.model.hold import Hold
from agent.model.ids import InstanceId, MemberId, Nonce, PeerUrl
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.lifecycle import IN_WARM_POOL, phase_of
from agent.model.location import Location
from agent.model.members import Damaged, DataInspection, MemberEntry
from agent.model.shared_settings import ServingMember
from agent.model.snapshot import ListedSnapshot, Manifest, RestoreTestRecord
from agent.model.spot import SpotNotice
from agent.model.targets import TargetGroup
from agent.model.work import NoTask, TaskState


@dataclass(frozen=True, slots=True)
class Me:
    """This instance. It is read from IMDS before the first round, and does not change until the next boot."""

    instance: InstanceId
    private_ip: str
    peer_url: PeerUrl
    boot_id: str  # the kernel's; it changes with every boot
    zone: str = ""  # the availability zone
    location: Location | None = None  # None: an operator's machine


@dataclass(frozen=True, slots=True)
class BucketSound:
    """The bucket honours `If-None-Match`, and none of its lifecycle rules expires the generation records."""


@dataclass(frozen=True, slots=True)
class BucketUnsound:
    """The bucket would break the generation protocol."""

    why: str
    hint: str  # what the operator should do


BucketVerdict = BucketSound | BucketUnsound


@dataclass(frozen=True)  # no slots: `replace` copies its __dict__
class Observation:
    """One round's facts."""

    now: datetime  # monotonic, for durations; compare dates from elsewhere with `wall`
    nonce: Nonce  # new in every round; it identifies this round's write
    me: Me
    clock_step: timedelta = timedelta(0)  # how far the wall clock was set forward since the agent started
    disk: Disk | Unknown = NOT_ASKED
    etcd_version: str | Unknown = NOT_ASKED  # of the installed binary
    data_version: str | Unknown | None = NOT_ASKED  # the cluster version in the data, read while etcd is stopped
    last_run: str | Unknown | None = NOT_ASKED  # the etcd version that last ran here; None: not recorded
    v2_requests: int | Unknown = NOT_ASKED  # in the local raft log; counted before starting an etcd that panics on them
    process: EtcdProcess | Unknown = NOT_ASKED
    local: MemberStatus | Unknown = NOT_ASKED  # the local etcd's Status
    membership: Membership | Unknown = NOT_ASKED  # the member list, if a quorum confirmed it
    answers: Answers = field(default_factory=Answers)  # the Status of each member
    fleet: Fleet | Unknown = NOT_ASKED
    listening: frozenset[InstanceId] | Unknown = NOT_ASKED
    """Before the first generation: the instances whose client port accepted a connection before `head` was read."""
    agent_ports: frozenset[InstanceId] | Unknown = NOT_ASKED  # the same for the agent's port, with several groups
    bucket: BucketVerdict | Unknown = NOT_ASKED  # whether the bucket supports the generation protocol
    head: GenerationRecord | Unknown | None = NOT_ASKED  # the newest generation; None: there is none yet
    formed: Formed | Unknown | None = NOT_ASKED  # of the newest generation; None: it has not formed
    location: Location | Unknown | None = NOT_ASKED  # of the newest generation; None: the bucket names none
    foreign_reports: tuple[FiledReport, ...] | Unknown = NOT_ASKED  # of agents in another account or region
    claim: Claim | Unknown | None = NOT_ASKED  # this instance's, in the newest generation
    reports: tuple[FiledReport, ...] | Unknown = NOT_ASKED  # about the newest generation, or else generation 1
    exclusions: tuple[Exclusion, ...] | Unknown = NOT_ASKED  # in the newest generation
    snapshots: tuple[ListedSnapshot, ...] | Unknown = NOT_ASKED  # oldest first
    manifest: Manifest | Unknown | None = NOT_ASKED  # of the newest snapshot that `head` could be restored from
    survey: DataInspection | Damaged | Unknown = NOT_ASKED  # the inspection of the local data directory
    obstacle: StartFailure | Unknown | None = NOT_ASKED  # what prevents etcd from starting here; None: nothing
    serving: tuple[ServingMember, ...] | Unknown = NOT_ASKED  # according to other agents, while no quorum answers
    own_list: tuple[MemberEntry, ...] | Unknown = NOT_ASKED  # the local etcd's member list, without a quorum
    leader_seen: bool | Unknown = NOT_ASKED  # by the local etcd, or by any member that answers
    alarms: tuple[Alarm, ...] | Unknown = NOT_ASKED
    can_bump_revisions: bool | Unknown = NOT_ASKED  # whether the restore tool has `--bump-revision`
    dns: frozenset[RecordSet] | Unknown = NOT_ASKED  # the records published under the cluster's names
    targets: tuple[TargetGroup, ...] | Unknown = NOT_ASKED  # all configured target groups
    last_drill: RestoreTestRecord | Unknown | None = NOT_ASKED  # the newest restore test; None: there was none
    work: TaskState = field(default_factory=NoTask)  # the state of the task runner
    lifecycle_target: str | Unknown | None = NOT_ASKED  # IMDS target-lifecycle-state
    spot: SpotNotice | Unknown | None = NOT_ASKED  # None: AWS is not reclaiming this instance
    rebalance: datetime | Unknown | None = NOT_ASKED  # since when EC2 recommends replacing this spot instance
    hold: Hold | Unknown | None = NOT_ASKED  # from `hold.json`; None: the cluster is not on hold
    issued: IssuedCertificates | Unknown | None = NOT_ASKED  # this instance's certificates; None: it has none
    authorities: Authorities | Unknown | None = NOT_ASKED  # None: there is no certificate authority yet
    trusting: Mapping[MemberId, frozenset[int] | Unknown] | Unknown = NOT_ASKED
    """The numbers of the authorities that each member's running etcd trusts."""

    @property
    def wall(self) -> datetime:
        return self.now + self.clock_step

    def dated(self, moment: datetime | None) -> datetime | None:
        """Return the wall time of a monotonic time."""
        return None if moment is None else moment + self.clock_step

    @property
    def is_foreign(self) -> bool:
        """Whether the newest generation belongs to another account or region than this instance."""
        return isinstance(self.location, Location) and self.me.location not in (None, self.location)

    @property
    def local_is_leader(self) -> bool:
        """Whether the local etcd reports that it is the leader."""
        return isinstance(self.local, MemberStatus) and self.local.leads

    @property
    def leaving(self) -> bool:
        """Whether, as read in this round, this instance is terminating or entering the warm pool with a member's data.

        An instance without data has nothing to leave: it waits in the warm pool until it is needed.
        """
        empty = isinstance(self.disk, Disk) and self.disk.data is not Data.PRESENT
        return self.lifecycle_target == "Terminated" or (self.pooled and not empty)

    @property
    def pooled(self) -> bool:
        """Whether this instance is in a warm pool or entering one."""
        return phase_of(self.lifecycle_target) in IN_WARM_POOL

    def ignorance(self) -> dict[str, Unknown]:
        """Return the fields whose read failed, by name."""
        found = {each.name: getattr(self, each.name) for each in fields(self)}
        return {
            name: value
            for name, value in found.items()
            if isinstance(value, Unknown) and value.why is not UnknownReason.NOT_ASKED
        }


def is_settled(o: Observation) -> bool:
    """Return whether the local etcd is a working voter: it has a leader, a quorum answers, and its stage is MEMBER."""
    if isinstance(o.disk, Unknown) or isinstance(o.local, Unknown) or isinstance(o.membership, Unknown):
        return False
    stage = o.disk.identity and o.disk.identity.stage
    return stage is Stage.MEMBER and o.local.leader is not None and not o.local.is_learner
