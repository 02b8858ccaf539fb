"""Searches the snapshots and the log archive, newest first, for the state of a namespace that is to be given back.

That is the last state in which its Namespace object was *active*: it existed, and its deletion had not begun. The
search opens one database after another (`candidates.py`), until the Namespace's versions in one show it (`moment.py`).
`search_advice.py` has what the operator is told of the result.

Unless the operator names a time with `--since`, the search is bounded. It scans the last half hour. Then it asks the
snapshots in which stretch the namespace was last seen (`hints.py`), and scans that. It skips the stretches between
only if they are many, and always says which times it has not searched.

Both entries, `from_named` and `last_deleted`, keep that database open during their block, or raise Refused.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field, replace
from datetime import timedelta
from functools import partial
from typing import NamedTuple

from agent.cli.give_back import search_advice as advice
from agent.cli.give_back.candidates import Allowance, Candidate, Scan
from agent.cli.give_back.hints import MOST_BYTES, newest_with
from agent.cli.give_back.kubernetes import Namespace
from agent.cli.give_back.moment import Encrypted, Moment, NeverActive, Shown, StillActive, moment_in
from agent.cli.give_back.scope import Scope
from agent.cli.give_back.source import Past, Place
from agent.cli.give_back.unsearched import Period, Unsearched, Why, report
from agent.cli.keys.download import NamedSnapshot
from agent.cli.keys.index import KeyIndex
from agent.cli.past.states import Copy
from agent.cli.shared import console
from agent.etcd.files.key_requests import key_requests
from agent.model.bucket.log_archive import Point
from agent.model.bucket.snapshot import SnapshotName
from agent.model.faults import CallError, Refused

NEAR = timedelta(minutes=90)
"""No stretch is skipped if the one that the snapshots suggest is within this time. The allowance reaches that far."""


class Found(NamedTuple):
    """The state to give back."""

    copy: Copy  # the open database that has the state
    revision: int | None  # None: the copy's newest
    is_as_named: bool  # it is the very state that `--from` or `--at` names, and not one that the search has found
    notes: list[str]  # for the operator
    skipped: Unsearched | None = None  # the later times in which a namespace of the same name may have come and gone


class Wanted(NamedTuple):
    """What the operator asks for."""

    namespace: Namespace
    command: Callable[[str], str]  # takes an option such as `--at 70`, and returns the operator's command with it
    period: Period | None  # from `--since`: all of it is searched. None: the search keeps to `allowance`
    allowance: Allowance


@contextmanager
def from_named(past: Past, wanted: Wanted, source: NamedSnapshot | Point) -> Iterator[Found]:
    """Provide the state that the operator has named if the Namespace is active in it, or else search back from it."""
    namespace = wanted.namespace
    with past.named(source) as (copy, named_revision):
        with copy.index(named_revision, namespace.key.__eq__) as index:
            revision = index.revision
            shown = _shown_by(index, revision)

        # Recoveries after the source's generation are ignored: the operator may have named a state that one undid.
        scope = Scope(past.ends(copy.generation), last_revision=revision, last_generation=copy.generation)
        search = _Search(past, wanted, scope, named=copy.option(revision))

        if isinstance(shown, StillActive):
            yield Found(copy, revision, is_as_named=True, notes=[])
            return
        if isinstance(shown, Encrypted) and shown.exists:  # nothing shows whether it is active, so trust the operator
            yield Found(copy, revision, is_as_named=True, notes=[advice.MAY_BE_TERMINATING])
            return
        if not isinstance(shown, NeverActive):  # its deletion had begun, but within this database's history
            yield search.result(copy, shown)
            return

    with search.newest(otherwise=advice.none_up_to_named(namespace)) as found:
        yield found


@contextmanager
def last_deleted(past: Past, wanted: Wanted, created_again_at: int | None) -> Iterator[Found]:
    """Provide the last state of the namespace that was deleted last.

    `created_again_at` is the revision that created the running cluster's Namespace of that name, if it has one.
    """
    if created_again_at is None:
        scope = Scope(past.ends())
        otherwise = advice.none_found(wanted.namespace)
    else:
        scope = Scope(past.ends(), last_revision=created_again_at - 1)
        otherwise = advice.no_earlier_one(wanted.namespace)

    with _Search(past, wanted, scope).newest(otherwise) as found:
        yield found


@dataclass(slots=True)
class _Search:
    past: Past
    wanted: Wanted
    scope: Scope
    named: str = ""  # the option for the state from which the search goes back, if the operator has named one
    _lacking: set[SnapshotName] = field(default_factory=set)  # the snapshots that were seen to lack an active Namespace

    @contextmanager
    def newest(self, otherwise: Refused) -> Iterator[Found]:
        """Provide the newest state within the scope in which the Namespace is active. Raise `otherwise` without one."""
        namespace = self.wanted.namespace
        console.note(
            f"searching for the deletion of {namespace}, newest first. Ctrl-C is safe: the search changes nothing."
        )
        scan = Scan(self.past, partial(_may_change, namespace.key), self.scope, self.wanted.period)
        with ExitStack() as opened:
            try:
                with closing(scan):
                    states = (self._examine(scan, candidate, opened) for candidate in self._candidates(scan))
                    if (state := next(filter(None, states), None)) is None:
                        raise otherwise
            except CallError, KeyboardInterrupt:
                parts = (self._unsearched(period, Why.LIMIT) for period in (scan.skipped, scan.rest()) if period)
                console.say(*report([*scan.out_of_reach(), *parts]))
                raise
            yield self.result(*state, scan)

    def _candidates(self, scan: Scan) -> Iterator[Candidate]:
        if self.wanted.period is not None:
            yield from scan.candidates(Allowance.unlimited())
            return

        # Most deletions are undone at once. And the snapshots may all lack a namespace that lived for minutes.
        allowance = self.wanted.allowance
        recent = allowance.chunks // 4
        yield from scan.candidates(replace(allowance, chunks=recent))

        hint = self._hint(scan)
        if hint is not None:
            scan.end_with(hint)
        between = None if hint is None else scan.rest(hint + 1)
        if between is None or between.until is None or between.until - between.since <= NEAR:
            yield from scan.candidates(replace(allowance, chunks=allowance.chunks - recent))

        # This stretch needs no limit: its own snapshot has the Namespace, so the search ends there at the latest.
        if hint is not None:
            scan.skip_to_last()
            yield from scan.candidates(Allowance.unlimited())

    def _hint(self, scan: Scan) -> int | None:
        """Return the position of the newest remaining snapshot that is seen to have the Namespace, or None."""
        stretches = self.past.stretches
        positions = [position for position in scan.remaining() if self.scope.has(stretches.names[position])]
        if not positions:
            return None

        def has_namespace(age: int) -> bool:
            manifest = stretches.manifest(positions[-age])
            if manifest is None or manifest.name in self._lacking:
                return False
            try:
                with self.past.download(manifest) as copy:
                    return not isinstance(self._shown_in(copy), NeverActive)
            except Refused as refused:  # it may be damaged, or have just expired. The other snapshots still give a hint
                console.note(f"warning: {refused}")
                return False

        console.note(f"looking for {self.wanted.namespace} in older snapshots ...")
        newest = stretches.manifest(positions[-1])
        age = newest_with(len(positions), has_namespace, newest.size_bytes if newest else MOST_BYTES)
        return None if age is None else positions[-age]

    def _examine(self, scan: Scan, candidate: Candidate, kept: ExitStack) -> tuple[Copy, Moment | Encrypted] | None:
        """Return the state to give back if this candidate shows one, and keep it open in `kept`."""
        place, before_gap = candidate
        if place.entry is None and place.stretch.base.name in self._lacking:
            return None

        with ExitStack() as opened:
            state = self._read(scan, place, opened)
            if state is None:
                return None

            # The log archive does not show the deletion, which may lie in a gap. The objects in the namespace may
            # have changed since this state, so the last state before that gap is better.
            if isinstance(state[1], StillActive) and before_gap != place:
                state = self._read(scan, before_gap, opened) or state

            kept.enter_context(opened.pop_all())
            return state

    def _read(self, scan: Scan, place: Place, opened: ExitStack) -> tuple[Copy, Moment | Encrypted] | None:
        """Download or replay this state, and keep it in `opened`. Return it and what it shows, or None for nothing."""
        try:
            copy = opened.enter_context(self.past.open(place))
        except CallError as trouble:
            if scan.is_cut_off(place, trouble):
                return None
            raise advice.cannot_open(self.wanted.namespace, place, trouble) from trouble

        shown = self._shown_in(copy)
        return None if isinstance(shown, NeverActive) else (copy, shown)

    def _shown_in(self, copy: Copy) -> Shown:
        """Return what this database shows of the Namespace within the scope."""
        with copy.index(None, self.wanted.namespace.key.__eq__) as index:
            shown = _shown_by(index, min(index.revision, self.scope.revisions(copy.generation)))
        if isinstance(shown, NeverActive) and copy.replayed_until is None:
            self._lacking.add(copy.base.name)
        return shown

    def result(self, copy: Copy, shown: Moment | Encrypted, scan: Scan | None = None) -> Found:
        """Return the state at the moment that this copy shows. Raise Refused if the Namespace is encrypted."""
        namespace = self.wanted.namespace
        parts = [] if scan is None else scan.out_of_reach()
        skipped = None if scan is None or scan.skipped is None else self._unsearched(scan.skipped, Why.SKIPPED)
        parts += filter(None, [skipped])
        skipped = skipped or next((part for part in parts if part.why is Why.UNREAD), None)
        if isinstance(shown, Encrypted):
            console.say(*report(parts))
            raise advice.deletion_is_hidden(namespace, shown)

        parts += advice.earlier_namespace(self.past, self.scope, copy, shown, self.wanted.command)
        notes = [advice.describe(namespace, shown), *report(parts)]
        return Found(copy, shown.revision, is_as_named=False, notes=notes, skipped=skipped)

    def _unsearched(self, period: Period, why: Why) -> Unsearched:
        # The command also repeats the later times: a namespace that existed at this period's end was deleted in those.
        options = f"{self.named} {period._replace(until=None).options}"
        return Unsearched(period, why, self.wanted.command(options.strip()))


def _shown_by(index: KeyIndex, last_revision: int) -> Shown:
    """Return what the Namespace's versions up to this revision show. `index` has only the Namespace's key."""
    versions = ((revision, pair) for revision, _, pair in index.history())
    return moment_in(versions, index.database.compact_revision, last_revision)


def _may_change(key: bytes, entry: bytes) -> bool:
    """Return whether this raft entry may write or delete the key."""
    return any(request.covers(key) for request in key_requests(entry, [key]))
