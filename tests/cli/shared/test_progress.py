"""The progress bar appears only on a terminal."""

import io
from collections.abc import Callable, Iterator
from contextlib import redirect_stderr

from agent.cli.shared.progress import CLEAR, progress
from tests.cli.terminal import Terminal


def clock(*moments: float) -> Callable[[], float]:
    left: Iterator[float] = iter(moments)
    return lambda: next(left)


def test_without_a_terminal_nothing_is_written() -> None:
    stream = io.StringIO()
    with redirect_stderr(stream), progress("taking", 100) as on_bytes:
        on_bytes(50)
    assert stream.getvalue() == ""


def test_the_bar_shows_the_share_and_the_rate() -> None:
    stream = Terminal()
    with redirect_stderr(stream), progress("taking", 100 << 20, clock(0, 1, 1.1, 2)) as on_bytes:
        for done in (25 << 20, 30 << 20, 200 << 20):
            on_bytes(done)
    shown = stream.getvalue().split(CLEAR)
    assert shown[1] == "taking  [######..................]  25%  25 MiB of 100 MiB  25 MiB/s"
    assert shown[2] == "taking  [########################] 100%  200 MiB of 100 MiB  100 MiB/s", "the second was early"
    assert shown[-1] == "", "the line is gone at the end"


def test_an_unknown_total_shows_only_the_bytes() -> None:
    stream = Terminal()
    with redirect_stderr(stream), progress("taking", 0, clock(0, 0)) as on_bytes:
        on_bytes(3 << 20)
    assert "taking  3 MiB" in stream.getvalue()
