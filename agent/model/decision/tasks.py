"""Tasks, which take longer than a round, and their progress. Each runs on its own thread.

A rule starts a task with the action `BeginTask`. Later rounds observe its `TaskState`. These values only describe the
tasks; `agent.tasks` carries them out.

- One task runs at a time. A restore test and `FetchBase` are the exceptions: another task may begin beside them.
- A task never writes to etcd's data directory or the identity file. It only reads, writes below `scratch/`, writes
  snapshots to the bucket, and makes slow calls to etcd. In a defragmentation, etcd itself rewrites its database.
- A separate action installs what a task has prepared, and the rules choose that action from new facts. So an agent may
  die or be fenced during any task without harm.
"""

from dataclasses import dataclass
from datetime import datetime

from agent.model.bucket.generation import SourceSnapshot
from agent.model.bucket.log_archive import ChunkHeader, UnreadEnd
from agent.model.bucket.snapshot import Manifest, Origin, Replayed, Rescued, SnapshotName
from agent.model.ids import ClientUrl, GenerationNumber, InstanceId, MemberId, Nonce, PeerUrl
from agent.model.known import Unknown


@dataclass(frozen=True, slots=True)
class TakeSnapshot:
    """Stream a snapshot of the running local etcd to the bucket, then delete the expired snapshots."""

    generation: GenerationNumber
    origin: Origin = Origin.SCHEDULE
    rescued: Rescued | None = None
    """Set if this snapshot is a rescue. If the member has applied its whole raft log, a plain snapshot saves all of it,
    and etcd need not stop. Otherwise the rescue is a `RescueLog`."""


@dataclass(frozen=True, slots=True)
class RescueLog:
    """Copy the data of the stopped etcd, run the copy alone on loopback with its whole raft log, and snapshot it."""

    generation: GenerationNumber
    rescued: Rescued  # which member's raft log this is, and where it ends


@dataclass(frozen=True, slots=True)
class PrepareRescue:
    """Do a rescue's work before the loss is proven, beside the running etcd, but write no manifest.

    No agent can choose a snapshot without a manifest. If the raft log is unchanged after the proof, the rescue then
    only has to add the manifest.
    """

    generation: GenerationNumber
    rescued: Rescued  # which member's raft log this is, and where it ends
    is_applied: bool  # etcd has applied its whole raft log, so it can stream the snapshot, and no copy is needed


@dataclass(frozen=True, slots=True)
class ReplayArchive:
    """Replay the log archive on the newest base that it continues, and store the result as a new snapshot."""

    end: ChunkHeader | UnreadEnd  # the last chunk to replay; `UnreadEnd` if only its number is known
    newest: SnapshotName
    """The newest base when the replay was chosen. If the replay fails for good, it is not repeated for the same `end`
    while this base stays valid."""


@dataclass(frozen=True, slots=True)
class FetchSource:
    """Download a source snapshot, verify it, and store it on this disk under its digest."""

    manifest: Manifest


@dataclass(frozen=True, slots=True)
class FetchBase:
    """Download the snapshot on which another agent replays, so that `FetchSource` writes only the result's changes.

    It never fails, and its file never counts as verified. It ends early when that file is taken over or deleted.
    """

    manifest: Manifest


@dataclass(frozen=True, slots=True)
class DropLeases:
    """Store a fetched snapshot again without its leases that have no keys. Store nothing if it has none."""

    manifest: Manifest
    as_replay: Replayed
    """What the copy's manifest says of the log archive. It counts as a replay, so that no agent replays on it."""


@dataclass(frozen=True, slots=True)
class RestoreSource:
    """Restore a data directory for an initial member from a verified source snapshot. `PutInPlace` then installs it."""

    seed: SourceSnapshot  # as the generation's record names it
    nonce: Nonce  # of the identity file that the directory is for
    name: InstanceId  # the member's name
    peer_url: PeerUrl
    token: str  # etcd's --initial-cluster-token
    initial_cluster: tuple[tuple[str, PeerUrl], ...]  # member names and peer URLs
    raft_index: int  # at which the raft log begins


@dataclass(frozen=True, slots=True)
class RestoreTest:
    """Restore a snapshot into a temporary etcd on loopback, and compare it with its manifest and with a member."""

    name: SnapshotName
    differing: tuple[MemberId, ...] = ()  # members with other data than the majority; none of them is compared with it


@dataclass(frozen=True, slots=True)
class Defragment:
    """Defragment this member's database. The member answers no requests meanwhile."""

    member: MemberId
    endpoint: ClientUrl


Task = (
    TakeSnapshot
    | RescueLog
    | PrepareRescue
    | ReplayArchive
    | FetchSource
    | FetchBase
    | DropLeases
    | RestoreSource
    | RestoreTest
    | Defragment
)


# The state of the task runner


@dataclass(frozen=True, slots=True)
class NoTask:
    """No task has run since the agent started."""


@dataclass(frozen=True, slots=True)
class TaskRunning:
    """A task is running."""

    task: Task
    since: datetime
    bytes_done: int = 0  # of the database, uncompressed
    entries_done: int = 0  # the raft entries that a replay has sent to its temporary etcd, which lags by at most 16 MiB
    entries_known: int = 0  # all that the replay is to apply; 0: the task has begun no replay
    moving_seconds: float = 0.0  # from its start to its last progress


@dataclass(frozen=True, slots=True)
class TaskEnded:
    """The last task and its outcome."""

    task: Task
    since: datetime  # when it started
    at: datetime  # when it ended
    trouble: Unknown | None = None  # why it failed; None: it succeeded
    final: bool = False  # it failed for good: its data is unusable for every instance; any other failure is retried
    manifest: Manifest | None = None  # of the snapshot that was taken, rescued, replayed or tested
    damaged_before_upload: bool = (
        False  # with `final`: the snapshot has its digest, so no version of it in S3 is better
    )


TaskState = NoTask | TaskRunning | TaskEnded


def can_be_spared(task: Task) -> bool:
    """Return whether nothing waits for this task, not even a recovery."""
    return isinstance(task, RestoreTest | FetchBase)


def blocking_task(work: TaskState) -> TaskRunning | None:
    """Return the running task that must end before another starts. No task waits for one that can be spared."""
    return work if isinstance(work, TaskRunning) and not can_be_spared(work.task) else None
