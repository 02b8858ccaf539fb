"""Warns if the bucket has a later state than the one that the operator has named for `give-back`, with newer values.

The named state is the *source*. Say it is the snapshot of 10:00, but the keys were still updated until their deletion
at 10:30. The state of 10:29 is then the better source. The check has three steps:

1. Read the write requests after the source: first from the source's own database, then from the log archive.
2. `Newer.fullest` plays through those requests without etcd, and picks the *best* state: the one right after a new
   value at which the most keys could be given back.
3. Requests do not show what took effect. So open the best state, by a replay if necessary, and compare it with the
   source. The warning rests on that comparison.

This is only advice. No failure stops the command, and the search has a time limit.
"""

from bisect import bisect_right
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import takewhile
from typing import NamedTuple

from agent.cli.give_back.kubernetes import Namespace, decode
from agent.cli.give_back.newer_state import Newer
from agent.cli.give_back.scope import Scope
from agent.cli.give_back.source import Past, Place
from agent.cli.give_back.unsearched import Period, Unsearched, Why, lines, record
from agent.cli.keys.diff import Kind, differences
from agent.cli.keys.index import KeyIndex
from agent.cli.past.points import at_option
from agent.cli.past.reach import has_no_chunk_between
from agent.cli.past.states import Copy
from agent.cli.shared import console
from agent.cli.shared.progress import counting, progress
from agent.etcd.files.key_requests import KeyRequest, key_requests
from agent.model.bucket.log_archive import ChunkHeader
from agent.model.bucket.snapshot import IMPORTED_GENERATION, SnapshotName
from agent.model.faults import CallError
from agent.model.units import counted, timestamp
from agent.system.quoting import abridged

MOST_SECONDS = 20
"""The time for reading the later writes. It covers neither loading the source, nor the replay of a better state."""


@dataclass(frozen=True, slots=True)
class Selection:
    """The keys that the operator has named."""

    prefixes: Sequence[bytes]  # no prefix begins with another
    namespace: Namespace | None = None  # the Kubernetes namespace of `--namespace`; it then replaces `prefixes`

    def has(self, key: bytes) -> bool:
        return any(map(key.startswith, self.prefixes)) if self.namespace is None else self.namespace.has(key)

    @property
    def words(self) -> Sequence[bytes]:
        """Byte strings, one of which is in each selected key. A raft entry that has none need not be parsed."""
        return self.prefixes if self.namespace is None else [b"/" + self.namespace.name]

    def ends_with(self, request: KeyRequest) -> bool:
        """Return whether this request begins the deletion of the namespace. No later state is worth giving back."""
        if self.namespace is None or not request.covers(self.namespace.key):
            return False
        # The request either deletes the Namespace, or writes a version of it with a deletionTimestamp. A version that
        # cannot be decoded may have that timestamp, so it counts too.
        version = None if request.value is None else decode(request.value)
        return version is None or version.deleted_at is not None


class Archived(NamedTuple):
    """The position of a request in the log archive.

    A *position* has the type `int | Archived`. An `int` is a revision in the history of the source's own database.
    """

    place: Place  # the state right after the request, which `Past.open` can replay
    chunk: ChunkHeader  # the chunk that has the request


