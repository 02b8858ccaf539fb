"""What a plan knows of the data that the next generation begins with. Each kind of source fills this in once. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from functools import partial

from agent.cli.recover.plan import imports, points
from agent.cli.recover.plan.older_snapshot import lost_by
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.snapshot.points import Reached
from agent.decide.recovery import archived_snapshot
from agent.model.bucket.catalogue import best_snapshot
from agent.model.bucket.snapshot import IMPORTED_GENERATION, Imported, Manifest, SnapshotName
from agent.model.ids import ClientUrl, GenerationNumber
from agent.model.units import duration, timestamp


@dataclass(frozen=True, slots=True)
class Source:
    losses: Callable[[RecoveryReport, GenerationNumber], Iterable[str]]  # what that generation begins with, and lacks
    option: str  # of `recover`, which names it
    manifest: Manifest | None = None  # as it was opened; None: it gets one only when it is stored
    stored: Manifest | None = None  # of its snapshot in the live bucket; None: there is none yet
    place: SnapshotName | None = None  # has its own generation and revision, unlike an import's name; None: unknown
    etcd_version: str = ""  # that can read it; "": unknown
    point: Reached | None = None  # the cluster returns to this, and must keep a way to the writes that it undoes
    is_empty: bool = False
    marked_bad: bool = False
    still_running: tuple[ClientUrl, ...] = ()  # the members without an agent that it was imported from, if they run
    warnings: tuple[str, ...] = ()  # from making its database

    @property
    def imported(self) -> Imported | None:
        return None if self.manifest is None else self.manifest.imported

    @property
    def revision(self) -> int:
        """0: unknown."""
        if self.place is not None:
            return self.place.revision
        return 0 if self.stored is None else self.stored.name.revision

    @property
    def size_bytes(self) -> int:
        """0: unknown."""
        known = self.stored or self.manifest
        return 0 if known is None else known.size_bytes

    @staticmethod
    def of_snapshot(manifest: Manifest, *, is_stored: bool = True) -> Source:
        name, replayed = manifest.name, manifest.replayed
        place = name if replayed is None else replace(name, generation=replayed.base.generation)
        losses, stored = partial(_snapshot_losses, manifest, place.generation), manifest if is_stored else None
        return Source(losses, f"--from {name}", manifest, stored, place, manifest.etcd_version)

    @staticmethod
    def of_point(point: Reached) -> Source:
        def losses(facts: RecoveryReport, number: GenerationNumber) -> Iterator[str]:
            yield f"generation {number} begins at {point.asked}: that is {point}"
            yield from points.describe_undone(facts, point)

        place = replace(point.base, revision=point.revision)
        return Source(losses, f"--at {point.revision}", place=place, etcd_version=point.etcd_version, point=point)

    @staticmethod
    def of_unread_file(url: str) -> Source:
        begins = f"begins with what is in {url}: every later write is lost"
        return Source(lambda _, number: [f"generation {number} {begins}"], f"--from {url}")


EMPTY = Source(lambda _, new: [f"generation {new} begins EMPTY: every key is lost"], "--from empty", is_empty=True)


def _snapshot_losses(
    manifest: Manifest, own: GenerationNumber, facts: RecoveryReport, number: GenerationNumber
) -> Iterator[str]:
    name, head = manifest.name, facts.head
    lost = f"what was written after revision {name.revision} is lost"
    if manifest.imported is not None:
        yield from (f"generation {number} begins with {imports.describe(manifest.imported, name.revision)}", lost)
        return
    age = duration(facts.o.now - name.taken_at)
    yield f"generation {number} begins with {name}, taken {age} ago by {manifest.instance}"
    if manifest.replayed is not None:
        yield f"it is a replay of the log archive, as of {timestamp(manifest.replayed.at)}"
    more = points.last_known_revision(facts, own) - name.revision
    yield f"{lost}: at least {more} revisions" if more > 0 else lost
    if head is not None and IMPORTED_GENERATION < own < head.generation:
        yield f"so is all that was written in later generations, up to generation {head.generation}"
    newest = None if head is None else archived_snapshot.find(best_snapshot(head, facts.listed), facts.listed)
    if newest is not None and newest.name > name:
        yield f"{lost_by(name, newest.name)}; to keep it, {archived_snapshot.what_to_do(newest)}"
