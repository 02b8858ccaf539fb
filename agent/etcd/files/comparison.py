"""Compares the keys and values in two idle databases, and computes the fingerprint of one. No etcd is asked.

Members that apply the same raft log store the same records (`key_versions`), byte for byte and in the order of
revisions. Only their compactions differ: one drops each deletion up to its revision, and each write that another has
replaced by then. So two sound databases may be of different times, and may be in the middle of a compaction.

Memory grows only with the number of keys: by about 100 bytes for each. Every function may raise Damage or OSError.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import google_crc32c

from agent.etcd.files import bolt
from agent.etcd.files.btree import Tree, errors_as_damage
from agent.etcd.files.key_versions import KEYS, NAME_BYTES
from agent.etcd.protobuf_fields import varint
from agent.model.bucket.snapshot import Fingerprint

Record = tuple[bytes, bytes]
"""A record's name and its content."""

END: Record = (b"\xff", b"")
"""Sorts after every record."""
NO_KEY = hash(b"")
"""Stands for the key of the record without content, which a bump of the revision adds."""


@dataclass(frozen=True, slots=True)
class Comparison:
    """How a backup compares with a reference, up to the lower of their revisions."""

    revision: int
    is_complete: bool  # False: one has compacted that revision, so only the keys that were not written since count
    equal_records: int
    difference: str = ""  # the first one. It names no key: more roles may read it than may read the data

    @property
    def compared_keys(self) -> bool:
        return self.is_complete or self.equal_records > 0 or bool(self.difference)


def compare(backup: Path, reference: Path) -> Comparison:
    """Read both databases once, side by side."""
    first, second = bolt.read(backup), bolt.read(reference)
    revision = min(first.revision, second.revision)
    is_complete = max(first.compact_revision, second.compact_revision) <= revision
    extra = _Unmatched("it has a write at revision {} that the member lacks", second.compact_revision, revision)
    missing = _Unmatched("it lacks the write at revision {}", first.compact_revision, revision)
    equal, difference = 0, ""
    with errors_as_damage():
        for name, ours, theirs in _side_by_side(_records(backup, revision), _records(reference, revision)):
            if ours == theirs:
                equal += 1
            elif ours and theirs:
                difference = f"the write at revision {_revision(name)} has another key or value"
                break
            if ours and (extra.suspects or not theirs):
                extra.note(name, ours, is_matched=bool(theirs))
            if theirs and (missing.suspects or not ours):
                missing.note(name, theirs, is_matched=bool(ours))
    return Comparison(revision, is_complete, equal, difference or missing.difference or extra.difference)


class _Unmatched:
    """The records that only one database has, unless the other one's compaction explains that."""

    def __init__(self, wording: str, compacted: int, last: int) -> None:
        self._wording = wording
        self._compacted = compacted  # the other database's compact revision
        self._last = last  # no later record is noted
        self._unexplained = 0  # the first revision that it cannot have dropped
        self.suspects: dict[int, int] = {}  # by key: the revision of a write that only a later one would explain

    def note(self, name: bytes, content: bytes, *, is_matched: bool) -> None:
        revision = _revision(name)
        if revision > self._compacted:
            if not is_matched and not self._unexplained:
                self._unexplained = revision
        elif is_matched or _is_deletion(name):
            self.suspects.pop(_key_of(content), None)
        elif self._compacted <= self._last:  # otherwise a write after the last one may have replaced it
            self.suspects[_key_of(content)] = revision

    @property
    def difference(self) -> str:
        first = min(self.suspects.values(), default=self._unexplained)
        return self._wording.format(first) if first else ""


def _side_by_side(first: Iterator[Record], second: Iterator[Record]) -> Iterator[tuple[bytes, bytes, bytes]]:
    """Yield each name with its content in both databases. No bytes stand for a missing record."""
    ours, theirs = next(first, END), next(second, END)
    while ours is not END or theirs is not END:
        if ours[0] == theirs[0]:
            yield ours[0], ours[1], theirs[1]
            ours, theirs = next(first, END), next(second, END)
        elif ours[0] < theirs[0]:
            yield ours[0], ours[1], b""
            ours = next(first, END)
        else:
            yield theirs[0], b"", theirs[1]
            theirs = next(second, END)


def fingerprint_of(database: Path, revision: int, compact_revision: int) -> Fingerprint:
    """Return what an etcd with this compact revision answers for the revision (mvcc/hash.go).

    HashKV covers the records after the compaction, and those earlier ones that are current at the revision. If no key
    is current, it covers all earlier ones, except for a deletion at the compaction's very revision.
    """
    with errors_as_damage():
        current: dict[int, int] = {}  # by key: the position of its record
        for position, (name, content) in enumerate(_records(database, revision)):
            if _is_deletion(name):
                current.pop(_key_of(content), None)
            else:
                current[_key_of(content)] = position
        digest: int = google_crc32c.value(KEYS)
        for position, (name, content) in enumerate(_records(database, revision)):
            if current:
                is_covered = _revision(name) > compact_revision or current.get(_key_of(content)) == position
            else:
                is_covered = _revision(name) != compact_revision or not _is_deletion(name)
            if is_covered:
                digest = google_crc32c.extend(digest, name + content)
    return Fingerprint(len(current) - (NO_KEY in current), digest, compact_revision)


def _records(database: Path, last_revision: int) -> Iterator[Record]:
    end = (last_revision + 1).to_bytes(8)
    with database.open("rb", buffering=0) as file:
        tree = Tree(file.fileno())
        for record in tree.pairs(tree.buckets().get(KEYS)):
            if record[0] >= end:
                return
            yield record


def _revision(name: bytes) -> int:
    return int.from_bytes(name[:8])


def _is_deletion(name: bytes) -> bool:
    return len(name) > NAME_BYTES


def _key_of(content: bytes) -> int:
    """Return 64 bits that stand for the record's key, which may have megabytes."""
    if not content:
        return NO_KEY
    length, at = varint(content, 1)
    return hash(content[at : at + length])
