"""Adds up keys by prefix, as a tree of bounded size."""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import groupby
from operator import add, itemgetter
from typing import NamedTuple

from agent.cli.keys.index import Entry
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


@dataclass(frozen=True, slots=True)
class Node:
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
"""Keys in order, to be read once. A key that is in both snapshots appears twice."""


class _Ranked(NamedTuple):
    size: int
    tie_break: int  # unique, and greater for the earlier key
    node: Node


def tree(prefix: bytes, entries: Iterable[Entry], earlier: Iterable[Entry], shape: Shape) -> Node:
    """Return the tree below a prefix. Both streams are in the order of keys."""
    now = ((each.key, _usage(each)) for each in entries)
    then = ((each.key, Usage(0, 0, 0, 0, 0, int(not each.deleted), each.all_bytes)) for each in earlier)
    both = (each for each in heapq.merge(now, then, key=itemgetter(0)) if each[0].startswith(prefix))
    return _node(prefix, both, shape.depth, shape)


def _usage(entry: Entry) -> Usage:
    if entry.deleted:
        return Usage(0, entry.versions, entry.all_bytes, entry.all_bytes)
    history = entry.all_bytes - entry.stored_bytes
    return Usage(1, entry.versions, entry.all_bytes, history, len(entry.key) + entry.value_bytes)


def _node(prefix: bytes, keys: Keys, depth: int, shape: Shape) -> Node:
    """Return the node of a prefix, with `depth` levels below it. Only its largest children are held in memory."""
    if depth == 0:
        return Node(prefix, is_key=False, usage=_total(usage for _, usage in keys))

    largest: list[_Ranked] = []  # a heap
    others, others_usage = 0, NO_USAGE
    for position, child in enumerate(_children(prefix, keys, depth, shape)):
        size = max(child.usage.stored_bytes, child.usage.earlier_stored_bytes)  # shows what has vanished, too
        heapq.heappush(largest, _Ranked(size, -position, child))
        if len(largest) > shape.top:
            others += 1
            others_usage = others_usage.plus(heapq.heappop(largest).node.usage)

    children = tuple(each.node for each in sorted(largest, reverse=True))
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
    for each in usages:
        total = total.plus(each)
    return total
