"""The steps with which `recover` keeps a return to older data from bringing a lock back.

1. For the plan, the source is compared with the present. `agent.cli.recover.plan.locks` says what a lock is.
2. At a prompt the locks are kept unless the operator declines. Otherwise only `--keep-locks` and `--keep` keep keys.
3. Once a live cluster is stopped, the present is read again, and merged with the source into an ordinary snapshot.
"""

from __future__ import annotations

import argparse
import os
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from agent.cli.recover.locks import wording
from agent.cli.recover.plan import present_state
from agent.cli.recover.plan.choice import RecoveryPlan
from agent.cli.recover.plan.locks import Comparison, Keep
from agent.cli.recover.plan.points import deletes_go_on, living_cluster, why_not_from_here, why_the_end_is_not_kept
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.plan.source import Source
from agent.cli.recover.write_stop import Applied, End
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.provenance import Provenance
from agent.model.bucket.snapshot import Manifest
from agent.model.faults import TRANSIENT_REASONS, CallError, Refused, Unavailable
from agent.model.ids import GenerationNumber
from agent.model.known import Unknown
from agent.system.quoting import abridged

if TYPE_CHECKING:
    from agent.cli.recover.locks.databases import Databases, Merged

BY_HAND = "stop the clients that hold locks first, such as Patroni, and start the present holders first afterwards"
NOTHING_LATER = "no key is kept, because the bucket has no later state than the source"
QUESTION = "Keep the locks as they are now? That is the safe way. [Y/n] "
QUESTION_IN_DOUBT = "Keep the locks as they are last known? They are newer than the source's, but may be stale. [Y/n] "
MAY_RETURN = "a lock that is released after the last check may return, until its holder's lease expires"


def add_keep_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--keep-locks",
        action="store_true",
        help="keep leased keys, Patroni's keys and Kubernetes' Leases as they are now; the default at a prompt",
    )
    parser.add_argument(
        "--keep",
        action="append",
        default=[],
        type=_prefix,
        metavar="PREFIX",
        help="keep all keys that begin with this as they are now; repeatable",
    )


def _prefix(text: str) -> bytes:
    if not text:
        raise argparse.ArgumentTypeError("an empty prefix would keep every key, and undo nothing")
    return os.fsencode(text)


def keep_of(args: argparse.Namespace) -> Keep:
    """Return what the flags ask for. Raise Refused if the command has no older data to keep keys from."""
    keep = Keep(args.keep_locks, tuple(dict.fromkeys(args.keep)))
    if keep and args.at is None and args.source in (None, "survivor", "empty"):
        raise Refused("--keep-locks and --keep need older data: name it with --at, or with --from and a backup")
    return keep


@dataclass(frozen=True, slots=True)
class Merger:
    """Merges one source with the last state of the newest generation. Methods raise CallError."""

    files: Databases
    database: Path  # the source's
    report: RecoveryReport

    def store(self, keep: Keep, like: Manifest, last: End | None) -> Merged:
        with _last_state(self.files, self.report, last) as final:
            like = replace(like, kept_from=_generation(self.report))
            return self.files.store_merged(self.database, final, keep, like)

    def has_all(self, keys: Collection[bytes], last: End) -> bool:
        with _last_state(self.files, self.report, last) as final:
            return self.files.has_all(final, keys)


