"""Turns an unexpected exception in a client into `Unavailable`, so that a bug in one read loses only that fact."""

from __future__ import annotations

from dataclasses import fields, replace
from typing import Any

from agent.interfaces import Clients
from agent.model.containment import OnException, Where, describe_exception, reraise
from agent.model.faults import CallError, Unavailable
from agent.model.known import UnknownReason

NEVER_UNKNOWN = ("clock", "task_runner")


def for_reading(clients: Clients, on_exception: OnException) -> Clients:
    """Return the same clients, wrapped so that they raise only `CallError`."""
    if on_exception is reraise:
        return clients
    readers = {each.name: getattr(clients, each.name) for each in fields(clients) if each.name not in NEVER_UNKNOWN}
    wrapped: dict[str, Any] = {name: _Client(each, on_exception) for name, each in readers.items() if each is not None}
    if clients.archive is not None:
        chunks: Any = _Client(clients.archive.chunks, on_exception)
        wrapped["archive"] = replace(clients.archive, chunks=chunks)
    return replace(clients, **wrapped)


class _Client:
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
                # not MALFORMED, which rules take as evidence against a document or a snapshot
                raise Unavailable(UnknownReason.FAILED, describe_exception(error)) from error

        return call if callable(method) else method
