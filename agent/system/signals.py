"""Turns a signal into an event."""

from __future__ import annotations

import threading
from collections.abc import Callable


def setting(event: threading.Event) -> Callable[[int, object], None]:
    """Return a handler that sets the event on a thread: the code that it interrupts may hold the event's lock."""
    return lambda *_: threading.Thread(target=event.set, name="signal", daemon=True).start()