@dataclass(frozen=True, slots=True)
class Locks:
    """What is known of the locks, and what is kept."""

    keep: Keep = Keep()  # noqa: RUF009 - it is frozen
    compared: Comparison | None = None  # None: unknown, or the source does not go back
    notes: tuple[str, ...] = ()  # warnings about what is unknown
    failed_replay: Unknown | None = None  # why a member gave the present, although the log archive is in use
    is_own_past: bool = False  # the source is known to be an earlier state of this cluster
    is_in_doubt: bool = False  # the present may be later than what was read
    source: str = ""  # the option that names it
    obstacle: str = ""  # why no key can be kept
    merger: Merger | None = None
    merged: Merged | None = None

    def in_plan(self, plan: RecoveryPlan, report: RecoveryReport) -> RecoveryPlan:
        """Return the plan with the lines on locks."""
        takes_deletes = plan.stops is not None and deletes_go_on(report, plan.stops)
        returning = (MAY_RETURN,) if self.keep and takes_deletes else ()
        warnings = (*plan.warnings, *returning, *self._warnings())
        as_json = None if self.compared is None else wording.locks_as_json(self.compared, self.keep)
        outcome = (*plan.outcome, *self._consequences())
        return replace(plan, outcome=outcome, warnings=warnings, locks=as_json)

    @property
    def no_archive(self) -> str | None:
        """Why a stop cannot use the log archive, or None.

        A fault of this machine, such as a missing etcd, matters only for kept keys: the undo can run on another.
        """
        failed = self.failed_replay
        if failed is None or (failed.why in TRANSIENT_REASONS and not self.keep):
            return None
        return f"its replay failed: {failed.detail}"

    def _consequences(self) -> Iterator[str]:
        if self.compared is not None:
            yield from wording.kept_lines(self.compared, self.keep) if self.keep else ()
            yield from wording.event_lines(self.compared, self.keep)

    def _warnings(self) -> Iterator[str]:
        if self.compared is not None:
            yield from wording.lock_warnings(self.compared, self.keep, self._advice(self.compared), self.source)
        yield from self.notes

    def _advice(self, compared: Comparison) -> str:
        if self.obstacle:
            return f"they cannot be kept ({self.obstacle}). To be safe, {BY_HAND}"
        keeps = (
            f"--keep-locks keeps {wording.scope(compared)} as they are {'last known' if self.is_in_doubt else 'now'}"
        )
        if self.is_own_past:
            return f"{keeps}. That is safer, and the default at a prompt"
        return f"if the source is an earlier state of this cluster, {keeps}"

    def by_default(self) -> Locks:
        """Return the safe way, if there are locks to ask about."""
        if self.compared is None or not self.is_own_past or self.obstacle or not self.compared.locks():
            return self
        return replace(self, keep=replace(self.keep, locks=True))

    def chosen(self, asked: Locks, prompt: Callable[[str], str], write: Callable[[Iterable[str]], None]) -> Locks:
        """Return this default, or else what the flags `asked` for, if the operator declines it."""
        if self.compared is None or self.compared.kept(self.keep) == self.compared.kept(asked.keep):
            return self
        if prompt(f"\n{QUESTION_IN_DOUBT if self.is_in_doubt else QUESTION}").lower() not in ("n", "no"):
            return self
        write(f"  ! {line}" for line in asked._warnings())
        return asked

    def stored(self, source: Source, last: End | None) -> Locks:
        """Store the source with the kept keys as of this end, if any are kept. Raise CallError."""
        if not self.keep:
            return self
        assert self.merger is not None
        assert source.stored is not None
        return replace(self, merged=self.merger.store(self.keep, source.stored, last))

    def is_outdated(self, last: End) -> bool:
        """Return whether a key that `stored` has kept is deleted as of this end. Raise CallError."""
        assert self.merger is not None
        assert self.merged is not None
        return not self.merger.has_all(self.merged.held, last)

    def in_record(self, record: GenerationRecord) -> GenerationRecord:
        """Return the record with the snapshot that `stored` has made."""
        if not self.keep:
            return record
        assert self.merged is not None
        assert record.seed is not None
        stored = self.merged.manifest
        seed = replace(record.seed, manifest=stored.name.manifest_key, revision=stored.name.revision)
        locks = self.keep.locks
        prefixes = list(map(abridged, self.keep.prefixes))
        cause = record.cause.noting(Provenance(kept_locks=locks, kept_prefixes=prefixes, kept_in=record.seed.manifest))
        return replace(record, seed=replace(seed, sha256=stored.sha256), cause=cause)


