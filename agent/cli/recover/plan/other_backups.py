"""The parts of a manual recovery's plan for a source outside the live bucket. Pure.

The live bucket may then hold anything that the instance role can write, and its records can never be deleted. It still
arbitrates, so the next record must be its newest. But only the numbers in its keys count, and no document's content.
A document there can only make the plan ask for more.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime

from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.handover import UNMANAGED, Handover, applying_to, named_members
from agent.model.bucket.snapshot import CLEARLY_LATER, Manifest, SnapshotName
from agent.model.documents import MAX_UINT64
from agent.model.ids import GenerationNumber
from agent.model.known import Unknown
from agent.model.units import counted, timestamp

CLEAR_NUMBERS = 100
"""No object is waiting for the next generation, or for this many after it."""

MOST_SKIPPED = 1_000_000
"""Each skipped number raises revisions by `snapshots.bump_revision`, in this and every later recovery."""

MOST_REVISIONS = 1 << 60
"""No cluster gains this many. A recovery that began so high would soon reach `revisions.IMPLAUSIBLE`."""

LAST_OF_SIX_DIGITS = 999_999
"""Release 0.2.0 sorts the entries about handovers as text, so it finds none with a higher number."""

REMOVE_IT = (
    "the bucket's administrator must remove it first, as docs/reference/rare-cases.md#remove-a-forged-object says"
)


@dataclass(frozen=True, slots=True)
class LiveBucket:
    """What the plan must know of the live bucket, while all other facts come from other backups."""

    backups: str  # their name
    doubts: tuple[str, ...] = ()  # why they may be incomplete
    newest_record: int = 0  # the highest number in a record's key, also of a deleted one
    traces: frozenset[int] = frozenset()  # the generations for which it has any other object
    snapshots: tuple[SnapshotName, ...] = ()
    revision_in_backups: int = 0  # the highest of their snapshots
    other_head: GenerationRecord | Unknown | None = None  # its newest valid record, unless it is that of the backups
    other_handover: Handover | Unknown | None = None  # its last entry about a handover, unless the backups have it
    handover_number: int = 0  # in the key of its last entry
    unread_ledger: str = ""  # why the ledger of kept volumes cannot be read
    hold: str = ""
    lacks_records: bool = False  # it has none as new as the backups' newest

    def last_used(self, in_backups: int) -> int:
        """Return the number before the next generation's. A planted claim, report or chunk would disturb that."""
        last = max(in_backups, self.newest_record)
        for trace in sorted(self.traces):
            if last < trace <= last + CLEAR_NUMBERS:
                last = trace
        return last

    def impossible(self, number: GenerationNumber, now: datetime) -> list[SnapshotName]:
        """Return the snapshots of a generation, a time or a revision that has not been reached.

        The first kind stops automatic recoveries. Retention would keep the others in place of real ones.
        """
        time = now + CLEARLY_LATER
        revision = self.revision_in_backups + MOST_REVISIONS
        return [
            name
            for name in self.snapshots
            if name.generation >= number or name.taken_at > time or name.revision > revision
        ]


def why_refused(live: LiveBucket, in_backups: int, excluded: Collection[str]) -> str | None:
    if live.newest_record - in_backups > MOST_SKIPPED:
        return f"no generation can follow generations/{live.newest_record}.json, which is forged: {REMOVE_IT}"
    if live.other_handover is not None and live.handover_number >= MAX_UINT64:
        return f"no entry can follow generations/handover/{live.handover_number}.json, which is forged: {REMOVE_IT}"
    if UNMANAGED not in excluded and (why := _why_unmanaged_may_serve(live)):
        return (
            f"members without an agent may serve, and no record can stop them: {why}. If there are any, stop them for "
            f"good, which loses their writes. Then, or if that is forged, add --exclude {UNMANAGED}"
        )
    return None


def _why_unmanaged_may_serve(live: LiveBucket) -> str:
    """Return what shows a later handover, or "". Its members are not probed: a forged URL could answer for ever."""
    entry = live.other_handover
    head = live.other_head
    if isinstance(entry, Unknown):
        return f"a later entry about a handover is {entry}"
    if isinstance(head, Unknown):
        return f"the bucket's newest record, which may be an adoption's, is {head}"
    if entry is not None and entry.is_open:  # also if a later record supersedes it, because that may be forged
        members = entry.members
    elif head is not None and head.is_adopted and applying_to(head, entry) is None:
        members = named_members(head, None)
    else:
        return ""

    return f"a later handover names {', '.join(member.client_url or str(member) for member in members) or 'none yet'}"


def consequences(live: LiveBucket, source: Manifest, number: GenerationNumber, now: datetime) -> Iterator[str]:
    made = source.replayed
    assert made is not None
    state = f"revision {source.name.revision} of generation {made.base.generation}, as of {timestamp(made.at)}"
    yield f"COMES BACK: the data of {state}"
    yield f"that is {made.base}{' with the log archive' if made.chunk else ''}, from {live.backups}"
    yield "LOST: every later write"
    if hidden := live.impossible(number, now):
        count = f"{counted(len(hidden), 'snapshot')} of a generation, a time or a revision that has not been reached"
        yield f"{count}, such as {hidden[-1]}, will be deleted; old versions stay"
    if live.hold:
        yield f"this hold is released: {live.hold}"


def warnings(live: LiveBucket, newest: int, invalid: Iterable[int]) -> Iterator[str]:
    """`newest` is the number of the backups' newest record, and `invalid` those of their invalid ones."""
    yield from live.doubts
    for each in invalid:
        yield f"record {each} is invalid in {live.backups} too: that may be from after the damage"
    if live.lacks_records:
        way = "if a disk survives with the right data, `etcd-asg-agent recover --records` keeps its later writes"
        yield f"the bucket has lost its records: {way}"
    if live.newest_record > newest:
        later = f"the bucket has later records, up to number {live.newest_record}"
        yield f"{later}: they are not trusted, and ALL that their generations wrote is lost"

    yield "reports are not trusted: a disk may have later writes, which `recover --dry-run` alone would name"
    if live.other_handover is not None:
        yield "a later entry about a handover is not trusted: if it is real, first stop all members without an agent"
        if live.handover_number >= LAST_OF_SIX_DIGITS:
            yield f"agents of release 0.2.0 cannot read past entry {live.handover_number}: for them, {REMOVE_IT}"
    if live.unread_ledger:
        yield (
            f"the ledger of kept volumes cannot be read ({live.unread_ledger}): if that object is forged, kept volumes "
            f"and later recoveries do not work. For them, {REMOVE_IT}"
        )
