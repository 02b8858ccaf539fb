"""Snapshots: their names in the bucket, their manifests, and the records of restore tests.

    snapshots/000001/00000000000000123456-20261122T070000Z.db.zst   the data: etcd's own snapshot, compressed
    snapshots/000001/00000000000000123456-20261122T070000Z.json     the manifest, written last: the commit point
    snapshots/000001/00000000000000123456-20261122T070000Z.bad      a mark: the snapshot failed verification
    snapshots/000001/00000000000000123456-20261122T070000Z.undone   with `.bad`: intact, but undone (see `rollback`)

Data without a manifest is an incomplete upload and does not count. Names sort by generation, then by revision.
Revisions are comparable only within a generation, because a recovery may start at a lower revision than the previous
generation had reached.
"""

import re
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from enum import StrEnum

from agent.model.arrivals import states_a_carried_failure, without_advice_to_restore
from agent.model.aws.archived_objects import Archived
from agent.model.documents import Document, dump
from agent.model.etcd.accounts import Accounts
from agent.model.etcd.members import Damaged, DataInspection, LogEnd, LogPosition, MemberEntry
from agent.model.ids import ClientUrl, ClusterId, GenerationNumber, InstanceId, MemberId
from agent.model.known import Unknown
from agent.model.limits import clipped

STAMP = "%Y%m%dT%H%M%SZ"
NAME = re.compile(r"snapshots/(\d{6,})/(\d{20})-(\d{8}T\d{6}Z)")

IMPORTED_GENERATION = GenerationNumber(0)
"""The generation in the name of a snapshot that an operator has imported.

Such a snapshot may be of any cluster. So it counts as a backup only of a generation that was restored from it.
"""

CLEARLY_LATER = timedelta(minutes=15)
"""The most that the time in a snapshot's name can be wrong: S3 rejects requests from a clock that is off by more."""

UNKNOWN_VERSION = "unknown"
"""The etcd version in the manifest of an import that names none. It never counts as too new or too old."""

DATA = ".db.zst"
MANIFEST = ".json"
BAD = ".bad"
UNDONE = ".undone"
SUFFIXES = (MANIFEST, DATA, BAD, UNDONE)
"""The suffixes of a snapshot's objects, in the order of deletion, so that no manifest outlives its data or marks."""

# ---- names -----------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True, order=True)
class SnapshotName:
    """A snapshot's name, which gives its keys in the bucket. Names sort in the order of history."""

    generation: GenerationNumber
    revision: int  # the snapshot holds at least everything up to this revision
    taken_at: datetime  # in whole seconds, by the clock of the instance that took it

    def __str__(self) -> str:
        return f"snapshots/{self.generation:06d}/{self.revision:020d}-{self.taken_at.astimezone(UTC):{STAMP}}"

    @property
    def data_key(self) -> str:
        return f"{self}{DATA}"

    @property
    def manifest_key(self) -> str:
        return f"{self}{MANIFEST}"

    @property
    def bad_key(self) -> str:
        return f"{self}{BAD}"

    @property
    def undone_key(self) -> str:
        return f"{self}{UNDONE}"

    @classmethod
    def parse(cls, text: str) -> SnapshotName | None:
        """Parse a key without its suffix. Return None if it is not a snapshot's name."""
        match = NAME.fullmatch(text)
        if match is None:
            return None
        try:
            taken_at = datetime.strptime(match[3], STAMP).replace(tzinfo=UTC)
        except ValueError:
            return None
        return cls(GenerationNumber(int(match[1])), int(match[2]), taken_at)


# ---- manifests -------------------------------------------------------------------------------------------------------


class Origin(StrEnum):
    """Why a snapshot was taken."""

    SCHEDULE = "schedule"  # the interval has passed, or the generation has just formed
    DEMAND = "demand"  # an operator's `snapshot take`
    RESCUE = "rescue"  # to save a member's raft log, or the log archive, when there is no quorum
    IMPORT = "import"  # taken elsewhere by plain etcd, and imported