@dataclass(frozen=True, slots=True)
class LockReader:
    """Compares a source with the present. Its files last until `cleanup` is closed."""

    databases: Callable[[], Databases]
    cleanup: ExitStack
    keep: Keep
    yes: bool = False  # no prompt will offer to keep the locks

    def read(self, report: RecoveryReport, source: Source, database: Path | None) -> Locks:
        """Return what the flags ask for. `database` is the source's, if it is on this machine already.

        Raise Refused if they ask to keep keys, and that is impossible.
        """
        if self.keep and (unstopped := why_not_from_here(report)):
            raise Refused(unstopped)
        if report.head is None and not report.answers and not self.keep:  # it replaces nothing
            return Locks()

        try:
            return self._compared(report, source, database)
        except CallError as trouble:
            if self.keep:
                without = f"To go on without --keep-locks and --keep, {BY_HAND}"
                raise Refused(f"no key can be kept as it is now: {trouble}. {without}") from trouble
            unknown = f"WHICH LOCKS GO BACK IS UNKNOWN ({trouble}): {wording.DANGER}. To be safe, {BY_HAND}"
            return Locks(notes=(unknown,))

    def _compared(self, report: RecoveryReport, source: Source, database: Path | None) -> Locks:
        if report.head is None:
            raise Refused("the bucket has no record of a cluster")
        if database is None and source.stored is None:
            raise Refused("the file does not fit into TMPDIR")

        only_warns = self.yes and not self.keep
        if only_warns and (why := present_state.why_not_compared(report, source)) is not None:
            ways = "--dry-run without --yes shows it, and --keep-locks keeps them"
            raise Refused(f"--yes does not wait for the list, as {why}. {ways}")

        files = self.databases()
        with ExitStack() as reading:
            present, failed_replay = _present(files, reading, report, source)
            revision = files.revision(present)
            if not present_state.goes_back(report, source, revision):
                unused = (NOTHING_LATER,) if self.keep else ()
                return Locks(notes=(*unused, *present_state.doubts(report, source.revision)))
            if database is None:
                assert source.stored is not None
                database = self.cleanup.enter_context(files.of_snapshot(source.stored))
            compared = files.compare(database, present, self.keep)
            obstacle = "" if only_warns else self._obstacle(files, database, present, compared)

        doubts = tuple(present_state.doubts(report, revision))
        return Locks(
            self.keep,
            compared,
            doubts,
            failed_replay,
            is_own_past=present_state.generation_of_source(source) is not None,
            is_in_doubt=bool(doubts),
            source=source.option,
            obstacle=obstacle,
            merger=Merger(files, database, report),
        )

    def _obstacle(self, files: Databases, source: Path, present: Path, compared: Comparison) -> str:
        """Return why a merge would fail, while the cluster still runs. Raise CallError if the flags ask for one."""
        try:
            if self.keep or compared.locks():
                files.check_merge(source, present, compared, self.keep or Keep(locks=True))
        except CallError as trouble:
            if self.keep:
                raise
            return str(trouble)
        return ""


def _generation(report: RecoveryReport) -> GenerationNumber:
    assert report.head is not None
    return report.head.generation


def _last_state(files: Databases, report: RecoveryReport, last: End | None) -> AbstractContextManager[Path]:
    if isinstance(last, Applied):
        return files.of_member(last.url, last.status.db_size_bytes)
    if last is None and (seed := present_state.seed_as_present(report)) is not None:
        return files.of_name(seed)
    return files.of_bucket(_generation(report), last)


def _present(
    files: Databases, reading: ExitStack, report: RecoveryReport, source: Source
) -> tuple[Path, Unknown | None]:
    """Return the newest state that can be read, and the cause if a replay of the log archive failed.

    The archive comes first even if a member answers. That tries what must work once the cluster is stopped.
    """
    members = living_cluster(report)
    if members is None:
        return reading.enter_context(_last_state(files, report, report.last_chunk)), None

    failed = None
    if why_the_end_is_not_kept(report, 0) is None:
        try:
            archived = reading.enter_context(_last_state(files, report, report.last_chunk))
            if not present_state.is_behind(report, files.revision(archived)):
                return archived, None
        except (Refused, Unavailable) as trouble:
            if source.needs_archive:  # its stop waits for the archive
                raise Refused(f"{trouble}. Fix that, or use `snapshot take --at` and --from") from trouble
            failed = trouble.unknown
        reading.close()

    return reading.enter_context(files.of_member(members.via, present_state.present_bytes(report))), failed
