"""`snapshot list`: prints the snapshots with their states, and the periods that the log archive can replay.

The list is built once, as the entries of `--json`, and the table is made from those. A snapshot's state is `sound`
(printed as "valid"), `bad` or `unfinished`. A valid snapshot may also be *archived*: S3 has moved it to a class such as
Glacier, and must restore it before it can be read.
"""

from collections.abc import Iterable, Iterator
from dataclasses import asdict
from datetime import timedelta
from typing import Any

from agent.cli.past.reach import Period, periods
from agent.cli.shared import console
from agent.cli.shared.snapshot_names import latest
from agent.decide.recovery import archived_snapshot
from agent.interfaces import ChunkStore
from agent.model.bucket.catalogue import history_order, newest_first, source_snapshot_of, start_of
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.snapshot import DATA, MANIFEST, ListedSnapshot, Manifest, SnapshotName
from agent.model.etcd.versions import is_newer_minor
from agent.model.faults import try_read
from agent.model.known import Unknown
from agent.model.units import duration, size, timestamp, timestamp_in
from agent.system.layout import table
from agent.system.terminal import one_line
lazy from agent.bucket.client import S3Bucket
lazy from agent.cli.shared.backups import Backups


def show_list(
    bucket: S3Bucket, installed: str = "", *, chunks: ChunkStore | None = None, as_json: bool, of: Backups | None = None
) -> int:
    """Print all snapshots, newest first, and the periods that `--at` can reach. Return the exit code.

    `installed` is the local etcd's version, or "" if that is unknown. Without `chunks`, no periods are shown.
    `of` describes the backups that `bucket` reads if they are not the live bucket's, as with `--as-of`.
    """
    head = bucket.head()
    listed = bucket.snapshots()
    best = latest(head, listed)  # the snapshot that a recovery would choose; None: there is none, or it is unclear
    manifests = _readable_manifests(bucket, listed)
    too_new = "" if best is None else _too_new(manifests.get(best), installed)

    # The rows, newest first. Snapshots that a rollback has undone can have the highest revisions, but come last in
    # their generation. Each row has the fields of `_row`, and those that need a manifest or `of`.
    shown = sorted(listed, key=lambda one: (one.name.generation, not one.undone, history_order(one)), reverse=True)
    rows: list[dict[str, Any]] = [
        _row(bucket, head, snapshot, snapshot.name == best, too_new)
        | {"replayed": _replayed(manifests.get(snapshot.name))}
        for snapshot in shown
    ]
    if of is not None:
        rows = [row | {"changed_at": _changed_at(of, row["name"])} for row in rows]

    # The periods. No replay can start from a snapshot that S3 has archived in a class such as Glacier.
    usable = [
        manifests[snapshot.name]
        for snapshot in newest_first(listed)
        if not snapshot.archived and snapshot.name in manifests
    ]
    start = None if head is None else start_of(head, (snapshot for snapshot in listed if not snapshot.archived))
    usable += [] if start is None else [start]
    # `reach` is a list of periods, or Unknown if the archive could not be read, or None if it was not asked for.
    reach = None if chunks is None else try_read(lambda: list(periods(chunks, usable)))

    if as_json:
        points = [_period_as_json(period) for period in reach] if isinstance(reach, list) else None
        source = {} if of is None else {"source": of.name, "warnings": list(of.doubts)}
        console.result(
            {"head": None if head is None else head.generation, "snapshots": rows, "points_in_time": points, **source}
        )
        return 0
    if not rows:
        console.say("There are no snapshots in the bucket.")
        if isinstance(reach, list) and reach:  # a generation that began empty needs none
            console.say("", *_period_lines(reach))
        return 0

    where = "" if of is None else f"in {of.name}, "
    console.say(f"{where}the newest generation is {head.generation if head else 'none'}; newest snapshots first")
    ages = (snapshot.since_taken for snapshot in shown)  # a row's `age_seconds` counts from the upload
    console.say(*table([("name", "age", "size", "state", "note"), *map(_cells, rows, ages, strict=True)]))
    # If S3 has archived the best snapshot, say how to have it restored.
    if (awaited := archived_snapshot.find(best, listed)) is not None:
        console.say("", f"A recovery would wait for the newest: {archived_snapshot.what_to_do(awaited)}")
    if reach is not None:
        console.say("", *_period_lines(reach))

    return 0


def _changed_at(backups: Backups, name: str) -> str | None:
    """Return when the snapshot's data or manifest was first deleted or overwritten, or None if neither was."""
    times = filter(None, (backups.changed_at(name + suffix) for suffix in (DATA, MANIFEST)))
    return min((time.isoformat() for time in times), default=None)


