"""Finds, among the versions of a Namespace, the moment before its last deletion began.

Kubernetes deletes a namespace in steps: it gives the Namespace a deletionTimestamp, deletes the objects in it, and then
the Namespace itself. So the state to give back is the last one in which the Namespace was *active*: it existed, and had
no deletionTimestamp.

Say the Namespace was created at revision 10, got its deletionTimestamp at 50, and was deleted at 70. The moment is then
49. The versions come from the history of one database. If that shows no moment, `search.py` tries an older database.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import datetime

from agent.cli.give_back.kubernetes import decode
from agent.etcd.key_value import KeyValue

SHOWN = 4  # the most revisions that `Unreadable` keeps, for the message to the operator


@dataclass(frozen=True, slots=True)
class Moment:
    """A revision at which the Namespace was active."""

    revision: int
    is_exact: bool
    """True: the deletion began with the next revision. False: no deletion was seen, and `revision` is only the last one
    that was examined."""
    deleted_at: datetime | None = None  # the deletionTimestamp, if a version shows it

    # A name can be used again, and the operator may want an earlier Namespace of that name. These fields serve the hint
    # that says how to ask for it.
    before: int = 0  # the last revision before this Namespace was created
    has_before: bool = False  # this database can still be read at `before`


@dataclass(frozen=True, slots=True)
class Unreadable:
    """The Namespace is encrypted, so no version shows whether it is being deleted."""

    written_at: tuple[int, ...]  # the revisions of its last few writes
    exists: bool  # False: it was deleted after those


def moment_in(versions: Iterable[tuple[int, KeyValue | None]], first: int, last: int) -> Moment | Unreadable | None:
    """Return the last revision from `first` to `last` at which the Namespace was active, or None if there is none.

    `versions` are the writes of the Namespace's key, oldest first, each with its revision. A deletion is None. `first`
    is the revision of the database's last compaction, and `last` is the newest revision that the caller accepts.

    If the name was used several times, the last active Namespace counts. The result is Unreadable if an encrypted
    version follows the last active one, or if there are only encrypted ones.
    """
    found: Moment | Unreadable | None = None  # the answer if no further version follows
    for revision, pair in versions:
        if revision > last:
            break

        version = None if pair is None else decode(pair.value)
        if pair is not None and version is None:
            # An encrypted version.
            earlier = found.written_at if isinstance(found, Unreadable) else ()
            found = Unreadable((*earlier, revision)[-SHOWN:], exists=True)
        elif pair is not None and version is not None and version.deleted_at is None:
            # An active version replaces any earlier finding. It lasts until `last`, unless a later version ends it.
            created = pair.create_revision
            found = Moment(last, is_exact=False, before=created - 1, has_before=created > first)
        elif isinstance(found, Unreadable):
            # An encrypted Namespace is deleted, or is seen to be Terminating. When that began remains unknown.
            found = Unreadable(found.written_at, exists=False)
        elif found is not None and not found.is_exact:
            # The first Terminating version or deletion after an active one. Further ones change nothing.
            deleted_at = None if version is None else version.deleted_at
            found = replace(found, revision=revision - 1, is_exact=True, deleted_at=deleted_at)

    # The database cannot be read before `first`. A compaction keeps each key's last version, however old, so a moment
    # may still lie before it. If `last` itself lies before it, an Unreadable is of no use either.
    needed = found.revision if isinstance(found, Moment) else last
    return found if needed >= first else None
