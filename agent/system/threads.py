"""Runs a call on a daemon thread. An executor's threads would delay the exit until the call has ended."""

import threading
from collections.abc import Callable
from concurrent.futures import Future


def on_a_thread[T](call: Callable[[], T]) -> Future[T]:
    """Start the call, and return the future of its result."""
    future: Future[T] = Future()

    def run() -> None:
        try:
            future.set_result(call())
        except Exception as error:  # noqa: BLE001 - `result` raises it
            future.set_exception(error)

    threading.Thread(target=run, name="read", daemon=True).start()
    return future