@dataclass(frozen=True, slots=True)
class Fingerprint:
    """etcd's summary of the keyspace at the manifest's revision. A restore test compares it again."""

    key_count: int
    hash_kv: int  # etcd's HashKV at that revision
    compact_revision: int  # the hash depends on it

    def to_document(self) -> dict[str, object]:
        return {"key_count": self.key_count, "hash_kv": self.hash_kv, "compact_revision": self.compact_revision}

    @classmethod
    def from_document(cls, doc: Document) -> Fingerprint:
        compacted = doc.integer("compact_revision", least=-1)  # etcd reports -1 before the first compaction
        return cls(doc.integer("key_count"), doc.integer("hash_kv"), compacted)


@dataclass(frozen=True, slots=True)
class Rescued:
    """The member whose raft log a rescue saved, and the log's position. If that log has grown, a new rescue is due."""

    instance: InstanceId
    member_id: MemberId
    position: LogPosition
    doubt: str = field(default="", compare=False)  # why the result may differ from the member's data; only 0.7.0 set it
    may_lack_writes: bool = field(default=False, compare=False)
    """The surviving logs are too few to have every write, so the rescue drops the leases without keys. Not stored."""

    def is_in(self, files: DataInspection | Damaged) -> bool:
        """Return whether the rescue still matches the files on disk: the same member, and the same last raft entry."""
        own = (self.member_id, self.position.end)
        return isinstance(files, DataInspection) and (files.member_id, files.position.end) == own


@dataclass(frozen=True, slots=True)
class Replayed:
    """How a snapshot was made out of the log archive."""

    base: SnapshotName  # the snapshot that the entries were applied to
    chunk: int  # the number of the last chunk that it was allowed to read; it is not repeated unless a later one exists
    at: datetime  # the time of the last chunk that it did use
    stopped: str = ""  # why it ended before its goal; "": it did not
    doubt: str = ""  # why its result may differ from the cluster's data; "": no reason is known
    is_on_start: bool = False  # `base` stands for its generation's start, and names no object (`Manifest.start`)
    was_behind: bool | None = None  # the log archive had a backlog at the time `at`; None: unknown

    @property
    def is_applied(self) -> bool:
        """False if no entry was applied, so that the snapshot is only a copy of `base`."""
        return self.at != self.base.taken_at

    @property
    def base_in_words(self) -> str:
        return _in_words(self.base, is_start=self.is_on_start)

    def to_document(self) -> dict[str, object]:
        at = self.at.isoformat()
        doubt = {"doubt": self.doubt} if self.doubt else {}
        start = {"on_start": True} if self.is_on_start else {}
        behind = {} if self.was_behind is None else {"behind": self.was_behind}
        optional = {**doubt, **start, **behind}
        return {"snapshot": str(self.base), "chunk": self.chunk, "at": at, "stopped": self.stopped, **optional}

    @classmethod
    def from_document(cls, doc: Document) -> Replayed:
        doubt = "" if doc.lacks("doubt") else doc.text("doubt")
        is_on_start = not doc.lacks("on_start") and doc.flag("on_start")
        behind = None if doc.lacks("behind") else doc.flag("behind")
        return cls(_name(doc), doc.integer("chunk"), doc.time("at"), doc.text("stopped"), doubt, is_on_start, behind)


@dataclass(frozen=True, slots=True)
class Start:
    """How the initial members of a generation got the data that they began with. A replay can repeat that."""

    source: SnapshotName | None  # the snapshot that they restored; None: they began empty
    bump_revision: int = 0  # what that restore added to the revision


def _in_words(name: SnapshotName, *, is_start: bool) -> str:
    return f"the start of generation {name.generation}" if is_start else str(name)


class ImportKind(StrEnum):
    """What an operator named as the source of a recovery."""

    DATA_DIRECTORY = "data-directory"
    DATABASE = "database"  # member/snap/db, without the raft log
    SNAPSHOT_FILE = "snapshot-file"
    MEMBER = "member"  # a running one, by its client URL


