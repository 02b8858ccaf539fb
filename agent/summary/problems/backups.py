"""Finds the problems of the backups: S3 denies them, or the snapshots or the log archive have stayed behind.

No retry ends a denial, so a denial of backups that have worked is a problem at once. Any other failure may pass. It
becomes a problem only when the backups are overdue, and until then `wording.without_problems` says that the agent
retries.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta
from functools import partial

from agent.model.bucket.log_archive import ShippingState
from agent.model.commands import PROGRAM
from agent.model.decision.advice import repair, run
from agent.model.known import UnknownReason
from agent.model.units import time_argument
from agent.summary import steps
from agent.summary.evidence import Evidence
from agent.summary.intake.failing_services import BUCKET
from agent.summary.problem_kinds import Kind
from agent.summary.problems import restore_tests
from agent.summary.values import LogArchive, Problem, Summary

NO_SNAPSHOT_FOR = timedelta(minutes=30)
SNAPSHOT_OLD_AFTER = timedelta(hours=1)
"""These two times are those of the alerts EtcdNoSnapshot and EtcdSnapshotOld."""


_restore_access = partial(steps.before_any_termination, "restore the access to the bucket", "until then")


def denial(summary: Summary, evidence: Evidence) -> Problem | None:
    """Return the problem that S3 denies the log archive or the snapshots, or None.

    A log archive that was never allowed has lost nothing, and is only a warning (`of_log_archive`).
    """
    archive = summary.backups.log_archive
    errors = {view.instance: view.cause.what for view in evidence.views if view.cause and view.cause.stops_snapshots}
    if archive is not None and archive.has_lost_access:
        problem = Kind.BACKUPS_DENIED.problem("S3 denies the backups", archive.why, since=archive.behind_since)
        problem = problem.advising(_restore_access())
    elif errors:
        # No cluster is meant to do without snapshots, so their denial counts also if none has ever been stored. The
        # step names the instances, so that `doctor` reports the denial there.
        problem = Kind.BACKUPS_DENIED.problem("S3 denies the snapshots", next(iter(errors.values())))
        problem = problem.advising(_restore_access(*errors))
    else:
        return None

    # It is shown in place of up to three other problems, on whose labels an operator's own alerts may rely.
    outages = {(failing.service, failing.reason) for view in evidence.views for failing in view.outages}
    is_covered = {
        Kind.of_failed_read(UnknownReason.DENIED): (BUCKET, UnknownReason.DENIED) in outages,
        Kind.NEEDS_OPERATOR: bool(errors),
        Kind.ARCHIVE_BEHIND: _is_archive_overdue(summary, evidence),
    }
    return replace(problem, covers=tuple(str(kind.label) for kind in is_covered if is_covered[kind]))


def of_snapshots(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield a failed restore test and, while there is a quorum, a snapshot that is stray, missing or overdue."""
    snapshots = summary.backups.snapshots
    head = evidence.facts.generation
    take = steps.take_snapshot(summary)
    yield from restore_tests.failed(summary)
    if snapshots is None or summary.no_quorum_since is not None:
        return

    # `later` names a snapshot of a generation that has no record here yet.
    if snapshots.later is not None:
        running = f"generation {head.number}" if head is not None and head.number else "the running cluster"
        what = f"{snapshots.later} is of a later generation, so the agents would not recover {running}"
        move = repair("move it out of snapshots/", only_if="it is another cluster's")
        restore = (PROGRAM, "recover", "--from", snapshots.later)
        replaces = run(restore, only_if=f"its generation is to replace {running}", may_lose_writes=True)
        yield Kind.STRAY_SNAPSHOT.problem(what).advising(move, replaces)

    # Ages count up to `read_at`, the time of the listing, because a snapshot may have been stored since.
    if snapshots.newest is None:
        if head is not None and head.created_at is not None and snapshots.read_at - head.created_at > NO_SNAPSHOT_FOR:
            what = f"generation {head.number} has had no snapshot"
            yield Kind.NO_SNAPSHOT.problem(what, since=head.created_at).advising(take)
        return

    # The snapshot of an idle cluster may be of any age. It is overdue only if writes have long been waiting for one.
    limit = max(SNAPSHOT_OLD_AFTER, 3 * evidence.policy.snapshot_interval)
    unsaved_for_long = any(
        view.unsaved_since is not None and summary.at - evidence.on_own_clock(view, view.unsaved_since) > limit
        for view in evidence.views
    )
    is_old = snapshots.read_at - snapshots.newest.stored_at > limit
    if summary.backups.unsaved_revisions and unsaved_for_long and is_old:
        problem = Kind.SNAPSHOT_OLD.problem("no snapshot has saved the writes", since=snapshots.newest.stored_at)
        yield problem.advising(take)


def of_vanished(summary: Summary) -> Iterator[Problem]:
    """Yield the backups that have vanished. That does not degrade the cluster, because no step ends the problem."""
    vanished = summary.backups.vanished
    if vanished is not None:
        what = "backups that retention keeps were deleted, overwritten or marked as bad"
        look = run(
            (PROGRAM, "snapshot", "list", "--as-of", time_argument(vanished.whole_at)),
            effect=f"it shows the backups before that; {steps.AS_OPERATOR} and a versioned bucket, whose old versions "
            "expire within days",
            as_operator=True,
        )
        yield Kind.BACKUPS_VANISHED.problem(what, f"one is {vanished.example}", degrades=False).advising(look)


def of_log_archive(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield the problem of a log archive that has stayed behind, or was never allowed. A short delay is none."""
    archive = summary.backups.log_archive
    if archive is not None and archive.state is ShippingState.DENIED:
        what = "the log archive is off, because S3 denies it"
        yield Kind.ARCHIVE_NOT_ALLOWED.problem(what, degrades=False).advising(repair(way_to_allow(archive)))
    if archive is not None and not archive.has_lost_access and _is_archive_overdue(summary, evidence):
        fix = repair("fix the cause that the line `log archive` gives. Until then, new writes may have no backup")
        yield Kind.ARCHIVE_BEHIND.problem("the log archive has not kept up", since=archive.behind_since).advising(fix)


def way_to_allow(archive: LogArchive) -> str:
    """Return the advice for a denied archive. No statement of the role outweighs another policy's denial."""
    allow = "allow the instance role to write it" if archive.missing_statements else "correct the denial that AWS names"
    return f"as an AWS administrator, {allow}, or set snapshots.archive_interval to 0 to do without"


def _is_archive_overdue(summary: Summary, evidence: Evidence) -> bool:
    archive = summary.backups.log_archive
    behind_since = None if archive is None else archive.behind_since
    return behind_since is not None and summary.at - behind_since > evidence.policy.archive_overdue_after
