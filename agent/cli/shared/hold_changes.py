"""Changes the hold, so that either a `recover` that has stopped the cluster goes on, or that cluster does.

`hold.json` is the one point of decision, and every change of it is a compare-and-swap:

- `recover` decides by putting its record into its own hold. Any earlier change of that hold cancels the command.
- After the decision, the hold ends only once the record is in `generations/`. Any command may write it there.
- Such a command first becomes the hold's `writer`. Until then, `recover` may withdraw a record that S3 has refused.

Released commands overwrite the hold regardless. So the writer of a record reads the hold again afterwards.
`tests/protocol/write_stop.pml` is a model of these steps.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING

from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.stored_hold import StoredHold
from agent.model.faults import Refused, Unavailable
from agent.model.hold import stopped_by
from agent.model.known import UnknownReason

if TYPE_CHECKING:
    from agent.bucket.client import S3Bucket

MOST_TRIES = 8


def read_hold(bucket: S3Bucket) -> StoredHold:
    """Return the hold. A released move decides by its fence, so its stop has that as `decided` once it is written."""
    found = bucket.stored_hold()
    if found.writer or (stopped := stopped_by(found.hold)) is None:
        return found
    fence, _ = bucket.newest_records()
    if fence is None or fence.move is None or not fence.move.last_index:
        return found
    is_its_fence = any(record.generation == stopped for record in bucket.records([fence.move.after]))
    return replace(found, decided=fence) if is_its_fence else found


def change_hold(bucket: S3Bucket, to: Callable[[StoredHold], StoredHold | None]) -> StoredHold:
    """Replace the hold by what `to` makes of it, unless that is None. Return the hold that `to` was last given."""
    for _ in range(MOST_TRIES):
        found = read_hold(bucket)
        if (new := to(found)) is None or bucket.swap_hold(found, new):
            return found
    raise Unavailable(UnknownReason.FAILED, "other commands keep changing the hold: run this command again")


def replace_hold(bucket: S3Bucket, new: StoredHold, only: Callable[[StoredHold], bool] = lambda _: True) -> StoredHold:
    """Replace a hold for which `only` is true, and return it. Raise Refused if its record is still to be written."""

    def to(found: StoredHold) -> StoredHold | None:
        if not only(found):
            return None
        if found.decided is not None and _is_unwritten(bucket, found.decided):
            raise Refused(f"the hold is not replaced, because the cluster is {found.hold}", UnknownReason.OURS)
        return replace(new, completed=found.completed if found.decided is None else found.decided.nonce)

    return change_hold(bucket, to)


def discard_unreadable_hold(bucket: S3Bucket, new: StoredHold) -> bool:
    """Overwrite a hold that is too large, archived or under a lost key. Return whether it was such a one."""
    try:
        bucket.stored_hold()
    except (Refused, Unavailable) as trouble:
        if isinstance(trouble, Unavailable) and trouble.unknown.why is not UnknownReason.MALFORMED:
            raise
        return bucket.swap_hold(StoredHold(version=None), new)
    return False


def complete_stop(bucket: S3Bucket, nonce: str, record: GenerationRecord) -> bool:
    """Write the record that another command has decided, unless it exists or is withdrawn. Return whether it did."""
    if not _is_unwritten(bucket, record):
        return False
    found = change_hold(bucket, lambda found: replace(found, writer=nonce) if found.decided == record else None)
    if found.decided != record or not bucket.create_generation(record):
        return False
    if record.move is not None:
        bucket.guard_move(record.number)
    if not bucket.stored_hold().has_held_for(record):
        raise broken_stop(record)
    return True


def broken_stop(record: GenerationRecord) -> Refused:
    """Return the error for a record that was written although the stopped cluster may have gone on."""
    if record.move is None:
        state = f"generation {record.generation} is written"
        way = "To get them back, run `recover --from` with an entry of `quarantine` on a former voter"
    else:
        state = "the old site is fenced, the move is NOT complete"
        way = (
            "Wait until those members have stopped. Then run the move's command without --planned, which takes what "
            "the log archive has, or give such a quarantine entry to `recover --from` at the new site"
        )
    return Refused(
        f"{state}, and THE OLD CLUSTER MAY HAVE LATER WRITES: its stop may not have lasted, as after `hold` of "
        f"release 0.3.0 or older. Its members keep those writes in quarantine/, and its log archive has most. {way}",
        UnknownReason.FAILED,
    )


def _is_unwritten(bucket: S3Bucket, record: GenerationRecord) -> bool:
    head, invalid = bucket.newest_records()
    return max((0 if head is None else head.number, *invalid)) < record.number
