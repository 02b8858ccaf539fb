"""The context in which tasks run, and the translation of errors from working copies of etcd's files."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from agent.etcd.files.damage import Damage
from agent.model.faults import Refused, Unavailable
from agent.model.ids import ClientUrl, InstanceId
from agent.model.known import UnknownReason
from agent.system import durable


@dataclass(frozen=True, slots=True)
class TaskContext:
    """The cluster, the instance and the local etcd that tasks work on."""

    cluster: str
    instance: InstanceId
    agent: str  # the agent's version
    endpoint: ClientUrl  # the local etcd
    binary: str


@contextmanager
def translate_copy_errors(what: str) -> Iterator[None]:
    """Translate errors from a working copy: damage is permanent (Refused), an OS error may pass (Unavailable)."""
    try:
        yield
    except Damage as damage:
        raise Refused(f"{what} cannot be used: {damage}", UnknownReason.MALFORMED) from damage
    except OSError as error:
        raise Unavailable(UnknownReason.OURS, f"working on a copy of {what}: {durable.explained(error)}") from error
