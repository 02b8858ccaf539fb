"""Turns the bucket's objects and the recorded changes into the entries of `history`. It reads nothing.

Each `of_…` function words one kind of fact. A generation's record gives up to five entries: two about the lost
generation (`of_last_backup`, `of_loss`), one for the new generation (`of_generation`), and two about its data
(`of_replay`). They come mostly from the record's `provenance`, in which a field is None if the record lacks it.

`folded` shortens the finished timeline, which would otherwise be mostly snapshots.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from itertools import groupby
from typing import Literal

from agent.cli.history.lost_instances import fates, proof_in
from agent.cli.history.restores import undone_and_undo
from agent.cli.shared.snapshot_names import is_outside_the_bucket, parse_name
from agent.model.bucket.catalogue import source_snapshot_of
from agent.model.bucket.generation import REWRITTEN, GenerationRecord
from agent.model.bucket.snapshot import (
    IMPORTED_GENERATION,
    MANIFEST,
    ListedSnapshot,
    RestoreTestRecord,
    RestoreTestResult,
    SnapshotName,
)
from agent.model.change import CAUSES, GENERATION, REPLAY, SNAPSHOT, UNUSED_DATA, Change
from agent.model.limits import LOG_TEXT
from agent.model.units import all_of, timestamp
from agent.summary.changes import of_snapshot
from agent.summary.intake.lost_writes import backup_at
from agent.summary.replays import passed_over_in, replay_in

# The subjects that only `history` uses. `model/change.py` has those that agents record too.
RESTORE_TEST = "restore test"
LAST_BACKUP = "last backup"
LOSS = "loss"


@dataclass(frozen=True, slots=True)
class Entry:
    """One line of the history."""

    at: datetime
    subject: str  # what it is about; only entries with one subject are merged or folded
    text: str  # complete without the subject
    source: Literal["bucket", "agent", "command", "aws"] = "bucket"
    routine: bool = False  # a valid snapshot or a passed restore test, which `folded` may leave out
    count: int = 1  # the events that it stands for: itself, and the earlier ones that were folded into it
    by: str | None = None  # the operator, if a command has recorded it


def of_change(change: Change) -> Entry:
    """Return the entry for a change that an agent has seen."""
    return Entry(change.at, change.subject, change.text, "agent")


def of_command(change: Change, by: str) -> Entry:
    """Return the entry for a change that the operator `by` has made with a command."""
    return Entry(change.at, change.subject, change.text, "command", routine=change.subject == SNAPSHOT, by=by)


def of_last_backup(record: GenerationRecord) -> Iterator[Entry]:
    """Yield where the backup ends that an automatic recovery has restored. Other records give no entry."""
    if record.cause.kind != "quorum-lost" or record.is_rewritten:
        return

    # A rescue has no such time, and so no entry. `replayed_until` is set if the log archive was replayed on the
    # snapshot, and `replay_stopped` if that replay ended early.
    evidence = record.provenance
    source = source_snapshot_of(record)
    backed_up_at = backup_at(record)
    if backed_up_at is not None and source is not None:
        what = "last backed-up write" if evidence.replayed_until else "last usable snapshot"
        if evidence.replayed_until and evidence.replay_stopped:
            what = "last write that could be replayed"
        of_source = "" if source.generation == IMPORTED_GENERATION else f" of generation {source.generation}"
        text = f"{what}{of_source}, at revision {source.revision}"
        yield Entry(backed_up_at, LAST_BACKUP, f"{text}; generation {record.generation} has nothing later")


def of_loss(
    record: GenerationRecord, records: Sequence[GenerationRecord], changes: Sequence[Change]
) -> Iterator[Entry]:
    """Yield when the loss of a generation was proved, and what had become of its instances, if `record` has a proof.

    `records` are all readable records of the bucket, and `changes` are the agents', oldest first.
    """
    proof = proof_in(record)
    prover = "`recover`" if record.cause.kind == "operator" else "the agents"
    if proof.lost_generation is None or proof.reports is None or record.is_rewritten:
        return

    # The entry must not come after the new generation's, even if the clock was set back in between.
    proven_at = min(proof.proven_at or record.created_at, record.created_at)

    # Earlier changes are about the members of other generations. Without the lost one's record, none can be used.
    began_at = next((other.created_at for other in records if other.generation == proof.lost_generation), proven_at)
    meanwhile = [change for change in changes if began_at < change.at <= proven_at]
    text = f"{prover} proved that generation {proof.lost_generation} had lost its quorum; {fates(proof, meanwhile)}"
    yield Entry(proven_at, LOSS, text)


def of_generation(record: GenerationRecord, stopped_for: str = "") -> Entry:
    """Return the entry that says why the generation was created, from which data, and with which members.

    `stopped_for` is how long a restore has stopped the writes at most, in words.
    """
    cause = CAUSES.get(record.cause.kind, f"with cause {record.cause.kind}")

    # A record that `recover --records` has written again, or that fences a site, has no data or members to name.
    if record.is_rewritten:
        return Entry(record.created_at, GENERATION, f"generation {record.generation} was created {CAUSES[REWRITTEN]}")
    if (move := record.move) is not None:
        return Entry(record.created_at, GENERATION, f"generation {record.generation} was created {cause} to {move.to}")

    if record.cause.kind == "operator":
        cause += f" ({record.provenance.by or 'an unknown operator'}: {record.provenance.why or 'no reason given'})"
    if record.is_adopted:  # the cluster ran already, so it started from no snapshot
        return Entry(
            record.created_at, GENERATION, f"generation {record.generation} was created {cause}, for a running cluster"
        )

    members = ", ".join(sorted(record.founders))
    text = f"generation {record.generation} was created {cause}, {_data_of(record)}; initial members {members}"
    stop = stopped_for and f"; writes stopped for at most {stopped_for}"
    return Entry(record.created_at, GENERATION, text + stop + undone_and_undo(record))


def _data_of(record: GenerationRecord) -> str:
    """Return the words for the data that a generation began with."""
    snapshot = record.seed
    if snapshot is None:
        return "empty"

    noted = record.provenance
    chosen = chosen_snapshot_of(record)
    kept = {
        "locks": noted.kept_locks,
        "users and roles": noted.kept_accounts,
        "keys of the prefixes given to --keep": noted.kept_prefixes,
    }
    keeping = all_of(f"the present {what}" for what, is_kept in kept.items() if is_kept)
    keeping = f", keeping {keeping}" if keeping else ""

    if noted.point_revision is not None:
        state = f"revision {noted.point_revision} of generation {noted.point_generation}"
        site = "" if (copy := _imported_from(record)) is None else f" in {copy}"
        return f"from {state}{site} (the operator asked for {noted.point_asked}){keeping}"

    name = snapshot.manifest.removesuffix(MANIFEST) if chosen is None else str(chosen)
    origin = f"the raft log of {snapshot.source}" if snapshot.rescued_from else name
    if (given := _imported_from(record)) is not None:
        origin = f"{given}, imported as {name},"
    return f"from {origin} at revision {snapshot.revision if chosen is None else chosen.revision}{keeping}"


def chosen_snapshot_of(record: GenerationRecord) -> SnapshotName | None:
    """Return the snapshot that was restored, before `recover` added any kept keys. Those raise the revision."""
    kept_in = record.provenance.kept_in
    return source_snapshot_of(record) if kept_in is None else parse_name(kept_in)


def _imported_from(record: GenerationRecord) -> str | None:
    """Return the copy, path, URL or entry of quarantine/ that an operator gave to `recover`, or None."""
    # `old_site` describes the bucket copy of `--from-copy`. All later records inherit it, but only the generation that
    # it names was restored from that copy.
    if (site := record.old_site) is not None and site.generation == record.generation:
        return f"the copy {site.copy}"

    # `provenance.source` is the value of `--from`. Text that is no keyword and no snapshot's name is normally a path or
    # a URL. But with `--at` (`provenance.point`), it is "log archive", which would be mistaken for a path.
    given = record.provenance.source
    is_a_point = record.provenance.point is not None
    return given if given is not None and not is_a_point and is_outside_the_bucket(given) else None


def of_replay(record: GenerationRecord) -> Iterator[Entry]:
    """Yield an entry if the recovery replayed the log archive, and one if it left better data unused."""
    if (replay := replay_in(record)) is not None:
        yield Entry(record.created_at, REPLAY, replay.text)
    if passed_over := passed_over_in(record, LOG_TEXT.most):  # at most this many characters
        yield Entry(record.created_at, UNUSED_DATA, passed_over)


def details_of_restore(record: GenerationRecord, entries: Sequence[Entry]) -> Iterator[Entry]:
    """Yield the entries that repeat what `of_generation` says of a restore: those of its imports and its replay."""
    noted = record.provenance
    if record.cause.kind != "operator":
        return

    names = filter(None, (source_snapshot_of(record), chosen_snapshot_of(record)))
    imported_at = {name.taken_at for name in names if name.generation == IMPORTED_GENERATION}
    is_plain_replay = not noted.replay_stopped and not noted.replay_doubt
    for entry in entries:
        is_its_import = entry.subject == SNAPSHOT and entry.source == "bucket" and entry.at in imported_at
        if is_its_import or (is_plain_replay and entry.subject == REPLAY and entry.at == record.created_at):
            yield entry


def of_snapshots(listed: Collection[ListedSnapshot]) -> Iterator[Entry]:
    """Yield an entry for each snapshot, except for uploads that have not finished."""
    for snapshot in listed:
        name = snapshot.name
        text = of_snapshot(name)
        if snapshot.sound:  # it is valid. An imported snapshot is no routine backup, so it is never folded
            yield Entry(name.taken_at, SNAPSHOT, text, routine=name.generation != IMPORTED_GENERATION)
        elif snapshot.bad:  # its data does not match its manifest, or a rollback has undone it
            mark = "undone" if snapshot.undone else "bad"
            yield Entry(name.taken_at, SNAPSHOT, f"{text}, later marked as {mark}: {name}")
        elif snapshot.committed:  # it has a manifest
            yield Entry(name.taken_at, SNAPSHOT, f"{text}, but its data is missing: {name}")


def of_restore_test(record: RestoreTestRecord, now: datetime) -> Entry:
    """Return the entry for a restore test. Its stored result has no time, so its age in the bucket is used."""
    at = (now - timedelta(seconds=record.age_seconds)).replace(microsecond=0)
    text = f"restore test {record.result} on {record.instance}"
    if record.result is RestoreTestResult.PASSED:
        caveat = "; it compared no keys" if record.compared_keys is False else ""  # None: the record does not say
        return Entry(at, RESTORE_TEST, f"{text} for revision {record.name.revision}{caveat}", routine=True)
    return Entry(at, RESTORE_TEST, f"{text} for {record.name}: {record.detail}")


def folded(entries: Sequence[Entry]) -> list[Entry]:
    """Return the entries, with each run of routine ones reduced to its newest snapshot and its newest restore test.

    Any entry that is not routine ends a run. `entries` must be oldest first.
    """
    kept: list[Entry] = []
    for routine, group in groupby(entries, key=lambda entry: entry.routine):
        run = list(group)
        if routine:
            subjects = dict.fromkeys(entry.subject for entry in run)
            run = [_newest([entry for entry in run if entry.subject == subject]) for subject in subjects]
        kept += sorted(run, key=lambda entry: entry.at)
    return kept


def _newest(run: Sequence[Entry]) -> Entry:
    """Return the last of these entries of one subject, with a note of how many earlier ones it stands for."""
    more = f" (and {len(run) - 1} more since {timestamp(run[0].at)})" if len(run) > 1 else ""
    return replace(run[-1], text=run[-1].text + more, count=len(run))
