"""Turns a signal into an event, or into an interrupt that can be deferred.

The signals are Ctrl-C (SIGINT), SIGTERM and a closed terminal (SIGHUP). Each context manager replaces only the handlers
that it lists in `instead_of`, and restores them when its block ends:

- `SIG_DFL` ends the process at once, without any cleanup. SIGTERM and SIGHUP begin with it.
- `default_int_handler` raises KeyboardInterrupt. SIGINT begins with it.

No list has `SIG_IGN`, so an ignored signal, such as SIGHUP under `nohup`, stays ignored.
"""

from __future__ import annotations

import signal
import threading
from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager

from agent.system.clock import SystemClock


def setting(event: threading.Event) -> Callable[[int, object], None]:
    """Return a signal handler that sets the event.

    It does so on a new thread, because the code that the signal interrupts may hold the event's lock.
    """
    return lambda *_: threading.Thread(target=event.set, name="signal", daemon=True).start()


def set_by_signals(event: threading.Event) -> AbstractContextManager[None]:
    """Within the block, let the three signals only set the event. The caller must check the event, and stop."""
    return _handled_by(setting(event), instead_of=(signal.SIG_DFL, signal.default_int_handler))


def interrupted_by_signals() -> AbstractContextManager[None]:
    """Within the block, let SIGTERM and SIGHUP raise KeyboardInterrupt as Ctrl-C does, so that a command cleans up."""
    return _handled_by(signal.default_int_handler, instead_of=(signal.SIG_DFL,))


@contextmanager
def interrupt_deferred(repeat_seconds: float = 1.0) -> Iterator[None]:
    """Let the block run to its end despite Ctrl-C, and raise KeyboardInterrupt only then.

    SIGTERM and SIGHUP are deferred only within `interrupted_by_signals`. Otherwise they keep their handlers.

    A second signal interrupts the block at once, if it comes at least `repeat_seconds` after the first. One that comes
    sooner may be a mere duplicate, because a closed terminal can send two.
    """
    arrivals = list[float]()

    def defer(*_: object) -> None:
        now = SystemClock().elapsed()
        if arrivals and now - arrivals[0] >= repeat_seconds:
            raise KeyboardInterrupt
        arrivals.append(now)

    try:
        with _handled_by(defer, instead_of=(signal.default_int_handler,)):
            yield
    finally:
        if arrivals:
            raise KeyboardInterrupt


@contextmanager
def _handled_by(handler: Callable[..., object], *, instead_of: Collection[object]) -> Iterator[None]:
    """Handle the three signals by `handler` until the block ends, each only if its handler is one of `instead_of`."""
    # Only the main thread may set a handler, and a handler interrupts no other thread. So elsewhere, do nothing.
    is_main = threading.current_thread() is threading.main_thread()
    with ExitStack() as restore:
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            if is_main and (before := signal.getsignal(number)) in instead_of:
                restore.callback(signal.signal, number, before)
                signal.signal(number, handler)
        yield
