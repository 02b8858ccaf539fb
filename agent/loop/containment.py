"""Turns an unexpected exception in a client into `Unavailable`, so that a bug in one read loses only that fact."""

from __future__ import annotations

from dataclasses import fields, replace
from typing import Any

from agent.interfaces import Clients
from agent.model.containment import OnException, Where, describe_exception, reraise
from agent.model.faults import CallError, Unavailable
from agent.model.known import UnknownReason

NEVER_UNKNOWN = ("clock", "task_runner")
"""The clients that are not wrapped: the Observation's `now` and `work` come from them, and cannot be Unknown."""


def for_reading(clients: Clients, on_exception: OnException) -> Clients:
    """Return the clients, wrapped so that a read raises only `CallError`, which `try_read` turns into an Unknown."""
    # Commands and tests pass `reraise`, because they are meant to fail on every bug.
    if on_exception is reraise:
        return clients

    readers = {field.name: getattr(clients, field.name) for field in fields(clients) if field.name not in NEVER_UNKNOWN}
    wrapped: dict[str, Any] = {
        name: _Client(client, on_exception) for name, client in readers.items() if client is not None
    }

    # `archive` is no client, but holds two. Only `chunks` is wrapped: the shipper's state cannot be Unknown either.
    if clients.archive is not None:
        chunks: Any = _Client(clients.archive.chunks, on_exception)
        wrapped["archive"] = replace(clients.archive, chunks=chunks)
    return replace(clients, **wrapped)


class _Client:
    """A proxy for one client. It reports an unexpected exception of any method, and raises `Unavailable` instead."""

    def __init__(self, client: object, on_exception: OnException) -> None:
        self._client = client
        self._on_exception = on_exception

    def __getattr__(self, name: str) -> Any:
        method = getattr(self._client, name)

        def call(*args: object, **keywords: object) -> object:
            try:
                return method(*args, **keywords)
            except CallError:
                raise
            except Exception as error:
                self._on_exception(Where.READ, error)
                # The reason must not be MALFORMED, which rules take as evidence against a document or a snapshot.
                raise Unavailable(UnknownReason.FAILED, describe_exception(error)) from error

        return call if callable(method) else method
