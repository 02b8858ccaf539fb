"""Streams a snapshot from etcd, and cancels the stream if it stalls.

A gRPC deadline covers a whole call, and a healthy snapshot may take an hour. A watcher thread therefore cancels the
call when one chunk takes too long. Time spent by the consumer does not count: a slow upload is not a slow etcd.
"""

import threading
from collections.abc import Iterator
from datetime import timedelta
from time import perf_counter

from agent.etcd.auth import Metadata
from agent.etcd.channels import Link
from agent.model.faults import Unavailable
from agent.model.known import UnknownReason
lazy from agent.etcd.library import etcdrpc, grpc

CHECKS_PER_TIMEOUT = 10
"""The number of checks per timeout. A stalled stream is cancelled at most 10% late."""


def snapshot_chunks(link: Link, timeout: timedelta, metadata: Metadata = ()) -> Iterator[bytes]:
    """Yield the snapshot's chunks. Raise gRPC's errors unchanged, and Unavailable(TIMEOUT) if the stream stalls.

    `link` is the connection to one member, and `metadata` carries the login. `timeout` applies to each chunk.
    """
    call = link.snapshot.call(etcdrpc.SnapshotRequest(), metadata=metadata)
    watcher = _Watcher(call, timeout.total_seconds())
    try:
        while True:
            with watcher:
                chunk = next(call, None)
            if chunk is None:
                return
            if chunk:
                yield chunk
    except grpc.RpcError as error:
        # If the watcher has cancelled the call, gRPC reports only a cancellation. Name the real cause.
        if watcher.timed_out:
            message = f"Snapshot at {link.endpoint}: no data arrived for {timeout.total_seconds():.0f} s"
            raise Unavailable(UnknownReason.TIMEOUT, message) from error
        raise
    finally:
        watcher.done.set()
        call.cancel()  # ends the stream if the consumer stopped early; harmless if the call has ended


class _Watcher:
    """A context manager that cancels the call if its `with` block lasts longer than `seconds`.

    It is entered again for each chunk. One thread watches all these blocks, until the owner sets `done`.
    """

    def __init__(self, call: grpc.Call, seconds: float) -> None:
        self.timed_out = False
        self.done = threading.Event()  # ends the thread
        self._since: float | None = None  # when the current `with` block began; None: outside of one
        self._call = call
        self._seconds = seconds
        threading.Thread(target=self._watch, name="snapshot-watcher", daemon=True).start()

    def __enter__(self) -> None:
        self._since = perf_counter()

    def __exit__(self, *_: object) -> None:
        self._since = None

    def _watch(self) -> None:
        while not self.done.wait(self._seconds / CHECKS_PER_TIMEOUT):
            since = self._since  # read once: the streaming thread may set it to None at any moment
            if since is not None and perf_counter() - since > self._seconds:
                self.timed_out = True
                self._call.cancel()
                return
