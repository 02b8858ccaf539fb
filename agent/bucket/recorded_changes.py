"""Writes and reads the changes that agents and commands record in the bucket, for the command `history`.

Each object holds one *batch* of changes from one writer. Its key has the time of its newest change, as a countdown, so
a listing begins with the newest objects (`agent.model.bucket.recorded_changes`). No decision reads these objects.

A read is bounded in requests, bytes and time, however many objects there are. An invalid object hides no other.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from itertools import islice

from agent.aws.objects import Objects, StoredObject
from agent.interfaces import Clock
from agent.model.bucket.recorded_changes import FOLDER, Batch, BatchName
from agent.model.faults import try_read
from agent.model.known import Unknown, UnknownReason
from agent.model.limits import DOCUMENT, MIB
from agent.model.units import duration

# The bounds of one call of `newest`.
PAGE = 1000  # objects in one request of a listing
MOST_LISTED = 3 * PAGE
MOST_BYTES = 32 * MIB
WITHIN = timedelta(seconds=30)  # no read of an object begins later than this after the call

TOO_SLOW = Unknown(UnknownReason.TIMEOUT, f"S3 took more than {duration(WITHIN)} for the newer ones")


@dataclass(frozen=True, slots=True)
class Recorded:
    """The changes in the newest objects, and what may be missing."""

    batches: tuple[Batch, ...] = ()  # newest first
    unread: tuple[Unknown, ...] = ()  # why objects were not read: one entry for each kind of failure
    cut_off_at: datetime | None = None  # `most` or `MOST_BYTES` was reached, so changes up to this time may be missing


class RecordedChanges:
    """The objects below `assembly/recorded/`. Thread-safe. Its methods raise CallError."""

    def __init__(self, objects: Objects, clock: Clock) -> None:
        self._objects = objects
        self._clock = clock

    def add(self, batch: Batch, writer: str) -> None:
        """Store the batch as a new object. `writer` is an instance ID, or `COMMAND`."""
        # The nonce makes the key unique, so the write needs no condition.
        self._objects.put(batch.named(writer, self._clock.nonce()).key, batch.to_json(), once=False)

    def written_by(self, writer: str) -> list[tuple[BatchName, float]]:
        """Return this writer's objects among the newest `PAGE`, with their ages in seconds. It takes one request.

        A restarted agent learns from them what it has uploaded already, and how often.
        """
        named = ((_valid_name(stored), stored.age_seconds) for stored in self._listed(PAGE))
        return [(name, age_seconds) for name, age_seconds in named if name is not None and name.writer == writer]

    def newest(self, most: int, since: datetime | None = None) -> Recorded:
        """Read at most `most` of the newest objects, and none that has only changes before `since`."""
        deadline = self._clock.now() + WITHIN

        # Choose the objects by the listing alone. It begins with the newest, so the first that is too old ends it.
        chosen: list[BatchName] = []
        failures: list[Unknown] = []
        size_bytes = 0
        cut_off_at = None
        for count, stored in enumerate(self._listed(MOST_LISTED), start=1):
            name = _valid_name(stored)
            if name is None:
                failures.append(self._invalid(stored))
            elif since is not None and name.newest_at < since:
                break
            elif len(chosen) == most or size_bytes + stored.size_bytes > MOST_BYTES:
                cut_off_at = name.newest_at
                break
            else:
                chosen.append(name)
                size_bytes += stored.size_bytes
            if count == MOST_LISTED:
                failures.append(Unknown(UnknownReason.OURS, f"only {MOST_LISTED} objects of {FOLDER} are listed"))

        # Read the chosen objects. One that has expired since the listing gives None, and is no failure.
        answers = self._objects.in_parallel(partial(self._read, deadline), chosen)
        failures += (answer for answer in answers if isinstance(answer, Unknown))
        batches = tuple(answer for answer in answers if isinstance(answer, Batch))
        return Recorded(batches, _by_kind(failures), cut_off_at)

    def _listed(self, most: int) -> Iterator[StoredObject]:
        return islice(self._objects.listed(FOLDER, page_size=PAGE), most)

    def _invalid(self, stored: StoredObject) -> Unknown:
        """Return the failure for an object that `_valid_name` rejects."""
        return Unknown(UnknownReason.MALFORMED, f"{self._objects.url}/{stored.key} is not from an agent or a command")

    def _read(self, deadline: datetime, name: BatchName) -> Batch | Unknown | None:
        return TOO_SLOW if self._clock.now() >= deadline else try_read(partial(self._batch, name))

    def _batch(self, name: BatchName) -> Batch | None:
        """Return the object's batch, or None if the object has expired since the listing."""
        answer = self._objects.get(name.key, trust_404=True)  # a false 404 only hides one batch from `history`
        if answer is None:
            return None
        return self._objects.parsed(name.key, answer["Body"], partial(Batch.from_json, name))


def _valid_name(stored: StoredObject) -> BatchName | None:
    """Return what the key says, or None if the listing already shows that the object is invalid."""
    name = BatchName.in_key(stored.key)
    if name is None or stored.size_bytes > DOCUMENT.most:
        return None
    return name if name.is_plausible(stored.stored_at) else None


def _by_kind(failures: Sequence[Unknown]) -> tuple[Unknown, ...]:
    """Return the first failure of each kind, with the number of the others."""
    counts = Counter(failure.why for failure in failures)
    summaries = []
    for why, count in counts.items():
        first = next(failure for failure in failures if failure.why is why)
        summaries.append(first if count == 1 else Unknown(why, f"{first.detail} (and {count - 1} more)"))
    return tuple(summaries)
