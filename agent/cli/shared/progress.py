"""Shows the progress of a transfer as one line on standard error, if that is a terminal.

No bar goes to standard output, which a script may be reading. Any thread may report progress: the last call wins.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from time import perf_counter

from agent.cli.shared import console
from agent.model.units import size
from agent.system.terminal import one_line

OnBytes = Callable[[int], None]
"""Takes the amount that is done so far. That is usually bytes, but it is in the bar's unit, which may be keys."""

REDRAW_SECONDS = 0.2
WIDTH = 24  # of the bar, in characters
CLEAR = "\r\x1b[K"  # returns to the start of the line, and erases the line


Unit = Callable[[int], str]
"""Returns the text for an amount, such as "1200 keys"."""


def counting(noun: str) -> Unit:
    return lambda count: f"{count} {noun}"


KEYS = counting("keys")


@contextmanager
def progress(
    label: str, total: int, elapsed: Callable[[], float] = perf_counter, unit: Unit = size
) -> Iterator[OnBytes]:
    """Show a bar during the block, and yield the callback that moves it.

    `total` is 0 if it is unknown. `elapsed` is a monotonic clock, in seconds.
    """
    stream = console.bar_stream()
    if stream is None:
        yield lambda _: None
        return

    label = one_line(label)
    began = elapsed()
    drawn_at = -REDRAW_SECONDS  # so that the first call draws

    def on_bytes(done: int) -> None:
        nonlocal drawn_at
        now = elapsed() - began
        if now - drawn_at >= REDRAW_SECONDS:
            drawn_at = now
            stream.write(f"{CLEAR}{label}  {_bar(done, total, unit)}  {_rate(done, now, unit)}")
            stream.flush()

    try:
        yield on_bytes
    finally:
        stream.write(CLEAR)
        stream.flush()


def replaying(entries: int) -> AbstractContextManager[OnBytes]:
    """Return the bar for a replay of so many entries."""
    return progress("replaying", entries, unit=counting("entries"))


def print_above(line: str) -> None:
    """Print a line on standard output while a bar may be shown. The next report draws the bar again."""
    if stream := console.bar_stream():
        stream.write(CLEAR)
        stream.flush()
    console.rows([line])


def _bar(done: int, total: int, unit: Unit) -> str:
    if total <= 0:
        return unit(done)
    share = min(1.0, done / total)
    full = int(share * WIDTH)
    return f"[{'#' * full}{'.' * (WIDTH - full)}] {share:4.0%}  {unit(done)} of {unit(total)}"


def _rate(done: int, seconds: float, unit: Unit) -> str:
    return f"{unit(round(done / seconds))}/s" if seconds > 0 else ""
