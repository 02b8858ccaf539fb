"""Orders the objects of a namespace so that Kubernetes' controllers keep them.

The controllers act on each write at once, so a wrong order loses objects again:

- The garbage collector deletes an object whose owners are all missing, so owners come first.
- Other controllers delete Endpoints without their Service, and a token without its service account. Each of these
  counts as an owner, and is *needed* whatever other owners there are.
- A controller creates what an owner lacks, under the same name. So a *family*, which is an owner with all its
  dependents, stays together for one transaction. The Namespace's family is what controllers put into a new one.
- Families follow each other by their highest `Rank`: what is used comes before what uses it.
- An encrypted object's owners are unknown, so it follows the readable objects. But it may be an owner itself: Pods, and
  objects with an owner that is not found, follow the encrypted ones.

A namespace may have more objects than fit into memory. So this is done in SQLite, in tables on disk.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from enum import IntEnum, auto
from typing import NamedTuple

from agent.cli.give_back.kubernetes import ACCOUNTS, ENDPOINTS, NAMESPACES, SERVICES, Name, Namespace, Object, Owner
from agent.cli.shared import scratch


class Rank(IntEnum):
    """The order of the kinds of object. For encrypted objects it must also stand in for their unknown owners."""

    NAMESPACE = auto()
    AUTOMATIC = auto()  # what controllers put into each new namespace
    ENCRYPTED_CUSTOM = auto()  # a custom resource whose content cannot be read
    ACCOUNT = auto()  # an encrypted Secret may be its token
    OTHER = auto()  # such as secrets, roles, claims and policies
    CUSTOM = auto()
    SERVICE = auto()
    ENDPOINTS = auto()
    WORKLOAD = auto()
    PART_OF_A_WORKLOAD = auto()
    POD = auto()
    EVENT = auto()


RANKS = {
    NAMESPACES: Rank.NAMESPACE,
    ACCOUNTS: Rank.ACCOUNT,
    SERVICES: Rank.SERVICE,
    **dict.fromkeys((ENDPOINTS, b"endpointslices"), Rank.ENDPOINTS),
    **dict.fromkeys((b"deployments", b"statefulsets", b"daemonsets", b"cronjobs", b"controllers"), Rank.WORKLOAD),
    **dict.fromkeys((b"replicasets", b"jobs", b"controllerrevisions"), Rank.PART_OF_A_WORKLOAD),
    b"pods": Rank.POD,
    b"events": Rank.EVENT,
}
AUTOMATIC = (Name(ACCOUNTS, b"default"), Name(b"configmaps", b"kube-root-ca.crt"))
MOST_DEPTH = 20
"""Ends the count of an object's depth, which would never end for objects that own each other."""

# ---- the SQL, in the order in which `Order` runs it ------------------------------------------------------------------

TABLES = """
CREATE TABLE objects (id INTEGER PRIMARY KEY, key UNIQUE, uid, rank, stage, family, depth, is_refused, is_lost);
CREATE INDEX by_uid ON objects (uid);
CREATE TABLE owners (dependent INTEGER, uid, kind, name, key)"""
"""`objects` has a row for each object:

    stage       0: it is written before the encrypted objects; 1: it is encrypted; 2: it is written after them
    family      the lowest id in its family, and at first its own; 0: the Namespace and the `AUTOMATIC` objects
    depth       0 without an owner among the objects, and otherwise one more than its deepest owner's
    is_refused  see `Item`
    is_lost     it is left out, because Kubernetes would delete it again

`owners` has a row for each owner that an object names: by `uid` for an ownerReference, and by `key` for a needed one.
A column that is compared with `id` needs its type, or SQLite uses no index for it.
"""

EDGES = """
CREATE TABLE edges AS
SELECT dependent, id AS owner, 0 AS is_needed FROM owners LEFT JOIN objects USING (uid) WHERE owners.uid NOT NULL
UNION SELECT dependent, id, 1 FROM owners JOIN objects USING (key);
CREATE INDEX by_dependent ON edges (dependent);
CREATE TABLE relatives (one INTEGER, other INTEGER, PRIMARY KEY (one, other));
INSERT OR IGNORE INTO relatives SELECT dependent, owner FROM edges JOIN objects ON id = owner WHERE family > 0;
INSERT OR IGNORE INTO relatives SELECT other, one FROM relatives"""
"""`edges` links each dependent to its owners' ids. `owner` is NULL for an ownerReference that is not among the objects.

`relatives` has those links in both directions, except to owners in family 0. Linked objects are of one family.
"""

AFTER_THE_ENCRYPTED = """
UPDATE objects SET stage = 2 WHERE stage = 0 AND family > 0 AND EXISTS (SELECT 1 FROM objects WHERE stage = 1)
AND (rank >= ? OR id IN (SELECT dependent FROM owners WHERE uid NOT IN (SELECT uid FROM objects WHERE uid NOT NULL)))"""
"""If any object is encrypted, moves those to stage 2 that have at least this rank, or an owner that is not found."""

# Values for one row of `objects`: the maximum of an expression over its owners, and the lowest family of its relatives.
OF_OWNERS = "(SELECT max({}) FROM edges JOIN objects AS o ON o.id = owner WHERE dependent = objects.id)"
OF_RELATIVES = "(SELECT min(o.family) FROM relatives JOIN objects AS o ON o.id = other WHERE one = objects.id)"