@dataclass(frozen=True, slots=True)
class Imported:
    """Where `recover` took a snapshot from. Only the plans of `recover` read these fields."""

    source: str  # the path or the URL
    kind: ImportKind
    end: LogEnd  # the last raft entry that it has
    generation: GenerationNumber | None = None  # None: it is of another cluster, or that is unknown
    cluster_id: ClusterId | None = None  # None: unknown
    unmanaged: tuple[ClientUrl, ...] = ()  # where its members without an agent may still run; none for a snapshot file
    drops_v2_data: bool = False  # the original has data of the v2 API, which no snapshot contains

    def to_document(self) -> dict[str, object]:
        return {
            "source": self.source,
            "kind": self.kind.value,
            "term": self.end.term,
            "index": self.end.index,
            "generation": self.generation,
            "cluster_id": None if self.cluster_id is None else str(self.cluster_id),
            "unmanaged": list(self.unmanaged),
            "drops_v2_data": self.drops_v2_data,
        }

    @classmethod
    def from_document(cls, doc: Document) -> Imported:
        return cls(
            doc.text("source"),
            doc.choice("kind", ImportKind),
            LogEnd(doc.integer("term"), doc.integer("index")),
            None if doc.is_null("generation") else GenerationNumber(doc.integer("generation")),
            None if doc.is_null("cluster_id") else ClusterId(doc.hexadecimal("cluster_id")),
            tuple(map(ClientUrl, doc.sequence("unmanaged", Document.text))),
            doc.flag("drops_v2_data"),
        )


