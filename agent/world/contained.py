"""Turns an unexpected exception in a client into `Unavailable`: a bug in one read then costs only that fact."""

from __future__ import annotations

from dataclasses import fields, replace
from typing import Any

from agent.model.containment import OnException, Where, named, reraise
from agent.model.faults import Trouble, Unavailable
from agent.model.known import Ignorance
from agent.world.doors import World

NEVER_UNKNOWN = ("clock", "workshop")


def for_reading(world: World, on_exception: OnException) -> World:
    """The same clients, raising nothing but `Trouble`."""
    if on_exception is reraise:
        return world
    clients = {each.name: getattr(world, each.name) for each in fields(world) if each.name not in NEVER_UNKNOWN}
    wrapped: dict[str, Any] = {name: _Client(each, on_exception) for name, each in clients.items() if each is not None}
    return replace(world, **wrapped)


class _Client:
    def __init__(self, client: object, on_exception: OnException) -> None:
        self._client, self._on_exception = client, on_exception

    def __getattr__(self, name: str) -> Any:
        method = getattr(self._client, name)

        def call(*args: object, **keywords: object) -> object:
            try:
                return method(*args, **keywords)
            except Trouble:
                raise
            except Exception as error:
                self._on_exception(Where.READ, error)
                # not MALFORMED, which rules take as evidence against a document or a snapshot
                raise Unavailable(Ignorance.FAILED, named(error)) from error

        return call if callable(method) else method
