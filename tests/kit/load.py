"""The two writers that put load on etcd in tests and benchmarks.

- `Writer` records each write to a lab's cluster, so that a test can ask what was lost and how long clients waited.
  It is the demo's `Ledger`. `under_load` and `steady_load` are its two usual paces besides the default.
- `Flood` records nothing. It writes over gRPC to one member, as fast as etcd takes it or at a rate.
"""

import base64
import http.client
import itertools
import json
import math
import random
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from typing import Any

from agent.etcd.library import grpc
from agent.etcd.protobuf_fields import encode_bytes
from lab.client import Lab
from lab.etcd import members
from lab.etcd.ledger import PREFIX, Ledger, Put, Write, absent
from tests.kit.background import in_background
from tests.kit.lab.harness import endpoints, wait_until

# ---- the writer that records -----------------------------------------------------------------------------------------

STEADY_RATE = 205
"""Writes a second. It is a little above 200, so that an ordinary delay does not take a run below that."""
_WRITERS = itertools.count()


class Writer(Ledger):
    """Writes to a lab's cluster with the lab's TLS, below `prefix` and a number that no other writer has.

    - `through`: the addresses to write through. By default, every machine and server that runs.
    - `per_second`: the rate of all clients together, in place of `pause_s`. A client then keeps its connection until
      a write fails, which costs far less CPU.
    - `put`: writes in place of the JSON gateway, and chooses the member itself.
    """

    def __init__(
        self,
        lab: Lab,
        through: Sequence[str] = (),
        *,
        prefix: str = PREFIX,
        clients: int = 1,
        pause_s: float = 0.02,
        timeout_s: float = 2.0,
        per_second: float | None = None,
        put: Put | None = None,
    ) -> None:
        fixed = ("any member",) if put else tuple(through)
        super().__init__(
            lambda: fixed or endpoints(lab),
            prefix=f"{prefix}{next(_WRITERS)}/",
            clients=clients,
            pause_s=pause_s,
            timeout_s=timeout_s,
        )
        self.lab, self._per_second, self._own_put = lab, per_second, put

    def _put(self, address: str, key: str) -> tuple[int, int] | None:
        if self._own_put:
            return self._own_put(key)
        return members.acknowledged(address, key, key, self._timeout_s, self.lab.tls)

    def _next_pause_s(self) -> float:
        """At a rate, the clients connect at different moments, so that their writes are spread evenly."""
        return random.uniform(0, 0.4) if self._per_second else self._pause_s

    def _write_through(self, address: str) -> None:
        """Write once, or at the rate until a write fails. Up to a second of delay is made up for."""
        if not self._per_second:
            super()._write_through(address)
            return
        if self.lab.tls:
            members.get(address, self.prefix, self._timeout_s, self.lab.tls)  # logs in, if etcd asks for that
        with closing(members.connection(address, self._timeout_s, self.lab.tls)) as connection:
            due, put = time.monotonic(), partial(_put_over, connection)
            while not self._stop.wait(due - time.monotonic()) and self._attempt(address, put):
                due = max(due + self._clients / self._per_second, time.monotonic() - 1)

    def grows(self, writes: int = 30) -> None:
        """Wait for that many further acknowledged writes."""
        wanted = len(self.acknowledged) + writes
        within_s = 60 if self._per_second else 30
        wait_until(lambda: len(self.acknowledged) >= wanted, within_s, f"{writes} more acknowledged writes")

    @property
    def revision(self) -> int:
        """The highest acknowledged revision."""
        return max(each.revision for each in self.acknowledged)

    def rate(self, since: float, until: float) -> float:
        """Return the acknowledged writes a second between two monotonic times."""
        return sum(since <= each.ended < until for each in self.acknowledged) / (until - since)

    def handovers_s(self) -> list[float]:
        """Return the time without an acknowledgement at each change of the leader, whether handed over or lost."""
        pairs = itertools.pairwise(self.acknowledged)
        return [round(later.ended - earlier.ended, 2) for earlier, later in pairs if later.term != earlier.term]

    def missing(self, address: str | None = None, timeout_s: float = 10.0) -> list[Write]:
        """Return the acknowledged writes that a linearizable read lacks: from this member, or any that answers."""
        acknowledged, asked = self.acknowledged, [address] if address else self.lab.addresses()
        for each in asked:
            held = members.get_prefix(each, self.prefix, timeout_s, self.lab.tls)
            if held is not None:
                return absent(acknowledged, held)
        raise AssertionError(f"no member of {asked} answers: what it holds cannot be known")

    def missing_tail(self) -> list[Write]:
        """Return the acknowledged writes that the cluster lacks, by revision. Fails unless they are the last ones."""
        ordered = sorted(self.acknowledged, key=lambda each: (each.revision, each.ended))
        lacking = set(self.missing(self.lab.addresses()[0], 120))
        missing = [each for each in ordered if each in lacking]
        assert missing == ordered[len(ordered) - len(missing) :], f"{missing[0]} is missing, and a later write is not"
        return missing

    def assert_nothing_lost(self) -> None:
        missing = self.missing()
        assert not missing, f"{len(missing)} of {len(self.acknowledged)} acknowledged writes are gone: {missing[:3]}"


