"""Limits how much freed memory glibc's heap keeps. Does nothing with another C library.

glibc gives each thread its own arena (mallopt(3), M_ARENA_MAX), and other threads cannot reuse the megabytes that a
transfer frees there. Over six transfers of 200 MB, peak memory grew from 144 to 260 MB by default. With two arenas it
stayed between 138 and 154 MB, at the same speed.

Existing arenas are never removed, so a long-lived process calls `limit_arenas` first. Over four cycles of a 32 MB
snapshot and a restore test, an agent that did so returned to 91 MB each time (peak 143 MB). One that called it at the
first transfer grew from 84 to 161 MB (peak 192 MB).

The trim and mmap thresholds keep their defaults. Raising them saved a third of the CPU time for hashing and
compression, but almost nothing over a whole upload, and cost up to 70 MB.
"""

import ctypes
from collections.abc import Iterator
from contextlib import contextmanager, suppress

M_ARENA_MAX = -8
ARENAS = 2


def limit_arenas() -> None:
    """Limit glibc to `ARENAS` arenas from now on."""
    with suppress(AttributeError, OSError):
        ctypes.CDLL(None).mallopt(M_ARENA_MAX, ARENAS)


@contextmanager
def trimming() -> Iterator[None]:
    """Return freed memory to the operating system after a memory-intensive block."""
    limit_arenas()
    try:
        yield
    finally:
        with suppress(AttributeError, OSError):
            ctypes.CDLL(None).malloc_trim(0)
