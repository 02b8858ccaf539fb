"""A read-only view of a cluster's backups and records as they were at a time, made from the bucket's versions.

A top folder is listed whole when it is first read (`past_listings`). Only a generation's chunks are listed in parts
(`past_chunks`), so avoid a listing of `log/` itself.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from contextlib import nullcontext
from datetime import datetime
from itertools import groupby

from agent.aws.errors import NotFound
from agent.aws.object_versions import versions
from agent.aws.objects import Objects, StoredObject
from agent.bucket.chunk_store import FOLDER as CHUNK_FOLDER
from agent.bucket.past_chunks import PastChunks, block_prefix
from agent.bucket.past_listings import KEY, PastListing, PastListings, PastObject, Watch
from agent.bucket.read_only import ReadOnlyObjects
from agent.model.units import timestamp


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
        self._name = name
        self._listings = PastListings(live, self.time, watch)
        self._chunks = PastChunks(self._listings)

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
        has_chunks = CHUNK_FOLDER.fullmatch(folder)
        listings = self._chunks.stored_since(folder, stored_since) if has_chunks else [self._listing_with(folder)]
        return min((at for listing in listings for at in listing.deletions(folder, stored_since)), default=None)

    def folders(self, under: str) -> Iterator[str]:
        parts = (stored.key.removeprefix(under).partition("/") for stored in self.listed(under))
        return (f"{under}{name}/" for name, _ in groupby(name for name, slash, _ in parts if slash))

    def keys(self, under: str) -> Iterator[str]:
        return (stored.key for stored in self.listed(under) if "/" not in stored.key.removeprefix(under))

    def listed(self, under: str, after: str = "", page_size: int = 1000) -> Iterator[StoredObject]:  # noqa: ARG002
        has_chunks = CHUNK_FOLDER.fullmatch(under)
        listings = self._chunks.unexpired(under, after) if has_chunks else [self._listing_with(under)]
        for listing in listings:
            first = bisect_right(listing.objects, max(under, after), key=KEY)
            for each in listing.objects[first:]:
                if not each.key.startswith(under):
                    return
                yield StoredObject(each.key, each.size_bytes, each.age_seconds, each.storage_class, each.stored_at)

    def _entry(self, key: str) -> PastObject | None:
        entries = self._listing_with(key).objects
        at = bisect_left(entries, key, key=KEY)
        return entries[at] if at < len(entries) and entries[at].key == key else None

    def _listing_with(self, key: str) -> PastListing:
        top_folder = "".join(key.partition("/")[:2])
        return self._listings.of(block_prefix(key) or top_folder)
