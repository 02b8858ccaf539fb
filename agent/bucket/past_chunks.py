"""Lists a generation's chunks as they were at the time of `--as-of`, and only as far as an answer needs.

With a chunk each second, each day leaves 170 pages of versions and delete markers. So they are listed in blocks. A
block is the 1,000 chunks whose keys differ only in the last three digits. Keys count down (see `chunk_store`), so a
higher block number means older chunks. A walk goes from newer blocks to older ones, and can end early for two reasons:

- The shipper goes on after the newest chunk that exists. So once the walk reaches chunks from before some time that
  still existed, all further ones are from before that time too. Deleted chunks do not show that: after their deletion,
  the shipper may have used lower numbers again.
- Retention deletes all chunks before the oldest one that it keeps. So once the walk reaches expired chunks, no further
  chunk is left. But two deletions by hand can look like that, and the shipper then goes on behind them. So the walk
  ends there only if it has passed a chunk that exists, or if `--as-of` already warns of deleted chunks.

Neither reason holds if the chunks' numbers have begun at 1 again, as in an emptied bucket. Low numbers then have new
chunks, and the walk must go on to the end. `_precedes_only_older` tests for that.

Each block is a `PastListing`. Its `objects` are the chunks that existed at the time of `--as-of`. Its `end` has the
dates of its oldest chunks, deleted or not, and is None if the block was *unused*: it had no version or delete marker.
"""

import re
from collections.abc import Iterator
from datetime import datetime, timedelta
from functools import cache

from agent.bucket.chunk_store import FOLDER, LAST_NUMBER, chunk_name
from agent.bucket.past_listings import DATED_KEYS, PastListing, PastListings

CHUNK_KEY = re.compile(rf"(?P<prefix>{FOLDER.pattern}(?P<block>\d{{9}}))\d{{3}}\.zst")
LAST_BLOCK = LAST_NUMBER // 1000

BETWEEN_EXPIRIES = timedelta(minutes=5)
"""The least time between the deletions of two blocks for them to count as two cleanups of retention.

Deletions that are closer together may belong to one cleanup, which need not have reached the older chunks. Nor need a
cleanup have seen a chunk that was uploaded less than this time before a deletion.
"""


def block_prefix(key: str) -> str | None:
    """Return the prefix of a chunk's block, or None for another key."""
    match = CHUNK_KEY.fullmatch(key)
    return None if match is None else match["prefix"]


class PastChunks:
    """Yields the blocks of a generation's folder, newest first. Thread-safe."""

    def __init__(self, listings: PastListings) -> None:
        self._listings = listings
        self._next_used_block = cache(self._find_used_block)
        self._known_incomplete: set[str] = set()  # the folders in which `first_deletion` has found one

    def unexpired(self, folder: str, after: str) -> Iterator[PastListing]:
        """Yield the blocks until the walk reaches chunks that retention had deleted. Any other gap does not end it.

        The walk begins with the block that has the key `after`. If that is no chunk's key, it begins with the newest.
        """
        newer: PastListing | None = None  # the block that was yielded last
        # A caller that begins at a chunk's key has already found a newer chunk.
        may_end = block_prefix(after) is not None or folder in self._known_incomplete
        for block in self._blocks(folder, after):
            if may_end and self._is_expired(folder, newer, block) and self._precedes_only_older(folder, block):
                return
            yield block
            newer = block
            may_end = may_end or bool(block.objects)

    def first_deletion(self, folder: str, stored_since: datetime) -> datetime | None:
        """Return the earliest deletion of a chunk that was stored at or after this time, or None."""
        deletions: list[datetime] = []
        newer: PastListing | None = None  # the block before this one
        may_end = False
        for block in self._blocks(folder, ""):
            deletions += block.deletions(folder, stored_since)
            may_end = may_end or bool(block.objects or deletions)

            # `block.end` dates the block's oldest chunks. If those are from before that time, so are all further
            # blocks, unless the shipper has gone back behind this block. It does so only if the block is empty, and an
            # older chunk is left. Retention leaves none.
            is_older = block.end is not None and block.end.latest < stored_since
            has_expired = may_end and self._is_expired(folder, newer, block)
            if is_older and (block.objects or has_expired) and self._precedes_only_older(folder, block):
                break
            newer = block

        if deletions:
            self._known_incomplete.add(folder)
        return min(deletions, default=None)

    def _is_expired(self, folder: str, newer: PastListing | None, block: PastListing) -> bool:
        """Return whether retention seems to have deleted this block, and so all further ones."""
        # Retention begins with chunk 1. While that exists, any deletion was made by hand.
        return newer is not None and _have_expired(newer, block) and not self._first_chunk(folder).objects

    def _first_chunk(self, folder: str) -> PastListing:
        return self._listings.of(folder + chunk_name(1))

    def _blocks(self, folder: str, after: str) -> Iterator[PastListing]:
        """Yield the blocks from that of the key `after`, or else from the newest. Unused blocks are skipped."""
        number = _block_number(after) if block_prefix(after) else self._next_used_block(folder, "")
        while number is not None and number <= LAST_BLOCK:
            prefix = f"{folder}{number:09d}"
            block = self._listings.of(prefix)
            if block.end is not None:  # it had a version or a delete marker by the time of `--as-of`
                yield block
                number += 1
            else:  # let S3 find the next used block, instead of listing each unused one
                number = self._next_used_block(folder, f"{prefix}999.zst")

    def _find_used_block(self, folder: str, after: str) -> int | None:
        """Return the number of the next block after this key that had a version or a delete marker, or None."""
        return _block_number(self._listings.first_key(folder, after, block_prefix) or "")

    def _precedes_only_older(self, folder: str, block: PastListing) -> bool:
        """Return whether it is safe to end the walk here: all chunks in further blocks were uploaded before these."""
        # The dates of only a few keys prove nothing, because those may be stray objects outside the shipper's sequence.
        if block.end is None or block.end.keys < DATED_KEYS:
            return False

        # If the numbers have begun again since this block, chunk 1 was uploaded again, and has a later date. If chunk 1
        # has left neither a version nor a delete marker, nothing shows such a new beginning.
        first_chunk = self._first_chunk(folder).end
        return first_chunk is None or first_chunk.latest < block.end.earliest


def _block_number(key: str) -> int | None:
    match = CHUNK_KEY.fullmatch(key)
    return None if match is None else int(match["block"])


def _have_expired(newer: PastListing, older: PastListing) -> bool:
    """Return whether both blocks are empty, and retention has deleted the older one.

    A cleanup of retention spares the newer chunks. `aws s3 rm` begins with the newest chunks, and must not count,
    because older chunks may remain. So a chunk of the newer block must have existed clearly before the older block's
    deletion, and clearly after it. A later deletion alone proves nothing: it may be a second run of `aws s3 rm`.
    """
    if newer.objects or older.objects or older.last_deletion is None:
        return False
    return newer.had_an_object(older.last_deletion - BETWEEN_EXPIRIES, older.last_deletion + BETWEEN_EXPIRIES)
