"""The actions that a rule can choose. Each round carries out one, with one effect, in `agent.loop.act`."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from agent.model.certificates import Authorities
from agent.model.cluster import Alarm
from agent.model.disk import Identity
from agent.model.dns import RecordSet
from agent.model.fleet import Transition
from agent.model.generation import Claim, Formed, GenerationRecord, Report
from agent.model.ids import GenerationNumber, InstanceId, MemberId, Nonce, PeerUrl
from agent.model.location import Location
from agent.model.snapshot import SnapshotName
from agent.model.work import Task


class Blocker(StrEnum):
    """What a waiting agent is waiting for. A metric label, so the set is fixed."""

    UNKNOWN_FACT = "ignorance"  # a fact that the decision needs, which is unknown now
    REPORTS = "assembly"  # the reports of other instances
    FORMATION = "formation"  # the initial members to form the newest generation
    QUORUM = "quorum"  # a quorum to answer
    LEARNER_SLOT = "learner-slot"  # another learner to be promoted: etcd allows one at a time
    SYNC = "sync"  # the local learner to catch up with the leader
    STARTUP = "startup"  # the first answer of the local etcd
    BACKOFF = "backoff"  # the next start of an etcd that keeps exiting
    ADDRESS = "address"  # a conflict to end: two members or instances have the same peer URL
    SAFETY_CHECK = "veto"  # a decision that passes the safety checks
    EXCEPTION = "exception"  # a round in which no rule raises an unexpected exception
    RESCUE = "rescue"  # a surviving member's raft log, or the newest snapshot, to become the source snapshot
    RESTORE = "restore"  # the data directory to be restored from the source snapshot
    TERMINATING = "leaving"  # the next step out of the cluster: the instance is terminating
    HOLD = "hold"  # the operator to release the hold
    MAINTENANCE = "maintenance"  # every member to be healthy, before maintenance blocks one of them
    UPGRADE = "upgrade"  # every member to be healthy and a fresh snapshot, before a newer etcd starts or joins
    CERTIFICATES = "certificates"  # this instance's certificates: etcd is not started without them


class Reason(StrEnum):
    """Why the operator is alerted. A metric label, so the set is fixed. Each has an entry in docs/operate.md."""

    UNSOUND_BUCKET = "unsound-bucket"  # the bucket ignores preconditions, or expires the generation records
    MALFORMED_RECORD = "garbled-record"  # a document in the bucket is malformed
    DATA_WITHOUT_IDENTITY = "unsigned-data"  # etcd's data has no valid identity file
    FOREIGN_CLUSTER = "foreign-cluster"  # the data belongs to a cluster with another name
    FOREIGN_BUCKET = "foreign-bucket"  # the cluster in this bucket belongs to another account or region
    SHARED_BUCKET = "shared-bucket"  # agents in another account or region use the same bucket, prefix and name
    COPIED_DISK = "copied-disk"  # the data comes from an instance that may still run the same member
    BUCKET_BEHIND_DISK = "bucket-behind-disk"  # the identity file names a generation that the bucket lacks
    RECORDS_MISSING = "records-missing"  # snapshots or data exist, but no generation record
    CLUSTER_ELSEWHERE = "cluster-elsewhere"  # the bucket has no generation, but an etcd runs in the fleet
    UNCOUNTED_CAPACITY = "uncounted-capacity"  # a group's desired capacity is not a number of instances
    WRONG_CLUSTER_ID = "strange-cluster-id"  # the local etcd has another cluster ID than its generation
    OTHER_CLUSTER_ANSWERS = "strangers-answer"  # another cluster answers at the members' addresses
    WRONG_MEMBER_ID = "strange-member-id"  # another member's etcd answers at this instance's address
    CORRUPTION = "corruption"  # etcd raised its CORRUPT alarm
    CORRUPTING_VERSION = "corrupting-version"  # this etcd version loses writes in a crash
    NOTHING_TO_RESTORE = "nothing-to-restore"  # a lost generation left no surviving member and no snapshot
    NEWER_SNAPSHOT = "newer-snapshot"  # a newer etcd wrote the snapshot to restore
    ARCHIVED_SNAPSHOT = "archived-snapshot"  # S3 has archived the snapshot to restore; no S3 restore is requested
    BAD_SOURCE_SNAPSHOT = "bad-seed"  # the source snapshot cannot be restored
    RESTORE_TOOL = "restore-tool"  # the restore tool is missing, or cannot restore as the other members do
    RECOVERY_STUCK = "recovery-stuck"  # a rescue or a restore lacks disk space or a permission
    DATABASE_FULL = "database-full"  # etcd raised its NOSPACE alarm
    DISK_FULL = "disk-full"
    DISK_FAILS = "disk-fails"  # writes to the disk fail, or it is read-only
    PORT_TAKEN = "port-taken"  # another process listens on one of etcd's ports
    WRONG_ETCD = "wrong-etcd"  # etcd is not installed, or is too old for the data
    NO_AUTHORITY = "no-authority"  # tls.mode = "ca" and the cluster exists, but Parameter Store has no authority
    SETTINGS_DIFFER = "settings-differ"  # the cluster has another name, TLS mode or client port than this instance
    UNNAMED_DATA = "unnamed-data"  # the data was damaged before etcd reported its member ID
    UNFIT_INSTANCE = "unfit-instance"  # every member on this instance soon fails
    DOWNGRADE = "downgrade"  # the installed etcd is older than the cluster's version
    UPGRADE_PATH = "upgrade-path"  # the installed etcd is newer, and another upgrade step must come first
    UNSAFE_VERSION = "unsafe-version"  # this etcd version must not be used
    UNFIT_FLAG = "unfit-flag"  # the installed etcd refuses a flag of `[etcd] extra`, or an upgrade would lose one


@dataclass(frozen=True, slots=True)
class NoAction:
    """Do nothing: no action is needed."""


@dataclass(frozen=True, slots=True)
class Wait:
    """Do nothing yet: an action is needed, but `blocker` prevents it."""

    blocker: Blocker


@dataclass(frozen=True, slots=True)
class AlertOperator:
    """Alert the operator and change nothing: the facts contradict each other, or the setup is wrong."""

    hint: str  # what the operator should do
    reason: Reason


@dataclass(frozen=True, slots=True)
class FileReport:
    """Write this instance's report about a generation to the bucket."""

    generation: GenerationNumber
    report: Report