@dataclass(frozen=True, slots=True)
class Manifest:
    """The commit point of a snapshot: written once, after its data was uploaded and verified."""

    # The snapshot and its writer.
    name: SnapshotName
    cluster: str  # the cluster's name
    origin: Origin
    instance: InstanceId  # the instance that took it
    agent: str  # the version of the agent that took it
    # The etcd version that is needed to read it (`versions.version_needed`). If the agent could not tell that, it is
    # the version of its own etcd, which may be higher.
    etcd_version: str

    # Its data.
    size_bytes: int  # etcd's snapshot with its trailing digest, uncompressed
    sha256: str  # in hex, of the database alone; the digest that etcd appends to a snapshot must equal it
    stored_bytes: int  # the size of the compressed object

    # The cluster at that time.
    cluster_id: ClusterId | None = None  # None: unknown, as for an imported snapshot
    member_id: MemberId | None = None  # of the member that it was taken from
    raft_term: int = 0  # of the last applied entry, as etcd's Status reports it, regardless of later elections
    raft_index: int = 0  # the applied index when the snapshot began: it holds at least everything up to this
    members: tuple[MemberEntry, ...] = ()  # the member list at that time
    fingerprint: Fingerprint | None = None  # None for most: taking one blocks the member

    # How it was made, unless a running member streamed it.
    rescued: Rescued | None = None  # None: it is not a rescue
    replayed: Replayed | None = None  # None: it is not a replay
    imported: Imported | None = None  # None also for some imports, such as a file that was streamed from S3
    kept_from: GenerationNumber | None = None  # the generation whose keys `recover` has added to it; None: none

    # The oldest revision that is not compacted in it. None: unknown. If there is a `fingerprint`, the fingerprint's
    # `compact_revision` is used instead.
    compact_revision: int | None = None

    checked_sha256: str = ""
    """`sha256`, if its writer has found no damage in these very bytes. A flag could be copied to changed data.

    It is stored as `pages_checked_sha256`.
    """

    base_checked_sha256: str = ""
    """Stored by 0.8.0 as `checked_sha256`. It spares no check: a temporary etcd wrote to the database afterwards."""

    start: Start | None = None
    """Set if this describes no stored snapshot, but a generation's state before its first raft entry.

    Such a manifest is derived from the record (`catalogue.start_of`), and is never stored. Only a replay can use it.
    """

    @property
    def in_words(self) -> str:
        """What a message calls it."""
        return _in_words(self.name, is_start=self.start is not None)

    @property
    def is_checked(self) -> bool:
        """Whether a restore needs no check of its pages and records, once the file has matched the digest."""
        return self.checked_sha256 == self.sha256 != ""

    def has_revision(self, revision: int) -> bool:
        """Return whether the snapshot is known to have the keys as they were at this revision.

        The caller must not pass a revision above the snapshot's own: this only tests that it is not compacted.
        """
        oldest = self.compact_revision if self.fingerprint is None else self.fingerprint.compact_revision
        return revision == self.name.revision or (oldest is not None and oldest <= revision)

    @property
    def is_of_a_running_member(self) -> bool:
        """Whether it is neither a rescue nor a replay, whose databases may have the raft indexes of a temporary etcd.

        It is also true for an import, which may be of another cluster. `is_of_a_serving_member` is the stricter test.
        It is false for a generation's start, at which no member had run.
        """
        return self.rescued is None and self.replayed is None and self.start is None

    @property
    def can_be_continued(self) -> bool:
        """Whether its raft index is the cluster's, so that a series of the log archive can have the next entries."""
        return self.is_of_a_running_member or self.start is not None

    @property
    def first_needed_index(self) -> int:
        """The first raft entry that the log archive must have for a replay on it.

        That is a snapshot's own last entry, by which their histories are compared. A generation's start has no entry.
        """
        return self.raft_index if self.start is None else self.raft_index + 1

    @property
    def is_of_a_serving_member(self) -> bool:
        """Whether it was taken while a quorum answered, so that its member list was the cluster's at that time."""
        return self.is_of_a_running_member and self.origin in (Origin.SCHEDULE, Origin.DEMAND)

    @property
    def doubt(self) -> str:
        """Why a rescue or a replay may have given other data than the cluster had, or ""."""
        made = self.rescued or self.replayed
        return "" if made is None else made.doubt

    @property
    def has_only_committed_entries(self) -> bool:
        """False with `rescued` or `imported`: it may come from a raft log, whose last entries can be uncommitted.

        If it is true, a surviving member's raft log that lacks the snapshot's last entry is the worse source.
        """
        return self.rescued is None and self.imported is None

    @property
    def end(self) -> LogEnd:
        """The last raft entry of the cluster that it holds.

        For a rescue, this is the end of the member's raft log. The `raft_index` of an older release's rescue is
        higher, because its temporary etcd appended entries of its own.
        """
        return LogEnd(self.raft_term, self.raft_index) if self.rescued is None else self.rescued.position.end

    def to_json(self) -> str:
        """Return the manifest as JSON. It repeats the generation, revision and time from the snapshot's name."""
        rescued = self.rescued and {
            "instance": self.rescued.instance,
            "member_id": str(self.rescued.member_id),
            "position": self.rescued.position.to_document(),
            **({"doubt": self.rescued.doubt} if self.rescued.doubt else {}),
        }
        return dump(
            snapshot=str(self.name),
            cluster=self.cluster,
            origin=self.origin.value,
            generation=self.name.generation,
            revision=self.name.revision,
            taken_at=self.name.taken_at.isoformat(),
            instance=self.instance,
            agent=self.agent,
            etcd_version=self.etcd_version,
            size_bytes=self.size_bytes,
            sha256=self.sha256,
            stored_bytes=self.stored_bytes,
            cluster_id=None if self.cluster_id is None else str(self.cluster_id),
            member_id=None if self.member_id is None else str(self.member_id),
            raft_term=self.raft_term,
            raft_index=self.raft_index,
            members=[member.to_document() for member in self.members],
            fingerprint=self.fingerprint and self.fingerprint.to_document(),
            rescued=rescued,
            **({} if self.replayed is None else {"replayed": self.replayed.to_document()}),
            **({} if self.imported is None else {"imported": self.imported.to_document()}),
            **({} if self.kept_from is None else {"kept_from": self.kept_from}),
            **({} if self.compact_revision is None else {"compact_revision": self.compact_revision}),
            **({"pages_checked_sha256": self.checked_sha256} if self.checked_sha256 else {}),
            **({"checked_sha256": self.base_checked_sha256} if self.base_checked_sha256 else {}),
        )

    @classmethod
    def from_json(cls, text: str) -> Manifest:
        """Parse a manifest. Raise ValueError if a field is invalid or contradicts the snapshot's name."""
        doc = Document(text)
        name = _name(doc)
        _check_against(name, doc)
        rescued, fingerprint = (None if doc.is_null(key) else doc.within(key) for key in ("rescued", "fingerprint"))
        return cls(
            name=name,
            cluster=doc.name("cluster"),
            origin=doc.choice("origin", Origin),
            instance=InstanceId(doc.text("instance")),
            agent=doc.text("agent"),
            etcd_version=doc.text("etcd_version"),
            size_bytes=doc.integer("size_bytes"),
            sha256=doc.sha256("sha256"),
            stored_bytes=doc.integer("stored_bytes"),
            cluster_id=None if doc.is_null("cluster_id") else ClusterId(doc.hexadecimal("cluster_id")),
            member_id=None if doc.is_null("member_id") else MemberId(doc.hexadecimal("member_id")),
            raft_term=doc.integer("raft_term"),
            raft_index=doc.integer("raft_index"),
            members=tuple(map(MemberEntry.from_document, doc.sequence("members", Document.within))),
            fingerprint=None if fingerprint is None else Fingerprint.from_document(fingerprint),
            rescued=None if rescued is None else _rescued(rescued),
            replayed=None if doc.lacks("replayed") else Replayed.from_document(doc.within("replayed")),
            imported=None if doc.lacks("imported") else Imported.from_document(doc.within("imported")),
            kept_from=None if doc.lacks("kept_from") else GenerationNumber(doc.integer("kept_from")),
            compact_revision=None if doc.lacks("compact_revision") else doc.integer("compact_revision", least=-1),
            checked_sha256="" if doc.lacks("pages_checked_sha256") else doc.sha256("pages_checked_sha256"),
            base_checked_sha256="" if doc.lacks("checked_sha256") else doc.sha256("checked_sha256"),
        )