IS_LOST = """(SELECT max(is_needed AND (o.is_lost OR o.is_refused))
OR min(CASE WHEN NOT is_needed THEN coalesce(o.is_lost OR o.is_refused, 0) END)
FROM edges LEFT JOIN objects AS o ON o.id = owner WHERE dependent = objects.id)"""
"""True if a needed owner is lost or refused, or if all its ownerReferences are.

An owner that is not among the objects may exist elsewhere, so it counts as neither.
"""

INHERITED = (
    ("depth", "<", OF_OWNERS.format(f"min(o.depth + 1, {MOST_DEPTH})")),
    ("stage", "<", OF_OWNERS.format("o.stage")),
    ("is_lost", "<", IS_LOST),
    ("family", ">", OF_RELATIVES),
)
"""What objects take over from their owners or relatives: a column, a comparison, and the new value.

The column gets the new value wherever the comparison holds. That is repeated until nothing changes, because a value
moves one edge each time.
"""

SORTED = """
CREATE TABLE sorted AS SELECT key, is_lost FROM objects WHERE NOT is_refused
ORDER BY stage, max(rank) OVER (PARTITION BY family), family, depth, rank, key"""
"""The final order. A family has the highest rank of its members, and within it the owners come first."""

OTHER_OWNERS = """
SELECT min(objects.key), owners.uid, kind, name FROM owners JOIN objects ON id = dependent
WHERE NOT (is_lost OR is_refused) AND owners.key IS NULL
AND owners.uid NOT IN (SELECT uid FROM objects WHERE uid NOT NULL)
AND NOT EXISTS (SELECT 1 FROM edges JOIN objects AS o ON o.id = owner
                WHERE edges.dependent = objects.id AND NOT (is_needed OR o.is_lost OR o.is_refused))
GROUP BY owners.uid ORDER BY min(rank), 1"""
"""The owners that are not among the objects, each with one dependent.

A dependent counts only if it is written, and none of its other ownerReferences returns and so keeps it.
"""


class Item(NamedTuple):
    """An object of the source."""

    key: bytes
    name: Name
    content: Object | None  # None: it is encrypted
    is_refused: bool = False  # it is not written, so the cluster will not have it with this UID


def rank_of(item: Item) -> Rank:
    if item.name in AUTOMATIC and not (item.content and item.content.owners):
        return Rank.AUTOMATIC
    if item.name.definition is not None:
        return Rank.ENCRYPTED_CUSTOM if item.content is None else Rank.CUSTOM
    return RANKS.get(item.name.resource, Rank.OTHER)


def _needed_owner(namespace: Namespace, item: Item) -> bytes | None:
    """Return the key of the Service of Endpoints, or of the service account of a token. None for any other object."""
    if item.name.resource == ENDPOINTS:
        return namespace.inside(SERVICES, item.name.name)
    return namespace.inside(ACCOUNTS, item.content.account.encode()) if item.content and item.content.account else None


class Order:
    """The objects of one namespace, in the order of writing. Methods raise Refused if a temporary file fails."""

    def __init__(self, namespace: Namespace, items: Iterable[Item]) -> None:
        with scratch.refusing():
            self._tables = scratch.temporary_tables()
            self._tables.executescript(TABLES)
            for number, item in enumerate(items, start=1):
                self._add(namespace, number, item)

            self._tables.executescript(EDGES)
            self._tables.execute(AFTER_THE_ENCRYPTED, (Rank.POD,))
            for column, sign, value in INHERITED:
                update = f"UPDATE objects SET {column} = {value} WHERE {column} {sign} {value}"  # noqa: S608
                while self._tables.execute(update).rowcount:  # until no row changes
                    pass
            self._tables.execute(SORTED)

    def _add(self, namespace: Namespace, number: int, item: Item) -> None:
        rank = rank_of(item)
        content = item.content
        family = number if rank > Rank.AUTOMATIC else 0
        stage = 1 if content is None and family > 0 else 0
        # The columns are those of `TABLES`. `depth` and `is_lost` begin at 0, and `INHERITED` raises them.
        row = (number, item.key, content and content.uid, rank, stage, family, item.is_refused)
        self._tables.execute("INSERT INTO objects VALUES (?, ?, ?, ?, ?, ?, 0, ?, 0)", row)

        owners = ((number, *owner) for owner in (content.owners if content else ()))
        self._tables.executemany("INSERT INTO owners VALUES (?, ?, ?, ?, NULL)", owners)
        if needed := _needed_owner(namespace, item):
            self._tables.execute("INSERT INTO owners (dependent, key) VALUES (?, ?)", (number, needed))

    def close(self) -> None:
        self._tables.close()

    def keys(self, *, lost: bool = False) -> Iterator[bytes]:
        """Yield the keys to write, in order. With `lost`, yield the keys of the lost objects instead."""
        with scratch.refusing():
            for (key,) in self._tables.execute("SELECT key FROM sorted WHERE is_lost = ? ORDER BY rowid", (lost,)):
                yield key

    def other_owners(self) -> Iterator[tuple[bytes, Owner]]:
        """Yield each owner that must exist elsewhere, or Kubernetes deletes its dependents, with one such key."""
        with scratch.refusing():
            for key, *owner in self._tables.execute(OTHER_OWNERS):
                yield key, Owner(*owner)

    def family(self, key: bytes) -> object:
        """Return a value that is equal for objects that belong into one transaction. Their keys are neighbours."""
        with scratch.refusing():
            return self._tables.execute("SELECT stage, family FROM objects WHERE key = ?", (key,)).fetchone()
