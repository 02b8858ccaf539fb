"""Lets a member restart, or be fenced, beside a fault of the bucket that raises no doubt about its data.

Two faults are of that kind: the bucket ignores conditional writes, or the newest generation has a valid record and an
invalid `formed.json`. Their alerts are high in the table, because they stop every other change. Neither a restart nor
fencing writes to the bucket, so the later rules are still asked, in their order. Each can keep etcd down as usual.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from agent.decide.situation import Situation
from agent.model.bucket.generation import GenerationRecord
from agent.model.decision.actions import Decision

FENCING = ("fence-older-generation", "fence-removed-member", "fence-volume", "stop-fenced", "quarantine-fenced")
RESTARTS = ("restart-without-record", "restart-in-place")
SKIPPED = ("file-report", "record-volume", "replay-early", "prepare-rescue", "fetch-early")
"""These rules precede the restart, but only prepare a recovery or a move. A restart does without them if S3 is down."""


def past_bucket_faults(s: Situation, decisions: Iterator[Decision]) -> Iterator[Decision]:
    """Return the decisions, with a restart or a step of fencing in place of such an alert if one is due."""
    return (
        _in_place_of(decision, s, decisions) if _leaves_no_doubt(decision, s) else decision for decision in decisions
    )


def _leaves_no_doubt(decision: Decision, s: Situation) -> bool:
    has_valid_record = isinstance(s.observed.head, GenerationRecord)
    return decision.rule == "unsound-bucket" or (decision.rule == "garbled-record" and has_valid_record)


def _in_place_of(alert: Decision, s: Situation, later: Iterator[Decision]) -> Decision:
    """A hold allows whatever this returns, so no later decision is ever taken."""
    following = next(
        decision for decision in later if decision.rule not in SKIPPED and not _leaves_no_doubt(decision, s)
    )
    is_local = not following.action.is_held_back(s.disk)  # `stop-fenced` may also retire a volume, or end a hook
    if following.rule in (*FENCING, *RESTARTS) and is_local:
        return following
    if s.holds_data and not s.running:
        return replace(alert, because=f"{alert.because}; etcd is down: {following.because}")
    return alert
