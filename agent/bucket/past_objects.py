"""A read-only view of a cluster's backups and records as they were at a past time, made from the bucket's versions.

`--as-of` uses it in place of `Objects`, so the ordinary clients read the past. A top folder, such as `snapshots/`, is
listed whole when it is first read (`past_listings`). Only a generation's chunks are listed in parts (`past_chunks`). So
avoid a listing of `log/` itself, which would read the versions of all chunks.
"""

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
    """The objects of `live` as of `time`. Ages still count to the present. Thread-safe.

    `watch` shows the progress of a listing; the default shows nothing. `name` is what messages call `live`.
    """

    def __init__(
        self,
        live: Objects,
        time: datetime,
        watch: Watch = lambda _: nullcontext(lambda _: None),
        name: str = "the bucket",
    ) -> None:
        super().__init__(live)
        self.time = time.replace(microsecond=0)  # S3's dates are whole seconds, and nothing in this second may count
        self._name = name
        self._listings = PastListings(live, self.time, watch)
        self._chunks = PastChunks(self._listings)

    def __str__(self) -> str:
        return f"{self._name} as of {timestamp(self.time)}"

    def address(self, key: str) -> dict[str, str]:
        """Name the version of that time, so that every read of `Objects` gets it. Raise NotFound if there is none."""
        entry = self._entry(key)
        if entry is None:
            raise NotFound(f"{self.root}{key} is not in {self}")
        return {**super().address(key), "VersionId": entry.version}

    def _is_listed(self, key: str) -> bool:
        """Return whether the view's version still exists. `Objects.confirming_absence` asks this after a 404.

        It lists the key's versions again, because that version may have expired since the view was listed.
        """
        wanted = (key, self.address(key)["VersionId"])
        return any((version.key, version.id) == wanted for version in versions(self, key))

    def changed_at(self, key: str) -> datetime | None:
        """Return when an object of the view was first deleted or overwritten, or None if it is untouched."""
        entry = self._entry(key)
        return None if entry is None else entry.changed_at

    def stored_at(self, key: str) -> datetime | None:
        """Return when S3 stored an object of the view, or None if it did not exist then."""
        entry = self._entry(key)
        return None if entry is None else entry.stored_at

    def first_deletion(self, folder: str, stored_since: datetime) -> datetime | None:
        """Return the earliest deletion before the view's time of an object directly in this folder, or None.

        Only objects that were stored at or after `stored_since` count. With this, `--as-of` finds out whether chunks
        that follow the newest snapshot were already deleted, and so which earlier time would still have them.
        """
        if CHUNK_FOLDER.fullmatch(folder):
            return self._chunks.first_deletion(folder, stored_since)
        return min(self._listing_with(folder).deletions(folder, stored_since), default=None)

    def folders(self, under: str) -> Iterator[str]:
        parts = (stored.key.removeprefix(under).partition("/") for stored in self.listed(under))
        names = (name for name, slash, _ in parts if slash)
        return (f"{under}{name}/" for name, _ in groupby(names))  # the keys are sorted, so this drops all repetitions

    def keys(self, under: str) -> Iterator[str]:
        return (stored.key for stored in self.listed(under) if "/" not in stored.key.removeprefix(under))

    def listed(self, under: str, after: str = "", page_size: int = 1000) -> Iterator[StoredObject]:  # noqa: ARG002
        """Yield the objects of that time below `under` whose keys sort after `after`.

        `page_size` is only there to match `Objects.listed`. A folder of chunks is listed block by block, as far as the
        caller reads.
        """
        is_chunk_folder = CHUNK_FOLDER.fullmatch(under)
        listings = self._chunks.unexpired(under, after) if is_chunk_folder else [self._listing_with(under)]
        for listing in listings:
            # The listing is sorted, and may cover more than `under`. Begin after both `under` and `after`.
            first = bisect_right(listing.objects, max(under, after), key=KEY)
            for past in listing.objects[first:]:
                if not past.key.startswith(under):
                    return
                yield StoredObject(past.key, past.size_bytes, past.age_seconds, past.storage_class, past.stored_at)

    def _entry(self, key: str) -> PastObject | None:
        """Return the version that this key had at the view's time, or None if the object did not exist then."""
        entries = self._listing_with(key).objects
        position = bisect_left(entries, key, key=KEY)
        return entries[position] if position < len(entries) and entries[position].key == key else None

    def _listing_with(self, key: str) -> PastListing:
        """Return the listing that covers this key or prefix: that of its block of chunks, or else of its top folder."""
        top_folder = "".join(key.partition("/")[:2])  # `snapshots/` for `snapshots/000001/…`; else the whole key
        return self._listings.of(block_prefix(key) or top_folder)
