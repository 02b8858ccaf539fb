"""Rescues a member whose database is damaged: its raft log is applied to a backup in place of that database.

The backup is a snapshot with the log archive replayed on it. The archive ends about a second before the raft log, which
has checksums, and supplies the rest. So the result has every write that the member has acknowledged.

By raft's log matching, the log continues a backup of the same cluster if it has that backup's last entry.
"""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from agent.archive.replay import Replayer, Watch
from agent.archive.search import archive_end, map_for_recovery, newest_manifests
from agent.etcd.files.rescuable import Rescuable
from agent.host.rescue import entries_as_applied
from agent.host.scratch_database import ScratchDatabase
from agent.model.bucket.log_archive import ChunkHeader
from agent.model.bucket.snapshot import Manifest
from agent.model.etcd.members import LogEnd
from agent.model.faults import Refused
from agent.model.ids import GenerationNumber
from agent.tasks.replay import ArchiveTasks
from agent.tasks.runner import OnBytes


def rescue_on_backup(
    archive: ArchiveTasks, generation: GenerationNumber, files: Rescuable, to: Path, on_bytes: OnBytes, watch: Watch
) -> None:
    """Write the rescued database to the path `to`. Raise Refused, Unavailable, Damage or OSError.

    No failure is proof against the member's data, whatever its kind.
    """
    failures = []
    in_place = replace(archive, etcd=replace(archive.etcd, in_place=True))
    with in_place.replayer(on_bytes, watch=watch) as replayer:
        # The newest snapshots may be of this member, and have its damage. So try older ones too.
        for base, last_chunk in _backups(replayer, generation, files):
            try:
                _with_the_log(replayer, base, last_chunk, files).path.rename(to)
            except Refused as refused:
                failures.append(f"{base.in_words}: {refused}")
            else:
                return

    raise Refused(next(iter(failures), "the raft log continues no snapshot of this generation"))


def _backups(
    replayer: Replayer[ScratchDatabase], generation: GenerationNumber, files: Rescuable
) -> Iterator[tuple[Manifest, ChunkHeader | None]]:
    """Yield the bases that the raft log may continue, newest first, each with the last chunk that follows it."""

    def bases() -> Iterator[Manifest]:
        snapshots = newest_manifests(replayer.manifest, replayer.listed, generation)
        yield from (snapshot for snapshot in snapshots if snapshot.can_be_continued)
        yield from filter(None, [replayer.start(generation)])

    end = archive_end(replayer.store, generation)
    archive = map_for_recovery(replayer.store, None if end is None else end.header)
    first_index = min((run.first for run in files.log.runs), default=files.log.start.index)
    for base in (base for base in bases() if base.cluster_id == files.log.cluster_id):
        if (last_chunk := archive.end_beyond(base)) is not None:
            yield base, last_chunk
        elif base.raft_index + 1 >= first_index:  # this only saves a download
            yield base, None


def _with_the_log(
    replayer: Replayer[ScratchDatabase], base: Manifest, last_chunk: ChunkHeader | None, files: Rescuable
) -> ScratchDatabase:
    """Return the base with the log archive up to this chunk, and with the rest of the raft log. Raise Refused."""
    if last_chunk is None:
        backup = replayer.load(base)
        end = LogEnd(backup.term, backup.index)
    else:
        replay = replayer.to_entry(base, last_chunk, last_chunk.end.index)
        if replay.doubt:
            raise Refused(f"its replay may differ from the cluster: {replay.doubt}")
        backup = replay.database
        end = LogEnd(backup.term, backup.index) if replay.header is None else last_chunk.end

    if not files.has_entry(end):
        raise Refused(f"the raft log lacks its last entry (term {end.term}, index {end.index})")

    # An etcd that has skipped entries looks healthy, and only its revision shows the fault.
    rescued = backup.with_entries(entries_as_applied(files, after=end.index))
    if rescued.revision < files.database.contents.revision:
        rescued.discard()
        raise Refused(f"it leads to revision {rescued.revision}, and the member had {files.database.contents.revision}")
    return rescued
