"""A read-only view of a cluster's backups and records as they were at a time, made from the bucket's versions.

The instance role can hide and overwrite objects, but it can neither delete a version nor choose its time. So:

- Only what S3 has dated before the time's second counts. Nothing shows an order within that second.
- These objects are all written once. So of several versions without a deletion between them, the first counts.
- S3 dates an upload in parts by its start, so one that is completed later appears in the past. Agents upload only
  a snapshot's data in parts, and its manifest has the digest. Any other version in parts is ignored.

Each top folder is listed once, when it is first read. Memory grows with the objects of that time, and with the
seconds in which any were deleted, but not with versions.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, nullcontext
from datetime import datetime
from itertools import groupby
from operator import attrgetter
from sys import intern
from threading import Lock
from typing import NamedTuple

from agent.aws.errors import NotFound
from agent.aws.object_versions import Version, versions
from agent.aws.objects import Objects, StoredObject
from agent.bucket.read_only import ReadOnlyObjects
from agent.model.bucket.snapshot import DATA
from agent.model.units import timestamp

Watch = Callable[[str], AbstractContextManager[Callable[[int], None]]]
"""Takes the folder that is about to be listed, and provides a callback for the number of versions read."""

KEY = attrgetter("key")


class _Entry(NamedTuple):
    key: str
    version: str
    size_bytes: int
    age_seconds: float
    storage_class: str
    stored_at: datetime
    changed_at: datetime | None


class PastObjects(ReadOnlyObjects):
    """The objects of `live` as of `time`. Ages still count to the present. Thread-safe."""

    def __init__(
        self,
        live: Objects,
        time: datetime,
        watch: Watch = lambda _: nullcontext(lambda _: None),
        name: str = "the bucket",
    ) -> None:
        super().__init__(live)
        self.time = time.replace(microsecond=0)
        self._watch, self._name = watch, name
        self._folders: dict[str, list[_Entry]] = {}
        self._deleted: dict[tuple[str, datetime], datetime] = {}  # by folder and deletion: its newest upload's time
        self._lock = Lock()

    def __str__(self) -> str:
        return f"{self._name} as of {timestamp(self.time)}"

    def address(self, key: str) -> dict[str, str]:
        entry = self._entry(key)
        if entry is None:
            raise NotFound(f"{self.root}{key} is not in {self}")
        return {**super().address(key), "VersionId": entry.version}

    def _is_listed(self, key: str) -> bool:
        """List the versions again: that of the view may have expired since."""
        wanted = (key, self.address(key)["VersionId"])
        return any((each.key, each.id) == wanted for each in versions(self, key))

    def changed_at(self, key: str) -> datetime | None:
        """Return when an object of the view was first deleted or overwritten, or None if it is untouched."""
        entry = self._entry(key)
        return None if entry is None else entry.changed_at

    def first_deletion(self, folder: str, stored_since: datetime) -> datetime | None:
        """Return when the view first lost an object directly in this folder that was stored at or after a time."""
        self._folder_of(folder)
        with self._lock:
            found = (at for (where, at), stored in self._deleted.items() if where == folder and stored >= stored_since)
            return min(found, default=None)

    def folders(self, under: str) -> Iterator[str]:
        parts = (each.key.removeprefix(under).partition("/") for each in self.listed(under))
        return (f"{under}{name}/" for name, _ in groupby(name for name, slash, _ in parts if slash))

    def keys(self, under: str) -> Iterator[str]:
        return (each.key for each in self.listed(under) if "/" not in each.key.removeprefix(under))

    def listed(self, under: str, after: str = "", page_size: int = 1000) -> Iterator[StoredObject]:  # noqa: ARG002
        entries = self._folder_of(under)
        for at in range(bisect_right(entries, max(under, after), key=KEY), len(entries)):
            each = entries[at]
            if not each.key.startswith(under):
                return
            yield StoredObject(each.key, each.size_bytes, each.age_seconds, each.storage_class, each.stored_at)

    def _entry(self, key: str) -> _Entry | None:
        entries = self._folder_of(key)
        at = bisect_left(entries, key, key=KEY)
        return entries[at] if at < len(entries) and entries[at].key == key else None

    def _folder_of(self, key: str) -> list[_Entry]:
        folder = "".join(key.partition("/")[:2])
        with self._lock:
            if folder not in self._folders:
                with self._watch(folder) as on_count:
                    by_key = groupby(_counted(versions(self, folder), on_count), KEY)
                    found = (_as_of(self.time, self._noting_deletions(history)) for _, history in by_key)
                    self._folders[folder] = sorted(filter(None, found), key=KEY)
            return self._folders[folder]

    def _noting_deletions(self, history: Iterable[Version]) -> Iterator[Version]:
        """Pass one key's entries on, newest first."""
        deleted_at: datetime | None = None
        for each in history:
            if each.size_bytes is None:
                deleted_at = each.stored_at
            elif deleted_at is not None and deleted_at < self.time:
                which = (f"{each.key.rpartition('/')[0]}/", deleted_at)
                self._deleted[which] = max(each.stored_at, self._deleted.get(which, each.stored_at))
            yield each


def _counted(listed: Iterable[Version], on_count: Callable[[int], None]) -> Iterator[Version]:
    for count, each in enumerate(listed, 1):
        if count % 1000 == 0:
            on_count(count)
        yield each


def _as_of(time: datetime, history: Iterable[Version]) -> _Entry | None:
    """Return what one key was at that time. `history` has its newest entry first, and is read to its end."""
    found: _Entry | None = None
    following: datetime | None = None
    is_behind_a_deletion = False
    for each in history:
        if each.stored_at < time and not is_behind_a_deletion:
            if each.size_bytes is None:
                is_behind_a_deletion = True
            elif not each.in_parts or each.key.endswith(DATA):
                tier = intern(each.storage_class)
                found = _Entry(each.key, each.id, each.size_bytes, each.age_seconds, tier, each.stored_at, following)
        following = each.stored_at
    return found
