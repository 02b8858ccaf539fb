"""Finds, among the versions of a Namespace, the moment before its last deletion began.

Kubernetes deletes a namespace in steps: it gives the Namespace a deletionTimestamp, deletes the objects in it, and then
the Namespace itself. So the state to give back is the last one in which the Namespace was *active*: it existed, and had
no deletionTimestamp.

Say the Namespace was created at revision 10, got its deletionTimestamp at 50, and was deleted at 70. The moment is then
49. The versions come from the history of one database. If that shows no moment, `search.py` tries an older database.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime

from agent.cli.give_back.kubernetes import decode
from agent.etcd.key_value import KeyValue

MOST_WRITES = 4  # the most revisions that `Encrypted` keeps, for the message to the operator


@dataclass(frozen=True, slots=True)
class Moment:
    """A revision at which the Namespace was active."""

    revision: int
    create_revision: int  # a name can be used again, so an earlier Namespace may have existed before this revision
    has_creation: bool  # this database can still be read just before `create_revision`


@dataclass(frozen=True, slots=True)
class BeforeDeletion(Moment):
    """The deletion began with the next revision."""

    deleted_at: datetime | None  # the deletionTimestamp, if a version shows it


@dataclass(frozen=True, slots=True)
class StillActive(Moment):
    """No deletion was seen: `revision` is only the last one that was examined."""


@dataclass(frozen=True, slots=True)
class Encrypted:
    """The Namespace is encrypted, so no version shows whether it is being deleted."""

    written_at: tuple[int, ...]  # the revisions of its last few writes
    exists: bool  # False: it was deleted after those


@dataclass(frozen=True, slots=True)
class NeverActive:
    """The Namespace is active at no revision that was examined."""


Shown = Moment | Encrypted | NeverActive
"""What one database shows of the Namespace."""


def moment_in(versions: Iterable[tuple[int, KeyValue | None]], first: int, last: int) -> Shown:
    """Return the last revision from `first` to `last` at which the Namespace was active.

    `versions` are the writes of the Namespace's key, oldest first, each with its revision. A deletion is None. `first`
    is the revision of the database's last compaction, and `last` is the newest revision that the caller accepts.

    If the name was used several times, the last active Namespace counts. The result is Encrypted if an encrypted
    version follows the last active one, or if there are only encrypted ones.
    """
    found: Shown = NeverActive()  # the answer if no further version follows
    for revision, pair in versions:
        if revision > last:
            break

        version = None if pair is None else decode(pair.value)
        if pair is not None and version is None:
            # An encrypted version.
            earlier = found.written_at if isinstance(found, Encrypted) else ()
            found = Encrypted((*earlier, revision)[-MOST_WRITES:], exists=True)
        elif pair is not None and version is not None and version.deleted_at is None:
            # An active version replaces any earlier finding. It lasts until `last`, unless a later version ends it.
            found = StillActive(last, pair.create_revision, has_creation=pair.create_revision > first)
        elif isinstance(found, Encrypted):
            # An encrypted Namespace is deleted, or is seen to be Terminating. When that began remains unknown.
            found = Encrypted(found.written_at, exists=False)
        elif isinstance(found, StillActive):
            # The first Terminating version or deletion after an active one. Further ones change nothing.
            deleted_at = None if version is None else version.deleted_at
            found = BeforeDeletion(revision - 1, found.create_revision, found.has_creation, deleted_at)

    # The database cannot be read before `first`. A compaction keeps each key's last version, however old, so a moment
    # may still lie before it. If `last` itself lies before it, an Encrypted is of no use either.
    needed = found.revision if isinstance(found, Moment) else last
    return found if needed >= first else NeverActive()
