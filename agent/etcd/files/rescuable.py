"""Finds the most complete state that a member's database and raft log hold together.

The reports, the agents' rescue and `recover --from` must agree on that state, so they all rely on this one rule:

    Take the newest database. Take the entries after it only if the raft log has that database's last entry.

A database holds only committed entries, and names the last one by term and index. By raft's log matching, a log that
has this entry continues the database. A log that lacks it has no committed entry after it.

- Uncommitted entries at the log's end count, because the leader may have acknowledged them.
- A database can be ahead of its log: etcd 3.6 and later apply an entry while they log it. A truncated log looks the
  same.
- A leader sends its database to a member that lags. This *received* database lies beside the member's *own*, until etcd
  installs it in place of that one. It is on the disk before the raft log records it, so it can be ahead of the log too.
  That does not suggest that the log was truncated.
- A database of etcd 3.4 names no term, so its index alone must match.
- Without a database, a complete log is taken from its first entry.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from agent.etcd.files import bolt, records, wal
from agent.etcd.files.damage import Damage, DatabaseDamage
from agent.model.etcd.members import LogEnd
from agent.model.etcd.versions import minor_of

RECEIVED_NAME: Final = "{:016x}.snap.db"
"""The file name of a received database, by its raft index."""

# Minor versions of the cluster.
STARTS_FROM_DATABASE: Final = (3, 7)  # from this one on, etcd reads no .snap file at its start
WITHOUT_TERM: Final = (3, 4)  # this one does not write the term to the database


@dataclass(frozen=True, slots=True)
class Database:
    """A member's own database, or one that its leader has sent."""

    path: Path
    contents: bolt.Contents  # `bolt.NOTHING` if the file is missing or empty

    @property
    def index(self) -> int:
        """The index of the last entry that it has applied."""
        return self.contents.consistent_index

    @property
    def cluster_minor(self) -> tuple[int, int]:
        """The cluster's minor version, or 3.0 until the first leader has determined it."""
        return minor_of(self.contents.cluster_version or "") or (3, 0)

    @property
    def term(self) -> int:
        """The term of its last entry, or 0 if unknown."""
        # A database that came from a leader with a newer etcd has a term. 3.4 never updates it, so it may be outdated.
        return 0 if self.cluster_minor == WITHOUT_TERM else self.contents.term


@dataclass(frozen=True, slots=True)
class Rescuable:
    """The newest database of a member, and the raft entries that continue it."""

    database: Database  # the newest, from which a rescue starts
    log: wal.Log  # as raft would find it at its next start, whether or not it continues the database
    at_start: Database
    """The database on which etcd would start. It is `database`, unless etcd would ignore that received one."""

    @property
    def is_ahead_of_log(self) -> bool:
        """Whether the log lacks the database's last entry."""
        index = self.database.index
        term = self.database.term
        # The log lacks the entry if it ends before that index, or has an entry of another term there. The terms can
        # be compared only if the database names one, and if its entry is not before the log's start.
        is_comparable = term > 0 and index >= self.log.start.index
        return index > self.log.last_index or (is_comparable and self.log.term_at(index) != term)

    @property
    def may_be_truncated(self) -> bool:
        """Whether the log lacks an entry that the member has applied. It may have acknowledged more than it holds.

        A received database that etcd has not accepted yet says nothing about the log.
        """
        return replace(self, database=self.at_start).is_ahead_of_log

    @property
    def ends(self) -> tuple[LogEnd, ...]:
        """The last entry of each term, for `LogPosition`. If the log lacks the database's last entry, only that."""
        if self.is_ahead_of_log:
            return (LogEnd(self.database.term, self.database.index),)
        return tuple(LogEnd(end.term, end.index) for end in self.log.ends)

    @property
    def end(self) -> LogEnd:
        """The last entry that a rescue can use."""
        return self.ends[-1]

    @property
    def runs(self) -> tuple[records.Run, ...]:
        """The runs of the log that have the entries after the database. Empty if the log does not continue it."""
        return () if self.is_ahead_of_log else tuple(run for run in self.log.runs if run.last > self.database.index)

    def has_entry(self, entry: LogEnd) -> bool:
        """Return whether the log has this entry or starts at it. It then continues any database that ends there."""
        is_start = (self.log.start.term, self.log.start.index) == (entry.term, entry.index)
        return is_start or any(run.term == entry.term and run.first <= entry.index <= run.last for run in self.log.runs)

    def entries(self, after: int | None = None) -> Iterator[bytes]:
        """Yield the entries after the database, up to `end`. Raise Damage or OSError.

        `after` is the last index of another database to continue, for which `has_entry` holds.
        """
        member_folder = self.database.path.parent.parent  # the database is in member/snap/
        if after is None:
            return wal.entries(member_folder / "wal", self.runs, after=self.database.index)
        return wal.entries(member_folder / "wal", (run for run in self.log.runs if run.last > after), after)


def read(data_dir: Path, cache: wal.SegmentLoader = wal.uncached) -> Rescuable:
    """Read a data directory, also while etcd runs. Raise like `wal.read`.

    The databases are read before the log. In the other order, a running etcd could apply further entries between the
    two reads, and the database would seem to be ahead of the log.
    """
    data_dir.stat()  # a missing directory is an OSError, not damage
    own = _database(data_dir / "member" / "snap" / "db")
    newest = _newest(own)

    # The version decides whether etcd finds the log's start by the .snap files. The newest database gives the version,
    # because a joining member's own database has none.
    snap_files = newest.cluster_minor < STARTS_FROM_DATABASE
    log = wal.read(data_dir, cache, snap_files=snap_files)

    # etcd starts on its own database, unless that ends before the log's start. Then it installs the received one.
    at_start = own if own.index >= log.start.index else _received(own, log.start)

    # Without a database, the log must have every write. But the keys that a restore brought are in no entry.
    if not at_start.index and log.is_restored:
        raise DatabaseDamage("it is missing, and the log begins with a restored one")

    # A rescue prefers a newer received database that the log does not record yet, but only if that database names its
    # term. Without a term, nothing shows whether the log continues it.
    prefers_received = newest is not own and newest.term > 0 and newest.index > at_start.index

    # A log that was read without .snap files has no members yet. etcd 3.7 takes them from the database.
    if not snap_files:
        log = log.on_database(at_start.contents)
    return Rescuable(database=newest if prefers_received else at_start, log=log, at_start=at_start)


def _database(path: Path) -> Database:
    """Read a database. A missing one counts as empty: etcd creates it and replays a complete log into it."""
    return Database(path, bolt.read(path) if path.exists() and path.stat().st_size else bolt.NOTHING)


def _newest(own: Database) -> Database:
    """Return the member's database, or a newer one from the leader."""
    # The names have a fixed width, so they sort by raft index.
    received = max(own.path.parent.glob("*.snap.db"), default=None)
    if received is not None and received.name > RECEIVED_NAME.format(own.index):
        # A damaged file is ignored here. If etcd needs it for its start, `_received` reads it again and raises.
        with suppress(Damage):
            return _database(received)
    return own


def _received(own: Database, start: records.Mark) -> Database:
    """Read the database that the leader sent to a lagging member, which stopped before installing it.

    etcd installs it at its next start, and refuses to start if it is missing (recoverSnapshotBackend).
    """
    received = own.path.with_name(RECEIVED_NAME.format(start.index))
    if not received.exists() or not received.stat().st_size:
        raise DatabaseDamage(
            f"it ends before the log's snapshot at entry {start.index}, and {received.name} is missing"
        )
    return _database(received)
