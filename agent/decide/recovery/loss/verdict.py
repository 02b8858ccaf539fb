"""The result of an attempt to prove a loss."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import Enum, auto
from typing import Any

from agent.model.bucket.generation import Report
from agent.model.etcd.members import MemberEntry
from agent.model.ids import InstanceId, is_instance_id
from agent.model.units import duration


class BlockKind(Enum):
    """What a blocker of the proof is."""

    FACT = auto()  # about the whole cluster: it is unread, or rules a recovery out
    VOLUME = auto()  # a kept volume that no instance reports
    NO_REPORT = auto()  # an instance whose report is missing or outdated
    IN_GRACE = auto()  # an instance that has seen no leader for less than `leaderless_grace`
    MAY_SERVE = auto()  # an instance or member that may have a leader, or may still start
    SILENT_MEMBER = auto()  # a member or initial member whose instance has no fresh report
    NO_INSTANCE = auto()  # a member whose instance is unknown
    ELECTABLE = auto()  # an instance whose member may still be elected


@dataclass(frozen=True, slots=True)
class Blocked:
    """One blocker of the proof. `who` and `why` are only for display."""

    subject: MemberEntry | str  # a member, or the name of an instance, a volume or a fact
    why: str
    kind: BlockKind = BlockKind.FACT

    @property
    def who(self) -> str:
        return str(self.subject)

    @property
    def name(self) -> str:
        """The name of its subject. A member has that of its instance, or its own ID until it first starts."""
        return self.subject if isinstance(self.subject, str) else self.subject.name or str(self.subject.id)

    def __str__(self) -> str:
        return f"{self.who}: {self.why}"


@dataclass(frozen=True, slots=True)
class NotProven:
    """The verdict that the generation may come back, with at least one blocker."""

    blockers: tuple[Blocked, ...]
    former: frozenset[InstanceId] = frozenset()  # the instances that the proof drops, because they had left
    timers: Mapping[InstanceId, datetime] = frozendict()
    """When each blocking instance that EC2 does not know counts as terminated, by the monotonic clock."""
    ended: frozenset[InstanceId] = frozenset()  # the instances that EC2 does not know, and that count as terminated
    timed: frozenset[Blocked] = frozenset()  # the blockers that end with `timers`

    @property
    def instances(self) -> set[str]:
        """The instances that block the proof, themselves or through their members."""
        return {blocked.name for blocked in self.blockers if is_instance_id(blocked.name)}.union(self.timers)

    def __str__(self) -> str:
        return "; ".join(map(str, self.blockers))


@dataclass(frozen=True, slots=True)
class Lost:
    """The verdict that the generation cannot come back, with the surviving members' reports and every fact used."""

    with_data: tuple[Report, ...]  # the surviving members' reports
    evidence: Mapping[str, Any]  # only to be stored in the next record
    excluded: Collection[InstanceId] = ()  # what an operator's exclusions name, and any `supposed_gone`
    forgotten: frozenset[InstanceId] = frozenset()
    """The instances that neither EC2 nor a group remembers. `status` tells no operator to bring them back."""


def one_for_each(verdict: NotProven) -> list[Blocked]:
    """Return the blockers for display, with each silent instance named only once.

    A silent instance can block three times: as an instance without a report, as a member, and as an initial member.
    """
    shown: list[Blocked] = []
    for blocked in verdict.blockers:
        is_named = any(blocked.name == other.name for other in shown)
        if not (is_named and blocked.kind is BlockKind.SILENT_MEMBER):
            shown.append(blocked)
    return shown


def describe_age(seconds: float) -> str:
    return duration(timedelta(seconds=seconds))
