"""Finds, among the versions of a Namespace, the moment before its last deletion began.

Kubernetes deletes a namespace in steps: it gives the Namespace a deletionTimestamp, deletes the objects in it, and then
the Namespace itself. So the state to give back is the last one in which the Namespace was *active*: without that time.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import datetime

from agent.cli.give_back.kubernetes import decode
from agent.etcd.key_value import KeyValue

SHOWN = 4  # the revisions that `Unreadable` keeps, for a message


@dataclass(frozen=True, slots=True)
class Moment:
    """A revision at which the Namespace was active."""

    revision: int
    is_exact: bool  # True: the deletion began with the next revision. False: it is still active in the last version
    deleted_at: datetime | None = None  # the deletionTimestamp, if a version shows it

    # An operator may want an earlier Namespace of the same name. A search for that one would begin at `before`.
    before: int = 0  # the last revision before this Namespace was created
    has_before: bool = False  # this database's history reaches back to `before`


@dataclass(frozen=True, slots=True)
class Unreadable:
    """The Namespace is encrypted, so no version shows whether it is being deleted."""

    written_at: tuple[int, ...]  # the revisions of its last few writes
    exists: bool  # False: it was deleted after those


def moment_in(versions: Iterable[tuple[int, KeyValue | None]], first: int, last: int) -> Moment | Unreadable | None:
    """Return the last revision from `first` to `last` at which the Namespace was active, or None if there is none.

    `first` to `last` are the revisions that can be read. `versions` are revisions and contents, oldest first, and the
    content of a deletion is None. The result is Unreadable if an encrypted version follows the last active one.
    """
    found: Moment | Unreadable | None = None
    for revision, pair in versions:
        if revision > last:
            break

        version = None if pair is None else decode(pair.value)
        if pair is not None and version is None:
            # An encrypted version.
            earlier = found.written_at if isinstance(found, Unreadable) else ()
            found = Unreadable((*earlier, revision)[-SHOWN:], exists=True)
        elif pair is not None and version is not None and version.deleted_at is None:
            # An active version. It stays so until `last`, unless a later version shows otherwise.
            created = pair.create_revision
            found = Moment(last, is_exact=False, before=created - 1, has_before=created > first)
        elif isinstance(found, Unreadable):
            # The deletion of an encrypted Namespace.
            found = Unreadable(found.written_at, exists=False)
        elif found is not None and not found.is_exact:
            # The first Terminating version or deletion after an active one. Further ones change nothing.
            deleted_at = None if version is None else version.deleted_at
            found = replace(found, revision=revision - 1, is_exact=True, deleted_at=deleted_at)

    # A compaction keeps each key's last version, however old. So the revision that was found may precede `first`, and
    # can then no longer be read.
    needed = found.revision if isinstance(found, Moment) else last
    return found if needed >= first else None
