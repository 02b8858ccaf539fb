"""Lets a member restart, or be fenced, despite a fault of the bucket that raises no doubt about its data.

Two faults are of that kind:

- The bucket ignores conditional writes (the rule `unsound-bucket`).
- The newest generation has a valid record, but an invalid `formed.json` or claim (the rule `garbled-record`).

Their alerts are high in the table of rules, so they block nearly every later rule. That would also keep a crashed etcd
down, or let a replaced member serve. Neither a restart nor fencing writes to the bucket, so both may go on.

So at such an alert, this module asks what the later rules would decide. If that is a restart or a step of fencing, it
replaces the alert. Anything else leaves the alert in place, so a later rule that keeps etcd down still does.
"""

from collections.abc import Iterator
from dataclasses import replace

from agent.decide.situation import Situation
from agent.model.bucket.generation import GenerationRecord
from agent.model.decision.actions import Decision

# These are names of rules in `agent.decide.table`. They appear in logs and metrics, and so never change.
FENCING = ("fence-older-generation", "fence-removed-member", "fence-volume", "stop-fenced", "quarantine-fenced")
RESTARTS = ("restart-without-record", "restart-in-place")
SKIPPED = ("file-report", "record-volume", "replay-early", "prepare-rescue", "fetch-early")
"""These rules precede the restart, but only prepare a recovery or a move. Their decisions are passed over, so that they
do not hide the restart. The restart does not need them: it also goes ahead without them while S3 is down."""


def past_bucket_faults(s: Situation, decisions: Iterator[Decision]) -> Iterator[Decision]:
    """Yield the rules' decisions, in order. A restart or a step of fencing that is due replaces the two alerts."""
    for decision in decisions:
        if _leaves_no_doubt(decision, s):
            yield _in_place_of(decision, s, later=decisions)
        else:
            yield decision


def _leaves_no_doubt(decision: Decision, s: Situation) -> bool:
    """Return whether this is one of the two alerts whose fault raises no doubt about the local data."""
    # `garbled-record` also alerts if the newest record itself is invalid. That does raise a doubt, because that record
    # might replace this disk's generation.
    has_valid_record = isinstance(s.observed.head, GenerationRecord)
    return decision.rule == "unsound-bucket" or (decision.rule == "garbled-record" and has_valid_record)


def _in_place_of(alert: Decision, s: Situation, later: Iterator[Decision]) -> Decision:
    """Return the decision that would be made without the alert, if that restarts or fences. Else return the alert.

    `later` is the caller's own iterator, so the decisions that are read here are gone for the caller. That does no
    harm: `decide` asks for a further decision only after one that a hold suspends, and this never returns such a one.
    """
    # There always is such a decision, because the table's last rule always applies.
    following = next(
        decision for decision in later if decision.rule not in SKIPPED and not _leaves_no_doubt(decision, s)
    )

    # The rule `stop-fenced` may also retire a volume, or complete a hook. Those steps reach beyond this instance, and
    # must stay blocked. They are the steps that a hold suspends, so `is_held_back` finds them, even without a hold.
    is_local = not following.action.is_held_back(s.disk)
    if following.rule in (*FENCING, *RESTARTS) and is_local:
        return following

    # If another rule keeps a member down, the operator needs to know that reason too.
    if s.holds_data and not s.running:
        return replace(alert, because=f"{alert.because}; etcd is down: {following.because}")
    return alert
