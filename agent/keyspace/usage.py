"""Adds up keys by prefix, as a tree of bounded size."""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import groupby
from operator import add, itemgetter
from typing import NamedTuple

from agent.keyspace.index import Entry
from agent.keyspace.prefixes import child_of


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


def _node(prefix: bytes, keys: Iterator[tuple[bytes, Usage]], depth: int, shape: Shape) -> Node:
    if not depth:
        return Node(prefix, False, _total(usage for _, usage in keys))
    largest: list[tuple[int, int, Node]] = []  # a heap
    others, others_usage = 0, NO_USAGE
    groups = groupby(keys, lambda each: child_of(prefix, each[0], shape.separator))
    for number, ((path, is_key), group) in enumerate(groups):
        child = Node(path, True, _total(each for _, each in group)) if is_key else _node(path, group, depth - 1, shape)
        rank = max(child.usage.stored_bytes, child.usage.earlier_stored_bytes)  # shows what has vanished, too
        heapq.heappush(largest, (rank, -number, child))
        if len(largest) > shape.top:
            others, others_usage = others + 1, others_usage.plus(heapq.heappop(largest)[2].usage)
    children = tuple(child for _, _, child in sorted(largest, reverse=True))
    total = _total(each.usage for each in children).plus(others_usage)
    return Node(prefix, False, total, children, others, others_usage)


def _total(usages: Iterator[Usage]) -> Usage:
    total = next(usages, NO_USAGE)
    for each in usages:
        total = total.plus(each)
    return total
