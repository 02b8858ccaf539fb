"""Puts into words what a generation's record says about the replay of the log archive, and about unused data.

A recovery notes in the new record's `provenance` why writes may have been lost. `status` and `history` show these
sentences to the operator.
"""

from dataclasses import dataclass, replace

from agent.model.bucket.generation import GenerationRecord
from agent.model.limits import clipped
from agent.model.units import timestamp

LONGEST_REASON = 500
"""In characters: how much of a reason in the record is quoted."""


@dataclass(frozen=True, slots=True)
class Replay:
    """The use of the log archive in the recovery that created a generation."""

    text: str  # a sentence for the operator
    ended_early: bool = False  # the replay failed or stopped before the archive's end, so writes may be lost
    is_applied: bool = True  # False: the restored data is not the result of a replay


def replay_in(record: GenerationRecord) -> Replay | None:
    """Return what the recovery did with the log archive, and any doubt about its result. None: nothing is to say."""
    replay = _use_of_archive(record)
    # `doubt` says why the restored data may differ from the lost cluster's. A rescue of a surviving member's raft log
    # can have such a doubt too, so it is stated even if the log archive was not used.
    doubt = record.provenance.replay_doubt
    if not doubt:
        return replay

    differs = f"MAY DIFFER from the lost cluster ({clipped(doubt, LONGEST_REASON)})"
    if replay is None:
        return Replay(f"the data of generation {record.generation} {differs}", is_applied=False)
    return replace(replay, text=f"{replay.text}; its data {differs}")


def _use_of_archive(record: GenerationRecord) -> Replay | None:
    """Return whether and how far the log archive was replayed, or None if the record tells of no replay."""
    provenance = record.provenance
    subject = f"the recovery into generation {record.generation}"
    if provenance.archive_was_off:
        return Replay(f"{subject} did not read the log archive, which was off", is_applied=False)

    # `until` is None if the restored data is not the result of a replay. `stopped` says why a replay failed or ended
    # early, and is empty if none did.
    until = provenance.replayed_until
    stopped = clipped(provenance.replay_stopped or "", LONGEST_REASON)
    if until is None:
        failed = f"{subject} COULD NOT REPLAY the log archive: {stopped}"
        return Replay(failed, ended_early=True, is_applied=False) if stopped else None
    text = f"{subject} replayed the log archive up to {timestamp(until)}"
    if stopped:
        return Replay(f"{text}, and ENDED EARLY, so later writes are lost: {stopped}", ended_early=True)
    return Replay(text)


def passed_over_in(record: GenerationRecord, most_characters: int = 2 * LONGEST_REASON) -> str:
    """Return a sentence about the data that the recovery did not use, or "" if there was none."""
    lines = record.provenance.passed_over  # one for each disk, snapshot or log archive that was skipped
    if not lines:
        return ""
    named = clipped("; ".join(clipped(line, LONGEST_REASON) for line in lines), most_characters)
    return f"the recovery into generation {record.generation} SKIPPED what may have had later writes: {named}"
