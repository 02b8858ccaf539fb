"""Adds up keys by prefix, for the tree that `space` prints.

A snapshot may have millions of keys. They arrive sorted, so the keys of each prefix are adjacent, and one pass sums
them. Each prefix keeps only its largest children, so the memory does not grow with the keys.

The pass is a chain of iterators. `_leaves` sums each snapshot's keys into the tree's leaves. `tree` merges the two
snapshots' leaves. `_node` and `_children` call each other to group those, one level at a time.
"""

import heapq
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import groupby
from operator import add, itemgetter
from typing import NamedTuple

from agent.cli.keys.index import Sizes


class Usage(NamedTuple):
    """The sums over some keys, in the chosen snapshot and in the earlier one."""

    keys: int = 0  # that exist
    versions: int = 0  # that no compaction has dropped, including the current ones and deletions
    stored_bytes: int = 0  # of all versions, with etcd's metadata
    history_bytes: int = 0  # the part of that which a compaction would drop
    data_bytes: int = 0  # the current keys and values, as a client reads them
    earlier_keys: int = 0  # in the earlier snapshot
    earlier_stored_bytes: int = 0

    def plus(self, other: Usage) -> Usage:
        """Return the sum of each field."""
        return Usage._make(map(add, self, other, strict=True))


NO_USAGE = Usage()


class Node(NamedTuple):
    """A prefix, or a single key."""

    path: bytes
    is_key: bool
    usage: Usage
    children: tuple[Node, ...] = ()  # the largest first
    others: int = 0  # the number of children that were too small to be kept in `children`
    others_usage: Usage = NO_USAGE  # their sums, which `usage` includes


@dataclass(frozen=True, slots=True)
class Shape:
    """How much of the tree to keep."""

    depth: int  # levels below the root
    top: int  # children to keep for each prefix
    separator: bytes = b"/"


Keys = Iterator[tuple[bytes, Usage]]
"""Keys in order with their usage, to be read once.

A key that both snapshots have occurs twice, with one snapshot's fields filled each time. An item may also be the sum of
several keys (see `_leaves`).
"""


def tree(prefix: bytes, sizes: Iterable[Sizes], earlier: Iterable[Sizes], shape: Shape) -> Node:
    """Return the tree below a prefix. `sizes` and `earlier` are the two snapshots' keys, each in order."""
    # Move the earlier snapshot's sums into the `earlier_` fields. Adding up the merged stream then gives each node the
    # figures of both snapshots, even if only one of them has it.
    earlier_leaves = (
        (key, Usage(earlier_keys=usage.keys, earlier_stored_bytes=usage.stored_bytes))
        for key, usage in _leaves(prefix, earlier, shape)
    )
    merged = heapq.merge(_leaves(prefix, sizes, shape), earlier_leaves, key=itemgetter(0))
    return _node(prefix, merged, shape.depth, shape)


def _leaves(prefix: bytes, sizes: Iterable[Sizes], shape: Shape) -> Keys:
    """Yield one item for each leaf of the tree below the prefix.

    A leaf is a single key, or a prefix on the tree's last level. Such a prefix is yielded with the sums of all its
    keys, under its first key, from which `_children` finds the prefix again. With depth 1, /a/x and /a/y give one item
    for /a/x, and /b gives its own.
    """
    # This loop runs for every key, so it adds plain numbers, and builds a Usage only for each leaf.
    # The leaf that is being summed. `first_key` is None before the first leaf. `leaf_prefix` is also None for a leaf
    # that is a single key, so that the next key always begins another leaf.
    first_key = leaf_prefix = None
    # The leaf's sums, as in `Usage`. `stored`, `current` and `data` are bytes, and `stored - current` is the history.
    keys = versions = stored = current = data = 0
    for key, its_versions, its_stored, its_current, its_data in sizes:
        if leaf_prefix is None or not key.startswith(leaf_prefix):
            if not key.startswith(prefix):  # outside the tree
                continue

            # This key begins another leaf, so the last one is complete.
            if first_key is not None:
                yield first_key, Usage(keys, versions, stored, stored - current, data)
            first_key = key
            leaf_prefix = _last_level(prefix, key, shape)
            keys = versions = stored = current = data = 0

        versions += its_versions
        stored += its_stored
        if its_current:  # the stored bytes of the current version, which a deleted key lacks
            keys += 1
            current += its_current
            data += its_data

    if first_key is not None:
        yield first_key, Usage(keys, versions, stored, stored - current, data)


def _child_of(prefix: bytes, key: bytes, separator: bytes) -> tuple[bytes, bool]:
    """Return the next longer prefix of a key, or else the key itself, and whether it is the key.

    After `/registry/`, the key `/registry/pods/a` gives `/registry/pods/`. A separator at the start of a key ends no
    level, so `/registry/` is on the first.
    """
    at = key.find(separator, len(prefix) or 1)
    return (key, True) if at < 0 else (key[: at + len(separator)], False)


def _last_level(prefix: bytes, key: bytes, shape: Shape) -> bytes | None:
    """Return a key's prefix on the tree's last level, or None if the key itself is a node.

    With depth 2 below the empty prefix, /a/b/c gives /a/b/, and /a/b gives None.
    """
    for _ in range(shape.depth):
        prefix, is_key = _child_of(prefix, key, shape.separator)
        if is_key:
            return None
    return prefix


def _node(prefix: bytes, keys: Keys, depth: int, shape: Shape) -> Node:
    """Return the node of a prefix, with `depth` levels below it. Only its largest children are held in memory."""
    if depth == 0:
        return Node(prefix, is_key=False, usage=_total(usage for _, usage in keys))

    # `largest` is a heap with the smallest child on top. `-position` breaks ties in favour of the earlier child.
    largest: list[tuple[int, int, Node]] = []
    others = 0
    others_usage = NO_USAGE
    for position, child in enumerate(_children(prefix, keys, depth, shape)):
        # Rank by the larger of both sizes, so that a prefix which has vanished is shown too.
        size = max(child.usage.stored_bytes, child.usage.earlier_stored_bytes)
        if len(largest) < shape.top:
            heapq.heappush(largest, (size, -position, child))
        else:
            _, _, smallest = heapq.heappushpop(largest, (size, -position, child))
            others += 1
            others_usage = others_usage.plus(smallest.usage)

    children = tuple(child for _, _, child in sorted(largest, reverse=True))
    usage = _total(child.usage for child in children).plus(others_usage)
    return Node(prefix, is_key=False, usage=usage, children=children, others=others, others_usage=others_usage)


def _children(prefix: bytes, keys: Keys, depth: int, shape: Shape) -> Iterator[Node]:
    """Yield each key and each prefix directly below `prefix`, in order."""
    # `_child_of` gives the child that a key belongs to: the next longer prefix, or the key itself if it has no further
    # separator. `groupby` can collect each child's keys, because they are adjacent.
    for (path, is_key), group in groupby(keys, lambda item: _child_of(prefix, item[0], shape.separator)):
        if is_key:
            yield Node(path, is_key=True, usage=_total(usage for _, usage in group))
        else:
            yield _node(path, group, depth - 1, shape)


def _total(usages: Iterator[Usage]) -> Usage:
    total = next(usages, NO_USAGE)
    for usage in usages:
        total = total.plus(usage)
    return total
