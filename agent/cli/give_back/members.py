"""Keeps `give-back` on a member that serves, and moves it to another member of the same cluster when that one fails.

A member *serves* if it answers a linearizable read with the cluster's ID, at no earlier revision than was seen. Each
generation has an ID of its own, so after a recovery during the run, no member serves.

A failed read is repeated at the next member that serves. A write is sent only once, because one that got no reply may
still commit. The caller must then call `move`, and read the keys to find out what has happened.
"""

import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import partial

from agent.cli.give_back.key_client import KeyClient, Write
from agent.cli.shared.progress import print_above
from agent.etcd.errors import AUTHENTICATION
from agent.etcd.key_value import KeyValue
from agent.interfaces import Clock
from agent.model.faults import CallError, Refused, Unavailable, try_read
from agent.model.ids import ClientUrl
from agent.model.known import Unknown, UnknownReason
from agent.model.units import duration
from agent.system.clock import SystemClock

PATIENCE = timedelta(minutes=1)
"""How long a search for a serving member may take."""
PAUSE = timedelta(seconds=1)
"""The wait before each round of that search. An election takes about as long."""


@dataclass(slots=True)
class Members:
    """A connection to the cluster that fails over between its members. Use it from one thread.

    Methods raise a CallError if etcd refuses, or no member serves in time.
    """

    etcd: KeyClient  # its `cluster_id` is set, so it accepts no other cluster's answer
    prefix: bytes  # a key prefix that the etcd user may read, for the read that checks a member
    endpoint: ClientUrl  # the member in use
    revision: int  # the highest revision of the cluster that a check or a write has shown
    listing: Callable[[], Sequence[ClientUrl]]  # returns the members' URLs: those of `--endpoint`, or else from EC2
    listed: Sequence[ClientUrl]  # the last result of `listing`
    stop: threading.Event = field(default_factory=threading.Event)  # set by Ctrl-C; ends a search for a member
    clock: Clock = field(init=False)

    def __post_init__(self) -> None:
        self.clock = SystemClock(self.stop)  # its sleeps end early once `stop` is set

    def serving(self) -> ClientUrl:
        """Check that the member in use serves, or else move to one that does. Return its endpoint."""
        self.read(self._confirm)
        return self.endpoint

    def get(self, keys: Sequence[bytes]) -> list[KeyValue | None]:
        """Return each key's current version, or None for a missing key. The read is linearizable."""
        return self.read(partial(self.etcd.get, keys=keys))

    def below(self, prefix: bytes) -> Iterator[KeyValue]:
        """Yield the keys with a prefix, in order. Each page is a linearizable read of its own."""
        after = None
        while page := self.read(partial(self.etcd.page, prefix=prefix, after=after)):
            yield from page
            after = page[-1].key

    def grant_lease(self, ttl_seconds: int) -> int:
        """Return the ID of a new lease.

        This may be repeated like a read: a lease whose grant got no reply stays without keys, and expires.
        """

        def grant(endpoint: ClientUrl) -> int:
            self._confirm(endpoint)  # a grant changes the cluster, so it needs the same check as `write`
            return self.etcd.grant_lease(endpoint, ttl_seconds)

        return self.read(grant)

    def write(self, writes: Sequence[Write]) -> tuple[int, list[bool]]:
        """Send the writes once. Return their revision, and for each write whether its condition held.

        Call `serving` just before. The connection is reopened to whatever has the address now, which may be another
        cluster, and the cluster ID in the reply would show that only after the write.
        """
        revision, succeeded = self.etcd.write(self.endpoint, writes)
        self.revision = max(self.revision, revision)
        return revision, succeeded

    def read[T](self, call: Callable[[ClientUrl], T]) -> T:
        """Make a call that is safe to repeat, and return its result. If it fails, try it again at another member."""
        began = self.clock.now()
        has_moved = False
        while True:
            try:
                return call(self.endpoint)
            except CallError as trouble:
                # If a member that serves has refused the call, any other member would refuse it too.
                if had_no_effect(trouble) and self._why_not(self.endpoint) is None:
                    raise
                # A call may keep failing although members serve, so the attempts have a time limit too. If a member
                # serves, the call gets a second try even after Ctrl-C: it may be the read that finds a write's outcome.
                if has_moved and self._gives_up(began):
                    raise
                self.move(trouble, began)
                has_moved = True

    def move(self, trouble: CallError, since: datetime | None = None) -> None:
        """Switch to a member that serves, after this trouble. Raise Unavailable if none does within `PATIENCE`.

        That time counts from `since`, by default from now. Even if it is over, or Ctrl-C was pressed, each member is
        asked once. The member in use is asked last, because it has just failed.
        """
        since = since or self.clock.now()
        print_above(f"looking for a member that serves: {trouble}")
        failures = {self.endpoint: str(trouble)}
        while True:
            self.clock.sleep(PAUSE)
            with suppress(CallError):  # if EC2 does not answer, the last list is used
                self.listed = self.listing()
            for endpoint in (*(url for url in self.listed if url != self.endpoint), self.endpoint):
                if (why := self._why_not(endpoint)) is None:
                    print_above(f"going on at {endpoint}")
                    self.endpoint = endpoint
                    return
                failures[endpoint] = why
            if self._gives_up(since):
                break

        when = "before the stop" if self.stop.is_set() else f"within {duration(PATIENCE)}"
        what = f"no member of cluster {self.etcd.cluster_id} served {when}"
        raise Unavailable(UnknownReason.UNREACHABLE, f"{what} ({'; '.join(failures.values())}): see `status`")

    def _gives_up(self, since: datetime) -> bool:
        return self.stop.is_set() or self.clock.now() >= since + PATIENCE

    def _why_not(self, endpoint: ClientUrl) -> str | None:
        """Return why this member does not serve, or None if it does."""
        result = try_read(partial(self._confirm, endpoint))
        return result.detail if isinstance(result, Unknown) else None

    def _confirm(self, endpoint: ClientUrl) -> None:
        """Raise a CallError unless this member serves. If it does, note the cluster's present revision."""
        _, revision = self.etcd.position(endpoint, self.prefix)  # raises if the cluster ID is another
        # A restore by hand can keep the cluster's ID. The lower revision then shows that the compared data is gone.
        if revision < self.revision:
            raise Unavailable(UnknownReason.FAILED, f"{endpoint} is back at revision {revision}, from {self.revision}")
        self.revision = revision


def had_no_effect(trouble: CallError) -> bool:
    """Return whether etcd has refused the call or its credentials, so that it certainly changed nothing."""
    return isinstance(trouble, Refused) or any(text in str(trouble) for text in AUTHENTICATION)
