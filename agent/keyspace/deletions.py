"""Notes which keys clients delete while `give-back` runs.

A condition cannot tell a missing key from one that a client has written and deleted since. A watch can.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Iterator
from datetime import timedelta

from agent.etcd.key_client import Event
from agent.keyspace import scratch
from agent.model.faults import CallError, Unavailable
from agent.model.known import UnknownReason

TIMEOUT = timedelta(minutes=1)


class Deletions:
    """Reads a watch on a thread, until the watch ends. Methods raise a CallError if it ended too early."""

    def __init__(self, events: Iterator[list[Event]]) -> None:
        self._changed = threading.Condition()
        self._revision = -1  # of the last event; 0 once the watch is confirmed
        self._failure: CallError | None = None
        with scratch.refusing():
            self._tables = scratch.temporary_tables()
            self._tables.execute("CREATE TABLE deleted (key, revision, PRIMARY KEY (key, revision))")
        self._thread = threading.Thread(target=self._read, args=(events,), name="deletions", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Wait for the thread. End the watch first."""
        self._thread.join()
        self._tables.close()

    def has(self, key: bytes, after: int, before: float = math.inf) -> bool:
        """Return whether a deletion of the key between these revisions was seen so far."""
        query = "SELECT 1 FROM deleted WHERE key = ? AND revision > ? AND revision < ?"
        with self._changed, scratch.refusing():
            return self._tables.execute(query, (key, after, before)).fetchone() is not None

    def require_watch(self) -> None:
        """Return once the watch is confirmed, unless it has ended since."""
        self.wait_for(0)
        if self._failure is not None:
            raise self._failure

    def wait_for(self, revision: int) -> None:
        """Return once an event of this revision was seen, and so every earlier one."""
        with self._changed:
            self._changed.wait_for(lambda: self._revision >= revision or self._failure, TIMEOUT.total_seconds())
            if self._revision < revision:
                raise self._failure or Unavailable(UnknownReason.TIMEOUT, "the watch for deletions does not keep up")

    def _read(self, events: Iterator[list[Event]]) -> None:
        try:
            for batch in events:
                with self._changed, scratch.refusing():
                    deleted = ((each.key, each.revision) for each in batch if each.deleted)
                    self._tables.executemany("INSERT OR IGNORE INTO deleted VALUES (?, ?)", deleted)
                    self._revision = max(0, self._revision, *(each.revision for each in batch))
                    self._changed.notify_all()
        except CallError as failure:
            with self._changed:
                self._failure = failure
                self._changed.notify_all()