def _name(doc: Document) -> SnapshotName:
    """Return the snapshot's name in the field `snapshot`, or raise ValueError."""
    name = SnapshotName.parse(doc.text("snapshot"))
    if name is None:
        raise doc.wrong("snapshot", "a snapshot's name")
    return name


def _check_against(name: SnapshotName, doc: Document) -> None:
    """Raise ValueError if a field that repeats a part of the name contradicts it."""
    for key, stored, expected in (
        ("generation", doc.integer("generation"), name.generation),
        ("revision", doc.integer("revision"), name.revision),
        ("taken_at", doc.time("taken_at").replace(microsecond=0), name.taken_at),
    ):
        if stored != expected:
            raise doc.wrong(key, f"{expected}, as in the snapshot's name")


def _rescued(doc: Document) -> Rescued:
    position = LogPosition.from_document(doc.within("position"))
    doubt = "" if doc.lacks("doubt") else doc.text("doubt")
    return Rescued(InstanceId(doc.text("instance")), MemberId(doc.hexadecimal("member_id")), position, doubt)


# ---- listings and inspections ----------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class ListedSnapshot:
    """A snapshot as a bucket listing shows it, without reading its manifest.

    A snapshot that S3 has archived counts like any other: it exists and can be restored.
    """

    name: SnapshotName
    # The age of the snapshot's newest object other than `.undone`, by S3's clock alone. So a `.bad` mark resets it.
    age_seconds: float
    stored_bytes: int | None  # of the data object; None: there is none
    committed: bool  # it has a manifest
    bad: bool = False  # it is marked as bad: it failed verification, or is `undone`
    archived: tuple[Archived, ...] = ()  # its data, its manifest or both, if S3 has archived them
    undone: bool = False  # it is `bad` because all disks were rolled back to an earlier state
    stored_at: datetime | None = field(default=None, compare=False)  # of the data object, by S3's clock

    @property
    def sound(self) -> bool:
        """Whether it is a valid snapshot."""
        return self.committed and self.stored_bytes is not None and not self.bad

    @property
    def since_taken(self) -> timedelta:
        """How long ago it was taken. That is more than `age_seconds` if it was copied into the bucket later."""
        # The time in the name is by an instance's clock, which may be ahead. So it can only add to the age.
        before_upload = (self.stored_at or self.name.taken_at) - self.name.taken_at
        return max(before_upload, timedelta(0)) + timedelta(seconds=self.age_seconds)

    @property
    def manifest_archived(self) -> bool:
        return any(archived.key.endswith(MANIFEST) for archived in self.archived)


