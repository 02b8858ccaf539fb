"""Compares the raft logs of a lost generation's surviving members with each other, and with a snapshot.

Surviving members come first, because a raft log has writes that no snapshot has yet. Raft's own rule ranks them: the
higher last term wins, then the longer log. The log must also have every entry that any member knows to be committed,
because an uncommitted branch can have a later term. The current term is no guide: a member that was partitioned for an
hour has the highest term and the shortest log.

The logs are known from the agents' reports. A report's `position` has its log's `end`, which is the term and index of
the last entry, and its commit index. A log is *usable* if its data is intact, and its report names no `trouble`, which
is a reason why it cannot be rescued. `with_data` always means the reports of the surviving members.
"""

from collections.abc import Iterable, Sequence

from agent.model.bucket.generation import Report, ReportedData
from agent.model.bucket.snapshot import ListedSnapshot, Manifest
from agent.model.decision.advice import Advice, Step, repair, run
from agent.model.etcd.members import LogEnd


def best_survivor(reports: Iterable[Report]) -> Report | None:
    """Return the report with the most complete usable raft log, or None if no log is usable."""
    return next(iter(best_survivors(reports)), None)


def best_survivors(reports: Iterable[Report]) -> list[Report]:
    """Return the reports of the most complete usable raft logs, which all have the same end. Empty if there is none.

    Their agents take turns to rescue their logs, in this order. The ranking must not depend on anything that a rescue
    changes, such as whether etcd runs, or two equal members would wait for each other.
    """
    # A learner that never received data has an empty log. It is skipped, because etcd would serve an empty database.
    usable = [report for report in reports if report.data is ReportedData.INTACT and not report.trouble]
    logs = {report.instance: report.position for report in usable if report.position and report.position.last_index}

    # Drop the uncommitted branches. A log `covers` another if it has every entry that the other's member knows to be
    # committed, and a candidate must cover all logs.
    with_a_log = [report for report in usable if report.instance in logs]
    candidates = [report for report in with_a_log if all(map(logs[report.instance].covers, logs.values()))]

    ranked = sorted(candidates, key=_completeness, reverse=True)
    longest = [report for report in ranked if logs[report.instance].end == logs[ranked[0].instance].end]

    # A rescue keeps the member's database, so a member that differs comes last.
    differing = {member for report in usable for member in report.differing}
    return sorted(longest, key=lambda report: report.member_id in differing)


def _completeness(report: Report) -> tuple[LogEnd, str]:
    """Return the key for raft's ranking. The instance ID gives equal logs the same order on every agent."""
    assert report.position is not None
    return report.position.end, report.instance


def has_every_write(with_data: Sequence[Report]) -> bool:
    """Return whether the best raft log has every committed entry, because a majority of its voters' logs is usable.

    Every committed entry is on a majority, so one of those logs has it. A cloned volume (`is_copy`) does not count: it
    may lack entries that its member acknowledged after the cloning.
    """
    best = best_survivor(with_data)
    # Damaged data always has a `trouble`, so it needs no test of its own.
    usable = {report.member_id for report in with_data if report.position and not report.trouble and not report.is_copy}
    voters = set() if best is None else {member.id for member in best.members if not member.is_learner}
    return 2 * len(usable & voters) > len(voters)


def holds_all_of(manifest: Manifest, survivor: Report) -> bool:
    """Return whether the snapshot has every entry of this member's raft log that can have been committed.

    A member that was stopped for days lacks the others' writes, which the snapshot has. Its log can still be longer,
    by entries that it appended as a leader without followers. So the ends are compared by term first. A snapshot that
    ends in term 8 at index 900 beats a log that ends in term 7 at index 950: the leader of term 8 began with every
    committed entry, so the rest of that log was never committed.

    `survivor` must have a position. If the snapshot's cluster ID is unknown, the answer is False: terms and indexes
    can be compared only within one cluster.
    """
    assert survivor.position is not None
    same_cluster = manifest.cluster_id is not None and manifest.cluster_id == survivor.cluster_id

    # If the snapshot is a rescue, it may itself end in entries that were never committed. So its end is not enough: it
    # must also have every entry that this member knows to be committed.
    has_committed_entries = manifest.rescued is None or manifest.rescued.position.covers(survivor.position)

    # If the snapshot's last entry was committed and the log lacks it, the log is an uncommitted branch from there on.
    # The snapshot then wins, even if the log ends in a later term.
    is_branch = manifest.has_only_committed_entries and survivor.position.is_behind(manifest.end)
    return same_cluster and has_committed_entries and (manifest.end >= survivor.position.end or is_branch)


# ---- advice for an operator who has to choose the source -------------------------------------------------------------


def what_to_do_about(later: Iterable[ListedSnapshot]) -> Advice:
    """Return the advice for the `later` snapshots: their generation is newer than any record, so its record is lost."""
    # `--records` writes the lost record again. If no later snapshot is valid, the operator must name a source instead.
    is_sound = any(snapshot.sound for snapshot in later)
    command = "etcd-asg-agent recover --records" if is_sound else "etcd-asg-agent recover --from SOURCE"
    return (
        repair("restore the later generation's record from the bucket's versions"),
        run(command, only_if="the record is gone for good", may_lose_writes=not is_sound),
        repair("move it out of snapshots/", only_if="the snapshot is another cluster's"),
    )


def from_snapshot(only_if: str) -> Step:
    """Return the step that recovers from a snapshot of the operator's choice, without any later write."""
    return run("etcd-asg-agent recover --from MANIFEST", only_if=only_if, may_lose_writes=True)
