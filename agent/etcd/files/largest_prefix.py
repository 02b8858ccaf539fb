"""Estimates from a sample which prefix fills a running member's database, so that `status` can name it.

A *prefix* ends with a slash, and its *level* is its depth: `/registry/` is on the first level, and `/registry/events/`
on the second. A *share* is a fraction of the database's file, from 0 to 1.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import pairwise
from operator import itemgetter
from pathlib import Path

from agent.etcd.files import key_versions
from agent.etcd.files.prefixes import child_of
from agent.system import durable_files

SAMPLED_PAGES = 400
"""With so many pages, the standard error of a share is at most 2.5 percentage points."""

# The status page needs no login, so it must reveal little. It never names a whole key, and has these limits.
MOST_LEVELS = 3  # the deepest level of a prefix that it names
MOST_BYTES = 100  # the greatest length of such a prefix
LEAST_SHARE = 0.1  # a prefix below the first level is named only if it has more than this share


def largest_prefix_in(database: Path) -> tuple[bytes, float] | None:
    """Return `largest_prefix` for a database that etcd may be writing. Raise Refused if it cannot be read."""
    with durable_files.refusing(f"reading {database}"):
        return largest_prefix(key_versions.sample(database, SAMPLED_PAGES))


def largest_prefix(sample: Iterable[tuple[bytes, float]]) -> tuple[bytes, float] | None:
    """Return the largest prefix of the first level with its share, or a longer prefix that has most of that share.

    `sample` has keys with their shares. With `/registry/` at 80 % and `/registry/events/` at 60 %, the result is the
    latter, with 0.6. Return None if the keys without a prefix take at least as much as any prefix.
    """
    # Add up the share of each prefix, under the prefix of the level above it: `shares[b"/a/"][b"/a/b/"]`. The first
    # level is under b"".
    shares: defaultdict[bytes, defaultdict[bytes, float]] = defaultdict(lambda: defaultdict(float))  # by parent
    without_prefix = 0.0
    for key, share in sample:
        prefixes = list(_prefixes(key))
        without_prefix += 0 if prefixes else share
        for parent, child in pairwise((b"", *prefixes)):
            shares[parent][child] += share

    # Descend along the largest prefix of each level, while that has more than `share_to_beat`.
    largest = None
    share_to_beat = without_prefix
    children = shares[b""]
    while children:
        prefix, share = max(children.items(), key=itemgetter(1))
        if share <= share_to_beat:
            break
        if largest is None:  # this is the first level; every deeper one needs more than half of its share
            share_to_beat = max(LEAST_SHARE, share / 2)
        largest = (prefix, share)
        children = shares[prefix]

    return largest


def _prefixes(key: bytes) -> Iterator[bytes]:
    """Yield the prefixes of a key that may be named, shortest first: `/a/` and `/a/b/` for the key `/a/b/c`."""
    prefix = b""
    for _level in range(MOST_LEVELS):
        prefix, _ = child_of(prefix, key, b"/")
        if prefix == key or len(prefix) > MOST_BYTES:
            return
        yield prefix
