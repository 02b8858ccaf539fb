"""Compares a snapshot's database with the present one, so that `space` never shows an old state as the present."""

from dataclasses import dataclass

from agent.cli.space.pace import Size
from agent.model.commands import advised
from agent.model.units import size
from agent.summary.values import Summary

DIFFERS_BY = 0.1
LEAST_BYTES = 1 << 20
"""A size has changed only if it differs by more than the share `DIFFERS_BY`, and by more than `LEAST_BYTES`."""


@dataclass(frozen=True, slots=True)
class Present:
    """The sizes of the members' databases now, as an agent reports them."""

    size_bytes: int  # of the largest
    is_full: bool
    smaller_bytes: tuple[int, ...] = ()  # the other sizes, except those of stalled members

    def differs_from(self, then: Size, quota_bytes: int) -> bool:
        """Return whether a snapshot of the size `then` no longer describes the database."""
        # The members' files can differ much, as when only one was defragmented. The snapshot may be of any of them, so
        # compare it with the closest.
        change = min(abs(present - then.size_bytes) for present in (self.size_bytes, *self.smaller_bytes))
        return self.is_full != then.is_full(quota_bytes) or change > max(LEAST_BYTES, DIFFERS_BY * then.size_bytes)


def present_in(summary: Summary, quota_bytes: int) -> Present | None:
    """Return the present sizes in an agent's summary, or None if it has no member's size."""
    largest = max((row.db_bytes for row in summary.members if row.db_bytes is not None), default=None)
    if largest is None:
        return None

    is_full = largest >= quota_bytes or any("NOSPACE" in row.alarms for row in summary.members)
    current = {row.db_bytes for row in summary.members if row.db_bytes is not None and row.stalled_since is None}
    return Present(largest, is_full, tuple(sorted(current - {largest})))


def compared(present: Present | None, then: Size, quota_bytes: int, *, was_chosen: bool) -> list[str]:
    """Return the lines that say whether the snapshot still describes the database.

    `was_chosen` says that `--snapshot` has named it, so that the same command would not show a newer one.
    """
    again = "without --snapshot" if was_chosen else "again"
    take = f"for the present, run {advised('snapshot', 'take')}, then this command {again}"
    if present is None:
        return ["unknown, because no agent here reports it; all below is as of the snapshot", take]
    found = f"the largest database has {size(present.size_bytes)}{', and is full' if present.is_full else ''}"
    if present.differs_from(then, quota_bytes):
        return [f"{found}: THE SNAPSHOT IS OUTDATED, and so is all below", take]
    return [f"{found}, and a member's is about as in the snapshot; all below is as of the snapshot"]
