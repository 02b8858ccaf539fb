"""Sorts the keys of a snapshot, so that commands can read them in order without starting etcd.

etcd stores its writes in the order of their revisions, and a snapshot may not fit in memory. So the writes are copied
into a temporary SQLite database on disk, without their values. A value is read from the snapshot's file when needed.

That database has two tables. `records` has each write or deletion that the snapshot still has, and serves questions
about history. `keys` is made from it, and has only the newest record of each key. A *record* here is always such a
version of a key, and never a generation's record.

A replay of the log archive can be involved in two ways:

- This command has just replayed the archive on a snapshot. The manifest is then that of the snapshot before the
  replay, and the caller passes `replayed_until`.
- An earlier `snapshot take --at` has stored the result of a replay as a snapshot. Its manifest then has `replayed`.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from datetime import datetime
from itertools import batched, chain, starmap
from operator import itemgetter
from typing import Any, NamedTuple

from agent.cli.shared import scratch
from agent.etcd.files.damage import Damage
from agent.etcd.files.key_versions import KEY, REVISION, KeyVersions, Record
from agent.etcd.key_value import KeyValue
from agent.model.bucket.snapshot import Manifest
from agent.model.faults import Refused
from agent.model.ids import GenerationNumber
from agent.model.known import UnknownReason
from agent.system import temporary_folder

# ---- building the two tables -----------------------------------------------------------------------------------------

RECORDS = "CREATE TABLE records (key, revision, deleted, value_bytes, stored_bytes, at, length)"
"""One row for each write or deletion, oldest first. `Entry` explains the columns, and calls `at` the `offset`."""

KEYS = """CREATE TABLE keys AS
SELECT key, revision, deleted, value_bytes, stored_bytes, at, length,
       count(*) AS versions, sum(stored_bytes) AS all_bytes, max(rowid) AS position
FROM records GROUP BY key ORDER BY key"""
"""One row for each key, sorted by key, so `ORDER BY rowid` reads this table in the order of the keys.

With `max`, SQLite takes the plain columns from the row that has the maximum: the key's newest record. `position` is
that record's place among all records, which gives the keys in the order in which etcd stores them.
"""

ROW = "(?, ?, ?, ?, ?, ?, ?)"  # the placeholders for one row of `records`
COLUMNS = 7  # of `records`
BATCH_ROWS = 16
"""How many records one INSERT takes. Several are faster than one. It is only a few, as a key may have megabytes."""

# ---- reading them ----------------------------------------------------------------------------------------------------

TABLE_BYTES = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size"
ENTRIES = "SELECT key, revision, deleted, value_bytes, stored_bytes, at, length, versions, all_bytes FROM keys"
PAIRS = "SELECT at, length FROM keys WHERE NOT deleted ORDER BY rowid"
SIZES = """SELECT key, versions, all_bytes, (NOT deleted) * stored_bytes, (NOT deleted) * (length(key) + value_bytes)
FROM keys ORDER BY rowid"""
"""The rows of `KeyIndex.sizes`, as `Sizes` describes them. `(NOT deleted) *` makes a size 0 for a deleted key."""
DELETIONS = """SELECT revision, count(*), min(key), max(written)
FROM (SELECT key, revision, deleted, lag(revision, 1, 0) OVER (PARTITION BY key ORDER BY rowid) AS written FROM records)
WHERE deleted AND revision > ? AND revision <= ? GROUP BY revision ORDER BY revision"""
"""The rows of `KeyIndex.deletions`. `written` is the revision of the same key's previous record, or 0 without one."""

Sizes = tuple[bytes, int, int, int, int]
"""A key's sizes, in this order:

1. the key
2. the number of its versions
3. the stored bytes of all versions
4. the stored bytes of the current version; 0 for a deleted key
5. the bytes of the key and its current value, as a client reads them; 0 for a deleted key
"""

Version = tuple[int, bytes, KeyValue | None]
"""The revision, the key and the content. The content is None for a deletion."""


class Entry(NamedTuple):
    """A key with its newest `Record`, and the sums over all its records."""

    key: bytes
    revision: int
    deleted: bool
    value_bytes: int
    stored_bytes: int  # what the newest record takes in the database
    offset: int  # with `length`: where `KeyIndex.read` finds the newest record's content
    length: int
    versions: int  # a deletion counts as one
    all_bytes: int  # the stored bytes of all versions


