"""Says how far the bucket copy in another region lags, and what is wrong with it.

`agent.daemon.summary.copy_check` measures how far the copy lags behind the bucket. The result is `Facts.copy`.
"""

from __future__ import annotations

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
"""As in the alert EtcdCopyBehind. S3's Replication Time Control promises this."""
OUTDATED_AFTER = timedelta(minutes=5)
"""An agent checks the copy every minute. A result of this age no longer says how far the copy lags."""

BATCH = "copy such objects with S3 Batch Replication: the copy module's output `copy_older_objects` has the command"


def copy_in(evidence: Evidence, unsaved_seconds: int | None) -> Copy | None:
    """Return the copy with its lag behind the cluster, or None if the bucket is not known to be replicated."""
    measured = evidence.facts.copy
    if measured is None or not measured.is_on:
        return None
    if evidence.now - measured.read_at > OUTDATED_AFTER:
        return Copy(measured.read_at, None, gap=measured.gap, why_unknown="no agent has checked it")
    if measured.lag_seconds is None:
        return measured

    # The measurement compares the copy with the bucket, and the bucket itself lacks the last `unsaved_seconds`.
    # A restore from the copy lacks both, so the older of the two missing writes gives the lag.
    if unsaved_seconds is None:
        return replace(measured, lag_seconds=None, is_whole=False, why_unknown="what the bucket lacks is unknown")

    # The copy has every write only if the bucket lacks none either.
    lag_seconds = max(measured.lag_seconds, unsaved_seconds)
    return replace(measured, lag_seconds=lag_seconds, is_whole=measured.is_whole and not lag_seconds)


def of_copy(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield what is wrong with the copy. That does not degrade the cluster, whose own backups work."""
    copy = summary.backups.copy
    head = evidence.facts.generation
    if copy is None:
        return

    # A new generation's first snapshot may still be on its way.
    is_new_generation = head is not None and head.created_at is not None and summary.at - head.created_at < LATE_AFTER
    # The lag includes the writes that the bucket lacks. Those are a problem of their own, and no fault of the copy.
    delay = (copy.lag_seconds or 0) - (summary.backups.unsaved_seconds or 0)

    # The first case that applies gives the problem. Some replace this usual advice.
    step = repair("check the replication rule's role and keys, the copy's bucket policy, and the copy's region")
    if copy.gap is not None and copy.gap.has_failed:
        what = f"S3 has failed to copy needed objects, such as {copy.gap.key}, and bills them until they are copied"
        step = repair(f"{step.what}. Then {BATCH}, whose report gives S3's reasons")
    elif copy.gap is not None:
        what = f"the copy lacks needed objects that predate the replication or its rule omits, such as {copy.gap.key}"
        step = repair(BATCH)
    elif copy.is_empty and not is_new_generation:
        what = "none of the bucket's snapshots has reached the copy"
    elif delay > LATE_AFTER.total_seconds():
        what = f"the copy lags by {duration(timedelta(seconds=copy.lag_seconds or 0))}"
    elif copy.why_unknown and summary.no_quorum_since is None and summary.backups.unsaved_seconds is not None:
        # Without a quorum, or without the bucket's own figure, an unknown lag would only repeat that problem.
        what = f"the copy's lag is unknown ({copy.why_unknown})"
        step = steps.doctor(summary.instance)
    else:
        return

    yield Kind.COPY_BEHIND.problem(what, degrades=False).advising(step)
