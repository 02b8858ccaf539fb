"""Estimates from a sample which prefix fills a running member's database, so that `status` can name it."""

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
"""With these, the standard error of a share is at most 2.5 points."""

MOST_LEVELS = 3
MOST_BYTES = 100
LEAST_SHARE = 0.1
"""The status page needs no login. It never names a key, and a deeper level only if that is short and large."""


def largest_prefix_in(database: Path) -> tuple[bytes, float] | None:
    """Return `largest_prefix` for a database that etcd may be writing. Raise Refused if it cannot be read."""
    with durable_files.refusing(f"reading {database}"):
        return largest_prefix(key_versions.sample(database, SAMPLED_PAGES))


def largest_prefix(sample: Iterable[tuple[bytes, float]]) -> tuple[bytes, float] | None:
    """Return the largest prefix with its share, or a longer one that has most of that.

    Return None if the keys without a prefix take more.
    """
    shares: defaultdict[bytes, defaultdict[bytes, float]] = defaultdict(lambda: defaultdict(float))
    without_prefix = 0.0
    for key, share in sample:
        prefixes = list(_prefixes(key))
        without_prefix += 0 if prefixes else share
        for parent, child in pairwise((b"", *prefixes)):
            shares[parent][child] += share

    found = None
    least = without_prefix
    children = shares[b""]
    while children and (largest := max(children.items(), key=itemgetter(1)))[1] > least:
        least = least if found else max(LEAST_SHARE, largest[1] / 2)
        found = largest
        children = shares[largest[0]]

    return found


def _prefixes(key: bytes) -> Iterator[bytes]:
    prefix = b""
    for _level in range(MOST_LEVELS):
        prefix, _ = child_of(prefix, key, b"/")
        if prefix == key or len(prefix) > MOST_BYTES:
            return
        yield prefix
