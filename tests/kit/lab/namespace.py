"""A private network namespace for tests that need IPv6: loopback with the lab's IPv6 network, and no route out.

It needs root. Without root the test is skipped with a hint.
"""

import ctypes
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from lab.addresses import IPV6_NETWORK

CLONE_NEWNET = 0x4000_0000
NONLOCAL_BIND = Path("/proc/sys/net/ipv6/ip_nonlocal_bind")
"""Allows listening on an address that has only a route. Each namespace has its own value."""
HINT = "a network of its own takes root: unshare --user --map-root-user python -m pytest …"


@contextmanager
def network_of_its_own() -> Iterator[None]:
    """Move this thread, and the threads and processes that it starts in the block, into a new namespace."""
    if os.geteuid() != 0:
        pytest.skip(HINT)
    libc = ctypes.CDLL(None, use_errno=True)
    before = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
    try:
        _done(libc.unshare(CLONE_NEWNET), "unshare")
        try:
            for words in ("link set lo up", f"-6 route add local {IPV6_NETWORK} dev lo"):
                subprocess.run(["ip", *words.split()], check=True)
            NONLOCAL_BIND.write_text("1")
            yield
        finally:
            _done(libc.setns(before, CLONE_NEWNET), "setns")
    finally:
        os.close(before)


def _done(result: int, call: str) -> None:
    assert result == 0, f"{call}: {os.strerror(ctypes.get_errno())}"
