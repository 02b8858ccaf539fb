"""The Observation: all facts that one round has read, in one frozen value. It is the input of `decide`.

Every field that has to be read may be Unknown. A field that was not due in this round is `NOT_ASKED`. A rule treats
that like any other Unknown.

A polled fact has its field here and a row in `agent.loop.facts`. `/status`, the log of outages, the count of failed
reads and the backoff after throttling need no entry.
"""

# ruff: noqa: RUF009 - `_from` returns a `dataclasses.field`
from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from datetime import datetime, timedelta
from typing import Any, Literal

from agent.model import units
from agent.model.aws.bucket_rules import BucketRules
from agent.model.aws.dns import RecordSet
from agent.model.aws.ebs import EbsVolume
from agent.model.aws.fleet import Fleet
from agent.model.aws.hazards import AwsSettings
from agent.model.aws.lifecycle import IN_WARM_POOL, phase_of
from agent.model.aws.location import Location
from agent.model.aws.spot import SpotNotice
from agent.model.aws.targets import TargetGroup
from agent.model.bucket.generation import Claim, Exclusion, FiledReport, Formed, GenerationRecord, RecordAges, Report
from agent.model.bucket.handover import Handover
from agent.model.bucket.kept_volumes import Ledger
from agent.model.bucket.log_archive import ArchiveEnd, Shipping
from agent.model.bucket.restart_request import RestartRequest
from agent.model.bucket.snapshot import ListedSnapshot, Manifest, RestoreTestRecord
from agent.model.decision.tasks import NoTask, TaskState
from agent.model.etcd.cluster import Alarm, Answers, MemberMetrics, Membership, MemberStatus
from agent.model.etcd.comparison import Comparison
from agent.model.etcd.installation import Installation
from agent.model.etcd.members import Damaged, DataInspection, MemberEntry
from agent.model.etcd.startup import Startup
from agent.model.etcd.v2_data import V2Data
from agent.model.hold import Hold
from agent.model.host.certificates import Authorities, IssuedCertificates
from agent.model.host.disk import Data, Disk, EtcdProcess, EtcdRunning, RunningSettings, Stage, StartFailure
from agent.model.host.quarantine import Ancestor, QuarantinedCopy
from agent.model.host.tls import LocalTls, PeerTls, Port
from agent.model.ids import ClientUrl, ClusterId, InstanceId, MemberId, Nonce, PeerUrl, VolumeId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.policy import Policy
from agent.model.settings.shared_settings import ServingMember


@dataclass(frozen=True, slots=True)
class Me:
    """This instance. It is read from IMDS before the first round, and does not change until the next boot."""

    instance: InstanceId
    private_ip: str
    peer_url: PeerUrl
    boot_id: str  # the kernel's; it changes with every boot
    zone: str = ""  # the availability zone
    location: Location | None = None  # None: an operator's machine


OPERATOR = Me(InstanceId("operator"), private_ip="", peer_url=PeerUrl(""), boot_id="")
"""The identity of a machine on which IMDS does not answer, such as an operator's laptop."""


@dataclass(frozen=True, slots=True)
class BucketSound:
    """The bucket honours `If-None-Match`."""


@dataclass(frozen=True, slots=True)
class BucketUnsound:
    """The bucket ignores conditional writes, so it cannot arbitrate between agents."""

    why: str
    hint: str  # what the operator should do


BucketVerdict = BucketSound | BucketUnsound


Service = Literal["host", "etcd", "imds", "ec2", "s3", "route53", "elbv2", "ssm"]


def _from(service: Service, *, keeps_schedule: bool = False) -> Any:
    """Declare a fact that is read from `service`. Unless it keeps its schedule, an action can make it due at once."""
    return field(default=NOT_ASKED, metadata={"service": service, "keeps_schedule": keeps_schedule})