@dataclass(slots=True)
class NewerCheck:
    """One check of one source. Call `run` once."""

    past: Past  # the bucket's snapshots and log archive
    copy: Copy  # the source's database. With `--from NAME@REVISION`, it also has revisions after the source
    index: KeyIndex  # `index.revision` is the source's revision, and `index.database.revision` the newest in `copy`
    selection: Selection
    command: Callable[[str], str]  # takes an option such as `--at 70`, and returns the operator's command with it
    elapsed: Callable[[], float]  # a clock, in seconds
    is_latest: bool = False  # the operator has written `latest`, and may take that for the newest state

    _notes: list[str] = field(default_factory=list)
    _unchecked: list[Unsearched] = field(default_factory=list)  # what the notes say was not checked, for `--json`
    _scope: Scope = field(default_factory=Scope)
    _gap: tuple[datetime, SnapshotName] | None = None
    """Set if the log archive has gaps after the source: (when the first gap begins, the snapshot after the last)."""
    _deadline: float = 0  # by `elapsed`

    def run(self, newer: Newer) -> list[str]:
        """Return the warnings and notes to show. An empty list means that no newer values were found."""
        try:
            self._explain_latest()

            # Writes that a `recover` undid are not recommended. But if the source itself has such writes, the operator
            # wants them. The limit of the source's generation is then dropped, so that all of it is searched.
            ends = self.past.ends()
            if self.index.revision > Scope(ends).revisions(self.copy.generation):
                del ends[self.copy.generation]
            self._scope = Scope(ends)

            # Find the best later state from the requests, and then check what it really has.
            if (best := self._fullest(newer)) is not None:
                self._compare(newer, best)
        except CallError as trouble:
            self._notes.append(f"warning: whether the bucket has newer values is unknown: {trouble}")
            self._leave(self.index.as_of, self.copy.option(self.index.revision))

        if self._gap is not None:
            since, name = self._gap
            when = f"between {timestamp(since)} and {timestamp(name.taken_at)}"
            self._notes.append(f"Writes {when} that the log archive lacks were not checked for newer values.")
            self._notes.append(f"To include them, pass --from {name}, or an earlier one from `snapshot list`.")
            period = Period.around([since, name.taken_at])
            self._unchecked.append(Unsearched(period, Why.GAP, self.command(f"--from {name} --dry-run")))

        self._notes += lines(self.past.rolled_back)
        record([*self._unchecked, *self.past.rolled_back])
        return self._notes

    def _explain_latest(self) -> None:
        """Note that `latest` is not the newest state, if the log archive goes on after that snapshot.

        The note is needed even if no newer value is found. The search can miss values: it skips chunks that cannot be
        read and, by default, keys with a lease.
        """
        as_of = self.index.as_of
        for_ever = datetime.max.replace(tzinfo=UTC)
        if self.is_latest and not has_no_chunk_between(self.past.chunks, self.copy.generation, as_of, for_ever):
            self._notes += (
                f"`latest` is the snapshot of {timestamp(as_of)}. It may lack keys that only the log archive has.",
                "To include them, pass --from with a time before they were lost. `--from now` is the archive's end.",
            )

    def _fullest(self, newer: Newer) -> int | Archived | None:
        """Return the position of the best later state (see `Newer.fullest`), or None if there is none."""
        self._deadline = self.elapsed() + MOST_SECONDS
        with closing(self._requests()) as requests:
            later = takewhile(lambda placed: not self.selection.ends_with(placed[1]), requests)
            # The time limit is for the later writes, so a large source must not use it up.
            return newer.fullest(self.index.pairs(), later, self._untimed)

    @contextmanager
    def _untimed(self) -> Iterator[None]:
        """Extend the deadline by the time that the block takes."""
        began = self.elapsed()
        yield
        self._deadline += self.elapsed() - began

    def _is_late(self) -> bool:
        return self.elapsed() > self._deadline

    def _note_unchecked(self, what: str, since: datetime, option: str) -> None:
        """Note that the time ran out before `what` was checked. `option` names a source from which to check on."""
        self._leave(since, option)
        self._notes.append(f"{what} was not checked for newer values: the check ends after {MOST_SECONDS} s.")
        self._notes.append(
            f"If the keys were lost after that, check on from a later source: try {option} with --dry-run."
        )

    def _leave(self, since: datetime, option: str) -> None:
        """Leave all that follows this time to another check, from the source that `option` names."""
        command = self.command(f"{option} --dry-run")
        self._unchecked.append(Unsearched(Period.around([since, None]), Why.LIMIT, command))

    def _requests(self) -> Generator[tuple[int | Archived, KeyRequest]]:
        """Yield the requests after the source, each with its position, until the time is up."""
        # First those that the source's own database has in its history.
        last = min(self.index.database.revision, self._scope.revisions(self.copy.generation))
        if self.index.revision < last:
            with ExitStack() as stack:
                with self._untimed():
                    whole = stack.enter_context(self.copy.index(last, self.selection.has))
                for revision, key, pair in whole.history(self.index.revision):
                    yield revision, KeyRequest(key, pair.value if pair else None, is_leased=bool(pair and pair.lease))
                    if self._is_late():
                        what = f"What follows revision {revision}"  # a database has no times but its own
                        self._note_unchecked(what, self.index.as_of, self.copy.option(revision))
                        return

        # Then those in the log archive.
        with (
            closing(self._entries()) as entries,
            progress("checking for newer values", 0, unit=counting("entries")) as on_entries,
        ):
            for count, (archived, entry) in enumerate(entries):
                if not count:
                    console.note(f"checking the log archive for newer values, for up to {MOST_SECONDS} s ...")
                on_entries(count)
                for request in key_requests(entry, self.selection.words):
                    if request.end or self.selection.has(request.key):  # a deleted range may cover selected keys
                        yield archived, request
                if self._is_late():
                    chunk = archived.chunk
                    self._note_unchecked(f"The log archive after {timestamp(chunk.at)}", chunk.at, at_option(chunk))
                    return

    def _entries(self) -> Generator[tuple[Archived, bytes]]:
        """Yield the log archive's entries after the source's database, and note the archive's gaps in `_gap`.

        The walk goes from snapshot to snapshot, oldest first. A *stretch* is one snapshot, with the archived entries
        up to the next snapshot.
        """
        generation = self.copy.generation
        source = (generation, self.index.database.revision)
        if generation == IMPORTED_GENERATION:  # no archive follows an import
            return

        # Begin with the stretch that has the source.
        stretches = self.past.stretches
        up_to_source = bisect_right(stretches.names, source, key=lambda name: (name.generation, name.revision))
        first = stretches.covering(up_to_source - 1) or 0

        # The time from which entries may be missing. None: the entries that were read lead up to the next snapshot.
        gap_since: datetime | None = self.index.as_of
        for position, name in enumerate(stretches.names[first:], start=first):
            # Skip the generations before the source's, and each snapshot that has writes which a `recover` undid.
            stretch = stretches.at(position) if name.generation >= generation and self._scope.has(name) else None
            if stretch is None:
                continue

            # No entries have led up to this snapshot, although it is later than the source. So the archive has a gap.
            if gap_since is not None and (name.generation, name.revision) > source:
                first_gap_at = self._gap[0] if self._gap else gap_since
                self._gap = (first_gap_at, name)

            # In the source's generation, skip the entries that the source's database already has. Raft indexes of
            # different generations cannot be compared, so a later generation is read from each snapshot on.
            last_index = self.copy.entry if name.generation == generation else 0
            last_at = max(name.taken_at, self.index.as_of)
            entries = stretch.entries(
                self.past.chunks, after=last_index, revision=self._scope.revisions(name.generation)
            )
            for entry_index, entry, chunk in entries:
                last_index = entry_index
                last_at = chunk.at
                yield Archived(Place(stretch, entry_index), chunk), entry
            gap_since = last_at if stretch.has_gap(last_index) else None

    def _compare(self, newer: Newer, best: int | Archived) -> None:
        """Open the best later state, and warn if it really has newer values than the source."""
        with ExitStack() as stack:
            # A revision is read from the source's own database. A position in the log archive needs a replay.
            try:
                copy = self.copy if isinstance(best, int) else stack.enter_context(self.past.open(best.place))
            except CallError as trouble:
                assert isinstance(best, Archived)  # only `Past.open` can have failed
                has = f"the log archive has later writes to these keys, until {timestamp(best.chunk.at)}"
                self._notes.append(
                    f"warning: {has}, but the replay failed: {trouble}. On an instance, this names that state."
                )
                return

            later = stack.enter_context(copy.index(best if isinstance(best, int) else None, self.selection.has))
            if later.revision > (end := self._scope.revisions(copy.generation)):  # a chunk may reach into undone writes
                later = stack.enter_context(copy.index(end, self.selection.has))
            counts, keys = newer.compare(differences(self.index, later))  # `keys`: a few of the added or changed ones

        if keys:
            has = f"{counted(counts[Kind.CHANGED], 'newer value')} and {counted(counts[Kind.ADDED], 'more key')}"
            self._notes.append(f"warning: the source is older than {copy.describe(later.revision)}, which has {has}:")
            self._notes += (f"  {abridged(key)}" for key in keys)
            lacks = f", which lacks {counts[Kind.DELETED]:,} of the source's keys" if counts[Kind.DELETED] else ""
            self._notes += (f"To give back that state{lacks}:", f"  {self.command(copy.option(later.revision))}")
            if counts[Kind.CHANGED] and not newer.overwrite:
                self._notes.append(
                    "Once the older values are written, that command also needs --overwrite, "
                    "which replaces clients' later values too."
                )
