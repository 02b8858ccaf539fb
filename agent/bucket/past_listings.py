"""Works out from the bucket's versions which objects a prefix had at a time.

The instance role can hide and overwrite objects, but it can neither delete a version nor choose its time. So:

- Only what S3 has dated before the time's second counts. Nothing shows an order within that second.
- These objects are all written once. So of several versions without a deletion between them, the first counts.
- S3 dates an upload in parts by its start, so one that is completed later appears in the past. Agents upload only
  a snapshot's data in parts, and its manifest has the digest. Any other version in parts is ignored.

Memory grows with the objects of that time, and with the seconds in which any were deleted, but not with versions.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from contextlib import AbstractContextManager
from datetime import datetime
from itertools import groupby
from operator import attrgetter
from sys import intern
from typing import NamedTuple

from agent.aws.object_versions import Version, versions
from agent.aws.objects import Objects
from agent.model.bucket.snapshot import DATA

Watch = Callable[[str], AbstractContextManager[Callable[[int], None]]]
"""Takes the prefix that is about to be listed, and provides a callback for the number of versions read."""

KEY = attrgetter("key")

DATED_KEYS = 100
"""So many keys date a listing's end, so that a few stray ones cannot."""


class PastObject(NamedTuple):
    key: str
    version: str
    size_bytes: int
    age_seconds: float
    storage_class: str
    stored_at: datetime
    changed_at: datetime | None


class End(NamedTuple):
    """The last keys of a listing. A key's date is its last upload or, once its versions have expired, its deletion."""

    keys: int
    earliest: datetime
    latest: datetime


class PastListing:
    """One prefix as of a time. No upload or deletion after that time counts."""

    def __init__(self, listed: Iterable[Version], time: datetime) -> None:
        self._time = time
        self._deleted: dict[tuple[str, datetime], datetime] = {}  # by folder and deletion: its newest upload's time
        self.last_deletion: datetime | None = None
        dates = deque[datetime](maxlen=DATED_KEYS)
        found = (_as_of(time, self._noting_dates(history, dates)) for _, history in groupby(listed, KEY))
        self.objects = sorted(filter(None, found), key=KEY)
        self.end = End(len(dates), min(dates), max(dates)) if dates else None  # None: it had no version or marker

    def deletions(self, folder: str, stored_since: datetime) -> list[datetime]:
        """Return when objects directly in this folder were deleted that were stored at or after a time."""
        return [at for (where, at), stored in self._deleted.items() if where == folder and stored >= stored_since]

    def _noting_dates(self, history: Iterable[Version], dates: deque[datetime]) -> Iterator[Version]:
        """Pass one key's entries on, newest first. Note its deletions, and add its date to `dates`."""
        deleted_at: datetime | None = None
        uploaded_at: datetime | None = None
        for each in history:
            yield each
            if each.stored_at >= self._time:
                continue
            if each.size_bytes is None:
                deleted_at = each.stored_at
                self.last_deletion = max(deleted_at, self.last_deletion or deleted_at)
                continue
            uploaded_at = uploaded_at or each.stored_at
            if deleted_at is not None:
                which = (f"{each.key.rpartition('/')[0]}/", deleted_at)
                self._deleted[which] = max(each.stored_at, self._deleted.get(which, each.stored_at))
        if date := uploaded_at or deleted_at:
            dates.append(date)


class PastListings:
    """Lists each prefix once, when it is first needed. Thread-safe."""

    def __init__(self, objects: Objects, time: datetime, watch: Watch) -> None:
        self._objects = objects
        self._time = time
        self._watch = watch
        self._listings: dict[str, Future[PastListing]] = {}

    def of(self, prefix: str) -> PastListing:
        """Return the prefix's listing. Threads that wait for it share a failure, or each would time out in turn."""
        own = Future[PastListing]()
        listing = self._listings.setdefault(prefix, own)
        if listing is own:
            try:
                with self._watch(prefix) as on_count:
                    own.set_result(PastListing(_counted(versions(self._objects, prefix), on_count), self._time))
            except BaseException as error:
                del self._listings[prefix]
                own.set_exception(error)
                raise
        return listing.result()

    def first_key(self, prefix: str, after: str, fits: Callable[[str], object]) -> str | None:
        """Return the next key that fits, and had been uploaded or deleted by that time."""
        with self._watch(prefix) as on_count:
            listed = _counted(versions(self._objects, prefix, after=after), on_count)
            return next((each.key for each in listed if each.stored_at < self._time and fits(each.key)), None)


def _counted(listed: Iterable[Version], on_count: Callable[[int], None]) -> Iterator[Version]:
    on_count(0)
    for count, each in enumerate(listed, 1):
        if count % 1000 == 0:
            on_count(count)
        yield each


def _as_of(time: datetime, history: Iterable[Version]) -> PastObject | None:
    """Return what one key was at that time. `history` has its newest entry first, and is read to its end."""
    found: PastObject | None = None
    following: datetime | None = None
    is_behind_a_deletion = False
    for each in history:
        if each.stored_at < time and not is_behind_a_deletion:
            if each.size_bytes is None:
                is_behind_a_deletion = True
            elif not each.in_parts or each.key.endswith(DATA):
                tier = intern(each.storage_class)
                found = PastObject(
                    each.key, each.id, each.size_bytes, each.age_seconds, tier, each.stored_at, following
                )
        following = each.stored_at

    return found
