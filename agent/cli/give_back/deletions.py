"""Notes which keys clients delete while `give-back` runs.

A condition cannot tell a missing key from one that a client has written and deleted since. A watch can.
The watches follow the member in use. Each resumes after its last event, so it misses none.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from datetime import timedelta

from agent.cli.give_back.key_client import Event
from agent.cli.give_back.members import Members
from agent.cli.shared import scratch
from agent.model.faults import CallError, Unavailable
from agent.model.ids import ClientUrl
from agent.model.known import UnknownReason

TIMEOUT = timedelta(minutes=1)
SILENCE = timedelta(seconds=3)
"""After this wait for a watch, its member is checked."""
CATCH_UP = timedelta(milliseconds=500)
"""etcd sends a resumed watch its backlog every 100 ms. A key whose deletion shows in time needs no undo."""


class Deletions:
    """Reads the watch of each prefix on a thread. Methods raise a CallError if one cannot go on without a gap.

    Each prefix has a watch of its own, because the user's role may allow no wider one.
    """

    def __init__(self, members: Members, prefixes: Sequence[bytes], after: int) -> None:
        """`follow` begins to watch."""
        self._members = members
        self._watches = ExitStack()
        self._endpoint: ClientUrl | None = None  # of the watches, once all are confirmed
        self._changed = threading.Condition()
        self._revisions = dict.fromkeys(prefixes, after)  # each watch has shown all events up to this one
        self._last_deletion = 0  # its revision
        self._confirmed: set[bytes] = set()
        self._failure: CallError | None = None
        with scratch.refusing():
            self._tables = scratch.temporary_tables()
            self._tables.execute("CREATE TABLE deleted (key, revision, PRIMARY KEY (key, revision))")

    def close(self) -> None:
        self._watches.close()
        self._tables.close()

    def has(self, key: bytes, after: int, before: float = math.inf) -> bool:
        """Return whether a deletion of the key between these revisions was seen so far."""
        if self._last_deletion <= after:
            return False
        query = "SELECT 1 FROM deleted WHERE key = ? AND revision > ? AND revision < ?"
        with self._changed, scratch.refusing():
            return self._tables.execute(query, (key, after, before)).fetchone() is not None

    def follow(self) -> None:
        """Return once a member has served just now, and has the watches."""
        if isinstance(self._failure, scratch.NoRoom):
            raise self._failure
        if self._members.serving() != self._endpoint or self._failure is not None:
            has_begun = bool(self._confirmed)
            self._members.read(self._resume)
            if has_begun:
                self._members.clock.sleep(CATCH_UP)
                self._members.serving()

    def wait_for(self, revision: int, keys: Sequence[bytes]) -> None:
        """Return once the watches of these keys have shown an event of this revision, and so every earlier one."""
        prefixes = [prefix for prefix in self._revisions if any(key.startswith(prefix) for key in keys)]
        end = self._members.clock.now() + TIMEOUT
        while not self._comes_true(lambda: all(self._revisions[prefix] >= revision for prefix in prefixes)):
            if self._members.clock.now() > end:
                raise self._failure or Unavailable(UnknownReason.TIMEOUT, "the watch for deletions does not keep up")
            self.follow()

    def _comes_true(self, condition: Callable[[], bool]) -> bool:
        with self._changed:
            self._changed.wait_for(lambda: condition() or self._failure, SILENCE.total_seconds())
            return condition()

    def _resume(self, endpoint: ClientUrl) -> None:
        self._watches.close()
        self._endpoint, self._confirmed, self._failure = None, set(), None
        threads = self._watches.enter_context(ExitStack())  # joined once the watches have ended
        for prefix, revision in self._revisions.items():
            events = self._watches.enter_context(self._members.etcd.watch(endpoint, prefix, revision))
            thread = threading.Thread(None, self._read, "deletions", (prefix, events), daemon=True)
            thread.start()
            threads.callback(thread.join)
        if not self._comes_true(lambda: len(self._confirmed) == len(self._revisions)):
            raise self._failure or Unavailable(UnknownReason.TIMEOUT, f"Watch at {endpoint}: it is not confirmed")
        self._endpoint = endpoint

    def _read(self, prefix: bytes, events: Iterator[list[Event]]) -> None:
        try:
            for batch in events:
                with self._changed, scratch.refusing():
                    if deleted := [(each.key, each.revision) for each in batch if each.deleted]:
                        self._tables.executemany("INSERT OR IGNORE INTO deleted VALUES (?, ?)", deleted)
                        self._last_deletion = max(self._last_deletion, deleted[-1][1])
                    if batch:
                        self._revisions[prefix] = batch[-1].revision
                    self._confirmed.add(prefix)
                    self._changed.notify_all()
        except CallError as failure:
            with self._changed:
                self._failure = failure
                self._changed.notify_all()
