"""The error for a file whose content is not what etcd wrote.

Callers of this package translate it, for example into `Damaged` or `Refused`. An unreadable file raises OSError
instead, which says nothing about its content.
"""


class Damage(Exception):
    """A wrong checksum, a gap or an invalid structure. Its text is one line for the operator."""


class LogDamage(Damage):
    """Damage in the raft log. The database may be intact."""

    def __init__(self, what: str) -> None:
        super().__init__(f"log: {what}")


class DatabaseDamage(Damage):
    """Damage in the database. The raft log may be intact."""

    def __init__(self, what: str) -> None:
        super().__init__(f"database: {what}")
