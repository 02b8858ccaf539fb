"""The catalogue of backups: which snapshots can be restored, in which order, and how far each reaches.

The functions work on `listed`, a listing of the bucket's snapshots, and make no request.

- Only a valid snapshot (`sound`) can be restored. A snapshot that a rollback has undone is also marked as bad, so it is
  not valid (see `agent.model.bucket.rollback`).
- A generation is restored only from its *history*: its own snapshots, its source snapshot, or a snapshot that is older
  than that source. If generation 2 began from revision 100 of generation 1, a snapshot of generation 1 at revision 120
  is not in that history. Generation 2 never had those writes.
- The snapshots of a history are tried from the newest (`history_order`). Retention and the revision bump do not use
  this module's selection. They read the whole listing, because undone snapshots count for them.
- A replay applies the log archive to a *base*: a snapshot of the generation, or else the generation's start. The last
  two sections say which base that is, and how far the log archive leads from it.
"""

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, replace

from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.log_archive import ArchiveEnd, ChunkHeader, UnreadEnd
from agent.model.bucket.snapshot import (
    IMPORTED_GENERATION,
    MANIFEST,
    UNKNOWN_VERSION,
    ListedSnapshot,
    Manifest,
    Origin,
    SnapshotName,
    Start,
)
from agent.model.ids import GenerationNumber
from agent.model.known import Unknown

# ---- the order -------------------------------------------------------------------------------------------------------


def newest_first(listed: Iterable[ListedSnapshot], generation: GenerationNumber | None = None) -> list[ListedSnapshot]:
    """Return only the valid snapshots, the newest first. With `generation`, return only that generation's."""
    usable = (snapshot for snapshot in listed if snapshot.sound and generation in (None, snapshot.name.generation))
    return sorted(usable, key=history_order, reverse=True)


def history_order(listed: ListedSnapshot) -> tuple[GenerationNumber, int, float, SnapshotName]:
    """Return a sort key: by generation, then by revision, then by the time of storage in the bucket.

    A later snapshot of the same revision can have newer leases, users and members. The time in its name is unreliable,
    because it comes from the clock of the instance that took it.
    """
    return listed.name.generation, listed.name.revision, -listed.age_seconds, listed.name


def newest_snapshot(record: GenerationRecord, listed: Iterable[ListedSnapshot]) -> ListedSnapshot | None:
    """Return this generation's newest valid snapshot, or None. Other generations' do not protect its writes."""
    return next(iter(newest_first(listed, record.generation)), None)


def newest_served(
    record: GenerationRecord,
    listed: Iterable[ListedSnapshot],
    read: Callable[[SnapshotName], Manifest | Unknown | None],
) -> Manifest | Unknown | None:
    """Return the manifest of this generation's newest snapshot of a serving member, or None if there is none.

    The result shows the cluster's member list. Newer rescues and replays are skipped, because their member lists need
    not be the cluster's. `read` returns a snapshot's manifest. If it returns None or Unknown, so does this function: an
    older snapshot could have an outdated member list.
    """
    for snapshot in newest_first(listed, record.generation):
        manifest = read(snapshot.name)
        if not isinstance(manifest, Manifest) or manifest.is_of_a_serving_member:
            return manifest
    return None


def undone_names(listed: Collection[ListedSnapshot]) -> set[SnapshotName]:
    """Return the snapshots that a rollback has undone."""
    return {snapshot.name for snapshot in listed if snapshot.undone}


# ---- a generation's history ------------------------------------------------------------------------------------------


def candidates(record: GenerationRecord, listed: Collection[ListedSnapshot]) -> list[ListedSnapshot]:
    """Return the snapshots that this generation can be restored from, the best first."""
    source = source_snapshot_of(record)
    # An operator who starts a generation from an undone snapshot rejects the history that followed the rollback. The
    # snapshots of that history may have lower revisions than the source, and so would pass `is_in_history`. So drop all
    # snapshots of other generations but the source. `newest_first` drops the source too, unless it is valid.
    if source in undone_names(listed):
        listed = [
            snapshot for snapshot in listed if snapshot.name.generation == record.generation or snapshot.name == source
        ]

    return [snapshot for snapshot in newest_first(listed) if is_in_history(snapshot.name, record)]


def best_snapshot(record: GenerationRecord, listed: Collection[ListedSnapshot]) -> SnapshotName | None:
    """Return the name of the first of `candidates`, or None if nothing can be restored."""
    return next((snapshot.name for snapshot in candidates(record, listed)), None)


def newest_readable(record: GenerationRecord, listed: Collection[ListedSnapshot]) -> ListedSnapshot | None:
    """Return the best of `candidates` that is not in a storage class such as Glacier, or None."""
    return next((snapshot for snapshot in candidates(record, listed) if not snapshot.archived), None)


def source_snapshot_of(record: GenerationRecord) -> SnapshotName | None:
    """Return the name of the generation's source snapshot, or None if it has none or its key is no snapshot name."""
    return None if record.seed is None else SnapshotName.parse(record.seed.manifest.removesuffix(MANIFEST))


def is_in_history(name: SnapshotName, record: GenerationRecord) -> bool:
    """Return whether the snapshot is the generation's own, is its source, or comes before that source."""
    source = source_snapshot_of(record)
    # Names sort by generation, then by revision. So a snapshot that an operator has imported, which has generation 0,
    # precedes every other. It counts only as the source itself, because the operator may have abandoned it.
    precedes_source = source is not None and name <= source and name.generation != IMPORTED_GENERATION
    return name.generation == record.generation or name == source or precedes_source


