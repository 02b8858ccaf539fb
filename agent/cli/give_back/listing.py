"""Lists the recent deletions below some prefixes, each with the command that undoes it. It reads only the bucket.

The log archive has only requests. It does not say whether a deletion took effect, or how many keys it removed. A
database does: its history has every deletion since its last compaction. So the search has three steps:

1. Scan the log archive, newest first, for requests that may delete such keys.
2. Open a *state* whose history covers those requests: a snapshot, or a replay of the log archive on a snapshot.
3. Read the deletions from that history. The command that undoes one gives back the revision just before it.

Unless the operator names a period, the search ends after the first state with deletions, or when its `Allowance` is
used up. It always says which times it has not searched.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing, suppress
from datetime import datetime
from functools import partial
from typing import NamedTuple

from agent.archive.search import archive_end, last_or_oldest
from agent.cli.give_back.candidates import Allowance, Scan
from agent.cli.give_back.scope import Scope
from agent.cli.give_back.source import Past
from agent.cli.give_back.unsearched import Period, Unsearched, Why, report
from agent.cli.keys.download import starting_with
from agent.cli.past.states import Copy
from agent.cli.shared import console
from agent.etcd.files.key_requests import key_requests
from agent.interfaces import ChunkStore
from agent.model.bucket.log_archive import ChunkHeader
from agent.model.commands import advised
from agent.model.faults import CallError, Refused
from agent.model.units import counted, one_of, timestamp
from agent.system.quoting import abridged

SHOWN = 5
"""Of each state, this many of the newest deletions are shown, and as many of the largest."""
NEAR_REVISIONS = 20
"""Deletions of single keys that are at most this many revisions apart are listed as one."""

WHAT_THE_COMMANDS_DO = (
    "Each command restores every key below the prefix that existed just before that deletion and is missing now, "
    "even one that was deleted later. It lists the keys, and asks."
)
MAY_LACK_A_PART = (
    "warning: the oldest of these may have begun in the time that was not searched. "
    "Its command then gives back only some of the keys."
)


class Deletion(NamedTuple):
    """One deletion of several keys, or a series of deletions of one key each."""

    first: int  # its first revision
    last: int  # its last revision
    keys: int  # how many were deleted
    example: bytes  # one of those keys


def grouped(revisions: Iterable[tuple[int, int, bytes, int]]) -> Iterator[Deletion]:
    """Yield the deletions in the rows of `KeyIndex.deletions`. A client that deletes key by key gives one series.

    A row has the revision, the number of deleted keys, one of those keys, and the revision of their last write. The
    rows must be in ascending order. The result is not sorted, because a series is yielded only when it ends.
    """
    series: Deletion | None = None  # the series of single deletions that is still growing
    for revision, keys, example, last_written in revisions:
        if keys > 1:
            yield Deletion(revision, revision, keys, example)
        # A series is undone from the state before its first deletion. That state lacks the last value of a key that was
        # written during the series, so the deletion of such a key begins a new series.
        elif series and last_written < series.first and revision - series.last <= NEAR_REVISIONS:
            series = series._replace(last=revision, keys=series.keys + 1)
        else:
            yield from filter(None, [series])
            series = Deletion(revision, revision, 1, example)
    yield from filter(None, [series])


def list_deletions(
    past: Past, prefixes: Sequence[bytes], command: Callable[[str], str], period: Period | None, allowance: Allowance
) -> None:
    """Print the deletions as they are found. Raise Refused at the end if a state could not be read.

    `command` turns an option such as "--at 812" into the whole command line with it. `period` is what the operator has
    named. All of it is searched, and `allowance` applies only without one.
    """
    console.note("searching the backups for deletions, newest first. Ctrl-C is safe: the search changes nothing.")
    listing = _Listing(past, prefixes, command, period)
    console.record(deletions=listing.listed, written=0)  # for `--json`; the search fills the list

    with closing(listing.scan):
        try:
            listing.search(allowance if period is None else Allowance.unlimited(), lists_all=period is not None)
            nothing = f"No deletion below {one_of(map(abridged, prefixes))} was found."
            console.say(WHAT_THE_COMMANDS_DO if listing.listed else nothing)
        finally:  # also after Ctrl-C or a failure of S3
            if listing.may_lack_a_part:
                console.say(MAY_LACK_A_PART)
            console.say(*report(listing.unsearched()))

    console.say(
        "Nothing was changed. If your deletion is not listed, name a time before it, as in --from 2h.",
        f"If it has just happened, run {advised('snapshot', 'take')}, and then this command again.",
    )
    if failure := listing.failure or next(iter(past.stretches.unread.values()), None):
        raise Refused(f"the list may be incomplete: {failure}")


class _Listing:
    def __init__(
        self, past: Past, prefixes: Sequence[bytes], command: Callable[[str], str], period: Period | None
    ) -> None:
        self._past = past
        self._prefixes = prefixes
        self._command = command
        # A state shows the deletions back to its last compaction. Its revisions then leave the scope, so that no
        # deletion is listed twice.
        self._unread = Scope(past.ends())
        self.scan = Scan(past, partial(_may_delete, tuple(prefixes)), self._unread, period)
        self.listed: list[dict[str, object]] = []
        self.failure: CallError | None = None  # of the first state that could not be read
        self._failed_from: Period | None = None  # what was left to search at that failure
        self._earlier_part: tuple[int, int] | None = None  # the generation and revision back to which one may end

    def search(self, allowance: Allowance, *, lists_all: bool) -> None:
        for place, _ in self.scan.candidates(allowance):
            # After a failure no more replays are tried: this machine may have no etcd. A snapshot needs none.
            if self.failure and place.entry is not None:
                allowance.states += 1  # none is opened
                continue

            generation = place.stretch.base.name.generation
            try:
                with self._past.open(place) as copy, copy.index(None, starting_with(*self._prefixes)) as index:
                    deletions = sorted(grouped(index.deletions(self._unread.revisions(generation))), reverse=True)
                    compacted = index.database.compact_revision
            except CallError as trouble:
                if not self.failure and not self.scan.is_cut_off(place, trouble):
                    self.failure = trouble
                    self._failed_from = self.scan.rest()
                continue

            self._show(deletions, copy, index.as_of)
            self._unread.drop_after(generation, compacted)

            # A compaction can divide a deletion of key after key. The command for its later part would give back only
            # some of the keys, so the search goes on.
            may_be_divided = bool(deletions) and deletions[-1].first - compacted <= NEAR_REVISIONS
            self._earlier_part = (generation, compacted - NEAR_REVISIONS) if may_be_divided else None
            if deletions and not may_be_divided and not lists_all:
                return

    @property
    def may_lack_a_part(self) -> bool:
        """Whether the search has ended where an earlier part of the oldest listed deletion may lie."""
        return self._earlier_part is not None and not self.scan.has_passed(*self._earlier_part)

    def _show(self, deletions: Sequence[Deletion], copy: Copy, as_of: datetime) -> None:
        """Print the newest and the largest of one state's deletions, which must be sorted with the newest first."""
        largest = sorted(deletions, key=lambda deletion: -deletion.keys)[:SHOWN]
        shown = {*deletions[:SHOWN], *largest}
        for deletion in sorted(shown, reverse=True):
            # A database has no times. If the log archive cannot date the deletion, the state's own time is a bound.
            deleted_by = archived_at(self._past.chunks, copy, deletion.last) or as_of
            self.listed.append(_print(deletion, deleted_by, self._command(copy.option(deletion.first - 1))))
        if len(deletions) > len(shown):
            console.say(f"Not shown: {counted(len(deletions) - len(shown), 'deletion')} of no more keys than these.")

    def unsearched(self) -> list[Unsearched]:
        rest = (self.scan.rest(), Why.LIMIT) if self._failed_from is None else (self._failed_from, Why.UNREAD)
        periods = ((self.scan.skipped, Why.LIMIT), rest)
        left = (Unsearched(period, why, self._command(period.options)) for period, why in periods if period)
        return [*self.scan.out_of_reach(), *left]


