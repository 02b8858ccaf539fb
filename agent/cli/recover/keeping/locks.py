"""Plans the locks part of what a restore keeps, so that a return to older data brings no lock back.

A lock is a key such as Patroni's `leader`. If a restore brought back its old value, a former primary would promote
itself (`agent.cli.recover.plan.locks` says which keys count). So such keys can be *kept*: they are taken from the
*present*, the last state of the cluster to replace, and all other keys from the *source*, the older data.

1. `LockReader.read` compares the source with the cluster's present state.
2. `LocksPlan.by_default` proposes to keep the locks, unless `--no-keep-locks` is given. At a prompt,
   `LocksPlan.chosen` asks. `--yes` accepts the proposal, and `--dry-run` shows it.
   With `--as-of`, only a flag can keep locks that differ (`LocksPlan.require_no_unasked_changes`).

If the locks are not kept, because that fails or because the source may be another cluster's, the first row that applies
decides, at a prompt as with `--yes`:

    `--keep-locks` or `--keep` names them                       refused
    `--no-keep-locks`                                           a warning, and the locks go back
    the cluster seems to serve, and a lock may change hands     refused, so that the operator chooses with a flag
    otherwise, as for a lost cluster                            a warning, and the locks go back
"""

import argparse
import os
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from agent.cli.recover.keeping import wording
from agent.cli.recover.keeping.present import Present
from agent.cli.recover.plan import present_state
from agent.cli.recover.plan.keep_choice import KeepChoice
from agent.cli.recover.plan.locks import Comparison, KeptKeys
from agent.cli.recover.plan.points import why_not_from_here
from agent.cli.recover.plan.source import Source
from agent.cli.recover.request import Request
from agent.model.faults import CallError, Refused
from agent.model.units import counted
from agent.system.quoting import abridged

if TYPE_CHECKING:  # not `lazy`: a dataclass would load the types of its fields at once
    from agent.cli.recover.keeping.databases import Databases


BY_HAND = "stop the clients that hold locks first, such as Patroni, and start the present holders first afterwards"
WITHOUT_KEEPING = f"To let the locks go back, pass --no-keep-locks and no other --keep flag. Then {BY_HAND}"
NOTHING_LATER = "no key is kept, because the bucket has no later state than the source"
QUESTION = "Keep the locks as they are now? That is the safe way. [Y/n] "
QUESTION_IN_DOUBT = "Keep the locks as they are last known? They are newer than the source's, but may be stale. [Y/n] "


def add_keep_arguments(parser: argparse.ArgumentParser) -> None:
    locks = parser.add_mutually_exclusive_group()
    choose = partial(locks.add_argument, dest="locks", action="store_const", default=KeepChoice.DEFAULT)
    choose(
        "--keep-locks",
        const=KeepChoice.KEEP,
        help="keep leased keys, Patroni's keys and Kubernetes' Leases as they are now, or refuse; "
        "without it, they are kept if the source is this cluster's past",
    )
    choose("--no-keep-locks", const=KeepChoice.GO_BACK, help="let the locks go back with all other keys")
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


@dataclass(frozen=True, slots=True)
class LocksPlan:
    """Which keys are kept, and what is known of the locks. By default it keeps nothing, and has nothing to say."""

    keep: KeptKeys = KeptKeys()  # noqa: RUF009 - it is frozen
    compared: Comparison | None = None  # None: unknown, or the source is not older than the present; nothing is kept
    notes: tuple[str, ...] = ()  # warnings about what is unknown
    is_own_past: bool = False  # the source is known to be an earlier state of this cluster
    is_in_doubt: bool = False  # the cluster may have later locks than those that were read
    source: str = ""  # the option that names the source, such as "--at 812", for advice
    obstacle: str = ""  # why a merge would fail, so that no key can be kept; "": no reason is known
    is_dispensable: bool = False  # only `--yes` keeps the locks, and the cluster is down: a failed merge only warns

    def outcome(self) -> Iterator[str]:
        """Yield which keys are kept, and which of Kubernetes' events go back."""
        if self.compared is None:
            return
        if self.keep:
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

    def by_default(self) -> LocksPlan:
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

    def chosen(
        self, by_flags: LocksPlan, prompt: Callable[[str], str], write: Callable[[Iterable[str]], None]
    ) -> LocksPlan:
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

    def given_up(self, obstacle: str) -> LocksPlan:
        """Return the plan after a merge of dispensable locks has failed for this reason."""
        return replace(self, keep=KeptKeys(), obstacle=obstacle)


@dataclass(frozen=True, slots=True)
class LockReader:
    """Compares a source with the present."""

    request: Request
    source: Source
    source_database: Callable[[], Path]  # may download it; raises CallError
    present: Present

    def read(self) -> LocksPlan:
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
            return LocksPlan()

        try:
            locks = self._compared()
        except CallError as trouble:
            if request.keep or self._is_in_use:
                raise cannot_keep_keys(request.keep, trouble) from trouble
            unknown = f"WHICH LOCKS GO BACK IS UNKNOWN ({trouble}): {wording.DANGER}. To be safe, {BY_HAND}"
            return LocksPlan(notes=(unknown,))

        if request.as_of and request.locks is not KeepChoice.GO_BACK:
            locks.require_no_unasked_changes()
        if self._is_in_use:
            locks.by_default().require_same_holders()
        return locks

    @property
    def _is_in_use(self) -> bool:
        """Whether no lock may change hands, because clients may use them and no flag allows it."""
        return self.request.locks is not KeepChoice.GO_BACK and present_state.seems_to_serve(self.present.report)

    def _compared(self) -> LocksPlan:
        """Return the result of the comparison. Raise CallError with the reason why there is none, for `read`."""
        present = self.present
        report = present.report
        source = self.source
        keep = self.request.keep
        yes = self.request.operator.yes
        keeps_by_default = self.request.locks is not KeepChoice.GO_BACK and present_state.is_own_past(source)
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
            return LocksPlan(
                notes=(*((NOTHING_LATER,) if keep else ()), *present_state.doubts(report, source.revision))
            )

        database = self.source_database()
        compared = files.compare(database, present_file, keep)
        obstacle = "" if only_warns else self._obstacle(files, database, present_file, compared)
        if obstacle and must_keep:
            raise Refused(obstacle)

        doubts = tuple(present_state.doubts(report, revision))
        return LocksPlan(
            keep=keep,
            compared=compared,
            notes=doubts,
            is_own_past=present_state.is_own_past(source),
            is_in_doubt=bool(doubts),
            source=source.option,
            obstacle=obstacle,
            is_dispensable=yes and not must_keep,
        )

    def _obstacle(self, files: Databases, source: Path, present: Path, compared: Comparison) -> str:
        """Return why a merge would fail, or "".

        This finds the failure while the cluster still runs, and not after its stop.
        """
        try:
            # Without the flags, try the merge that the plan would propose.
            if self.request.keep or compared.locks():
                files.check_merge(source, present, compared, self.request.keep or KeptKeys(locks=True))
        except CallError as trouble:
            return str(trouble)
        return ""


def cannot_keep_keys(keep: KeptKeys, trouble: CallError) -> Refused:
    """Return the refusal for keys that must be kept, and cannot be. `keep` is false if no flag names them."""
    what = "no key can be kept as it is now" if keep else "the locks cannot be kept"
    return Refused(f"{what}: {trouble}. {WITHOUT_KEEPING}")
