"""Works out from the bucket's versions which objects a prefix had at a past time, for `--as-of`.

The result must hold even if an instance was compromised later. The instance role can hide and overwrite objects, but it
can neither delete a version nor choose a version's time. So:

- Only what S3 has dated before the second of that time counts. S3's dates are whole seconds, so nothing shows whether a
  change within that second came before the time or after it.
- Agents write these objects only once. So of several versions without a deletion between them, the oldest counts.
- S3 dates a multipart upload by its start. So an intruder could begin one early, complete it later, and have it appear
  in the past. Such versions are therefore ignored, except for a snapshot's data. Agents do upload that in parts, and a
  forgery would not match the digest in its manifest.

A listing also notes when objects were uploaded and deleted. By those dates, `past_chunks` ends its walk through the log
archive early, and `--as-of` warns if chunks had already been deleted at the chosen time.

Memory use grows with the objects of that time, and with the seconds in which any were deleted, but not with versions.
"""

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
"""Shows progress. It takes the prefix that is about to be listed, and provides a callback for the versions read."""

KEY = attrgetter("key")

DATED_KEYS = 100
"""How many of a listing's last keys make its `End`. With so many, a few stray keys cannot falsify its dates."""


class PastObject(NamedTuple):
    """The version of an object that counts at the past time."""

    key: str
    version: str  # S3's version ID
    size_bytes: int
    age_seconds: float  # until the present
    storage_class: str
    stored_at: datetime
    changed_at: datetime | None  # when it was first deleted or overwritten; None: it is still the current version


class End(NamedTuple):
    """The range of dates of a listing's last keys. In a block of the log archive, those are its oldest chunks.

    A key's date is that of its last upload or, once its versions have expired, that of its deletion.
    """

    keys: int  # their number: at most `DATED_KEYS`
    earliest: datetime
    latest: datetime


class _Deletion(NamedTuple):
    """The objects directly in one folder that were deleted in one second."""

    folder: str
    at: datetime


class PastListing:
    """One prefix as of a time. No upload or deletion after that time counts.

    `listed` are the prefix's versions and delete markers: sorted by key, and each key's newest first.
    """

    def __init__(self, listed: Iterable[Version], time: datetime) -> None:
        self._time = time
        # For each deletion: when the newest of the objects that it deleted had been stored.
        self._newest_deleted: dict[_Deletion, datetime] = {}
        self.last_deletion: datetime | None = None  # the date of the newest delete marker before `time`, if any

        # The versions may not fit into memory, not even those of one key. So a single pass serves two purposes: each
        # version goes through `_noting_dates`, which notes what it shows, on its way to `_as_of`.
        last_dates = deque[datetime](maxlen=DATED_KEYS)
        existing = []
        for _, history in groupby(listed, KEY):
            past = _as_of(time, self._noting_dates(history, last_dates))
            if past is not None:
                existing.append(past)
        self.objects = sorted(existing, key=KEY)  # those that existed at `time`; sorted for a search by bisection

        # None: the prefix had no version and no delete marker by that time.
        self.end = End(len(last_dates), min(last_dates), max(last_dates)) if last_dates else None

    def deletions(self, folder: str, stored_since: datetime) -> list[datetime]:
        """Return when objects directly in this folder were deleted. Only objects stored since `stored_since` count."""
        return [
            deletion.at
            for deletion, stored_at in self._newest_deleted.items()
            if deletion.folder == folder and stored_at >= stored_since
        ]

    def had_an_object(self, since: datetime, until: datetime) -> bool:
        """Return whether an object that was deleted by the past time is known to have existed for this whole period."""
        return any(stored_at <= since and until <= deletion.at for deletion, stored_at in self._newest_deleted.items())

    def _noting_dates(self, history: Iterable[Version], dates: deque[datetime]) -> Iterator[Version]:
        """Yield one key's versions unchanged, newest first. Note its deletions, and add its date to `dates`."""
        deleted_at: datetime | None = None  # of the last delete marker so far, which has deleted the older versions
        uploaded_at: datetime | None = None  # of the newest version before the past time
        for version in history:
            yield version
            if version.stored_at >= self._time:
                continue

            if version.size_bytes is None:  # a delete marker
                deleted_at = version.stored_at
                self.last_deletion = max(deleted_at, self.last_deletion or deleted_at)
                continue

            uploaded_at = uploaded_at or version.stored_at
            if deleted_at is not None:
                deletion = _Deletion(f"{version.key.rpartition('/')[0]}/", deleted_at)
                noted = self._newest_deleted.get(deletion, version.stored_at)
                self._newest_deleted[deletion] = max(version.stored_at, noted)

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
        """Return the prefix's listing. The first thread that asks makes it, and other threads wait for that one."""
        own = Future[PastListing]()
        listing = self._listings.setdefault(prefix, own)  # atomic, so exactly one thread gets its own future back
        if listing is own:
            try:
                with self._watch(prefix) as on_count:
                    own.set_result(PastListing(_counted(versions(self._objects, prefix), on_count), self._time))
            except BaseException as error:
                # The waiting threads share this failure, or each would time out in turn. A later call lists again.
                del self._listings[prefix]
                own.set_exception(error)
                raise
        return listing.result()

    def first_key(self, prefix: str, after: str, fits: Callable[[str], object]) -> str | None:
        """Return the first key after `after` that fits, and had been uploaded or deleted by the past time, or None."""
        with self._watch(prefix) as on_count:
            listed = _counted(versions(self._objects, prefix, after=after), on_count)
            keys = (version.key for version in listed if version.stored_at < self._time and fits(version.key))
            return next(keys, None)


def _counted(listed: Iterable[Version], on_count: Callable[[int], None]) -> Iterator[Version]:
    """Yield the versions unchanged, and report their count after each 1,000."""
    on_count(0)
    for count, version in enumerate(listed, 1):
        if count % 1000 == 0:
            on_count(count)
        yield version


def _as_of(time: datetime, history: Iterable[Version]) -> PastObject | None:
    """Return what one key was at that time, or None if it did not exist.

    For example, a key is uploaded on Monday, deleted on Tuesday, uploaded on Wednesday and overwritten on Thursday.
    As of Friday, it is Wednesday's version: the oldest one after the last deletion.

    `history` has its newest entry first. It must be read to its end, because `PastListing` notes dates meanwhile.
    """
    oldest: PastObject | None = None  # the oldest version so far that counts
    next_change_at: datetime | None = None  # the time of the previous entry, which is the next newer one
    is_behind_a_deletion = False  # the loop has passed the last deletion before `time`, so no further version counts
    for version in history:
        if version.stored_at < time and not is_behind_a_deletion:
            if version.size_bytes is None:  # a delete marker: all older versions were gone by that time
                is_behind_a_deletion = True
            # A multipart upload may have been completed after `time`. It counts only as a snapshot's data.
            elif not version.in_parts or version.key.endswith(DATA):
                # An older version replaces a newer one here, because no agent overwrites these objects.
                oldest = PastObject(
                    key=version.key,
                    version=version.id,
                    size_bytes=version.size_bytes,
                    age_seconds=version.age_seconds,
                    storage_class=intern(version.storage_class),  # one string for all objects saves memory
                    stored_at=version.stored_at,
                    changed_at=next_change_at,
                )
        next_change_at = version.stored_at

    return oldest