@dataclass(frozen=True, slots=True)
class CreateGeneration:
    """Write a generation record, unless one with that number exists."""

    record: GenerationRecord


@dataclass(frozen=True, slots=True)
class WriteClaim:
    """Write an initial member's claim: its permission to start, once."""

    generation: GenerationNumber
    claim: Claim


@dataclass(frozen=True, slots=True)
class WriteFormed:
    """Record that a quorum of the generation answered."""

    generation: GenerationNumber
    formed: Formed


@dataclass(frozen=True, slots=True)
class WriteLocation:
    """Record the account and region of a generation whose record names none."""

    generation: GenerationNumber
    location: Location


@dataclass(frozen=True, slots=True)
class StampIdentity:
    """Replace the identity file."""

    identity: Identity
    prepare: bool = False  # also create the empty data directory
    ends: bool = False  # fences a terminating instance's data, which a snapshot has and no generation replaced yet


@dataclass(frozen=True, slots=True)
class Launch:
    """The parameters of one start of etcd."""

    name: InstanceId  # the member's name
    peer_url: PeerUrl
    state: str  # etcd's --initial-cluster-state: `new` or `existing`
    token: str  # etcd's --initial-cluster-token
    initial_cluster: tuple[tuple[str, PeerUrl], ...]  # member names and peer URLs; etcd uses them only without data
    compare: bool = False
    """Whether etcd compares its data with its peers' before it serves. Off if the peers may be starting, too: each
    would wait 5 s plus two election timeouts per peer, and compare nothing."""
    known_at: PeerUrl | None = None  # the old peer URL that the peers still use; etcd listens on both


@dataclass(frozen=True, slots=True)
class StartEtcd:
    """Start etcd. The outcome is DONE when the process runs, not when it serves."""

    launch: Launch


@dataclass(frozen=True, slots=True)
class StopEtcd:
    """Stop etcd with SIGTERM and wait for it to exit."""

    why: str


@dataclass(frozen=True, slots=True)
class Quarantine:
    """Move the data directory and the identity file to quarantine. Nothing is deleted."""

    why: str


@dataclass(frozen=True, slots=True)
class AddLearner:
    """Add a learner with this peer URL to the member list."""

    peer_url: PeerUrl


@dataclass(frozen=True, slots=True)
class PromoteMember:
    """Promote a learner that has caught up to a voter."""

    member: MemberId


@dataclass(frozen=True, slots=True)
class RemoveMember:
    """Remove a member from the member list."""

    member: MemberId


@dataclass(frozen=True, slots=True)
class MoveLeader:
    """Transfer leadership to this voter."""

    to: MemberId


@dataclass(frozen=True, slots=True)
class EndDowngrade:
    """Cancel etcd's downgrade: no member can join while it is enabled."""


