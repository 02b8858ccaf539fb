"""Says whether a state is older than the one that was asked for, and how an operator accepts it.

A state has a `Lack` if it lacks writes that the bucket has or has lost, or if that cannot be ruled out. No command that
reads a state then exits with 0: a script would take older data for the present. `snapshot save` still writes its file,
so that no backup job is left without one. The others refuse before they print or write anything.

A snapshot's name and a revision are exact, and never have a lack. So naming one accepts the older state.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from agent.cli.keys.index import KeyIndex
from agent.cli.past.reach import has_no_chunk_between
from agent.interfaces import ChunkStore
from agent.model.bucket.log_archive import ChunkHeader
from agent.model.bucket.snapshot import ListedSnapshot
from agent.model.faults import Refused
from agent.model.ids import GenerationNumber
from agent.model.known import UnknownReason
from agent.model.units import counted, duration
from agent.system.terminal import one_line

FOR_EVER = datetime.max.replace(tzinfo=UTC)


@dataclass(frozen=True, slots=True)
class Lack:
    """Why a state is not known to be the one that was asked for."""

    why: str
    advice: str  # a sentence with the option that names an older state exactly
    end: ChunkHeader | None = None  # the last chunk that the state should have; None: unknown

    def period(self, state: KeyIndex) -> timedelta | None:
        """Return for how long the log archive goes on after the state, or None if that is unknown."""
        return None if self.end is None else max(timedelta(0), self.end.at - state.as_of)

    def revisions(self, state: KeyIndex) -> int | None:
        """Return how many later revisions the log archive has at least, or None if that is unknown."""
        # A chunk's revision is only a lower bound. That of a later generation includes the revision bump.
        if self.end is None or self.end.generation != state.name.generation:
            return None
        return max(0, self.end.revision - state.revision)

    def describe(self, state: KeyIndex) -> str:
        period = self.period(state)
        revisions = self.revisions(state)
        if period is None:
            return "MAY LACK later writes, and how many is unknown"
        if not revisions:
            return f"MAY LACK the last {duration(period)} of archived writes"
        return f"LACKS the last {duration(period)} of archived writes (at least {counted(revisions, 'revision')})"

    def __str__(self) -> str:
        return f"{one_line(self.why).removesuffix('.')}. {self.advice}"

    def refusal(self, asked: str) -> Refused:
        return Refused(f"{asked} cannot be reached: {self}", UnknownReason.OURS)


def lack_at_a_time(reasons: tuple[str, ...], option: str) -> Lack | None:
    """Return the lack of the state that a time has selected, or None without a reason. `option` names it exactly."""
    return Lack("; ".join(reasons), f"The state before those writes is {option}") if reasons else None


def unrecorded_backups(
    chunks: ChunkStore, listed: Iterable[ListedSnapshot], newest: GenerationNumber, until: datetime
) -> tuple[str, ...]:
    """Return a warning if a generation after `newest`, the newest that is known, has backups from up to that time.

    Its record is then lost, or has not arrived in this copy of the bucket. So no replay is made in that generation.
    """
    with_snapshots = {snapshot.name.generation for snapshot in listed if snapshot.name.taken_at <= until}
    ever = datetime.min.replace(tzinfo=UTC)
    later = {number for number in with_snapshots if number > newest} or {
        number
        for number in chunks.generations()
        if number > newest and not has_no_chunk_between(chunks, number, ever, until)
    }
    return (f"the bucket has backups of the later generation {max(later)}, but not its record",) if later else ()