def _readable_manifests(bucket: S3Bucket, listed: Iterable[ListedSnapshot]) -> dict[SnapshotName, Manifest]:
    """Return the manifests that can be read. The list leaves a failure unmentioned: `snapshot verify` reports it."""
    # `committed` means that the snapshot has a manifest.
    names = [snapshot.name for snapshot in listed if snapshot.committed and not snapshot.manifest_archived]
    return {manifest.name: manifest for manifest in bucket.readable_manifests(names)}


def _replayed(manifest: Manifest | None) -> dict[str, object] | None:
    """Return the JSON that says which replay made this snapshot, or None if none did."""
    if manifest is None or manifest.replayed is None:
        return None
    replayed = manifest.replayed
    snapshot = None if replayed.is_on_start else str(replayed.base)  # nothing is stored under the name of a start
    return replayed.to_document() | {"snapshot": snapshot, "generation": replayed.base.generation}


def _period_as_json(period: Period) -> dict[str, Any]:
    return asdict(period) | {"since": period.since.isoformat(), "until": period.until.isoformat()}


def _period_lines(reach: list[Period] | Unknown) -> Iterator[str]:
    if isinstance(reach, Unknown):
        yield one_line(f"points in time for --at: {reach}")
        return
    none = " none, because the log archive has no snapshot to be replayed on"
    yield f"points in time for --at:{'' if reach else none}"
    for period in reach:
        # Round both up to a whole second. `--at` uses the last chunk up to its time, so a time that was rounded down
        # would miss the period's first or last chunk.
        since, until = (timestamp(time + timedelta(microseconds=999_999)) for time in (period.since, period.until))
        revisions = f"revisions {period.first_revision} to {period.last_revision}"
        yield f"  generation {period.generation}: from {since} to {until}, {revisions}"


def _too_new(manifest: Manifest | None, installed: str) -> str:
    """Return why the installed etcd cannot restore the snapshot, or "" if it can or that is unknown."""
    if manifest is None or not installed or not is_newer_minor(manifest.etcd_version, installed):
        return ""
    return (
        f"from etcd {manifest.etcd_version}, which the installed {installed} cannot read: a recovery needs a newer etcd"
    )


def _row(
    bucket: S3Bucket, head: GenerationRecord | None, snapshot: ListedSnapshot, is_best: bool, too_new: str
) -> dict[str, Any]:
    """Return one entry of `snapshot list --json`. The table is made from the same entries.

    `is_best` marks the snapshot that a recovery would choose. `too_new` says why the installed etcd cannot read that
    best snapshot, or is "". The field `seed_of_head` marks the snapshot that the newest generation began from.
    """
    state, why_unsound = _state(bucket, snapshot)
    problem = too_new if is_best else why_unsound  # the best one is always valid
    return {
        "name": str(snapshot.name),
        "generation": snapshot.name.generation,
        "revision": snapshot.name.revision,
        "taken_at": snapshot.name.taken_at.isoformat(),
        "age_seconds": snapshot.age_seconds,
        "stored_bytes": snapshot.stored_bytes,
        "state": state,
        "why": problem or archived_snapshot.state_of(snapshot),
        "undone": snapshot.undone,
        "seed_of_head": head is not None and source_snapshot_of(head) == snapshot.name,
        "recovery_would_use": is_best and not too_new and not snapshot.archived,
        "archived": [
            asdict(archived) | {"restore_command": archived.restore_command} for archived in snapshot.archived
        ],
    }


def _state(bucket: S3Bucket, snapshot: ListedSnapshot) -> tuple[str, str]:
    """Return the snapshot's state, and the reason if it is not valid."""
    if snapshot.bad:
        why = try_read(lambda: bucket.why_bad(snapshot.name))
        return "bad", f"the reason is {why}" if isinstance(why, Unknown) else (why or "no reason given")
    if snapshot.stored_bytes is None:
        return "unfinished", "it has no data"
    if not snapshot.committed:
        return "unfinished", "it has no manifest: still uploading, or interrupted"
    return "sound", ""


def _cells(row: dict[str, Any], age: timedelta) -> Iterable[str]:
    """Return the table's cells for an entry of `_row`."""
    flags = {"recovery_would_use": "recovery would use this", "seed_of_head": "source of the newest generation"}
    notes = [text for key, text in flags.items() if row[key]]
    if replayed := row["replayed"]:
        notes.append(f"replay of generation {replayed['generation']} as of {timestamp_in(replayed['at'])}")
    notes += [f"deleted or overwritten at {timestamp_in(row['changed_at'])}"] if row.get("changed_at") else []

    stored = row["stored_bytes"]
    state = "valid" if row["state"] == "sound" else row["state"]  # JSON keeps the released value
    return (
        row["name"],
        duration(age),
        "-" if stored is None else size(stored),
        f"{state}: {row['why']}" if row["why"] else state,
        ", ".join(notes),
    )
