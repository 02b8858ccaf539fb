"""Turns a signal into an event, or into an interrupt that can be deferred."""

from __future__ import annotations

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from agent.system.clock import SystemClock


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


@contextmanager
def interrupt_deferred(repeat_seconds: float = 1.0) -> Iterator[None]:
    """Let the block end before Ctrl-C, or a signal that is treated like it, is raised.

    Another signal after `repeat_seconds` does not wait. An earlier one may be a copy: a closed terminal can send two.
    """
    arrivals = list[float]()

    def defer(*_: object) -> None:
        now = SystemClock().elapsed()
        if arrivals and now - arrivals[0] >= repeat_seconds:
            raise KeyboardInterrupt
        arrivals.append(now)

    is_main = threading.current_thread() is threading.main_thread()  # no other thread is ever interrupted
    try:
        with ExitStack() as handlers:
            for each in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
                if is_main and signal.getsignal(each) is signal.default_int_handler:
                    handlers.callback(signal.signal, each, signal.default_int_handler)
                    signal.signal(each, defer)
            yield
    finally:
        if arrivals:
            raise KeyboardInterrupt
