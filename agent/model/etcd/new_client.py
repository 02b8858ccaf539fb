"""How a request on a new connection to the local etcd has failed. No decision reads it."""

from dataclasses import dataclass
from enum import StrEnum

RESERVED_FILES = 150
"""Of its limit on open files, etcd keeps this many from clients (`reservedInternalFDNum` in its package `embed`)."""


class Symptom(StrEnum):
    """What happened to the request, in words for a message."""

    REFUSED = "its client port refuses connections"
    DROPPED = "its client port does not answer an attempt to connect"
    CLOSED = "a new connection is closed without an answer"
    UNANSWERED = "a new connection gets no answer"  # the kernel accepts connections for etcd


@dataclass(frozen=True, slots=True)
class Usage:
    used: int
    limit: int


@dataclass(frozen=True, slots=True)
class Limits:
    """What a new connection needs of the system. None: unknown, or there is no limit."""

    open_files: Usage | None = None  # of etcd
    tracked_connections: Usage | None = None  # of the kernel's firewall


@dataclass(frozen=True, slots=True)
class FailedRequest:
    symptom: Symptom
    limits: Limits = Limits()
