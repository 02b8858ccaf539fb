"""Notes which keys clients delete while `give-back` runs.

The command must not revive such a key. But a transaction's condition cannot tell a key that was missing all along from
one that a client has written and deleted since the comparison. A watch can.

The command uses this in three steps for each batch of keys:

1. `follow` makes sure that the watches run.
2. `has` says which keys a client has deleted. They are left out.
3. A watch lags, so a deletion may show only after the write. `wait_for` therefore waits until the watches have shown
   the write itself. Then `has` knows all earlier deletions, and a key that was revived is deleted again.

If the command changes to another member, the watches move there too. Each resumes after its last event, so it misses
none.
"""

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
from agent.system.temporary_folder import NoRoom

TIMEOUT = timedelta(minutes=1)
"""How long the watches may take to show a write of this command."""
SILENCE = timedelta(seconds=3)
"""If a watch has not shown what is awaited after this long, `wait_for` checks that its member still serves."""
CATCH_UP = timedelta(milliseconds=500)
"""The pause after the watches have resumed. etcd sends a resumed watch its backlog every 100 ms.

The pause lets that backlog arrive before the next write. It is not needed for safety: a deletion that shows later is
handled too, but its key is then written and must be deleted again.
"""


class Deletions:
    """Reads the watch of each prefix on a thread. Methods raise a CallError if one cannot go on without a gap.

    Each prefix has a watch of its own, because the user's role may allow no wider one.
    """

    def __init__(self, members: Members, prefixes: Sequence[bytes], after: int) -> None:
        """Prepare to note the deletions after this revision. No watch runs until `follow` is called."""
        self._members = members
        self._watches = ExitStack()  # closing it ends the running watches and their threads
        self._endpoint: ClientUrl | None = None  # where the watches run; None until etcd has confirmed them all

        # The watches' threads write the fields below while they hold `_changed`, and then notify it.
        self._changed = threading.Condition()
        self._revisions = dict.fromkeys(prefixes, after)  # by prefix: its watch has shown all events up to this one
        self._last_deletion = 0  # the revision of the newest deletion that was seen
        self._confirmed: set[bytes] = set()  # the prefixes whose watch etcd has confirmed
        self._failure: CallError | None = None  # why a watch has ended
        # The deletions are kept on disk, so that memory does not limit their number. `refusing` turns a failure of that
        # temporary file into a CallError.
        with scratch.refusing():
            self._tables = scratch.temporary_tables()
            self._tables.execute("CREATE TABLE deleted (key, revision, PRIMARY KEY (key, revision))")

    def close(self) -> None:
        self._watches.close()
        self._tables.close()

    def has(self, key: bytes, after: int, before: float = math.inf) -> bool:
        """Return whether a deletion of the key strictly between these revisions was seen so far.

        False is final only for the revisions up to one that `wait_for` has awaited for this key.
        """
        if self._last_deletion <= after:  # saves the query
            return False
        query = "SELECT 1 FROM deleted WHERE key = ? AND revision > ? AND revision < ?"
        with self._changed, scratch.refusing():
            return self._tables.execute(query, (key, after, before)).fetchone() is not None

    def follow(self) -> None:
        """Make sure that the member in use serves, and that the watches run on it. Call this before each write."""
        # A full disk is this machine's failure, so another member would not help.
        if isinstance(self._failure, NoRoom):
            raise self._failure

        # Start the watches if they have never run, if the command has moved to another member, or if one has ended.
        if self._members.serving() != self._endpoint or self._failure is not None:
            has_run_before = bool(self._confirmed)  # so the watches may have a backlog
            self._members.read(self._resume)  # this tries another member if the watches cannot start at this one
            if has_run_before:
                self._members.clock.sleep(CATCH_UP)
                self._members.serving()  # the member may have failed during the pause

    def wait_for(self, revision: int, keys: Sequence[bytes]) -> None:
        """Wait until the watches of these keys have shown an event of this revision, and so every earlier one.

        Pass only keys that were written at this revision. A watch advances only by events below its own prefix, so
        the wait for any other key could last until `TIMEOUT`. Raise a CallError after that time.
        """
        prefixes = [prefix for prefix in self._revisions if any(key.startswith(prefix) for key in keys)]
        end = self._members.clock.now() + TIMEOUT
        while not self._comes_true(lambda: all(self._revisions[prefix] >= revision for prefix in prefixes)):
            if self._members.clock.now() > end:
                raise self._failure or Unavailable(UnknownReason.TIMEOUT, "the watch for deletions does not keep up")
            self.follow()

    def _comes_true(self, condition: Callable[[], bool]) -> bool:
        """Wait for the condition, for at most `SILENCE` or until a watch fails. Return whether it holds."""
        with self._changed:
            self._changed.wait_for(lambda: condition() or self._failure, SILENCE.total_seconds())
            return condition()

    def _resume(self, endpoint: ClientUrl) -> None:
        """End the watches, and start them again at this member, each after its last event."""
        # An ending thread stores a failure. So the fields are reset only after `close` has joined the old threads.
        self._watches.close()
        self._endpoint = None
        self._confirmed = set()
        self._failure = None

        # `_watches` closes in reverse order. So this inner stack joins the threads only after their watches have ended.
        threads = self._watches.enter_context(ExitStack())
        for prefix, revision in self._revisions.items():
            events = self._watches.enter_context(self._members.etcd.watch(endpoint, prefix, revision))
            thread = threading.Thread(target=self._read, name="deletions", args=(prefix, events), daemon=True)
            thread.start()
            threads.callback(thread.join)

        if not self._comes_true(lambda: len(self._confirmed) == len(self._revisions)):
            raise self._failure or Unavailable(UnknownReason.TIMEOUT, f"Watch at {endpoint}: it is not confirmed")
        self._endpoint = endpoint

    def _read(self, prefix: bytes, events: Iterator[list[Event]]) -> None:
        """Store the deletions that one watch shows, until it ends. This runs on that watch's thread."""
        try:
            for batch in events:
                with self._changed, scratch.refusing():
                    if deleted := [(event.key, event.revision) for event in batch if event.deleted]:
                        self._tables.executemany("INSERT OR IGNORE INTO deleted VALUES (?, ?)", deleted)
                        _, newest = deleted[-1]
                        self._last_deletion = max(self._last_deletion, newest)
                    if batch:
                        self._revisions[prefix] = batch[-1].revision
                    # Any batch confirms the watch. etcd's confirmation itself arrives as an empty batch.
                    self._confirmed.add(prefix)
                    self._changed.notify_all()
        except CallError as failure:
            with self._changed:
                self._failure = failure
                self._changed.notify_all()
