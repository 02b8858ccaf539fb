"""Repeats a step on another thread while a test goes on."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager


@contextmanager
def in_background(step: Callable[[], object], every_s: float) -> Iterator[None]:
    """Call `step` repeatedly on another thread during the block. An exception ends the calls, and fails the block."""
    stop, errors = threading.Event(), list[Exception]()

    def repeat() -> None:
        try:
            while not stop.wait(every_s):
                step()
        except Exception as error:  # noqa: BLE001 - raised again below
            errors.append(error)

    thread = threading.Thread(target=repeat, daemon=True)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join(30)
        if errors:
            raise errors[0]