def _print(deletion: Deletion, deleted_by: datetime, command: str) -> dict[str, object]:
    """Print a deletion, and return it for `--json`. `deleted_by` is a time by which it had happened."""
    first, last, keys, example = deletion
    at = f"revision {first}" if first == last else f"revisions {first} to {last}"
    more = ", ..." if keys > 1 else ""
    line = f"{counted(keys, 'key')} deleted at {at}, by {timestamp(deleted_by)}: {abridged(example)}{more}"
    console.rows([line, f"  {command}"])
    return {"revision": first, "last_revision": last, "keys": keys, "by": deleted_by.isoformat(), "command": command}


def _may_delete(prefixes: tuple[bytes, ...], entry: bytes) -> bool:
    """Return whether this raft entry asks to delete a key below one of the prefixes."""
    # `key_requests` skips a transaction that contains none of the given byte strings, and every entry contains b"".
    # Passing the prefixes would miss a transaction that deletes a wider range. A request without a value is a deletion.
    deletions = (request for request in key_requests(entry, [b""]) if request.value is None)
    return any(deletion.key.startswith(prefixes) or any(map(deletion.covers, prefixes)) for deletion in deletions)


def archived_at(chunks: ChunkStore, copy: Copy, revision: int) -> datetime | None:
    """Return the time of the first chunk that is known to have the revision, or None if that cannot be found.

    That chunk follows the last one whose header has an earlier revision. If no such earlier chunk exists any more, the
    revision may be much older than the oldest chunk, and None is returned.
    """
    with suppress(CallError):
        end = archive_end(chunks, copy.generation)
        # `before` is that earlier chunk's header. It is None if the archive has no readable end, and a chunk's number
        # if no chunk has an earlier revision.
        before = end and end.header and last_or_oldest(chunks, end.header, lambda chunk: chunk.revision < revision)
        first = chunks.header(copy.generation, before.number + 1) if isinstance(before, ChunkHeader) else None
        if isinstance(first, ChunkHeader):
            return first.at
    return None