@dataclass(frozen=True)  # no slots: `replace` copies its __dict__
class Observation:
    """One round's facts."""

    now: datetime  # monotonic, for durations; compare dates from elsewhere with `wall`
    nonce: Nonce  # new in every round; it identifies this round's write
    me: Me
    clock_step: timedelta = timedelta(0)  # how far the wall clock was set forward since the agent started
    disk: Disk | Unknown = _from("host")
    etcd_version: str | Unknown = _from("host")  # of the installed binary
    installation: Installation | Unknown = _from("host")  # only passed on, for `recover`
    data_version: str | Unknown | None = _from("host")  # the cluster version in the data, read while etcd is stopped
    last_run: str | Unknown | None = _from("host")  # the etcd version that last ran here; None: not recorded
    v2_requests: int | Unknown = _from("host")  # in the local raft log; counted before an etcd that panics on them
    v2_data: V2Data | Unknown = _from("host")  # in the local files; read before the step from etcd 3.5 to 3.6
    process: EtcdProcess | Unknown = _from("host")
    startup: Startup | Unknown = _from("etcd")  # the local etcd's progress, in the first seconds of a join
    local: MemberStatus | Unknown = _from("etcd")  # the local etcd's Status
    membership: Membership | Unknown = _from("etcd")  # the member list, if a quorum confirmed it
    answers: Answers = field(default_factory=Answers)  # the Status of each member
    comparison: Comparison | Unknown = _from("etcd")
    """Of the members' revisions, by a second Status: only while one of them seems to differ, or is known to."""
    said_to_differ: frozenset[MemberId] | Unknown = _from("host")
    """Before a learner is added, started or promoted: the members that other voters' agents name as differing."""
    other_clusters: Mapping[ClientUrl, ClusterId] | Unknown = _from("etcd")
    """While the bucket lacks this disk's generation: where an etcd with another cluster ID answered."""
    metrics: Mapping[MemberId, MemberMetrics | Unknown] | Unknown = _from("etcd", keeps_schedule=True)
    """Those of silent voters, of the leader and, while its syncs are slow, of all voters."""
    fleet: Fleet | Unknown = _from("ec2", keeps_schedule=True)
    aws_settings: AwsSettings | Unknown = _from("ec2")
    """The groups' health checks and refreshes, while the group waits for this instance to replace another."""
    listening: frozenset[InstanceId] | Unknown = _from("etcd")
    """Before the first generation: the instances whose client port accepted a connection before `head` was read."""
    agent_ports: frozenset[InstanceId] | Unknown = _from("host")
    """The instances whose agent's port accepted a connection: with several groups, or while a member is moving."""
    silent_agents: frozenset[InstanceId] | Unknown = _from("host")
    """Of the silent members whose terminating hook waits, the instances whose agent gave no status either."""
    terminating_agents: frozenset[InstanceId] | Unknown = _from("host")
    """While a launch is awaited beside a quorum: the terminating members' instances whose agent gave a status."""
    bucket: BucketVerdict | Unknown = _from("s3", keeps_schedule=True)  # whether it honours conditional writes
    bucket_rules: BucketRules | Unknown = _from("s3", keeps_schedule=True)  # read only before an empty generation
    head: GenerationRecord | Unknown | None = _from("s3")  # the newest generation; None: there is none yet
    formed: Formed | Unknown | None = _from("s3")  # of the newest generation; None: it has not formed
    location: Location | Unknown | None = _from("s3")  # of the newest generation; None: the bucket names none
    foreign_reports: tuple[FiledReport, ...] | Unknown = _from("s3", keeps_schedule=True)
    """The reports of agents in another account or region."""
    claim: Claim | Unknown | None = _from("s3")  # this instance's, in the newest generation
    reports: tuple[FiledReport, ...] | Unknown = _from("s3")  # about the newest generation, or else generation 1
    own_report: Report | Unknown | None = _from("s3")  # read with a `raised` claim, which it may call spent
    claims: tuple[Claim, ...] | Unknown = _from("s3")
    """Those of all initial members. Read before a restore, and until a generation that began empty has formed."""
    exclusions: tuple[Exclusion, ...] | Unknown = _from("s3")  # in the newest generation
    volumes: Ledger | Unknown = _from("s3", keeps_schedule=True)  # the last entry of each kept volume
    ebs: Mapping[VolumeId, EbsVolume | None] | Unknown = _from("ec2", keeps_schedule=True)
    """The kept volumes that a recovery waits for, as EC2 describes them. None: it has no such volume."""
    snapshots: tuple[ListedSnapshot, ...] | Unknown = _from("s3")  # oldest first
    earlier_records: tuple[GenerationRecord, ...] | Unknown = _from("s3")  # of older generations without a snapshot
    manifest: Manifest | Unknown | None = _from("s3")  # of the newest snapshot that `head` could be restored from
    source_manifest: Manifest | Unknown | None = _from("s3")  # of `head`'s source, for an initial member's start
    served_manifest: Manifest | Unknown | None = _from("s3")
    """That of `head`'s newest snapshot of a serving member. It is read with the reports."""
    record_ages: RecordAges | Unknown = _from("s3")  # read with the reports, if AWS has forgotten an instance
    log_archive: ArchiveEnd | Unknown | None = _from("s3")  # of the newest generation; None: there is none, or off
    copies: tuple[QuarantinedCopy, ...] | Unknown = _from("host", keeps_schedule=True)  # those that may expire
    ancestry: tuple[Ancestor, ...] | Unknown = _from("s3", keeps_schedule=True)  # from `head` back to those copies
    survey: DataInspection | Damaged | Unknown = _from("host")  # the inspection of the local data directory
    pages: Damaged | Unknown | None = _from("host")  # the search of the whole database; None: it found no damage
    obstacle: StartFailure | Unknown | None = _from("host")  # what prevents etcd from starting here; None: nothing
    serving: tuple[ServingMember, ...] | Unknown = _from("s3")  # according to other agents, while no quorum answers
    own_list: tuple[MemberEntry, ...] | Unknown = _from("etcd")  # the local etcd's member list, without a quorum
    leader_seen: bool | Unknown = _from("etcd")  # by the local etcd, or by any member that answers
    alarms: tuple[Alarm, ...] | Unknown = _from("etcd")
    can_bump_revisions: bool | Unknown = _from("host")  # whether the restore tool has `--bump-revision`
    dns: frozenset[RecordSet] | Unknown = _from("route53", keeps_schedule=True)  # under the cluster's names
    targets: tuple[TargetGroup, ...] | Unknown = _from("elbv2", keeps_schedule=True)  # all configured target groups
    last_drill: RestoreTestRecord | Unknown | None = _from("s3")  # the newest restore test; None: there was none
    work: TaskState = field(default_factory=NoTask)  # the state of the task runner
    shipping: Shipping = field(default_factory=Shipping)  # the state of the log archive's shipper
    lifecycle_target: str | Unknown | None = _from("imds")  # IMDS target-lifecycle-state
    spot: SpotNotice | Unknown | None = _from("imds")  # None: AWS is not reclaiming this instance
    rebalance: datetime | Unknown | None = _from("imds")  # since when EC2 recommends replacing this spot instance
    hold: Hold | Unknown | None = _from("s3", keeps_schedule=True)  # from `hold.json`; None: the cluster is not on hold
    handover: Handover | Unknown | None = _from("s3", keeps_schedule=True)  # its last entry; None: there never was one
    restart: RestartRequest | Unknown | None = _from("s3")  # read only when `restart` prompts it; None: none in force
    issued: IssuedCertificates | Unknown | None = _from("host")  # this instance's certificates; None: it has none
    authorities: Authorities | Unknown | None = _from("ssm")  # None: there is no certificate authority yet
    trusting: Mapping[MemberId, frozenset[int] | Unknown] | Unknown = _from("etcd")
    """The numbers of the CAs that each member's running etcd trusts."""
    distrust: Mapping[MemberId, str] | Unknown = _from("etcd")
    """While etcd is stopped: the members that share no CA with this instance, each with what it does."""
    trusts_both: bool | Unknown = _from("etcd")
    """While a member is silent, too: whether another trusts the CAs of both `files` and `ca`."""
    tls: LocalTls | Unknown = _from("host")  # not read without TLS
    peers_tls: Mapping[MemberId, PeerTls] | Unknown = _from("etcd")  # the other members, before a restart

    @property
    def wall(self) -> datetime:
        return self.now + self.clock_step

    def dated(self, moment: datetime | None) -> datetime | None:
        """Return the wall time of a monotonic time."""
        return None if moment is None else moment + self.clock_step

    def timestamp(self, moment: datetime) -> str:
        """Return a monotonic time as people read it."""
        return units.timestamp(moment + self.clock_step, self.wall)

    @property
    def process_name(self) -> str:
        """The name of the running etcd process, which changes with each start. "" if none is known to run."""
        process = self.process
        return f"{self.me.instance}/{self.me.boot_id}/{process.pid}" if isinstance(process, EtcdRunning) else ""

    @property
    def running_settings(self) -> RunningSettings | None:
        """What the local etcd was started with. None if it is stopped, or that is unknown."""
        return self.process.settings if isinstance(self.process, EtcdRunning) else None

    def quota_in_force(self, policy: Policy) -> int:
        """Return the quota of the running etcd in bytes, or else the one of its next start."""
        return (self.running_settings or policy).quota_bytes

    @property
    def requested_restart(self) -> RestartRequest | None:
        """The request that this round has read, if it names the running etcd process."""
        request = self.restart
        name = self.process_name
        return request if isinstance(request, RestartRequest) and name and request.process == name else None

    def tls_fault(self, port: Port) -> str:
        """Return why a new connection on this port of the local etcd fails, or "" if nothing shows that it does."""
        return self.tls.fault(port, self.wall) if isinstance(self.tls, LocalTls) else ""

    def cannot_ask(self, member: MemberId) -> bool:
        """Return whether this instance's own TLS fault explains why the member gave no status. It may then be valid."""
        answer = self.answers.of.get(member)
        return isinstance(answer, Unknown) and answer.why is UnknownReason.OURS and bool(self.tls_fault(Port.CLIENT))

    @property
    def has_leader_behind_tls_fault(self) -> bool:
        """Whether a leader is seen, although TLS keeps the agent from the local etcd."""
        is_refused = isinstance(self.local, Unknown) and bool(self.tls_fault(Port.CLIENT))
        return isinstance(self.process, EtcdRunning) and is_refused and self.leader_seen is True

    @property
    def is_foreign(self) -> bool:
        """Whether the newest generation belongs to another account or region than this instance."""
        return isinstance(self.location, Location) and self.me.location not in (None, self.location)

    @property
    def local_is_leader(self) -> bool:
        """Whether the local etcd reports that it leads, and no member names the leader of a later term.

        A leader whose disk hangs never learns of its successor.
        """
        local = self.local
        if not isinstance(local, MemberStatus) or not local.leads:
            return False
        return not any(status.raft_term > local.raft_term and status.leader for status in self.statuses)

    @property
    def statuses(self) -> list[MemberStatus]:
        """The answers to Status of the local etcd and of the members."""
        return [status for status in (self.local, *self.answers.of.values()) if isinstance(status, MemberStatus)]

    @property
    def group_terminates(self) -> bool:
        """Whether IMDS says in this round that the group terminates this instance, or moves its data to the warm pool.

        An instance without data has nothing to leave: it waits in the warm pool until it is needed.
        """
        empty = isinstance(self.disk, Disk) and self.disk.data is not Data.PRESENT
        return self.lifecycle_target == "Terminated" or (self.in_warm_pool and not empty)

    @property
    def in_warm_pool(self) -> bool:
        """Whether this instance is in a warm pool or entering one."""
        return phase_of(self.lifecycle_target) in IN_WARM_POOL

    def failed_reads(self) -> dict[str, Unknown]:
        """Return the fields whose read failed, by name."""
        found = {name: getattr(self, name) for name in FACTS}
        return {name: v for name, v in found.items() if isinstance(v, Unknown) and v.why is not UnknownReason.NOT_ASKED}


FACTS: Mapping[str, Service] = {each.name: each.metadata["service"] for each in fields(Observation) if each.metadata}
"""The fields that have to be read, each with its service. The log and the metrics group failed reads by service."""

UNAFFECTED_BY_ACTIONS = frozenset(each.name for each in fields(Observation) if each.metadata.get("keeps_schedule"))


def is_settled(observed: Observation) -> bool:
    """Return whether the local etcd is a working voter: it has a leader, a quorum answers, and its stage is MEMBER."""
    if (
        isinstance(observed.disk, Unknown)
        or isinstance(observed.local, Unknown)
        or isinstance(observed.membership, Unknown)
    ):
        return False
    stage = observed.disk.identity and observed.disk.identity.stage
    return stage is Stage.MEMBER and observed.local.leader is not None and not observed.local.is_learner
