"""The record of a chaos run: every attempt to write or read, its outcome, and the members' final data.

Times are monotonic seconds of the one process that hosts all clients. Every write is one transaction that puts its
value to a shared register and to a ledger key that no other write uses. So each acknowledged write leaves a trace
under the revision of its acknowledgement.
"""

import json
from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass
from enum import Enum
from pathlib import Path


class Outcome(Enum):
    """How an attempt ended, as far as the client can know."""

    OK = "ok"
    FAILED = "failed"
    """Definitely without effect: the connection failed, or etcd refused before it proposed the write."""
    UNKNOWN = "unknown"
    """It may have happened, or still happen."""


@dataclass(frozen=True)
class Write:
    """One attempt to write. `revision` and `lineage` (the cluster ID that answered) are 0 without acknowledgement."""

    client: str
    address: str
    register: str
    key: str
    """The ledger's key, written this once."""
    value: str
    """Unique among all writes."""
    began_s: float
    ended_s: float
    outcome: Outcome
    revision: int = 0
    lineage: int = 0


@dataclass(frozen=True)
class Read:
    """One attempt at a linearizable read of a register. What was read is only there if it is OK."""

    client: str
    address: str
    register: str
    began_s: float
    ended_s: float
    outcome: Outcome
    value: str = ""
    """Empty if the register was never written."""
    written_at: int = 0
    """The register's mod_revision; 0 if it was never written."""
    revision: int = 0
    """The store's revision when it was read."""
    lineage: int = 0


type Attempt = Write | Read


@dataclass(frozen=True)
class Held:
    """A value as a member holds it, and its mod_revision."""

    value: str
    revision: int


@dataclass(frozen=True)
class Holding:
    """Everything that one member holds below the ledger's prefix, after all clients have stopped."""

    member: str
    lineage: int
    ledger: Mapping[str, Held]
    hash_kv: int
    """etcd's own hash over its keys and values, at one revision for all members."""


@dataclass(frozen=True)
class Watched:
    """Something that a watcher received."""

    client: str
    address: str
    ended_s: float
    lineage: int
    revision: int


@dataclass(frozen=True)
class Listing(Watched):
    """A linearizable read of all ledger keys. `revision` is the store's."""

    began_s: float
    ledger: Mapping[str, Held]


@dataclass(frozen=True)
class Event(Watched):
    """A watch event. `revision` is the key's mod_revision."""

    key: str
    value: str


@dataclass(frozen=True)
class Compacted(Watched):
    """A compaction error. `revision` is the oldest that can still be watched."""


@dataclass(frozen=True)
class History:
    """All of a run."""

    writes: tuple[Write, ...]
    reads: tuple[Read, ...]
    holdings: tuple[Holding, ...]
    watched: tuple[Watched, ...] = ()
    """For each watcher in the order of arrival."""

    @property
    def attempts(self) -> tuple[Attempt, ...]:
        """Every write and read, in the order in which they began."""
        both: list[Attempt] = [*self.writes, *self.reads]
        return tuple(sorted(both, key=lambda each: each.began_s))

    @property
    def acknowledged(self) -> tuple[Write, ...]:
        """In the order of their acknowledgements."""
        return tuple(sorted((each for each in self.writes if each.outcome is Outcome.OK), key=lambda w: w.ended_s))

    @property
    def answered(self) -> tuple[Attempt, ...]:
        """Every write and read that was OK, in the order of their answers."""
        return tuple(sorted((each for each in self.attempts if each.outcome is Outcome.OK), key=lambda a: a.ended_s))


def keep(history: History, path: Path) -> None:
    """Write the ledger, one record per line. This file is the outside judge's only input."""
    path.write_text("".join(f"{line}\n" for line in _lines(history)))


def _lines(history: History) -> Iterator[str]:
    for each in history.attempts:
        yield json.dumps({"kind": type(each).__name__} | asdict(each) | {"outcome": each.outcome.value})
    for watched in history.watched:
        yield json.dumps({"kind": type(watched).__name__} | asdict(watched))
    for holding in history.holdings:
        yield json.dumps({"kind": "Holding"} | asdict(holding))
