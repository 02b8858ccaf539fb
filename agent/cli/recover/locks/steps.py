"""The steps with which `recover` keeps a return to older data from bringing a lock back.

A lock is a key such as Patroni's `leader`. If a restore brought back its old value, a former primary would promote
itself (`agent.cli.recover.plan.locks` says which keys count). So such keys can be *kept*: they are taken from the
*present*, the last state of the cluster to replace, and all other keys from the *source*, the older data.
A `Keep` says what is kept, and is false if nothing is. `accounts` adds etcd's users and roles to it.

The steps, in their order:

1. `LockReader.read` compares the source with the cluster's present state, for the plan.
2. `Locks.by_default` proposes to keep the locks, unless `--no-keep-locks` is given. At a prompt, `Locks.chosen` asks.
   `--yes` accepts the proposal, and `--dry-run` shows it. `Locks.in_plan` adds the result to the plan.
   With `--as-of`, only a flag can keep locks that differ (`Locks.require_no_unasked_changes`).
3. `Locks.stored` reads the present again, merges the kept keys into the source, and uploads that as an ordinary
   snapshot. If the plan stops a live cluster's writes (`write_stop`), this happens during that *stop*.
4. `Locks.in_record` makes that snapshot the source in the new record.

If the locks are not kept, because that fails or because the source may be another cluster's, the first row that applies
decides, at a prompt as with `--yes`:

    `--keep-locks` or `--keep` names them                       refused
    `--no-keep-locks`                                           a warning, and the locks go back
    the cluster seems to serve, and a lock may change hands     refused, so that the operator chooses with a flag
    otherwise, as for a lost cluster                            a warning, and the locks go back
"""

import argparse
import os
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from agent.cli.recover.locks import wording
from agent.cli.recover.locks.present import Present
from agent.cli.recover.plan import present_state
from agent.cli.recover.plan.accounts import NO_KEEP_ACCOUNTS, TAKE_THE_BACKUPS, AccountsPlan
from agent.cli.recover.plan.locks import Comparison, Keep
from agent.cli.recover.plan.points import deletes_go_on, why_not_from_here
from agent.cli.recover.plan.report import RecoveryReport, present_generation
from agent.cli.recover.plan.result import RecoveryPlan
from agent.cli.recover.plan.source import Source
from agent.cli.recover.request import Request
from agent.cli.recover.write_stop import End
from agent.cli.shared import console
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.provenance import Provenance
from agent.model.bucket.snapshot import Manifest
from agent.model.etcd.accounts import Accounts
from agent.model.etcd.leases import MOST_COPIED_BYTES
from agent.model.faults import NEEDS_REPAIR, CallError, Refused
from agent.model.units import counted
from agent.system.quoting import abridged

if TYPE_CHECKING:  # not `lazy`: a dataclass would load the types of its fields at once
    from agent.cli.recover.locks.databases import Databases


BY_HAND = "stop the clients that hold locks first, such as Patroni, and start the present holders first afterwards"
WITHOUT_KEEPING = f"To let the locks go back, pass --no-keep-locks and no other --keep flag. Then {BY_HAND}"
NOTHING_LATER = "no key is kept, because the bucket has no later state than the source"
QUESTION = "Keep the locks as they are now? That is the safe way. [Y/n] "
QUESTION_IN_DOUBT = "Keep the locks as they are last known? They are newer than the source's, but may be stale. [Y/n] "
LEASES_STAY = "the leases without keys stay, so a client may not notice that the recovery has lost its lock"
MAY_RETURN = "a lock that is released after the last check may return, until its holder's lease expires"


