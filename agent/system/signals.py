"""Turns a signal into an event, or into an interrupt that can be deferred.

The signals are Ctrl-C (SIGINT), SIGTERM and a closed terminal (SIGHUP). Each context manager replaces only the handlers
that it lists in `instead_of`, and restores them when its block ends:

- `SIG_DFL` ends the process at once, without any cleanup. SIGTERM and SIGHUP begin with it.
- `default_int_handler` raises KeyboardInterrupt. SIGINT begins with it.
- `_interrupt_once` does so too, but not during the cleanup after an interrupt. `interrupted_by_signals` sets it.

No list has `SIG_IGN`, so an ignored signal, such as SIGHUP under `nohup`, stays ignored.
"""

import signal
import sys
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
    return _handled_by(setting(event), instead_of=(signal.SIG_DFL, signal.default_int_handler, _interrupt_once))


def interrupted_by_signals() -> AbstractContextManager[None]:
    """Within the block, let SIGTERM and SIGHUP raise KeyboardInterrupt as Ctrl-C does, so that a command cleans up.

    Only Ctrl-C interrupts that cleanup. The other two come from no operator, and a closed terminal can send several.
    """
    return _handled_by(_interrupt_once, instead_of=(signal.SIG_DFL,))


def _interrupt_once(*_: object) -> None:
    if not _is_after_an_interrupt():
        raise KeyboardInterrupt


def _is_after_an_interrupt() -> bool:
    """Return whether the running code handles a KeyboardInterrupt, or an error that arose while one was handled."""
    error = sys.exception()
    while error is not None and not isinstance(error, KeyboardInterrupt):
        error = error.__context__
    return error is not None


@contextmanager
def only_ctrl_c_interrupts() -> Iterator[None]:
    """Within `interrupted_by_signals`, drop SIGTERM and SIGHUP during the last steps of a command that has failed."""
    with _handled_by(lambda *_: None, instead_of=(_interrupt_once,)):
        yield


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

    interrupting = [signal.default_int_handler, *([] if _is_after_an_interrupt() else [_interrupt_once])]
    try:
        with _handled_by(defer, instead_of=interrupting):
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
