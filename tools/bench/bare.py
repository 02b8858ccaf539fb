"""Etcd without an agent, for comparison: the best that perfect knowledge can do, by hand."""

import contextlib
import os
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from pathlib import Path

from agent.etcd.library import grpc
from agent.etcd.protobuf_fields import encode_bytes
from lab.etcd import members
from tests.kit.etcd.cluster import PATIENCE_S, Cluster, _free_block

VALUE_BYTES = 4096
PUTS_PER_TXN = 100
"""Of etcd's --max-txn-ops of 128, and well below --max-request-bytes."""


@contextlib.contextmanager
def three(binary: Path, folder: Path, **environment: str) -> Iterator[Cluster]:
    """Three servers that are not started yet; gone at the end."""
    folder.mkdir()
    with Cluster(binary, folder, [], _free_block()) as cluster:
        cluster.environment = environment
        cluster.servers = [cluster.new_server() for _ in range(3)]
        yield cluster


def first_write(addresses: list[str], within_s: float = 120.0, tls: members.ClientTls | None = None) -> float:
    """Wait until some member acknowledges a write; returns the moment (monotonic seconds)."""
    deadline, moments = time.monotonic() + within_s, list[float]()

    def write(address: str) -> None:
        while not moments and time.monotonic() < deadline:
            if members.put(address, "bench", "first", 1.0, tls) is not None:
                moments.append(time.monotonic())
            time.sleep(0.02)

    with ThreadPoolExecutor(len(addresses)) as pool:  # a member without a leader holds a write until its timeout
        list(pool.map(write, addresses))
    assert moments, f"no write was acknowledged within {within_s:g} s"
    return min(moments)


def channel(address: str, tls: members.ClientTls | None = None) -> grpc.Channel:
    """Return a gRPC channel to a member's client port."""
    target, options = f"{address}:2379", [("grpc.enable_http_proxy", 0)]
    if tls is None:
        return grpc.insecure_channel(target, options)
    credentials = grpc.ssl_channel_credentials(*(each.read_bytes() for each in (tls.ca, tls.key, tls.cert)))
    return grpc.secure_channel(target, credentials, options)


def random_value() -> bytes:
    return os.urandom(VALUE_BYTES)


def fill(address: str, size_mb: int, value: Callable[[], bytes] = random_value) -> None:
    """Write this many megabytes of 4 KiB values, each under its own key, in transactions."""
    puts = (put(b"fill/%012d" % number, value()) for number in range(size_mb * 1_000_000 // VALUE_BYTES))
    transact(address, puts, PUTS_PER_TXN, in_flight=1)


def put(key: bytes, value: bytes) -> bytes:
    """Return an encoded `RequestOp`."""
    return encode_bytes(2, encode_bytes(1, key) + encode_bytes(2, value))


def transact(address: str, operations: Iterable[bytes], per_transaction: int, in_flight: int) -> None:
    """Send encoded `RequestOp` messages in transactions. etcd's JSON gateway is too slow for a gigabyte."""
    fields = (encode_bytes(2, each) for each in operations)
    with channel(address) as opened:
        txn = opened.unary_unary("/etcdserverpb.KV/Txn")
        calls = deque()
        while request := b"".join(islice(fields, per_transaction)):
            calls.append(txn.future(request, PATIENCE_S))
            if len(calls) == in_flight:
                calls.popleft().result()
        for call in calls:
            call.result()