def add_keep_arguments(parser: argparse.ArgumentParser) -> None:
    locks = parser.add_mutually_exclusive_group()
    locks.add_argument(
        "--keep-locks",
        action="store_true",
        help="keep leased keys, Patroni's keys and Kubernetes' Leases as they are now, or refuse; "
        "without it, they are kept if the source is this cluster's past",
    )
    locks.add_argument("--no-keep-locks", action="store_true", help="let the locks go back with all other keys")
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
    # A survivor, which is also the default, has the newest data. An empty source has no database to merge keys into.
    names_backups = args.at or args.as_of or args.from_copy
    if keep and not names_backups and args.source in (None, "survivor", "empty"):
        raise Refused("--keep-locks and --keep need older data: name it with --at, or with --from and a backup")
    if args.keep_accounts and not names_backups and args.source in (None, "survivor"):
        raise Refused("--keep-accounts needs other data: name it with --at or --from")
    return keep


@dataclass(frozen=True, slots=True)
class Locks:
    """What is known of the locks, and which keys are kept.

    `LockReader.read` creates it. It is immutable: `by_default` returns a copy with another `keep`, and `stored` one
    with `merged`. A plain `Locks()` compares nothing and keeps nothing, so all of its steps do nothing.

    If `keep` is true, `present` and `database` are set. If it has keys, so is `compared`.
    """

    keep: Keep = Keep()  # noqa: RUF009 - it is frozen

    # The result of step 1.
    compared: Comparison | None = None  # None: unknown, or the source is not older than the present
    notes: tuple[str, ...] = ()  # warnings about what is unknown
    is_own_past: bool = False  # the source is known to be an earlier state of this cluster
    is_in_doubt: bool = False  # the cluster may have later locks than those that were read
    source: str = ""  # the option that names the source, such as "--at 812", for advice
    obstacle: str = ""  # why a merge would fail, so that no key can be kept; "": no reason is known
    is_dispensable: bool = False  # only `--yes` keeps the locks, and the cluster is down: a failed merge only warns
    present: Present | None = None
    database: Path | None = None  # the source's
    accounts: AccountsPlan = AccountsPlan()  # noqa: RUF009 - it is frozen
    expected_accounts: Accounts | None = None  # those that the plan or the merge is right for; None: any

    # The result of step 3: the snapshot that the record names in place of the source.
    merged: Manifest | None = None
    held: Collection[bytes] = ()  # as in `Merged`

    def in_plan(self, plan: RecoveryPlan, report: RecoveryReport) -> RecoveryPlan:
        """Return the plan with the lines on locks added."""
        # A stop refuses only puts. If the cluster keeps its quorum, a client can still release a lock after the merge.
        takes_deletes = plan.stops is not None and deletes_go_on(report, plan.stops)
        returning = (MAY_RETURN,) if self.keep.has_keys and takes_deletes else ()
        warnings = (*plan.warnings, *self.accounts.warnings, *returning, *self.warnings())
        as_json = None if self.compared is None else wording.locks_as_json(self.compared, self.keep)
        outcome = (*plan.outcome, *self.accounts.outcome, *self._consequences())

        # An undo would keep the accounts that this recovery brings, unless it has the flag.
        undo = plan.undo
        if undo is not None and self.accounts.differ and not self.keep.accounts:
            undo = undo.with_flag(NO_KEEP_ACCOUNTS)
        return replace(plan, outcome=outcome, undo=undo, warnings=warnings, locks=as_json)

    @property
    def no_archive(self) -> str | None:
        """Why the stop must do without the log archive, or None if the replay in step 1 gives no reason for that.

        A stop uses the log archive for two things: to read the keys to keep, and to save the last writes for an undo.
        """
        failed = None if self.present is None else self.present.failed_replay
        # `NEEDS_REPAIR` are faults of this machine or its permissions, such as a missing etcd. The archive is then
        # still good for an undo, which can run after a repair, or elsewhere. But it is of no use for keeping keys,
        # because that replay must work on this machine, during the stop.
        if failed is None or (failed.why in NEEDS_REPAIR and not self.keep.has_keys):
            return None
        return f"its replay failed: {failed.detail}"

    def _consequences(self) -> Iterator[str]:
        if self.compared is None:
            return
        if self.keep.has_keys:
            yield from wording.kept_lines(self.compared, self.keep)
        yield from wording.event_lines(self.compared, self.keep)

    def warnings(self) -> Iterator[str]:
        """Yield which locks go back, and what is unknown."""
        if self.compared is not None:
            yield from wording.lock_warnings(self.compared, self.keep, self._advice(self.compared), self.source)
        yield from self.notes

    def _advice(self, compared: Comparison) -> str:
        """Return how the operator can keep the locks from going back."""
        if self.obstacle:
            return f"they cannot be kept ({self.obstacle}). To be safe, {BY_HAND}"
        keeps = (
            f"--keep-locks keeps {wording.scope(compared)} as they are {'last known' if self.is_in_doubt else 'now'}"
        )
        if self.is_own_past:
            return f"{keeps}. That is safer, and the default"
        return f"if the source is an earlier state of this cluster, {keeps}"

    def by_default(self) -> Locks:
        """Return this value with the locks kept, if the plan should propose that. Otherwise return it unchanged.

        Nothing is proposed for a source that may be another cluster's: this cluster's locks do not belong there.
        """
        if self.compared is None or not self.is_own_past or self.obstacle or not self.compared.locks():
            return self
        return replace(self, keep=replace(self.keep, locks=True))

    def require_no_unasked_changes(self) -> None:
        """Raise Refused if `by_default` would keep a key that differs from the source's.

        This is for `--as-of`, which follows break-ins. An attacker can make any key count as a lock, with a lease.
        """
        if self.compared is None:
            return
        unasked = self.compared.kept(self.by_default().keep) - self.compared.kept(self.keep)
        if changes := self.compared.changes(unasked):
            raise Refused(f"{wording.doubtful(changes)}. To keep them, pass --keep-locks. {WITHOUT_KEEPING}")

    def require_same_holders(self) -> None:
        """Raise Refused if a lock that is not kept would pass to another holder."""
        if self.compared is None or not (changes := self.compared.with_other_holders(self.keep)):
            return
        such = f"{counted(len(changes), 'lock')} of the serving cluster would change hands, such as"
        keep = "If the source is an earlier state of this cluster, pass --keep-locks"
        way = f"They cannot be kept: {self.obstacle}" if self.obstacle else keep
        raise Refused(f"{such} {abridged(changes[0].key)}: {wording.DANGER}. {way}. {WITHOUT_KEEPING}")

    def chosen(self, by_flags: Locks, prompt: Callable[[str], str], write: Callable[[Iterable[str]], None]) -> Locks:
        """Ask whether to keep the locks. Return this value, the result of `by_default`, unless the operator says no.

        After a "no", `write` prints which locks go back, and the result is `by_flags`, which keeps only what the flags
        ask for. There is no question if both keep the same keys.
        """
        if self.compared is None or self.compared.kept(self.keep) == self.compared.kept(by_flags.keep):
            return self
        if prompt(f"\n{QUESTION_IN_DOUBT if self.is_in_doubt else QUESTION}").lower() not in ("n", "no"):
            return self
        write(f"  ! {line}" for line in by_flags.warnings())
        return by_flags

    def stored(self, source: Source, last: End | None, *, is_stopped: bool = False) -> Locks:
        """Upload the merged snapshot, and return this value with `merged`.

        `last` is the chunk or the member that has the last entry. `is_stopped` says that the cluster's writes are
        stopped, so that no client has taken a lock after it. If nothing is kept, nothing is uploaded. If the merge
        fails, raise Refused. But with `is_dispensable`, return a value that keeps nothing, and has that `obstacle`.
        """
        if self.present is None:
            return self

        with closing(self.present.later(last, is_stopped=is_stopped)) as final:
            if not self._have_accounts_changed(final) and not self.needs_a_merge:
                return self
            assert self.database is not None
            assert source.stored is not None  # `procedure` stores the source first

            # By `kept_from`, a later recovery from the merged snapshot knows that it is a state of this cluster.
            like = replace(source.stored, kept_from=present_generation(final.report))
            try:
                merged = final.databases().store_merged(
                    self.database, final.database(), self.keep, like, has_every_lock=is_stopped and self.keep.locks
                )
            except CallError as trouble:
                if self.is_dispensable and not self.keep.accounts:
                    return replace(self, keep=Keep(), obstacle=str(trouble))
                raise _cannot_keep(self.keep, trouble) from trouble
        expected = merged.accounts or self.expected_accounts
        return replace(self, merged=merged.manifest, held=merged.held, expected_accounts=expected)

    @property
    def needs_a_merge(self) -> bool:
        """Whether a merge is certain. Kept accounts that equal the source's need one only if they change."""
        return self.keep.has_keys or (self.keep.accounts and self.accounts.differ)

    def _have_accounts_changed(self, final: Present) -> bool:
        """Return whether kept accounts have changed. Raise Refused if the plan takes the source's, and would undo that.

        The stop's alarm admits changes of accounts, so even `auth enable` may come until the quorum ends.
        """
        expected = self.expected_accounts
        if expected is None:
            return False
        is_off = not expected.enabled and not self.keep.accounts
        # `final` is the plan's own reading if the cluster is down, and its log archive has not grown since.
        if is_off and (final is self.present or final.has_authentication_off()):
            return False

        try:
            now = final.accounts()
        except CallError as trouble:
            raise _cannot_keep(Keep(accounts=True), trouble) from trouble
        if now == expected or (is_off and not now.enabled):
            return False
        if not self.keep.accounts:
            changed = "etcd's users, roles or authentication have changed, and this plan would undo that"
            raise Refused(f"things changed meanwhile ({changed}): run this command again and review the plan")
        return True

    def with_copy(self, databases: Callable[[], Databases], source: Source) -> Locks:
        """Upload the stored source again without its leases that have no keys, and return this value with `merged`.

        Nothing is uploaded if it has none, or is large. A failure only warns, because the source itself restores.
        """
        assert source.stored is not None
        if source.stored.size_bytes > MOST_COPIED_BYTES:
            return self
        try:
            like = replace(source.stored, kept_from=present_state.generation_of_source(source))
            return replace(self, merged=databases().store_without_keyless_leases(like))
        except CallError as trouble:
            console.note(f"  ! {LEASES_STAY}: {trouble}")
            return self

    def is_outdated(self, last: End) -> bool:
        """Return whether a kept key is deleted, or a kept account has changed, as of `last`. Raise CallError.

        The stop asks this if the cluster has gone on taking deletes. It then repeats the merge, so that a lock that was
        released meanwhile does not return.
        """
        if self.present is None:
            return False
        with closing(self.present.later(last, is_stopped=True)) as final:
            lacks_a_key = bool(self.held) and not final.databases().has_all(final.database(), self.held)
            return self._have_accounts_changed(final) or lacks_a_key

    def in_record(self, record: GenerationRecord) -> GenerationRecord:
        """Return the record with the merged snapshot as its source (`seed`), and a note of what was kept.

        Call this on the result of `stored`.
        """
        merged = self.merged
        if merged is None:
            return record
        assert record.seed is not None

        seed = replace(
            record.seed, manifest=merged.name.manifest_key, revision=merged.name.revision, sha256=merged.sha256
        )
        kept = Provenance(
            kept_locks=self.keep.locks,
            kept_accounts=self.keep.accounts or None,
            kept_prefixes=list(map(abridged, self.keep.prefixes)),
            kept_in=record.seed.manifest,  # the source as it was before the merge
        )
        return replace(record, seed=seed, cause=record.cause.noting(kept))


