"""Lists the recent deletions below some prefixes, each with the command that undoes it. It reads only the bucket.

The log archive has only requests. It does not say whether a deletion took effect, or how many keys it removed. A
database does: its history has every deletion since its last compaction. So the search has three steps:

1. Scan the log archive, newest first, for requests that may delete such keys.
2. Open a *state* whose history covers those requests: a snapshot, or a replay of the log archive on a snapshot.
3. Read the deletions from that history. The command that undoes one gives back the revision just before it.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from functools import partial
from typing import NamedTuple

from agent.archive.search import archive_end, last_or_oldest
from agent.cli.give_back.candidates import candidates
from agent.cli.give_back.scope import Scope
from agent.cli.give_back.source import Past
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

MOST_STATES = 5
"""The most states to open. Each costs the download of a snapshot, and perhaps a replay."""
SHOWN = 5
"""Of each state, this many of the newest deletions are shown, and as many of the largest."""
NEAR_REVISIONS = 20
"""Deletions of single keys that are at most this many revisions apart are listed as one."""

WHAT_THE_COMMANDS_DO = (
    "Each command restores every key below the prefix that existed just before that deletion and is missing now, "
    "even one that was deleted later. It lists the keys, and asks."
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


def list_deletions(past: Past, prefixes: Sequence[bytes], command: Callable[[str], str]) -> None:
    """Print the deletions as they are found. Raise Refused at the end if a state could not be read.

    `command` turns an option such as "--at 812" into the whole command line that gives back that state.
    """
    console.note("searching the backups for deletions, newest first. Ctrl-C is safe: the search changes nothing.")
    listed: list[dict[str, object]] = []
    console.record(deletions=listed, written=0)  # for `--json`; the list is filled below

    # A state shows the deletions back to its last compaction. Its revisions then leave the scope, so that no deletion
    # is listed twice.
    unread = Scope(past.ends())
    opened = 0
    failure = None
    for place, _ in candidates(past, partial(_may_delete, tuple(prefixes)), unread):
        generation = place.stretch.base.name.generation
        # After a failure no more replays are tried: this machine may have no etcd. A snapshot needs none.
        is_replay = place.entry is not None
        if not unread.has_any_of(generation) or (failure and is_replay):
            continue
        opened += 1
        if opened > MOST_STATES:
            console.say("Older backups were not searched.")
            break

        try:
            with past.open(place) as copy, copy.index(revision=None, wanted=starting_with(*prefixes)) as index:
                deletions = sorted(grouped(index.deletions(unread.revisions(generation))), reverse=True)
                unread.drop_after(generation, index.database.compact_revision)
        except CallError as trouble:
            failure = failure or trouble
            continue

        largest = sorted(deletions, key=lambda deletion: -deletion.keys)[:SHOWN]
        shown = {*deletions[:SHOWN], *largest}
        for deletion in sorted(shown, reverse=True):
            # A database has no times. If the log archive cannot date the deletion, the state's own time is a bound.
            deleted_by = archived_at(past.chunks, copy, deletion.last) or index.as_of
            listed.append(_show(deletion, deleted_by, command(copy.option(deletion.first - 1))))
        if len(deletions) > len(shown):
            console.say(f"Not shown: {counted(len(deletions) - len(shown), 'deletion')} of no more keys than these.")

    nothing = f"No deletion below {one_of(map(abridged, prefixes))} was found."
    console.say(
        WHAT_THE_COMMANDS_DO if listed else nothing,
        "Nothing was changed. If your deletion is not listed, name a time before it, as in --from 2h.",
        f"If it has just happened, run {advised('snapshot', 'take')}, and then this command again.",
    )
    if failure:
        raise Refused(f"the list may be incomplete: {failure}")


def _show(deletion: Deletion, deleted_by: datetime, command: str) -> dict[str, object]:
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