@dataclass(frozen=True, slots=True)
class BackupInspection:
    """What an inspection found in a backup, before a cluster is restored from it."""

    size_bytes: int | None = None  # without free pages, if the file was read; None: unknown
    revision: int = 0  # 0: unknown
    users: tuple[str, ...] | Unknown | None = None  # etcd's user names; None: authentication is off; Unknown: not read
    kms_key: str = ""  # the ARN of the key that the instance role needs for it; "": none
    accounts: Accounts = field(default_factory=Accounts)  # meaningless if `users` is unknown
    corrupt: bool = False  # it has a CORRUPT alarm
    format_version: str = ""  # the version of etcd whose data it has; "": unknown


# ---- restore tests ---------------------------------------------------------------------------------------------------


class RestoreTestResult(StrEnum):
    """The result of a restore test. A metric label, so the set is fixed."""

    PASSED = "passed"
    FAILED = "failed"  # the snapshot does not restore on the instance, or differs from its manifest or from a member
    SKIPPED = "skipped"  # not tried, for lack of disk space, of memory or of a new enough etcd


@dataclass(frozen=True, slots=True)
class RestoreTestRecord:
    """`drills/…json`: the record of a restore test, which restores a snapshot and compares it with a member."""

    name: SnapshotName
    instance: InstanceId  # the instance that ran the test
    result: RestoreTestResult
    detail: str  # what was compared, what differed, or why the test was skipped
    duration_seconds: float
    age_seconds: float = 0.0  # by S3's clock alone; not part of the document
    compared_keys: bool | None = None  # it compared some keys with a member or a fingerprint; None: an older agent's
    instance_at_fault: bool = False  # it failed because the instance cannot restore any snapshot
    is_carried: bool = False  # the failure is that of an earlier test, which this one could not disprove

    @property
    def key(self) -> str:
        """The key in the bucket: one per snapshot and instance, so that no agent overwrites another's."""
        return f"{self.prefix_of(self.name)}{self.instance}.json"

    @staticmethod
    def prefix_of(name: SnapshotName) -> str:
        """Return the prefix of the keys of all tests of this snapshot."""
        return f"drills/{str(name).removeprefix('snapshots/')}-"

    def to_json(self) -> str:
        return dump(
            snapshot=str(self.name),
            instance=self.instance,
            result=self.result.value,
            detail=clipped(self.detail),
            duration_milliseconds=round(self.duration_seconds * 1000),
            **({} if self.compared_keys is None else {"compared_keys": self.compared_keys}),
            **({"instance_at_fault": True} if self.instance_at_fault else {}),
            carried=self.is_carried,
        )

    @classmethod
    def from_json(cls, text: str) -> RestoreTestRecord:
        doc = Document(text)
        name = _name(doc)
        took = doc.integer("duration_milliseconds") / 1000
        detail = without_advice_to_restore(clipped(doc.text("detail")))
        return cls(
            name,
            InstanceId(doc.text("instance")),
            doc.choice("result", RestoreTestResult),
            detail,
            took,
            compared_keys=None if doc.lacks("compared_keys") else doc.flag("compared_keys"),
            instance_at_fault=not doc.lacks("instance_at_fault") and doc.flag("instance_at_fault"),
            is_carried=states_a_carried_failure(detail) if doc.lacks("carried") else doc.flag("carried"),
        )
