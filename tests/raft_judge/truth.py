"""Every log that a leader had, and the committed one. A log is known by its last entry."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from zlib import crc32

from agent.etcd.files.records import entry_header
from agent.etcd.protobuf_fields import bytes_fields
from agent.model.etcd.members import LogEnd

BEGINNING = LogEnd(0, 0)


@dataclass(frozen=True)
class Members:
    voters: frozenset[int]
    learners: frozenset[int]

    def __str__(self) -> str:
        return f"voters {named(self.voters)}, learners {named(self.learners)}"


@dataclass(frozen=True)
class Committed:
    end: LogEnd
    in_own_term: bool  # it was committed by the leader that made it, so every later leader has it
    members: Members  # once it is applied


class Truth:
    def __init__(self) -> None:
        self.committed: list[Committed] = []  # by index, from 0
        self._before: dict[LogEnd, LogEnd] = {}
        self._checksums: dict[LogEnd, int] = {}

    def extend(self, made: Iterable[dict], committed: Iterable[dict]) -> None:
        for entry in made:
            end = LogEnd(entry["term"], entry["index"])
            self._before[end] = LogEnd(entry["term_before"], end.index - 1)
            self._checksums[end] = entry["checksum"]
        for entry in committed:
            listed = entry["members"]
            members = Members(frozenset(listed["voters"] or ()), frozenset(listed["learners"] or ()))
            self.committed.append(Committed(LogEnd(entry["term"], entry["index"]), entry["in_own_term"], members))

    @property
    def committed_index(self) -> int:
        return len(self.committed) - 1

    def is_committed(self, entry: LogEnd) -> bool:
        return entry.index <= self.committed_index and self.committed[entry.index].end == entry

    def follows(self, entry: LogEnd, before: LogEnd) -> bool:
        return self._before.get(entry) == before

    def is_unchanged(self, entry: bytes) -> bool:
        """Return whether an encoded entry has the data that its leader gave it."""
        return self._checksums.get(position_of(entry)) == crc32(bytes_fields(entry).get(4, b""))

    def has(self, log: LogEnd, entry: LogEnd) -> bool:
        return entry in self._backwards(log)

    def reach(self, log: LogEnd) -> int:
        """Return the index of the last committed entry in a log."""
        return next((entry.index for entry in self._backwards(log) if self.is_committed(entry)), 0)

    def safe_reach(self, log: LogEnd) -> int:
        """Return how many of a log's entries are in every log that raft ranks as high or higher."""
        indices = range(self.reach(log), 0, -1)
        return next((index for index in indices if self.committed[index].in_own_term), 0)

    def _backwards(self, log: LogEnd) -> Iterator[LogEnd]:
        entry = log
        while entry is not None:
            yield entry
            entry = self._before.get(entry)


def position_of(entry: bytes) -> LogEnd:
    _, term, index, _ = entry_header(entry)
    return LogEnd(term, index)


def named(members: Iterable[int]) -> str:
    return " ".join(f"{member:x}" for member in sorted(members)) or "none"
