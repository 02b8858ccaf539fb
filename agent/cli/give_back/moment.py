"""Finds, among the versions of a Namespace, the moment before its last deletion began."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import datetime

from agent.cli.give_back.kubernetes import decode
from agent.etcd.key_value import KeyValue

SHOWN = 4


@dataclass(frozen=True, slots=True)
class Moment:
    revision: int
    is_exact: bool  # the deletion began with the next revision; otherwise these versions do not show it
    deleted_at: datetime | None = None
    before: int = 0  # the revision before this Namespace was created
    has_before: bool = False  # that is in the same database


@dataclass(frozen=True, slots=True)
class Unreadable:
    """The Namespace is encrypted, so no version shows whether it is being deleted."""

    written_at: tuple[int, ...]  # the last few revisions
    exists: bool


def moment_in(versions: Iterable[tuple[int, KeyValue | None]], first: int, last: int) -> Moment | Unreadable | None:
    """Return the last revision from `first` to `last` at which the Namespace was active, or None if there is none.

    `versions` are revisions and contents, oldest first. The content of a deletion is None.
    """
    found: Moment | Unreadable | None = None
    for revision, pair in versions:
        if revision > last:
            break
        version = None if pair is None else decode(pair.value)
        if pair is not None and version is None:
            earlier = found.written_at if isinstance(found, Unreadable) else ()
            found = Unreadable((*earlier, revision)[-SHOWN:], exists=True)
        elif pair is not None and version is not None and version.deleted_at is None:
            found = Moment(last, False, before=pair.create_revision - 1, has_before=pair.create_revision > first)
        elif isinstance(found, Unreadable):
            found = Unreadable(found.written_at, exists=False)
        elif found is not None and not found.is_exact:
            deleted_at = None if version is None else version.deleted_at
            found = replace(found, revision=revision - 1, is_exact=True, deleted_at=deleted_at)

    return found if (found.revision if isinstance(found, Moment) else last) >= first else None
