"""Compares a snapshot's database with the present one, so that `space` never shows an old state as the present."""

from __future__ import annotations

from dataclasses import dataclass

from agent.cli.space.pace import Size
from agent.model.units import size
from agent.summary.values import Summary

TAKE = "for the present, run `etcd-asg-agent snapshot take`, then this command without --snapshot"
DIFFERS_BY = 0.1
LEAST_BYTES = 1 << 20
"""A smaller share, or fewer bytes, is no change."""


@dataclass(frozen=True, slots=True)
class Present:
    """The members' largest database. A snapshot may be of any member, and their files can differ much."""

    size_bytes: int
    is_full: bool
    smaller_bytes: tuple[int, ...] = ()  # the other sizes, except those of stalled members

    def differs_from(self, then: Size, quota_bytes: int) -> bool:
        change = min(abs(each - then.size_bytes) for each in (self.size_bytes, *self.smaller_bytes))
        return self.is_full != then.is_full(quota_bytes) or change > max(LEAST_BYTES, DIFFERS_BY * then.size_bytes)


def present_in(summary: Summary, quota_bytes: int) -> Present | None:
    largest = max((row.db_bytes for row in summary.members if row.db_bytes is not None), default=None)
    if largest is None:
        return None
    is_full = largest >= quota_bytes or any("NOSPACE" in row.alarms for row in summary.members)
    current = {row.db_bytes for row in summary.members if row.db_bytes is not None and row.stalled_since is None}
    return Present(largest, is_full, tuple(sorted(current - {largest})))


def compared(present: Present | None, then: Size, quota_bytes: int) -> list[str]:
    """Return the lines that say whether the snapshot still describes the database."""
    if present is None:
        return ["unknown, because no agent here reports it; all below is as of the snapshot", TAKE]
    found = f"the largest database has {size(present.size_bytes)}{', and is full' if present.is_full else ''}"
    if present.differs_from(then, quota_bytes):
        return [f"{found}: THE SNAPSHOT IS OUTDATED, and so is all below", TAKE]
    return [f"{found}, and a member's is about as in the snapshot; all below is as of the snapshot"]
