"""Adds up keys by prefix, as a tree of bounded size."""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import groupby
from operator import add, itemgetter
from typing import NamedTuple

from agent.cli.keys.index import Sizes
from agent.etcd.files.prefixes import child_of


class Usage(NamedTuple):
    """The sums over some keys."""

    keys: int = 0  # that exist
    versions: int = 0  # that no compaction has dropped, including the current ones and deletions
    stored_bytes: int = 0  # of all versions, with etcd's metadata
    history_bytes: int = 0  # the part of that which a compaction would drop
    data_bytes: int = 0  # the current keys and values, as a client reads them
    earlier_keys: int = 0  # in the earlier snapshot
    earlier_stored_bytes: int = 0

    def plus(self, other: Usage) -> Usage:
        return Usage._make(map(add, self, other))


NO_USAGE = Usage()


class Node(NamedTuple):
    """A prefix, or a single key."""

    path: bytes
    is_key: bool
    usage: Usage
    children: tuple[Node, ...] = ()  # the largest first
    others: int = 0  # the number of smaller children
    others_usage: Usage = NO_USAGE


@dataclass(frozen=True, slots=True)
class Shape:
    """How much of the tree to keep."""

    depth: int
    top: int  # children of each prefix
    separator: bytes = b"/"


Keys = Iterator[tuple[bytes, Usage]]
"""Keys in order, to be read once. Each snapshot adds its own, and one key may stand for all below a prefix."""


def tree(prefix: bytes, sizes: Iterable[Sizes], earlier: Iterable[Sizes], shape: Shape) -> Node:
    """Return the tree below a prefix. Both streams are in the order of keys."""
    then = (
        (key, Usage(earlier_keys=usage.keys, earlier_stored_bytes=usage.stored_bytes))
        for key, usage in _leaves(prefix, earlier, shape)
    )
    return _node(prefix, heapq.merge(_leaves(prefix, sizes, shape), then, key=itemgetter(0)), shape.depth, shape)


def _leaves(prefix: bytes, sizes: Iterable[Sizes], shape: Shape) -> Keys:
    """Yield the keys below the prefix. Those that share a prefix of the last level are summed, under the first one."""
    first = shared = None
    keys = versions = stored = current = data = 0
    for key, its_versions, its_stored, its_current, its_data in sizes:
        if shared is None or not key.startswith(shared):
            if not key.startswith(prefix):
                continue
            if first is not None:
                yield first, Usage(keys, versions, stored, stored - current, data)
            first = key
            shared = _last_level(prefix, key, shape)
            keys = versions = stored = current = data = 0
        versions += its_versions
        stored += its_stored
        if its_current:
            keys += 1
            current += its_current
            data += its_data
    if first is not None:
        yield first, Usage(keys, versions, stored, stored - current, data)


def _last_level(prefix: bytes, key: bytes, shape: Shape) -> bytes | None:
    """Return a key's prefix on the tree's last level, or None if the key itself is a node."""
    for _ in range(shape.depth):
        prefix, is_key = child_of(prefix, key, shape.separator)
        if is_key:
            return None
    return prefix


def _node(prefix: bytes, keys: Keys, depth: int, shape: Shape) -> Node:
    """Return the node of a prefix, with `depth` levels below it. Only its largest children are held in memory."""
    if depth == 0:
        return Node(prefix, is_key=False, usage=_total(usage for _, usage in keys))

    largest: list[tuple[int, int, Node]] = []  # a heap; of two children of one size, the earlier is the greater
    others = 0
    others_usage = NO_USAGE
    for position, child in enumerate(_children(prefix, keys, depth, shape)):
        size = max(child.usage.stored_bytes, child.usage.earlier_stored_bytes)  # shows what has vanished, too
        if len(largest) < shape.top:
            heapq.heappush(largest, (size, -position, child))
        else:
            _, _, smallest = heapq.heappushpop(largest, (size, -position, child))
            others, others_usage = others + 1, others_usage.plus(smallest.usage)

    children = tuple(child for _, _, child in sorted(largest, reverse=True))
    usage = _total(each.usage for each in children).plus(others_usage)
    return Node(prefix, is_key=False, usage=usage, children=children, others=others, others_usage=others_usage)


def _children(prefix: bytes, keys: Keys, depth: int, shape: Shape) -> Iterator[Node]:
    """Yield each key and each prefix directly below `prefix`, in order."""
    for (path, is_key), group in groupby(keys, lambda each: child_of(prefix, each[0], shape.separator)):
        if is_key:
            yield Node(path, is_key=True, usage=_total(usage for _, usage in group))
        else:
            yield _node(path, group, depth - 1, shape)


def _total(usages: Iterator[Usage]) -> Usage:
    total = next(usages, NO_USAGE)
    for usage in usages:
        total = total.plus(usage)
    return total