@dataclass(frozen=True, slots=True)
class CompleteHook:
    """Complete this instance's lifecycle hook with CONTINUE."""

    transition: Transition


@dataclass(frozen=True, slots=True)
class LetRootBeReplaced:
    """Complete the terminating hook that precedes a root volume replacement. The member keeps its data."""


@dataclass(frozen=True, slots=True)
class HeartbeatHook:
    """Keep this instance's lifecycle hook from timing out."""

    transition: Transition = Transition.TERMINATING


@dataclass(frozen=True, slots=True)
class AskToBeReplaced:
    """Mark this instance unhealthy. Auto Scaling terminates it, with the usual hooks, and launches another."""


@dataclass(frozen=True, slots=True)
class ProtectFromScaleIn:
    """Set or clear this instance's scale-in protection."""

    protected: bool


@dataclass(frozen=True, slots=True)
class PublishRecords:
    """Write these record sets to the hosted zone atomically. Other record sets stay unchanged."""

    records: frozenset[RecordSet]


@dataclass(frozen=True, slots=True)
class RegisterTarget:
    """Register this instance with a load balancer's target group."""

    group: str  # the ARN


@dataclass(frozen=True, slots=True)
class DeregisterTarget:
    """Deregister this instance from a load balancer's target group."""

    group: str  # the ARN


@dataclass(frozen=True, slots=True)
class UpdatePeerUrl:
    """Update a member's peer URL after its address has changed."""

    member: MemberId
    peer_url: PeerUrl


@dataclass(frozen=True, slots=True)
class BeginTask:
    """Start a background task. Later rounds observe its result."""

    task: Task


@dataclass(frozen=True, slots=True)
class PutInPlace:
    """Rename the data directory that was restored for this nonce to `data/`, which must be empty."""

    nonce: Nonce


@dataclass(frozen=True, slots=True)
class MarkBad:
    """Mark a snapshot that failed verification as bad in the bucket."""

    name: SnapshotName
    why: str


@dataclass(frozen=True, slots=True)
class ExpireSnapshots:
    """Delete these snapshots: manifest first, then data."""

    names: tuple[SnapshotName, ...]


@dataclass(frozen=True, slots=True)
class Disarm:
    """Clear an alarm, such as one that a restore inherited from a member of an older generation."""

    alarm: Alarm


@dataclass(frozen=True, slots=True)
class Compact:
    """Compact the history before this revision on every member. Current values stay."""

    revision: int


@dataclass(frozen=True, slots=True)
class CreateAuthority:
    """Create the cluster's first certificate authority, unless one exists."""


@dataclass(frozen=True, slots=True)
class IssueCertificates:
    """Create new keys and signed certificates for this instance, and replace the old ones."""

    authorities: Authorities


@dataclass(frozen=True, slots=True)
class ReloadEtcd:
    """Stop etcd so that the next round restarts it: etcd reads its trusted authorities only at startup."""


Idle = NoAction | Wait | AlertOperator
Action = (
    Idle
    | BeginTask
    | PutInPlace
    | MarkBad
    | ExpireSnapshots
    | Disarm
    | Compact
    | FileReport
    | CreateGeneration
    | WriteClaim
    | WriteFormed
    | WriteLocation
    | StampIdentity
    | StartEtcd
    | StopEtcd
    | Quarantine
    | AddLearner
    | PromoteMember
    | RemoveMember
    | UpdatePeerUrl
    | MoveLeader
    | EndDowngrade
    | CompleteHook
    | LetRootBeReplaced
    | HeartbeatHook
    | AskToBeReplaced
    | ProtectFromScaleIn
    | PublishRecords
    | CreateAuthority
    | IssueCertificates
    | ReloadEtcd
    | RegisterTarget
    | DeregisterTarget
)

MembershipChange = AddLearner | PromoteMember | RemoveMember | UpdatePeerUrl


@dataclass(frozen=True, slots=True)
class Decision:
    """An action, the reason for it, and the rule that chose it."""

    action: Action
    because: str  # one sentence for the operator
    rule: str = ""  # filled in from the rule table


class Outcome(StrEnum):
    """The outcome of an action."""

    DONE = "done"  # it took effect
    REFUSED = "refused"  # it was definitely refused, and had no effect
    MAYBE = "maybe"  # no answer: it may have taken effect, so observe again
    STALE = "stale"  # the facts changed after the decision: decide again


@dataclass(frozen=True, slots=True)
class Result:
    """An outcome, with an optional one-line explanation."""

    outcome: Outcome
    detail: str = ""
