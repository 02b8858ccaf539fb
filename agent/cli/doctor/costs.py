"""Estimates what this cluster's backups cost in a month, if it goes on as it has lately."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import timedelta
from itertools import islice

from agent.aws.objects import Objects, StoredObject
from agent.bucket.chunk_store import LOG, S3ChunkStore, chunk_folder
from agent.bucket.snapshot_listing import SNAPSHOTS
from agent.cli.doctor import prices
from agent.cli.doctor.finding import Finding, ok, unknown
from agent.cli.doctor.known import known
from agent.cli.doctor.old_versions import VersionFacts
from agent.cli.doctor.prices import Costs, Uploads
from agent.model.bucket.snapshot import ListedSnapshot
from agent.model.ids import GenerationNumber
from agent.model.known import Unknown, known_or
from agent.model.units import size
from agent.settings.schema import Snapshots

CHECK = "costs"
DAY = timedelta(days=1)
LEFT_OUT = "instances, volumes, KMS and other traffic"

SAMPLE = 300
"""The newest chunks that stand for all: one listing, of five minutes at the default interval."""


# ---- reading ---------------------------------------------------------------------------------------------------------


def read(
    objects: Objects, settings: Snapshots, snapshots: Sequence[ListedSnapshot] | Unknown
) -> Sequence[StoredObject] | Unknown:
    """Return the newest chunks of the newest generation that has a snapshot."""
    generation = max((snapshot.name.generation for snapshot in known_or(snapshots, ()) if snapshot.sound), default=None)
    if generation is None or not settings.archive_interval:
        return ()
    return known(lambda: _sample(objects, generation))


def _sample(objects: Objects, generation: GenerationNumber) -> Sequence[StoredObject]:
    """Stop before a chunk that exists: past the oldest, a listing crosses the delete markers of all expired ones."""
    store = S3ChunkStore(objects)
    count = SAMPLE
    newest = next(store.listed(generation, page_size=1), None)
    if newest is None:
        return ()
    while (
        newest.number > SAMPLE and count > 1 and store.header(generation, newest.number - count, trust_404=True) is None
    ):
        count //= 2
    return tuple(islice(objects.listed(chunk_folder(generation), page_size=count), count))


# ---- checking: pure --------------------------------------------------------------------------------------------------


def check(
    settings: Snapshots,
    snapshots: Sequence[ListedSnapshot] | Unknown,
    chunks: Sequence[StoredObject] | Unknown,
    versions: VersionFacts,
) -> Iterator[Finding]:
    """No amount is too high: that is the operator's decision."""
    impact = "the costs of the backups were not estimated"
    if isinstance(snapshots, Unknown):
        yield unknown(CHECK, snapshots, impact, "fix the error and run doctor again")
    elif isinstance(chunks, Unknown):
        yield unknown(CHECK, chunks, impact, "fix the error and run doctor again")
    elif not any(snapshot.sound for snapshot in snapshots):
        yield unknown(CHECK, "there is no snapshot yet", impact, "run doctor again after the first snapshot")
    else:
        days = versions.days_billed(SNAPSHOTS)
        log_days = versions.days_billed(LOG) if chunks else 0
        taken = _taken(settings, snapshots, _counted(days))
        shipped = _shipped(settings, chunks, _counted(log_days))
        of_snapshots, of_log = prices.monthly(taken, shipped)
        total = f"about {of_snapshots.in_s3 + of_log.in_s3:.2f} USD a month in S3"
        nat = f"{of_snapshots.nat + of_log.nat:.2f} more if the uploads pass a NAT gateway"
        left_out = f"old versions, {LEFT_OUT}" if isinstance(days, Unknown) else LEFT_OUT
        yield ok(CHECK, f"{total}, and {nat} ({prices.BASIS}; without {left_out}: docs/reference/costs.md)")
        yield ok("costs-snapshots", _described(taken, of_snapshots, days, versions.lock_days))
        if chunks:
            yield ok("costs-log", _described(shipped, of_log, log_days, versions.lock_days))


def _counted(days: int | Unknown | None) -> float:
    """Return the days of old versions to count. Of those that never expire, the estimate has one month's."""
    return prices.MONTH_DAYS if days is None else known_or(days, 0)


def _taken(settings: Snapshots, snapshots: Sequence[ListedSnapshot], version_days: float) -> Uploads:
    """Retention leaves gaps only before the newest `keep_newest`, so those show the rate, also of an idle cluster."""
    recent = sorted((snapshot for snapshot in snapshots if snapshot.sound), key=lambda each: each.age_seconds)
    recent = recent[: settings.keep_newest]
    every = max(settings.interval, timedelta(seconds=recent[-1].age_seconds) / len(recent))
    kept_bytes = sum(snapshot.stored_bytes or 0 for snapshot in snapshots)
    return Uploads(DAY / every, recent[0].stored_bytes or 0, kept_bytes, version_days)


def _shipped(settings: Snapshots, chunks: Sequence[StoredObject], version_days: float) -> Uploads:
    if not chunks:
        return Uploads()
    period = max(settings.archive_interval, timedelta(seconds=max(stored.age_seconds for stored in chunks)))
    kept_for = max(timedelta(hours=settings.keep_hourly), settings.keep_newest * settings.interval)
    total_bytes = sum(stored.size_bytes for stored in chunks)
    return Uploads(
        len(chunks) * (DAY / period), total_bytes / len(chunks), total_bytes * (kept_for / period), version_days
    )


def _described(uploads: Uploads, costs: Costs, days: int | Unknown | None, lock_days: int | None) -> str:
    if isinstance(days, Unknown):
        old = "old versions unknown, and not counted"
    elif days is None:
        old = (
            f"old versions {costs.old_versions:.2f} after a month, and as much more with each month: they never expire"
        )
    else:
        old = f"old versions {costs.old_versions:.2f} ({days} d)"
        if days and lock_days is None:
            old += ", or more if an Object Lock is longer: none was seen, which needs s3:GetObjectRetention"
    rate = f"lately {uploads.per_day:,.0f} a day of {size(round(uploads.each_bytes))}"
    return f"{rate}: requests {costs.requests:.2f}, kept {costs.kept:.2f}, {old}"