def unrecorded(head: GenerationRecord | None, listed: Iterable[ListedSnapshot]) -> tuple[ListedSnapshot, ...]:
    """Return the snapshots of later generations than `head`, the newest record. Without a record, any but imports.

    Such a snapshot shows that a later generation has run and its record is lost, so restoring the generation of `head`
    would go back to older data. A bad or incomplete snapshot shows that too.
    """
    newest = IMPORTED_GENERATION if head is None else head.generation
    return tuple(snapshot for snapshot in listed if snapshot.name.generation > newest)


def newest_unrecorded(head: GenerationRecord | None, listed: Iterable[ListedSnapshot]) -> SnapshotName | None:
    """Return the name of the newest valid snapshot whose generation is later than the newest record's, or None."""
    return next((snapshot.name for snapshot in newest_first(unrecorded(head, listed))), None)


# ---- the base of a replay --------------------------------------------------------------------------------------------


def start_of(record: GenerationRecord, listed: Iterable[ListedSnapshot]) -> Manifest | None:
    """Describe the generation's state before its first raft entry, as a base for replays.

    Return None if that state cannot be made again. The result has the source snapshot's digest, and a name in this
    generation, under which nothing is stored. The record gives no size and no version.
    """
    # These clusters were serving before their record was written, so it does not say what they began with.
    if record.is_adopted or record.is_rewritten:
        return None

    source = source_snapshot_of(record)
    if record.seed is not None and not any(snapshot.sound and snapshot.name == source for snapshot in listed):
        return None

    # An empty etcd has revision 1, and its raft log begins with entry 1.
    revision = 1 if record.seed is None else record.known_revision
    return Manifest(
        name=SnapshotName(record.generation, revision, record.created_at.replace(microsecond=0)),
        cluster=record.cluster,
        origin=Origin.IMPORT,
        instance=record.created_by,
        agent=record.agent,
        etcd_version=UNKNOWN_VERSION,
        size_bytes=0,
        sha256="" if record.seed is None else record.seed.sha256,
        stored_bytes=0,
        cluster_id=record.initial_cluster_id,
        raft_index=0 if record.seed is None else record.start_index,
        members=record.initial_members,
        start=Start(source, 0 if record.seed is None else record.seed.bump_revision),
    )


def replay_base(
    record: GenerationRecord, best: Manifest | None, listed: Collection[ListedSnapshot] | None
) -> Manifest | None:
    """Return the newest base of the generation's log archive: its newest snapshot, or its start while it has none.

    `best` is the manifest of `best_snapshot`, which may be of an earlier generation. It and `listed` are None if they
    are not known. The result is None if there is no base, or if it is not known.
    """
    if best is not None and best.name.generation == record.generation:
        return best
    if listed is None or newest_snapshot(record, listed) is not None:
        return None

    # Here `best` is the source, if there is one. A replay on the start downloads that, and so takes as long.
    start = start_of(record, listed)
    return start if start is None or best is None else replace(start, size_bytes=best.size_bytes)


# ---- the log archive after a snapshot --------------------------------------------------------------------------------


def is_continued(base: Manifest | None, chunk: ChunkHeader, listed: Iterable[ListedSnapshot]) -> bool:
    """Return whether `base` is valid, and this chunk's series has or will have the entries after it.

    It is also true if `base` is newer than the chunk, because the series is still growing.
    """
    usable = (snapshot.name for snapshot in newest_first(listed, chunk.generation))
    return base is not None and (base.start is not None or base.name in usable) and chunk.series.continues(base)


@dataclass(frozen=True, slots=True)
class Reach:
    """How far the log archive leads beyond a snapshot.

    A replay tries to get as far as `at_most`. A forecast for an operator promises only `expected`.
    """

    base: Manifest  # the snapshot, or the generation's start
    at_most: ChunkHeader | UnreadEnd  # the log archive's last chunk; `UnreadEnd`: its header is not known

    @property
    def expected(self) -> ChunkHeader | None:
        """The last chunk, if its header shows no gap after the snapshot, or else None.

        Only that header is known. A replay may still meet a damaged chunk, and end earlier.
        """
        end = self.at_most
        replayed = self.base.replayed
        if isinstance(end, UnreadEnd):
            return None

        # Usually `continues` says whether the series has the entries after `base`. It is always false if `base` is
        # itself the result of a replay, because such a database has the raft indexes of a temporary etcd. So compare
        # chunk numbers instead: if that replay got into this series without stopping, no gap lies between.
        replay_reached_series = (
            replayed is not None and not replayed.stopped and replayed.chunk >= end.series.first_chunk
        )
        is_same_generation = self.base.name.generation == end.generation
        return end if is_same_generation and (replay_reached_series or end.series.continues(self.base)) else None


def reach_beyond(base: Manifest, archive: ArchiveEnd, listed: Iterable[ListedSnapshot]) -> Reach | None:
    """Return how far the log archive leads beyond the snapshot `base`, or None if a replay would add nothing."""
    # `archive.last` is None if the last chunk's header is not known. A replay may then add something, so it is tried.
    end = archive.last or UnreadEnd(base.name.generation, archive.newest.number)
    if isinstance(end, ChunkHeader) and not archive.extends(base, listed):
        return None

    # If `base` is a replay that was allowed to read up to this end, another replay would give the same result.
    return Reach(base, end) if base.replayed is None or base.replayed.chunk < end.number else None


def is_archive_undone(archive: ArchiveEnd, newest: Manifest, listed: Iterable[ListedSnapshot]) -> bool:
    """Return whether the archive ends with entries of a history that a rollback has abandoned.

    `newest` is the generation's newest snapshot. An archive that is ahead of it normally `extends` it. If it does not,
    it has a sign of a rollback or another cluster ID, so its entries must not be replayed.
    """
    last = archive.header
    is_ahead = last is not None and last.generation == newest.name.generation and last.end > newest.end
    return is_ahead and not archive.extends(newest, listed)
