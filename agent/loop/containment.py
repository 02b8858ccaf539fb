"""Turns an unexpected exception in a client into `Unavailable`, so that a bug in one read loses only that fact.

A client is meant to raise only `CallError`, which `try_read` turns into an Unknown. Any other exception is a bug, such
as a parser that fails on a strange answer. It would end the round before any rule has run, and perhaps every round.
So the loop reads through the proxies of this module, and the rules treat such a fact like any other failed read.
"""

from dataclasses import fields, replace
from typing import Any

from agent.interfaces import Clients
from agent.model.containment import OnException, Where, describe_exception, reraise
from agent.model.faults import CallError, Unavailable
from agent.model.known import UnknownReason

NEVER_UNKNOWN = ("clock", "task_runner")
"""The clients that are not wrapped: the Observation's `now` and `work` come from them, and cannot be Unknown."""


def for_reading(clients: Clients, on_exception: OnException) -> Clients:
    """Return the clients, wrapped so that their methods raise only `CallError`.

    `on_exception` is called with each other exception, so that the bug is reported and not hidden.
    """
    # Commands and tests pass `reraise`, because they are meant to fail on every bug.
    if on_exception is reraise:
        return clients

    # A client is None if the settings do not ask for it. It must stay None, because callers test for that.
    readers = {field.name: getattr(clients, field.name) for field in fields(clients) if field.name not in NEVER_UNKNOWN}
    wrapped: dict[str, Any] = {
        name: _Client(client, on_exception) for name, client in readers.items() if client is not None
    }

    # `archive` is not a client itself, but a pair of the log archive's `chunks` and its shipper. So replace the proxy
    # made above. The shipper stays unwrapped, because the Observation's `shipping` cannot be Unknown either.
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
                # The reason must not be MALFORMED. Rules take that as evidence that a document or a snapshot is
                # invalid, but a bug in the agent says nothing about the data.
                raise Unavailable(UnknownReason.FAILED, describe_exception(error)) from error

        return call if callable(method) else method  # a plain attribute is passed through