def _put_over(connection: http.client.HTTPConnection, key: str) -> tuple[int, int] | None:
    text = base64.b64encode(key.encode()).decode()
    try:
        connection.request(
            "POST",
            "/v3/kv/put",
            json.dumps({"key": text, "value": text}).encode(),
            members.headers_for(connection.host),
        )
        header = json.loads(connection.getresponse().read()).get("header")
    except OSError, http.client.HTTPException, ValueError:
        return None
    return None if header is None else (int(header["revision"]), int(header["raft_term"]))


under_load = partial(Writer, pause_s=0.01, timeout_s=1.0)
"""A `Writer` for the loss of members: it writes more often, and soon gives up on a member that does not answer."""


def steady_load(lab: Lab, per_second: float = STEADY_RATE) -> Writer:
    """Return a `Writer` with enough clients to keep up this rate."""
    return Writer(lab, clients=12, timeout_s=5.0, per_second=per_second)


# ---- the writer that only loads --------------------------------------------------------------------------------------

KEYS = 10_000
IN_FLIGHT, IN_FLIGHT_BYTES = 200, 4_000_000
PATIENCE_S = 60.0


class Flood:
    """Writes one key with each request. It encodes the requests itself, because the stubs would limit the rate."""

    def __init__(self, channel: grpc.Channel, keys: Iterator[str]) -> None:
        self._put: Any = channel.unary_unary("/etcdserverpb.KV/Put")
        self._keys = keys

    def write(self, count: int, value: Callable[[], bytes], per_second: float = math.inf) -> None:
        """Make this many writes, and return when all are acknowledged. A failed write raises `grpc.RpcError`."""
        free, began = threading.Semaphore(min(IN_FLIGHT, IN_FLIGHT_BYTES // len(value()))), time.monotonic()
        calls = []
        for number in range(count):
            if (early := began + number / per_second - time.monotonic()) > 0:
                time.sleep(early)
            free.acquire()
            call = self._put.future(encode_bytes(1, next(self._keys).encode()) + encode_bytes(2, value()), PATIENCE_S)
            call.add_done_callback(lambda _: free.release())
            calls.append(call)
        for call in calls:
            call.result()


@contextmanager
def flood(url: str, keys: Iterator[str] | None = None) -> Iterator[Flood]:
    """Connect to the member with this plain client URL. By default, the writes overwrite `KEYS` keys in turn."""
    with grpc.insecure_channel(url.removeprefix("http://"), [("grpc.enable_http_proxy", 0)]) as channel:
        yield Flood(channel, keys or itertools.cycle(f"load/{number:05d}" for number in range(KEYS)))


@contextmanager
def flooding(urls: Sequence[str], value: bytes = b"x" * 100, clients: int = 4) -> Iterator[None]:
    """Write new keys through these members during the block, one at a time from each client. A member may die."""

    def write(through: Flood) -> None:
        try:
            through.write(1, lambda: value)
        except grpc.RpcError:
            time.sleep(0.1)

    with ExitStack() as stack:
        for client, url in zip(range(clients), itertools.cycle(urls)):
            keys = map(f"load/{client}/{{:08d}}".format, itertools.count())
            stack.enter_context(in_background(partial(write, stack.enter_context(flood(url, keys))), 0))
        yield
