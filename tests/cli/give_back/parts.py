"""The parts of `give-back` on a real etcd, for tests that act between them or at a certain write."""

import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from typing import cast

from agent.cli.give_back.comparison import Comparison
from agent.cli.give_back.deletions import Deletions
from agent.cli.give_back.key_client import Event, KeyClient, Write
from agent.cli.give_back.members import Members
from agent.cli.give_back.target import find_target
from agent.cli.give_back.writer import Outcome, Writer
from agent.cli.keys.download import NamedSnapshot, Snapshots, starting_with
from agent.interfaces import Clock
from agent.model.faults import Unavailable
from agent.model.ids import ClientUrl
from agent.model.known import UnknownReason
from agent.settings import loading
from agent.wiring.clients import Wiring
from tests.kit.etcd.cluster import PATIENCE_S, Server
from tests.kit.keys_rig import KeysRig

Reply = tuple[int, list[bool]]
Fate = Callable[[Callable[[], Reply]], Reply]
"""What happens to a write. It gets a function that sends it."""


def lost(keys: KeysRig, count: int, value: bytes = b"old") -> dict[bytes, bytes]:
    """Write keys below /p/, take a snapshot, delete them, and return them."""
    pairs = {b"/p/%04d" % number: value for number in range(count)}
    keys.put(pairs)
    keys.snapshot()
    keys.delete(b"/p/")
    return pairs


def arrives(send: Callable[[], Reply]) -> Reply:
    return send()


def request_is_lost(_: object) -> Reply:
    raise Unavailable(UnknownReason.TIMEOUT, "no reply")


def reply_is_lost(send: Callable[[], Reply]) -> Reply:
    return request_is_lost(send())


class StepClock:
    """A clock that advances only by sleeping."""

    def __init__(self) -> None:
        self.slept = timedelta(0)

    def now(self) -> datetime:
        return datetime.fromisoformat("2026-01-01T00:00Z") + self.slept

    def sleep(self, duration: timedelta) -> None:
        self.slept += duration


class Network(KeyClient):
    """The real client, whose writes and events a test can lose or delay."""

    def __init__(self) -> None:
        super().__init__()
        self.fates: list[Fate] = []  # of the next writes
        self.sent: list[bytes] = []
        self.shows_events = threading.Event()  # each write sets it
        self.shows_events.set()
        self.silent: set[ClientUrl] = set()  # their watches deliver no more events

    def write(self, endpoint: ClientUrl, writes: Sequence[Write]) -> Reply:
        self.sent += (each.key for each in writes)
        self.shows_events.set()
        return (self.fates.pop(0) if self.fates else arrives)(partial(super().write, endpoint, writes))

    @contextmanager
    def watch(self, endpoint: ClientUrl, prefix: bytes, after: int) -> Iterator[Iterator[list[Event]]]:
        def delayed(events: Iterator[list[Event]]) -> Iterator[list[Event]]:
            for each in events:
                assert not each or self.shows_events.wait(PATIENCE_S)
                yield [] if endpoint in self.silent else each

        with super().watch(endpoint, prefix, after) as events:
            yield delayed(events)


@dataclass
class Parts:
    etcd: Network
    members: Members
    writer: Writer

    def compare(self) -> Comparison:
        return Comparison(self.writer.index, self.members.get)

    def run(self, comparison: Comparison, clock: StepClock | None = None) -> Iterator[tuple[bytes, Outcome]]:
        """Write ten keys to a transaction."""
        return self.writer.run(comparison, 10, cast("Clock", clock or StepClock()), lambda: False)


@contextmanager
def parts_for(keys: KeysRig, servers: Sequence[Server] = ()) -> Iterator[Parts]:
    """Provide the parts that write the latest snapshot's /p/ to these servers, by default to the rig's own.

    With the rig's own, a search for a member takes no time.
    """
    clients, urls = Wiring(loading.load(keys.config)), [each.client_url for each in servers or [keys.server]]
    with ExitStack() as stack:
        etcd = stack.enter_context(closing(Network()))
        index = stack.enter_context(Snapshots(clients).open(NamedSnapshot("latest"), starting_with(b"/p/")))
        members = find_target(etcd, urls, b"/p/", clients).members
        if not servers:
            members.clock = cast("Clock", StepClock())
        deletions = stack.enter_context(closing(Deletions(members, [b"/p/"], members.revision)))
        deletions.follow()
        yield Parts(etcd, members, Writer(index, members, deletions, members.revision, None))