def generation_of(base: Manifest) -> GenerationNumber:
    """Return the generation that the snapshot's data comes from.

    The result of `snapshot take --at` is stored as an import, so its own name does not show that.
    """
    return (base.name if base.replayed is None else base.replayed.base).generation


def describe_state(base: Manifest, revision: int, *, is_replayed: bool) -> str:
    """Return the words by which a message names this data. `is_replayed`: this command has replayed on `base`."""
    what = f"the log archive of generation {generation_of(base)}" if is_replayed else base.name
    return f"{what} at revision {revision}"


class KeyIndex:
    """The keys of a snapshot at one revision. Call `build` first, and `close` at the end.

    Methods raise Refused if the snapshot or a temporary file fails.
    """

    def __init__(
        self, manifest: Manifest, descriptor: int, revision: int | None = None, replayed_until: datetime | None = None
    ) -> None:
        """Open etcd's database in the file `descriptor`, which must stay open while the index is used.

        The index shows the keys as they were at `revision`, by default the newest. Raise Refused if the database lacks
        that revision. `replayed_until` is the time that this command's replay has reached, or None without a replay.
        """
        self._base = manifest
        self.name = name = manifest.name  # not for messages: nothing is stored under that of a generation's start
        self.is_replayed = replayed_until is not None

        # The time of the data. A snapshot from `take --at` was taken later than the time that it was replayed to.
        self.as_of = replayed_until or (name.taken_at if manifest.replayed is None else manifest.replayed.at)

        with self._translating():
            self.database = KeyVersions(descriptor)
            self.revision = revision or self.database.revision
            # A compaction has dropped the history before its revision.
            first = max(1, self.database.compact_revision)
            last = self.database.revision
            if not first <= self.revision <= last:
                other = "an older" if self.revision < first else "a newer"
                has = f"has the revisions {first} to {last}, not {revision}"
                raise Refused(f"{manifest.in_words} {has}: use {other} snapshot")
            self._tables = scratch.temporary_tables()

    def __str__(self) -> str:
        return describe_state(self._base, self.revision, is_replayed=self.is_replayed)

    def build(self, wanted: Callable[[bytes], bool], on_bytes: Callable[[int], None] = lambda _: None) -> None:
        """Read the whole snapshot once, and fill both tables with the wanted keys, up to the index's revision.

        All other methods see only those keys. `on_bytes` is for a progress display.
        """

        def on_progress(read_bytes: int) -> None:
            # The table grows on a disk that etcd may be using. Even for 0 bytes, this demands a reserve of free space.
            temporary_folder.require_room(0)
            on_bytes(read_bytes)

        records = self.database.records(on_progress)
        with self._translating():
            self._tables.execute(RECORDS)
            self._insert(record for record in records if record[REVISION] <= self.revision and wanted(record[KEY]))

            (table_bytes,) = self._tables.execute(TABLE_BYTES).fetchone()
            # SQLite sorts on disk: sorted parts, their merge, and the result.
            temporary_folder.require_room(3 * table_bytes)
            self._tables.execute(KEYS)

    def _insert(self, records: Iterable[Record]) -> None:
        """Add the records to their table, with up to `BATCH_ROWS` in each statement."""
        values = chain.from_iterable(records)  # a statement takes the fields of all its rows as one flat list
        for batch in batched(values, BATCH_ROWS * COLUMNS, strict=False):
            row_count = len(batch) // COLUMNS
            rows = ", ".join(row_count * [ROW])
            self._tables.execute(f"INSERT INTO records VALUES {rows}", batch)  # noqa: S608

    def close(self) -> None:
        self._tables.close()

    # ---- keys --------------------------------------------------------------------------------------------------------

    def entries(self) -> Iterator[Entry]:
        """Yield the keys in order. A deleted key is included until a compaction drops its deletion."""
        return starmap(Entry, self._rows(f"{ENTRIES} ORDER BY rowid"))

    def sizes(self) -> Iterator[Sizes]:
        """Yield the sizes of each of the `entries`, for `space`. That is faster than fetching the whole entries."""
        return self._rows(SIZES)

    def existing(self) -> Iterator[Entry]:
        """Yield the keys that are not deleted, in order."""
        return (entry for entry in self.entries() if not entry.deleted)

    def pairs(self) -> Iterator[KeyValue]:
        """Yield what a client would read: the keys that exist, in order, with their values."""
        with self._translating():
            yield from starmap(self.database.read, self._rows(PAIRS))

    def newest(self) -> Iterator[Version]:
        """Yield the newest version of each of the `entries`."""
        return self._versions("keys")

    def these(self, keys: Iterable[bytes]) -> Iterator[Entry]:
        """Yield the entries of these keys, in the given order. A key that the index lacks is skipped."""
        with self._translating():
            self._tables.execute("CREATE INDEX IF NOT EXISTS by_key ON keys (key)")
        for key in keys:
            yield from starmap(Entry, self._rows(f"{ENTRIES} WHERE key = ?", key))

    # ---- history -----------------------------------------------------------------------------------------------------

    def history(self, after: int = 0) -> Iterator[Version]:
        """Yield each version after a revision, oldest first."""
        return self._versions("records WHERE revision > ?", after)

    def deletions(self, last: int) -> Iterator[tuple[int, int, bytes, int]]:
        """Yield each revision that deleted keys, after the last compaction and up to `last`.

        A tuple has the revision, the number of keys that it deleted, the lowest of those keys, and the newest revision
        at which one of them had been written. `give-back` lists the deletions from these. By the last number, it sees
        whether an earlier state has the last values of the deleted keys.
        """
        return self._rows(DELETIONS, self.database.compact_revision, last)

    def _versions(self, source: str, *parameters: object) -> Iterator[Version]:
        """Yield the versions in `source`, which is a table with an optional WHERE clause."""
        query = f"SELECT revision, key, deleted, at, length FROM {source} ORDER BY rowid"  # noqa: S608
        with self._translating():
            for revision, key, deleted, at, length in self._rows(query, *parameters):
                yield revision, key, None if deleted else self.database.read(at, length)

    # ---- values and sizes --------------------------------------------------------------------------------------------

    def read(self, entry: Entry) -> KeyValue:
        """Return the key's newest version with its value."""
        try:
            return self.database.read(entry.offset, entry.length)
        except Damage, OSError:
            # Enter `_translating` only after a failure. This method runs for each key, so that would be slow otherwise.
            with self._translating():
                raise

    def lease_ttl(self, lease: int) -> int | None:
        """Return the seconds for which a lease was granted, or None if it had ended before the snapshot was taken."""
        with self._translating():
            return self.database.lease_ttl(lease)

    def most_versions(self, prefix: bytes, count: int) -> list[Entry]:
        """Return the keys below the prefix that have the most versions, if they have more than one."""
        query = f"{ENTRIES} WHERE versions > 1 AND substr(key, 1, ?) = ? ORDER BY versions DESC, key LIMIT ?"
        return list(starmap(Entry, self._rows(query, len(prefix), prefix, count)))

    def defragmented_bytes(self, *, compacted: bool) -> int:
        """Estimate the database's size after a defragmentation. With `compacted`, all history is compacted before."""
        # Pass the sizes in the order in which etcd stores the records. A full compaction leaves only the newest record
        # of each key that exists.
        source = "keys WHERE NOT deleted ORDER BY position" if compacted else "records ORDER BY rowid"
        rows = self._rows(f"SELECT stored_bytes FROM {source}")  # noqa: S608
        return self.database.defragmented_bytes(map(itemgetter(0), rows))

    # ---- errors ------------------------------------------------------------------------------------------------------

    def _rows(self, query: str, *parameters: object) -> Iterator[Any]:
        """Yield the rows of a query on the temporary tables."""
        with self._translating():
            # With `yield from`, discarding an unfinished generator would close the cursor. That may happen after
            # `close` has closed the connection, and would then fail.
            for row in self._tables.execute(query, parameters):  # noqa: UP028
                yield row

    @contextmanager
    def _translating(self) -> Iterator[None]:
        """Turn damage in the snapshot, and a failure of the temporary files, into Refused."""
        try:
            with scratch.refusing():
                yield
        except Damage as damage:
            message = f"{self._base.in_words} cannot be read: {damage}; use another one"
            raise Refused(message, UnknownReason.MALFORMED) from damage
