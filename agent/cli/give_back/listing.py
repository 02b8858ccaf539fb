"""Lists the recent deletions below some prefixes, each with the command that undoes it. It reads only the bucket.

The log archive has requests without results, so it only shows which states to open. Their history has the counts.
"""

from __future__ import annotations

import sys
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from functools import partial
from typing import NamedTuple

from agent.archive.search import archive_end, last_or_oldest
from agent.cli.give_back.search import places
from agent.cli.give_back.source import Past
from agent.cli.shared import console
from agent.cli.snapshot.states import Copy
from agent.etcd.files.key_requests import key_requests
from agent.interfaces import ChunkStore
from agent.model.bucket.log_archive import ChunkHeader
from agent.model.faults import CallError, Refused
from agent.model.units import counted, timestamp
from agent.system.quoting import abridged

MOST_STATES = 5
"""Each costs the download of a snapshot, and perhaps a replay."""
SHOWN = 5
"""Of each state, this many of the newest deletions are shown, and as many of the largest."""
NEAR_REVISIONS = 20

ASKS = (
    "Each command restores every key below the prefix that existed just before that deletion and is missing now, "
    "even one that was deleted later. It lists the keys, and asks."
)
ENDING = (
    "Nothing was changed. If your deletion is not listed, name a time before it, as in --from 2h.",
    "If it has just happened, run `etcd-asg-agent snapshot take`, and then this command again.",
)


class Deletion(NamedTuple):
    first: int  # revision
    last: int
    keys: int
    example: bytes


def grouped(revisions: Iterable[tuple[int, int, bytes, int]]) -> Iterator[Deletion]:
    """Yield the rows of `KeyIndex.deletions`, with those of a client that deletes key by key as one.

    The state before such a series has the last value of each of its keys.
    """
    series: Deletion | None = None
    for revision, keys, example, written in revisions:
        if keys > 1:
            yield Deletion(revision, revision, keys, example)
        elif series and written < series.first and revision - series.last <= NEAR_REVISIONS:
            series = series._replace(last=revision, keys=series.keys + 1)
        else:
            yield from filter(None, [series])
            series = Deletion(revision, revision, 1, example)
    yield from filter(None, [series])


def list_deletions(past: Past, prefixes: Sequence[bytes], command: Callable[[str], str]) -> None:
    """Print the deletions as they are found. Raise Refused at the end if a state could not be read."""
    console.note("searching the backups for deletions, newest first. Ctrl-C is safe: the search changes nothing.")
    listed: list[dict[str, object]] = []
    console.record(deletions=listed, written=0)
    unread_to = defaultdict(lambda: sys.maxsize, past.ends())  # a revision, by generation
    opened = 0
    failure = None
    for place, _ in places(past, partial(_may_delete, tuple(prefixes)), unread_to.__getitem__):
        generation = place.stretch.base.name.generation
        if not unread_to[generation] or (failure and place.entry is not None):  # a snapshot needs no etcd here
            continue
        if (opened := opened + 1) > MOST_STATES:
            console.say("Older backups were not searched.")
            break
        try:
            with past.open(place) as copy, copy.index(None, lambda key: key.startswith(tuple(prefixes))) as index:
                found = sorted(grouped(index.deletions(unread_to[generation])), reverse=True)
                unread_to[generation] = min(unread_to[generation], index.database.compact_revision)
        except CallError as trouble:
            failure = failure or trouble
            continue
        shown = {*found[:SHOWN], *sorted(found, key=lambda each: -each.keys)[:SHOWN]}
        for each in sorted(shown, reverse=True):
            by = _archived_at(past.chunks, copy, each.last) or index.as_of
            listed.append(_show(each, by, command(copy.option(each.first - 1))))
        if len(found) > len(shown):
            console.say(f"Not shown: {counted(len(found) - len(shown), 'deletion')} of no more keys than these.")

    console.say(ASKS if listed else f"No deletion below {' or '.join(map(abridged, prefixes))} was found.", *ENDING)
    if failure:
        raise Refused(f"the list may be incomplete: {failure}")


def _show(deletion: Deletion, by: datetime, command: str) -> dict[str, object]:
    """Print a deletion, and return it for `--json`."""
    first, last, keys, example = deletion
    at = f"revision {first}" if first == last else f"revisions {first} to {last}"
    line = f"{counted(keys, 'key')} deleted at {at}, by {timestamp(by)}: {abridged(example)}{', ...' * (keys > 1)}"
    console.rows([line, f"  {command}"])
    return {"revision": first, "last_revision": last, "keys": keys, "by": by.isoformat(), "command": command}


def _may_delete(prefixes: tuple[bytes, ...], entry: bytes) -> bool:
    """Every entry is parsed, because the deletion of a wider range does not contain the prefix."""
    deletions = (each for each in key_requests(entry, [b""]) if each.value is None)
    return any(deletion.key.startswith(prefixes) or any(map(deletion.covers, prefixes)) for deletion in deletions)


def _archived_at(chunks: ChunkStore, copy: Copy, revision: int) -> datetime | None:
    """Return the time of the first chunk that is known to have the revision, if the one before it is still there."""
    with suppress(CallError):
        end = archive_end(chunks, copy.generation)
        before = end and end.header and last_or_oldest(chunks, end.header, lambda each: each.revision < revision)
        first = chunks.header(copy.generation, before.number + 1) if isinstance(before, ChunkHeader) else None
        if isinstance(first, ChunkHeader):
            return first.at
    return None
