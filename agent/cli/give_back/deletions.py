"""Notes which keys clients delete while `give-back` runs.

A condition cannot tell a missing key from one that a client has written and deleted since. A watch can.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Iterator, Mapping, Sequence
from datetime import timedelta

from agent.cli.give_back.key_client import Event
from agent.cli.shared import scratch
from agent.model.faults import CallError, Unavailable
from agent.model.known import UnknownReason

TIMEOUT = timedelta(minutes=1)


class Deletions:
    """Reads the watch of each prefix on a thread, until it ends. Methods raise a CallError if one ended too early."""

    def __init__(self, watches: Mapping[bytes, Iterator[list[Event]]]) -> None:
        self._changed = threading.Condition()
        self._revisions = dict.fromkeys(watches, -1)  # of the last event; 0 once the watch is confirmed
        self._failure: CallError | None = None
        with scratch.refusing():
            self._tables = scratch.temporary_tables()
            self._tables.execute("CREATE TABLE deleted (key, revision, PRIMARY KEY (key, revision))")
        self._threads = [threading.Thread(None, self._read, "deletions", each, daemon=True) for each in watches.items()]
        for thread in self._threads:
            thread.start()

    def close(self) -> None:
        """Wait for the threads. End the watches first."""
        for thread in self._threads:
            thread.join()
        self._tables.close()

    def has(self, key: bytes, after: int, before: float = math.inf) -> bool:
        """Return whether a deletion of the key between these revisions was seen so far."""
        query = "SELECT 1 FROM deleted WHERE key = ? AND revision > ? AND revision < ?"
        with self._changed, scratch.refusing():
            return self._tables.execute(query, (key, after, before)).fetchone() is not None

    def require_watch(self) -> None:
        """Return once the watches are confirmed, unless one has ended since."""
        self.wait_for(0, list(self._revisions))
        if self._failure is not None:
            raise self._failure

    def wait_for(self, revision: int, keys: Sequence[bytes]) -> None:
        """Return once the watches of these keys have shown an event of this revision, and so every earlier one."""
        prefixes = [prefix for prefix in self._revisions if any(key.startswith(prefix) for key in keys)]

        def is_seen() -> bool:
            return all(self._revisions[each] >= revision for each in prefixes)

        with self._changed:
            self._changed.wait_for(lambda: is_seen() or self._failure, TIMEOUT.total_seconds())
            if not is_seen():
                raise self._failure or Unavailable(UnknownReason.TIMEOUT, "the watch for deletions does not keep up")

    def _read(self, prefix: bytes, events: Iterator[list[Event]]) -> None:
        try:
            for batch in events:
                with self._changed, scratch.refusing():
                    deleted = ((each.key, each.revision) for each in batch if each.deleted)
                    self._tables.executemany("INSERT OR IGNORE INTO deleted VALUES (?, ?)", deleted)
                    self._revisions[prefix] = max(0, self._revisions[prefix], *(each.revision for each in batch))
                    self._changed.notify_all()
        except CallError as failure:
            with self._changed:
                self._failure = failure
                self._changed.notify_all()
