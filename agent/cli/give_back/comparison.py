"""Compares the keys of an earlier state with those of the running cluster, and selects the ones to give back.

"The snapshot" here is that earlier state, also if a replay has made it. The operator is shown the result, and makes a
`Choice`. Each key is then written on the condition that it still has the `mod_revision` that this comparison found. So
the comparison need not read all keys at one revision, and clients may write during it and during the prompt.
"""

from array import array
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple

from agent.cli.give_back.key_client import MOST_OPERATIONS
from agent.cli.give_back.kubernetes import ENCRYPTED, PROTOBUF, ROOT
from agent.cli.keys.index import Entry, KeyIndex
from agent.etcd.key_value import KeyValue

KEY_BYTES = 8 << 10
"""The bytes that count as one key. A larger key and value count as several, so batches and the rate bound bytes too."""

SAME_VALUE = -1
"""Stands in for a key's `mod_revision` if the cluster has the snapshot's value.

Such a key is never written, so its real revision is not needed. One number can thus also store the key's `State`.
"""


class State(StrEnum):
    """How a key of the snapshot compares with the cluster."""

    MISSING = "missing"
    DIFFERS = "differs"
    SAME = "same"  # the same value; the lease may differ


STATES = {0: State.MISSING, SAME_VALUE: State.SAME}
"""The state for each special value of `Compared.mod_revision`. Any real revision means that the values differ."""


class Leases(StrEnum):
    """What to do with a key that had a lease. `preview.LEASE_CHOICES` explains each choice."""

    SKIP = "skip"
    KEEP = "keep"
    RENEW = "renew"
    DROP = "drop"


class Compared(NamedTuple):
    """One key of the snapshot, with what the comparison has found in the cluster."""

    entry: Entry  # the key, and where the snapshot has its value
    lease: int  # its lease in the snapshot; 0: none
    mod_revision: int  # the revision of its last write in the cluster; 0: it is missing; or SAME_VALUE
    current_lease: int  # its lease in the cluster, which it keeps if it is overwritten; 0: none

    @property
    def state(self) -> State:
        return STATES.get(self.mod_revision, State.DIFFERS)


@dataclass(frozen=True, slots=True)
class Choice:
    """What the operator wants to give back."""

    overwrite: bool  # also write keys that have another value in the cluster, and not only missing ones
    leases: Leases | None
    """None: not chosen yet. Keys with a lease are then selected, so the preview sees whether it must ask."""

    def selects(self, key: Compared) -> bool:
        """Return whether this key is to be written."""
        wanted = key.state is State.MISSING or (key.state is State.DIFFERS and self.overwrite)
        return wanted and not (key.lease and self.leases is Leases.SKIP)


class Comparison:
    """The result for each key of the snapshot. Keys that only the cluster has are not read.

    There may be millions of keys, so only three 8-byte numbers are kept for each. Iterating reads the keys from the
    index again, and pairs them with those numbers by position.
    """

    def __init__(
        self,
        index: KeyIndex,
        get: Callable[[Sequence[bytes]], Sequence[KeyValue | None]],
        on_keys: Callable[[int], None] = lambda _: None,
        entries: Callable[[], Iterator[Entry]] | None = None,
    ) -> None:
        """Compare all keys now. `index` has the snapshot's keys, and `get` reads keys from the running cluster.

        `on_keys` is called with the number of keys compared so far. `entries` yields the keys to compare, in the order
        of writing; by default all. It is called again for each iteration, and must always yield the same order.
        """
        self.index = index
        self._entries = entries or index.existing
        self.is_of_kubernetes = False  # a key or a value looks like Kubernetes'; the preview then warns

        # The fields of `Compared`, with one item for each key.
        self._leases = array("q")
        self._revisions = array("q")
        self._current_leases = array("q")
        for batch in batches(self._entries(), weight, MOST_OPERATIONS):
            for entry, current in zip(batch, get([entry.key for entry in batch]), strict=True):
                self._note(index.read(entry), current)
            on_keys(len(self._leases))

    def __iter__(self) -> Iterator[Compared]:
        return map(Compared, self._entries(), self._leases, self._revisions, self._current_leases, strict=True)

    def _note(self, old: KeyValue, current: KeyValue | None) -> None:
        """Append the result for one key. `old` is the snapshot's version, and `current` the cluster's, if any."""
        self._leases.append(old.lease)
        if current is None:
            self._revisions.append(0)
            self._current_leases.append(0)
        else:
            self._revisions.append(SAME_VALUE if current.value == old.value else current.mod_revision)
            self._current_leases.append(current.lease)
        self.is_of_kubernetes |= old.key.startswith(ROOT) or old.value.startswith((PROTOBUF, ENCRYPTED))


def weight(entry: Entry) -> float:
    """Return how many keys this one counts as in a batch and in the rate: 1, or more if it exceeds `KEY_BYTES`."""
    return max(1.0, (len(entry.key) + entry.value_bytes) / KEY_BYTES)


def batches[T](items: Iterable[T], weight_of: Callable[[T], float], most: float) -> Iterator[list[T]]:
    """Yield the items in batches of at most this weight. A heavier item is a batch of its own."""
    batch: list[T] = []
    total = 0.0
    for item in items:
        item_weight = weight_of(item)
        if batch and total + item_weight > most:
            yield batch
            batch = []
            total = 0.0
        batch.append(item)
        total += item_weight
    if batch:
        yield batch
