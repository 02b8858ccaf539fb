"""Etcd without an agent, for comparison: the best that perfect knowledge can do, by hand."""

from __future__ import annotations

import base64
import contextlib
import os
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from agent.lab.etcd import members
from tests.kit.etcd.cluster import Cluster, _free_block

VALUE_BYTES = 4096
PUTS_PER_TXN = 100
"""Of etcd's --max-txn-ops of 128, and well below --max-request-bytes."""


@contextlib.contextmanager
def three(binary: Path, folder: Path) -> Iterator[Cluster]:
    """Three servers that are not started yet; gone at the end."""
    folder.mkdir()
    with Cluster(binary, folder, [], _free_block()) as cluster:
        cluster.servers = [cluster.new_server() for _ in range(3)]
        yield cluster


def first_write(addresses: list[str], within_s: float = 120.0) -> float:
    """Wait until some member acknowledges a write; returns the moment (monotonic seconds)."""
    deadline, moments = time.monotonic() + within_s, list[float]()

    def write(address: str) -> None:
        while not moments and time.monotonic() < deadline:
            if members.put(address, "bench", "first", 1.0) is not None:
                moments.append(time.monotonic())
            time.sleep(0.02)

    with ThreadPoolExecutor(len(addresses)) as pool:  # a member without a leader holds a write until its timeout
        list(pool.map(write, addresses))
    assert moments, f"no write was acknowledged within {within_s:g} s"
    return min(moments)


def random_value() -> bytes:
    return os.urandom(VALUE_BYTES)


def fill(address: str, size_mb: int, value: Callable[[], bytes] = random_value) -> None:
    """Write this many megabytes of 4 KiB values, each under its own key, in transactions."""
    for first in range(0, size_mb * 1_000_000 // VALUE_BYTES, PUTS_PER_TXN):
        puts = [_put(f"fill/{first + number:012d}", value()) for number in range(PUTS_PER_TXN)]
        answer = members.ask(address, "/v3/kv/txn", {"success": puts}, 60.0)
        assert answer is not None, "a transaction was not acknowledged"
        assert "header" in answer, answer


def _put(key: str, value: bytes) -> dict[str, object]:
    return {"request_put": {"key": base64.b64encode(key.encode()).decode(), "value": base64.b64encode(value).decode()}}
