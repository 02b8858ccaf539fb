"""`snapshot prune`: deletes the snapshots and chunks that the retention settings do not keep.

This module only deletes and prints. `model/bucket/retention.py` chooses the snapshots, and `archive/expiry.py` the
chunks. The guarantees are there too, such as that a snapshot goes only behind a newer valid one.
"""

from collections.abc import Sequence

from agent.archive.expiry import expired_chunks
from agent.cli.shared import console
from agent.cli.shared.recording import changed
from agent.interfaces import ChunkStore
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.retention import expired, kept_for
from agent.model.bucket.snapshot import ListedSnapshot
from agent.model.faults import Refused, Unavailable
from agent.model.known import UnknownReason
from agent.model.policy import Policy
from agent.model.units import counted, timestamp
lazy from agent.bucket.client import S3Bucket
lazy from agent.model.bucket.publication import Publication
lazy from agent.settings.schema import Settings

RETENTION = ("snapshots.keep_newest", "snapshots.keep_hourly", "snapshots.keep_daily", "snapshots.archive_interval")
"""The settings that decide what is deleted."""


def retention_lines(settings: Settings, publication: Publication) -> list[str]:
    """Return the lines that show a named cluster's retention settings, and where each value comes from.

    The published settings may be outdated, as when the agents may not write them. So show their date.
    """
    since = f"{publication.instance} published the settings at {timestamp(publication.written_at)}. These apply:"
    return [since, *(f"  {key} = {settings.toml(key)} ({settings.origins[key]})" for key in RETENTION)]


def prune(bucket: S3Bucket, policy: Policy, *, chunks: ChunkStore | None = None, dry_run: bool, as_json: bool) -> int:
    """Delete the expired snapshots and then the expired chunks, and print why each other snapshot is kept.

    Without `chunks`, the log archive is left alone. Return the exit code.
    """
    head = bucket.head()
    listed = bucket.snapshots()
    if head is None:
        raise Refused("there is no generation in the bucket, so any snapshot may be needed: nothing was deleted")

    # Each listed snapshot is in exactly one of these two. `to_keep` maps its name to the reason for keeping it.
    to_delete = expired(listed, head, policy)
    to_keep = kept_for(listed, head, policy)
    if not dry_run and to_delete:
        bucket.expire(to_delete)
        changed("prune", f"`snapshot prune` deleted {counted(len(to_delete), 'snapshot')}")

    # Which chunks are needed depends on the snapshots that remain. `chunk_count` is None if the archive is not pruned.
    remaining = [snapshot for snapshot in listed if snapshot.name not in to_delete]
    chunk_count = None if chunks is None else _prune_chunks(bucket, chunks, remaining, head, policy, dry_run=dry_run)
    if chunk_count and not dry_run:
        changed("prune", f"`snapshot prune` deleted {counted(chunk_count, 'chunk')} of the log archive")

    if as_json:
        kept = {str(name): why for name, why in sorted(to_keep.items(), reverse=True)}
        console.result(
            {
                "dry_run": dry_run,
                "expired": [str(name) for name in to_delete],
                "kept": kept,
                "expired_chunks": chunk_count,
            }
        )
        return 0

    names = {snapshot.name for snapshot in listed}
    for name in sorted(names, reverse=True):
        console.say(f"{'delete' if name in to_delete else 'keep':<6}  {name}  {to_keep.get(name, 'expired')}")

    console.say(f"{len(to_delete)} {'would be deleted' if dry_run else 'deleted'}, {len(names) - len(to_delete)} kept.")
    if chunk_count is not None:
        console.say(
            f"{counted(chunk_count, 'chunk')} of the log archive {'would be deleted' if dry_run else 'deleted'}."
        )

    return 0


def _prune_chunks(
    bucket: S3Bucket,
    chunks: ChunkStore,
    remaining: Sequence[ListedSnapshot],
    head: GenerationRecord,
    policy: Policy,
    *,
    dry_run: bool,
) -> int | None:
    """Delete the expired chunks, unless this is a dry run, and return their number.

    If S3 denies a request, warn and return None instead of failing: an operator's credentials may cover only the
    snapshots.
    """
    try:
        # Each run has the numbers of one generation's expired chunks.
        expired_runs = list(expired_chunks(chunks, remaining, bucket.manifest, head.generation, policy))
        if not dry_run:
            for run in expired_runs:
                chunks.delete(run.generation, run.numbers)
    except (Refused, Unavailable) as trouble:
        if trouble.unknown.why is not UnknownReason.DENIED:
            raise
        console.note(f"warning: the log archive was not pruned: {trouble}")
        return None
    return sum(len(run.numbers) for run in expired_runs)
