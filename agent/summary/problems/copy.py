"""Says how far the bucket copy in another region lags, and what is wrong with it.

Writes reach the copy in two stages: the agents back them up to the bucket, and S3 replicates the bucket's objects.
`agent.daemon.summary.copy_check` measures the second stage, and its result is `Facts.copy`. `copy_in` adds the first
stage, for the summary. `of_copy` then finds the problem in that summary.

A *needed* object is one that a restore from the copy would use. A *gap* is a needed object that will not arrive by
itself, because S3 has failed to copy it or has never tried.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta

from agent.model.decision.advice import repair
from agent.model.units import duration
from agent.summary import steps
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.values import Copy, Problem, Summary

LATE_AFTER = timedelta(minutes=15)
"""A longer lag is a problem, as in the alert EtcdCopyBehind. S3's Replication Time Control promises 15 min."""
OUTDATED_AFTER = timedelta(minutes=5)
"""An agent checks the copy every minute. A result of this age no longer says how far the copy lags."""

BATCH = "copy such objects with S3 Batch Replication: the copy module's output `copy_older_objects` has the command"


def copy_in(evidence: Evidence, unsaved_seconds: int | None) -> Copy | None:
    """Return the copy with its lag behind the cluster, or None if the bucket is not known to be replicated.

    The lag is the age of the oldest write that a restore from the copy would lack. `unsaved_seconds` is the same figure
    for the bucket itself, or None if that is unknown.
    """
    measured = evidence.facts.copy
    if measured is None or not measured.is_on:
        return None
    # An old measurement gives no lag. Its gap stays, because a gap does not close by itself.
    if evidence.now - measured.read_at > OUTDATED_AFTER:
        return Copy(measured.read_at, None, gap=measured.gap, why_unknown="no agent has checked it")
    if measured.lag_seconds is None:
        return measured  # for example, no snapshot has arrived yet

    # The measurement only compares the copy with the bucket. Without the bucket's own lag, it could understate a loss.
    if unsaved_seconds is None:
        return replace(measured, lag_seconds=None, is_whole=False, why_unknown="what the bucket lacks is unknown")

    # Both figures are ages of a missing write, so the larger one counts, and not their sum. The copy has every write
    # (`is_whole`) only if every needed object has arrived, and the bucket lacks no write either.
    lag_seconds = max(measured.lag_seconds, unsaved_seconds)
    return replace(measured, lag_seconds=lag_seconds, is_whole=measured.is_whole and not lag_seconds)


def of_copy(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield what is wrong with the copy. That does not degrade the cluster, whose own backups work."""
    copy = summary.backups.copy
    head = evidence.facts.generation
    if copy is None:
        return

    # An empty copy is expected just after a new generation has begun: its first snapshot may still be on its way.
    is_new_generation = head is not None and head.created_at is not None and summary.at - head.created_at < LATE_AFTER
    # The lag includes the writes that the bucket lacks. Those are a problem of their own, and no fault of the copy.
    delay = (copy.lag_seconds or 0) - (summary.backups.unsaved_seconds or 0)

    # The first case that applies gives the problem. A gap comes first, because waiting does not end it. `step` is the
    # advice for a replication that does not work, and some cases replace it.
    step = repair("check the replication rule's role and keys, the copy's bucket policy, and the copy's region")
    detail = "" if copy.gap is None else f"one is {copy.gap.key}"
    if copy.gap is not None and copy.gap.has_failed:
        what = "S3 has failed to copy needed objects, and bills them until they are copied"
        step = repair(f"{step.what}. Then {BATCH}, whose report gives S3's reasons")
    elif copy.gap is not None:
        what = "the copy lacks needed objects that predate the replication or its rule omits"
        step = repair(BATCH)
    elif copy.is_empty and not is_new_generation:
        what = "none of the bucket's snapshots has reached the copy"
    elif delay > LATE_AFTER.total_seconds():
        what = f"the copy lags by {duration(timedelta(seconds=copy.lag_seconds or 0))}"
    elif copy.why_unknown and summary.no_quorum_since is None and summary.backups.unsaved_seconds is not None:
        # An unknown lag is no problem of its own without a quorum, or while the bucket's own lag is unknown. It would
        # then only repeat a fault of the cluster or of its backups.
        what = "the copy's lag is unknown"
        detail = copy.why_unknown
        step = steps.doctor(summary.instance)
    else:
        return

    yield Kind.COPY_BEHIND.problem(what, detail, degrades=False).advising(step)
