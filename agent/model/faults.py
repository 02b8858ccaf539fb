"""The errors that clients raise, named by what the caller does next.

    CallError
    ├── Unavailable   no usable answer: observe again; a write may have taken effect
    └── Refused       a definite refusal: nothing happened, and the same request will be refused again for now
        ├── DamagedCopy  a working copy of a database is damaged: that is no proof against the original
        └── Unusable     a backup or a raft log is proven to be damaged: only then may a recovery skip it

The clients translate every foreign error (botocore, grpc, OSError, JSON) into one of these. Contradictory facts are
not a client error: the rules detect them and choose `AlertOperator`.
"""

from collections.abc import Callable

from agent.model.known import Denial, Unknown, UnknownReason

NEEDS_REPAIR = frozenset({UnknownReason.OURS, UnknownReason.DENIED})
"""The reasons of failures that last until an operator repairs this instance or its permissions.

Examples are a full disk and a denied call. Such a failure proves nothing against a backup, which may be usable after
the repair. Retries do not end it, so a recovery alerts early. A timeout may pass by itself, and so is not in this set.
"""


class CallError(Exception):
    """The base class of all client errors. `str()` of it is one line for the operator."""


class Unavailable(CallError):
    """The result is unknown. A write may or may not have taken effect."""

    def __init__(self, why: UnknownReason, detail: str, denial: Denial | None = None) -> None:
        super().__init__(detail)
        self.unknown = Unknown(why, detail, denial=denial)  # what `try_read` returns for this error


class Refused(CallError):
    """A definite refusal from a working service: the request had no effect."""

    def __init__(self, detail: str, why: UnknownReason = UnknownReason.DENIED, denial: Denial | None = None) -> None:
        super().__init__(detail)
        self.unknown = Unknown(why, detail, denial=denial)


class DamagedCopy(Refused):
    """The agent or etcd has found damage in a working copy of a database. A replay then tries an older snapshot."""


class Unusable(Refused):
    """Proof that a snapshot, a raft log or the log archive is unusable for every instance.

    The proof is in the original bytes: a wrong checksum, a missing part, or an invalid page. It is no proof if etcd
    fails on a working copy of that data, however often, because this instance may have spoiled the copy. The bar is so
    high because a recovery then goes on with a less complete source, and can lose writes.
    """

    def __init__(self, detail: str) -> None:
        super().__init__(detail, UnknownReason.MALFORMED)


class _BeforeAnyChange(CallError):
    """Ends a command that has changed nothing, and says so. `unknown` has only the reason, which is true anywhere."""

    def __str__(self) -> str:
        return f"nothing was changed: {super().__str__()}"


class NothingChanged(_BeforeAnyChange, Refused):
    """A command refuses to make its first change."""


class NothingChangedYet(_BeforeAnyChange, Unavailable):
    """A command lacks an answer that it needs for its first change. A later run may get it."""


def unless_invalid[T](read: Callable[[], T]) -> T | Unknown:
    """Return the result of a read, or Unknown if a document is invalid. Any other failure is raised."""
    try:
        return read()
    except Unavailable as error:
        if error.unknown.why is not UnknownReason.MALFORMED:
            raise
        return error.unknown


def try_read[T](read: Callable[[], T]) -> T | Unknown:
    """Return the result of a read, or an Unknown with the reason why it failed."""
    try:
        return read()
    except (Unavailable, Refused) as trouble:
        return trouble.unknown
