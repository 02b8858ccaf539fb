"""Shows the progress of a transfer as one line on standard error, if that is a terminal.

Nothing goes to standard output, which a script may be reading. Any thread may report progress: the last call wins.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from time import perf_counter
from typing import TextIO

from agent.system.terminal import one_line, unfiltered

OnBytes = Callable[[int], None]

REDRAW_SECONDS = 0.2
WIDTH = 24
CLEAR = "\r\x1b[K"


@contextmanager
def progress(
    label: str, total_bytes: int, stream: TextIO, elapsed: Callable[[], float] = perf_counter
) -> Iterator[OnBytes]:
    """Yield a callback that takes the number of bytes done. `total_bytes` is 0 if the size is unknown."""
    if not stream.isatty():
        yield lambda _: None
        return
    stream, label = unfiltered(stream), one_line(label)
    began, shown = elapsed(), [-REDRAW_SECONDS]

    def on_bytes(done: int) -> None:
        now = elapsed() - began
        if now - shown[0] >= REDRAW_SECONDS:
            shown[0] = now
            stream.write(f"{CLEAR}{label}  {_bar(done, total_bytes)}  {_rate(done, now)}")
            stream.flush()

    try:
        yield on_bytes
    finally:
        stream.write(CLEAR)
        stream.flush()


def _bar(done: int, total: int) -> str:
    if total <= 0:
        return f"{done / 1e6:.0f} MB"
    share = min(1.0, done / total)
    full = int(share * WIDTH)
    return f"[{'#' * full}{'.' * (WIDTH - full)}] {share:4.0%}  {done / 1e6:.0f} of {total / 1e6:.0f} MB"


def _rate(done: int, seconds: float) -> str:
    return f"{done / 1e6 / seconds:.0f} MB/s" if seconds > 0 else ""
