"""Compares a snapshot's keys with those of the running cluster, and selects the ones to give back."""

from __future__ import annotations

from array import array
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple, TypeVar

from agent.cli.give_back.key_client import MOST_OPERATIONS
from agent.cli.give_back.kubernetes import ENCRYPTED, PROTOBUF, ROOT
from agent.cli.keys.index import Entry, KeyIndex
from agent.etcd.key_value import KeyValue

T = TypeVar("T")

KEY_BYTES = 8 << 10
"""A larger key and value count as several keys, so that batches and the rate are bounded in bytes too."""

SAME_VALUE = -1


class State(StrEnum):
    """A snapshot's key in the cluster."""

    MISSING = "missing"
    DIFFERS = "differs"
    SAME = "same"


STATES = {0: State.MISSING, SAME_VALUE: State.SAME}
"""By `Compared.mod_revision`."""


class Leases(StrEnum):
    """What to do with a key that had a lease."""

    SKIP = "skip"
    KEEP = "keep"
    RENEW = "renew"
    DROP = "drop"


class Compared(NamedTuple):
    entry: Entry
    lease: int  # in the snapshot
    mod_revision: int  # in the cluster; 0: it is missing; or SAME_VALUE
    current_lease: int  # in the cluster

    @property
    def state(self) -> State:
        return STATES.get(self.mod_revision, State.DIFFERS)


@dataclass(frozen=True, slots=True)
class Choice:
    """What the operator wants to give back."""

    overwrite: bool
    leases: Leases | None  # None: not chosen yet

    def selects(self, key: Compared) -> bool:
        wanted = key.state is State.MISSING or (key.state is State.DIFFERS and self.overwrite)
        return wanted and not (key.lease and self.leases is Leases.SKIP)


class Comparison:
    """The result for each key of the snapshot, in 24 bytes of memory. Keys that only the cluster has are not read."""

    def __init__(
        self,
        index: KeyIndex,
        get: Callable[[Sequence[bytes]], Sequence[KeyValue | None]],
        on_keys: Callable[[int], None] = lambda _: None,
        entries: Callable[[], Iterator[Entry]] | None = None,
    ) -> None:
        """`entries` yields the keys to compare, in the order of writing; by default all."""
        self.index = index
        self._entries = entries or index.existing
        self.is_of_kubernetes = False
        self._leases = array("q")
        self._revisions = array("q")
        self._current_leases = array("q")
        for batch in batches(self._entries(), weight, MOST_OPERATIONS):
            for entry, current in zip(batch, get([each.key for each in batch]), strict=True):
                self._note(index.read(entry), current)
            on_keys(len(self._leases))

    def __iter__(self) -> Iterator[Compared]:
        return map(Compared, self._entries(), self._leases, self._revisions, self._current_leases)

    def _note(self, old: KeyValue, current: KeyValue | None) -> None:
        self._leases.append(old.lease)
        if current is None:
            self._revisions.append(0)
            self._current_leases.append(0)
        else:
            self._revisions.append(SAME_VALUE if current.value == old.value else current.mod_revision)
            self._current_leases.append(current.lease)
        self.is_of_kubernetes |= old.key.startswith(ROOT) or old.value.startswith((PROTOBUF, ENCRYPTED))


def weight(entry: Entry) -> float:
    """Return the number of keys that this one counts as."""
    return max(1.0, (len(entry.key) + entry.value_bytes) / KEY_BYTES)


def batches(items: Iterable[T], weight_of: Callable[[T], float], most: float) -> Iterator[list[T]]:
    """Yield the items in batches of at most this weight. A heavier item is a batch of its own."""
    batch: list[T] = []
    total = 0.0
    for item in items:
        own = weight_of(item)
        if batch and total + own > most:
            yield batch
            batch = []
            total = 0.0
        batch.append(item)
        total += own
    if batch:
        yield batch
