"""Lets a member restart, or be fenced, beside a fault of the bucket that raises no doubt about its data.

Two faults are of that kind: the bucket ignores conditional writes, or the newest generation has a valid record and an
invalid `formed.json` or claim. Their alerts are high in the table, because they stop every other change. Neither a
restart nor fencing writes to the bucket, so the later rules are still asked, in their order. Each can keep etcd down as
usual.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from agent.decide.situation import Situation
from agent.model.bucket.generation import GenerationRecord
from agent.model.decision.actions import Decision

# These are names of rules in `agent.decide.table`. They appear in logs and metrics, and so never change.
FENCING = ("fence-older-generation", "fence-removed-member", "fence-volume", "stop-fenced", "quarantine-fenced")
RESTARTS = ("restart-without-record", "restart-in-place")
SKIPPED = ("file-report", "record-volume", "replay-early", "prepare-rescue", "fetch-early")
"""These rules precede the restart, but only prepare a recovery or a move. A restart does without them if S3 is down."""


def past_bucket_faults(s: Situation, decisions: Iterator[Decision]) -> Iterator[Decision]:
    """Return the rules' decisions. A restart or a step of fencing that is due takes the place of the two alerts."""
    # `_in_place_of` takes the decisions that follow the alert from this same iterator.
    return (
        _in_place_of(decision, s, decisions) if _leaves_no_doubt(decision, s) else decision for decision in decisions
    )


def _leaves_no_doubt(decision: Decision, s: Situation) -> bool:
    """Return whether this is one of the two alerts. An invalid record is not: it might replace this generation."""
    has_valid_record = isinstance(s.observed.head, GenerationRecord)
    return decision.rule == "unsound-bucket" or (decision.rule == "garbled-record" and has_valid_record)


def _in_place_of(alert: Decision, s: Situation, later: Iterator[Decision]) -> Decision:
    """Return the decision that would be made without the alert, if that restarts or fences. Else return the alert.

    This uses up part of `later`. That does no harm: a hold allows whatever this returns, so `decide` asks for no more.
    """
    following = next(
        decision for decision in later if decision.rule not in SKIPPED and not _leaves_no_doubt(decision, s)
    )

    # The rule `stop-fenced` may also retire a volume, or complete a hook. Those steps reach beyond this instance. A
    # hold suspends them, but not fencing or a restart on existing data, so `is_held_back` tells the two kinds apart.
    is_local = not following.action.is_held_back(s.disk)
    if following.rule in (*FENCING, *RESTARTS) and is_local:
        return following

    # If another rule keeps a member down, the operator needs to know that reason too.
    if s.holds_data and not s.running:
        return replace(alert, because=f"{alert.because}; etcd is down: {following.because}")
    return alert
