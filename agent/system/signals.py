"""Turns a signal into an event, or into an interrupt."""

from __future__ import annotations

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager


def setting(event: threading.Event) -> Callable[[int, object], None]:
    """Return a handler that sets the event on a thread: the code that it interrupts may hold the event's lock."""
    return lambda *_: threading.Thread(target=event.set, name="signal", daemon=True).start()


@contextmanager
def interrupted_by_signals() -> Iterator[None]:
    """Treat SIGTERM and a closed terminal like Ctrl-C, so that the command cleans up. `nohup` keeps its effect."""
    fatal = [each for each in (signal.SIGTERM, signal.SIGHUP) if signal.getsignal(each) is signal.SIG_DFL]
    for each in fatal:
        signal.signal(each, signal.default_int_handler)
    try:
        yield
    finally:
        for each in fatal:
            signal.signal(each, signal.SIG_DFL)