@dataclass(frozen=True, slots=True)
class LockReader:
    """Compares a source with the present."""

    request: Request
    source: Source
    source_database: Callable[[], Path]  # may download it; raises CallError
    present: Present

    def read(self) -> Locks:
        """Return the comparison. It keeps what the flags ask for, and no more.

        If the locks cannot be compared or kept, the table in the module's docstring says whether Refused is raised.
        """
        request = self.request
        report = self.present.report
        # Kept keys would be outdated if a cluster that this machine cannot stop went on writing.
        if request.keep and (unstopped := why_not_from_here(report)):
            raise Refused(unstopped)
        # Without a record and without a member that answers, there is no cluster to replace, and so no present.
        if report.head is None and not report.answers and not request.keep:
            return Locks()

        try:
            locks = self._compared()
        except CallError as trouble:
            if request.keep or self._is_in_use:
                raise _cannot_keep(request.keep, trouble) from trouble
            unknown = f"WHICH LOCKS GO BACK IS UNKNOWN ({trouble}): {wording.DANGER}. To be safe, {BY_HAND}"
            return Locks(notes=(unknown,))

        if request.as_of and not request.no_keep_locks:
            locks.require_no_unasked_changes()
        if self._is_in_use:
            locks.by_default().require_same_holders()
        return locks

    @property
    def _is_in_use(self) -> bool:
        """Whether no lock may change hands, because clients may use them and no flag allows it."""
        return not self.request.no_keep_locks and present_state.seems_to_serve(self.present.report)

    def _compared(self) -> Locks:
        """Return the result of the comparison. Raise CallError with the reason why there is none, for `read`."""
        present = self.present
        report = present.report
        source = self.source
        keep = self.request.keep
        yes = self.request.operator.yes
        keeps_by_default = not self.request.no_keep_locks and present_state.is_own_past(source)
        must_keep = bool(keep) or (keeps_by_default and self._is_in_use)

        # With `--yes` and nothing to keep, the list of locks is only a warning. That must not delay a recovery.
        only_warns = yes and not (keep or keeps_by_default or self._is_in_use)
        if only_warns and (why := present_state.why_not_compared(report, source)) is not None:
            raise Refused(f"--yes does not wait for the list, as {why}. --dry-run without --yes shows it")

        # The newest snapshot would pass for the present, although the locks may have changed hands many times since.
        if self._is_in_use and not keep and (why := present_state.why_out_of_reach(report)) is not None:
            raise Refused(why)
        present_file = present.database()
        if present.stale is not None:
            raise Refused(present.stale.why)

        # If the source is at least as new as the present, it has the newest known locks itself. Nothing is kept then,
        # whatever the flags say. The doubts warn if locks may have changed after the source's revision.
        files = present.databases()
        revision = files.revision(present_file)
        if not present_state.goes_back(report, source, revision):
            return Locks(notes=(*((NOTHING_LATER,) if keep else ()), *present_state.doubts(report, source.revision)))

        database = self.source_database()
        compared = files.compare(database, present_file, keep)
        obstacle = "" if only_warns else self._obstacle(files, database, present_file, compared)
        if obstacle and must_keep:
            raise Refused(obstacle)

        doubts = tuple(present_state.doubts(report, revision))
        return Locks(
            keep=keep,
            compared=compared,
            notes=doubts,
            is_own_past=present_state.is_own_past(source),
            is_in_doubt=bool(doubts),
            source=source.option,
            obstacle=obstacle,
            is_dispensable=yes and not must_keep,
            present=present,
            database=database,
        )

    def _obstacle(self, files: Databases, source: Path, present: Path, compared: Comparison) -> str:
        """Return why a merge would fail, or "".

        This finds the failure while the cluster still runs, and not after its stop.
        """
        try:
            # Without the flags, try the merge that the plan would propose.
            if self.request.keep or compared.locks():
                files.check_merge(source, present, compared, self.request.keep or Keep(locks=True))
        except CallError as trouble:
            return str(trouble)
        return ""


def _cannot_keep(keep: Keep, trouble: CallError) -> Refused:
    """Return the refusal for keys that must be kept, and cannot be. `keep` is false if no flag names them."""
    if keep.accounts and not keep.has_keys:
        return Refused(f"etcd's present users and roles cannot be kept: {trouble}. {TAKE_THE_BACKUPS}")
    what = "no key can be kept as it is now" if keep else "the locks cannot be kept"
    return Refused(f"{what}: {trouble}. {WITHOUT_KEEPING}")
