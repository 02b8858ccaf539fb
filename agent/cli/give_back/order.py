"""Orders the objects of a namespace so that Kubernetes' controllers keep them. The tables are on disk.

- The garbage collector deletes an object whose owners are all missing, so owners come first.
- Other controllers delete Endpoints without their Service, and a token without its service account. Each of these
  counts as an owner, and is needed whatever other owners there are.
- A controller creates what an owner lacks, under the same name. So a family, which is an owner with all its
  dependents, stays together for one transaction. The Namespace's family is what controllers put into a new one.
- Families follow each other by their highest `Rank`: what is used comes before what uses it.
- Any object may own an encrypted one. So these follow the others, except for Pods and what they may own themselves.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from enum import IntEnum, auto
from typing import NamedTuple

from agent.cli.give_back.kubernetes import ACCOUNTS, ENDPOINTS, NAMESPACES, SERVICES, Name, Namespace, Object, Owner
from agent.cli.shared import scratch


class Rank(IntEnum):
    NAMESPACE = auto()
    AUTOMATIC = auto()
    ENCRYPTED_CUSTOM = auto()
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
"""Ends the count for objects that own each other."""

TABLES = """
CREATE TABLE objects (id INTEGER PRIMARY KEY, key UNIQUE, uid, rank, stage, family, depth, is_refused, is_lost);
CREATE INDEX by_uid ON objects (uid);
CREATE TABLE owners (dependent INTEGER, uid, kind, name, key)"""
"""A column that is compared with `id` needs its type, or SQLite uses no index for it."""
EDGES = """
CREATE TABLE edges AS
SELECT dependent, id AS owner, 0 AS is_needed FROM owners LEFT JOIN objects USING (uid) WHERE owners.uid NOT NULL
UNION SELECT dependent, id, 1 FROM owners JOIN objects USING (key);
CREATE INDEX by_dependent ON edges (dependent);
CREATE TABLE relatives (one INTEGER, other INTEGER, PRIMARY KEY (one, other));
INSERT OR IGNORE INTO relatives SELECT dependent, owner FROM edges JOIN objects ON id = owner WHERE family > 0;
INSERT OR IGNORE INTO relatives SELECT other, one FROM relatives"""
AFTER_THE_ENCRYPTED = """
UPDATE objects SET stage = 2 WHERE stage = 0 AND family > 0 AND EXISTS (SELECT 1 FROM objects WHERE stage = 1)
AND (rank >= ? OR id IN (SELECT dependent FROM owners WHERE uid NOT IN (SELECT uid FROM objects WHERE uid NOT NULL)))"""
OF_OWNERS = "(SELECT max({}) FROM edges JOIN objects AS o ON o.id = owner WHERE dependent = objects.id)"
OF_RELATIVES = "(SELECT min(o.family) FROM relatives JOIN objects AS o ON o.id = other WHERE one = objects.id)"
IS_LOST = """(SELECT max(is_needed AND (o.is_lost OR o.is_refused))
OR min(CASE WHEN NOT is_needed THEN coalesce(o.is_lost OR o.is_refused, 0) END)
FROM edges LEFT JOIN objects AS o ON o.id = owner WHERE dependent = objects.id)"""
"""An owner that is not among the objects may exist."""
INHERITED = (
    ("depth", "<", OF_OWNERS.format(f"min(o.depth + 1, {MOST_DEPTH})")),
    ("stage", "<", OF_OWNERS.format("o.stage")),
    ("is_lost", "<", IS_LOST),
    ("family", ">", OF_RELATIVES),
)
"""A column, and when and to what it changes. Each is repeated until nothing changes."""
SORTED = """
CREATE TABLE sorted AS SELECT key, is_lost FROM objects WHERE NOT is_refused
ORDER BY stage, max(rank) OVER (PARTITION BY family), family, depth, rank, key"""
OTHER_OWNERS = """
SELECT min(objects.key), owners.uid, kind, name FROM owners JOIN objects ON id = dependent
WHERE NOT (is_lost OR is_refused) AND owners.key IS NULL
AND owners.uid NOT IN (SELECT uid FROM objects WHERE uid NOT NULL)
AND NOT EXISTS (SELECT 1 FROM edges JOIN objects AS o ON o.id = owner
                WHERE edges.dependent = objects.id AND NOT (is_needed OR o.is_lost OR o.is_refused))
GROUP BY owners.uid ORDER BY min(rank), 1"""


class Item(NamedTuple):
    key: bytes
    name: Name
    content: Object | None  # None: it is encrypted
    is_refused: bool = False  # it will not be in the cluster with this UID


def rank_of(item: Item) -> Rank:
    if item.name in AUTOMATIC and not (item.content and item.content.owners):
        return Rank.AUTOMATIC
    if item.name.definition is not None:
        return Rank.ENCRYPTED_CUSTOM if item.content is None else Rank.CUSTOM
    return RANKS.get(item.name.resource, Rank.OTHER)


def _needed_by(namespace: Namespace, item: Item) -> bytes | None:
    if item.name.resource == ENDPOINTS:
        return namespace.inside(SERVICES, item.name.name)
    return namespace.inside(ACCOUNTS, item.content.account.encode()) if item.content and item.content.account else None


class Order:
    """Methods raise Refused if a temporary file fails."""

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
                while self._tables.execute(update).rowcount:
                    pass
            self._tables.execute(SORTED)

    def _add(self, namespace: Namespace, number: int, item: Item) -> None:
        rank = rank_of(item)
        content = item.content
        family = number if rank > Rank.AUTOMATIC else 0
        stage = int(content is None and family > 0)
        row = (number, item.key, content and content.uid, rank, stage, family, item.is_refused)
        self._tables.execute("INSERT INTO objects VALUES (?, ?, ?, ?, ?, ?, 0, ?, 0)", row)
        owners = ((number, *each) for each in (content.owners if content else ()))
        self._tables.executemany("INSERT INTO owners VALUES (?, ?, ?, ?, NULL)", owners)
        if needed := _needed_by(namespace, item):
            self._tables.execute("INSERT INTO owners (dependent, key) VALUES (?, ?)", (number, needed))

    def close(self) -> None:
        self._tables.close()

    def keys(self, *, lost: bool = False) -> Iterator[bytes]:
        """Yield the keys to write, in order. With `lost`, yield those instead that depend on a refused object."""
        with scratch.refusing():
            for (key,) in self._tables.execute("SELECT key FROM sorted WHERE is_lost = ? ORDER BY rowid", (lost,)):
                yield key

    def other_owners(self) -> Iterator[tuple[bytes, Owner]]:
        """Yield a dependent's key for each owner that is not among the readable objects, if none of those keeps it."""
        with scratch.refusing():
            for key, *owner in self._tables.execute(OTHER_OWNERS):
                yield key, Owner(*owner)

    def family(self, key: bytes) -> object:
        """Return a value that is equal for neighbours that belong into one transaction."""
        with scratch.refusing():
            return self._tables.execute("SELECT stage, family FROM objects WHERE key = ?", (key,)).fetchone()
