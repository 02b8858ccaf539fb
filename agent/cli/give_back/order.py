"""Orders the objects of a Kubernetes namespace for `give-back --namespace`, so that the controllers keep them.

The controllers act on each write at once, so a wrong order loses objects again:

- The garbage collector deletes an object once all its ownerReferences name missing objects. So owners come first.
- Other controllers delete Endpoints without their Service, and a token without its service account. That Service or
  account counts as a *needed* owner: without it, the object is deleted whatever other owners it has.
- If an owner lacks a dependent, its controller creates a new one, which may take the old one's name. So a *family*,
  which is an owner with all its dependents, stays together for one transaction. The Namespace's family is the
  default service account and the CA's ConfigMap, which controllers put into each new namespace.
- Families follow each other by their highest `Rank`: what is used comes before what uses it.
- If Kubernetes encrypts an object at rest, only its key can be read. Its owners are unknown, so it follows the readable
  objects. But it may be an owner itself. So Pods, events and objects whose owner is not found follow the encrypted
  objects. These three groups are the *stages*.

Two kinds of object are not written. The caller marks an object as *refused*, for example if the cluster has another
object of that name. An object is *lost* if Kubernetes would delete it again, because its owners are refused or lost.

A namespace may have more objects than fit into memory. So the order is worked out in SQLite, in tables on disk.
"""

from collections.abc import Iterable, Iterator
from enum import IntEnum, auto
from typing import NamedTuple

from agent.cli.give_back.kubernetes import ACCOUNTS, ENDPOINTS, NAMESPACES, SERVICES, Name, Namespace, Object, Owner
from agent.cli.shared import scratch


class Rank(IntEnum):
    """The kinds of object, in the order of writing. If all objects are encrypted, only this order puts owners first."""

    NAMESPACE = auto()
    AUTOMATIC = auto()  # what controllers put into each new namespace
    ENCRYPTED_CUSTOM = auto()  # a custom resource whose content cannot be read
    ACCOUNT = auto()  # before Secrets: an encrypted Secret may be a token, which needs its service account
    OTHER = auto()  # such as secrets, roles, claims and policies
    CUSTOM = auto()  # a readable custom resource
    SERVICE = auto()
    ENDPOINTS = auto()
    WORKLOAD = auto()
    PART_OF_A_WORKLOAD = auto()
    POD = auto()
    EVENT = auto()


# By the name of the resource in an object's key.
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
"""The limit of an object's `depth`. Without it, the depths of objects that own each other would rise for ever."""

# ---- the SQL, in the order in which `Order` runs it ------------------------------------------------------------------

TABLES = """
CREATE TABLE objects (id INTEGER PRIMARY KEY, key UNIQUE, uid, rank, stage, family, depth, is_refused, is_lost);
CREATE INDEX by_uid ON objects (uid);
CREATE TABLE owners (dependent INTEGER, uid, kind, name, key)"""
"""`objects` has a row for each object:

    stage       0: it is written before the encrypted objects; 1: it is encrypted; 2: it is written after them
    family      the lowest id in its family, and at first its own; 0: the Namespace and the `AUTOMATIC` objects
    depth       0 without an owner among the objects, and otherwise one more than its deepest owner's
    is_refused  the caller has decided not to write it
    is_lost     it is left out, because Kubernetes would delete it again (see `IS_LOST`)

`owners` has a row for each owner that an object names. `dependent` is that object's id. The row of an ownerReference
has the owner's `uid`, `kind` and `name`. The row of a needed owner has only its `key`.

A column that is compared with `id` must be declared INTEGER, or SQLite uses no index for it.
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

`relatives` has those links in both directions. Linked objects become one family. Links to owners in family 0 are left
out, so that family 0 gains no further objects.
"""

AFTER_THE_ENCRYPTED = """
UPDATE objects SET stage = 2 WHERE stage = 0 AND family > 0 AND EXISTS (SELECT 1 FROM objects WHERE stage = 1)
AND (rank >= ? OR id IN (SELECT dependent FROM owners WHERE uid NOT IN (SELECT uid FROM objects WHERE uid NOT NULL)))"""
"""Moves an object to stage 2 if its rank is at least the parameter, or if one of its ownerReferences is not found.

That owner may be an encrypted object, whose UID cannot be read. If no object is encrypted, nothing moves.
"""

# Values for one row of `objects`: the maximum of an expression over its owners, and the lowest family of its relatives.
OF_OWNERS = "(SELECT max({}) FROM edges JOIN objects AS o ON o.id = owner WHERE dependent = objects.id)"
OF_RELATIVES = "(SELECT min(o.family) FROM relatives JOIN objects AS o ON o.id = other WHERE one = objects.id)"

IS_LOST = """(SELECT max(is_needed AND (o.is_lost OR o.is_refused))
OR min(CASE WHEN NOT is_needed THEN coalesce(o.is_lost OR o.is_refused, 0) END)
FROM edges LEFT JOIN objects AS o ON o.id = owner WHERE dependent = objects.id)"""
"""True if a needed owner is lost or refused, or if all the object's ownerReferences are.

Over truth values, `max` means "any" and `min` means "all". An owner that is not among the objects may exist elsewhere,
so `coalesce` counts it as neither lost nor refused.
"""

INHERITED = (
    ("depth", "<", OF_OWNERS.format(f"min(o.depth + 1, {MOST_DEPTH})")),  # an object is deeper than all its owners
    ("stage", "<", OF_OWNERS.format("o.stage")),  # it is in no earlier stage than an owner
    ("is_lost", "<", IS_LOST),
    ("family", ">", OF_RELATIVES),  # all linked objects end up with the lowest id among them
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
"""The ownerReferences that are not among the objects, each with the key of one dependent.

A dependent counts only if it is written, and Kubernetes would delete it without such an outside owner. So it does not
count if another of its ownerReferences is among the objects, and is neither lost nor refused.
"""


class Item(NamedTuple):
    """One object of the namespace, as it is in the state that is given back."""

    key: bytes
    name: Name  # its resource and its name, from the key
    content: Object | None  # None: it is encrypted
    is_refused: bool = False  # it is not written, so the cluster will not have it with this UID


def rank_of(item: Item) -> Rank:
    """Return the object's rank. It follows mainly from the key, so an encrypted object has one too."""
    # An object with owners must follow them, so it cannot be written together with the Namespace.
    if item.name in AUTOMATIC and not (item.content and item.content.owners):
        return Rank.AUTOMATIC
    if item.name.definition is not None:  # it is a custom resource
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
            # Stages are set before `INHERITED` runs, so that the dependents of a moved object move with it.
            self._tables.execute(AFTER_THE_ENCRYPTED, (Rank.POD,))
            for column, sign, value in INHERITED:
                update = f"UPDATE objects SET {column} = {value} WHERE {column} {sign} {value}"  # noqa: S608
                while self._tables.execute(update).rowcount:  # until no row changes
                    pass
            self._tables.execute(SORTED)

    def _add(self, namespace: Namespace, number: int, item: Item) -> None:
        """Insert the object's row, with `number` as its id, and a row for each of its owners."""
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
        """Yield the key of a dependent, and its owner, for each owner that is not among the objects.

        The operator must check that such an owner exists. Otherwise Kubernetes deletes its dependents again.
        """
        with scratch.refusing():
            for key, *owner in self._tables.execute(OTHER_OWNERS):
                yield key, Owner(*owner)

    def family(self, key: bytes) -> object:
        """Return a value that is equal for objects that belong in one transaction. `keys` yields those in a row."""
        with scratch.refusing():
            return self._tables.execute("SELECT stage, family FROM objects WHERE key = ?", (key,)).fetchone()
