"""Estimates from a sample which prefix fills a running member's database, so that `status` can name it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

from agent.etcd.files import key_versions
from agent.keyspace.prefixes import child_of
from agent.system import durable

SAMPLED_PAGES = 400
"""With these, the standard error of a share is at most 2.5 points."""

MOST_LEVELS, MOST_BYTES = 3, 100
"""The status page needs no login, so it names only short prefixes, and never a key."""


def largest_prefix_in(database: Path) -> tuple[bytes, float] | None:
    """Return `largest_prefix` for a database that etcd may be writing. Raise Refused if it cannot be read."""
    with durable.refusing(f"reading {database}"):
        return largest_prefix(key_versions.sample(database, SAMPLED_PAGES))


def largest_prefix(sample: Iterable[tuple[bytes, float]]) -> tuple[bytes, float] | None:
    """Return the largest prefix with its share, or a longer one that has most of that. None if no key has one."""
    shares: defaultdict[bytes, defaultdict[bytes, float]] = defaultdict(lambda: defaultdict(float))
    for key, share in sample:
        prefix = b""
        for _ in range(MOST_LEVELS):
            child, _ = child_of(prefix, key, b"/")
            if child == key or len(child) > MOST_BYTES:
                break
            shares[prefix][child] += share
            prefix = child
    found, least = None, 0.0
    children = shares[b""]
    while children and (child_and_share := max(children.items(), key=lambda each: each[1]))[1] > least:
        found, least = child_and_share, least or child_and_share[1] / 2
        children = shares[found[0]]
    return found
