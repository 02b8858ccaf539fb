"""Compares the raft logs of a lost generation's surviving members with each other, and with a snapshot.

Surviving members come first, because a raft log has writes that no snapshot has yet. Raft's own rule ranks them: the
higher last term wins, then the longer log. The log must also have every entry that any member knows to be committed,
because an uncommitted branch can have a later term. The current term is no guide: a member that was partitioned for an
hour has the highest term and the shortest log.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from agent.model.bucket.generation import Report, ReportedData
from agent.model.bucket.snapshot import ListedSnapshot, Manifest
from agent.model.decision.advice import Advice, Step, repair, run
from agent.model.etcd.members import LogEnd


def best_survivor(reports: Iterable[Report]) -> Report | None:
    """Return the report with the most complete usable raft log, or None if no log is usable."""
    return next(iter(best_survivors(reports)), None)


def best_survivors(reports: Iterable[Report]) -> list[Report]:
    """Return the reports whose usable raft logs are equal and the most complete, in the order of their turns.

    A learner that never received data is skipped: etcd would serve an empty database. The ranking must not depend on
    anything that a rescue changes, or two equal members would wait for each other.
    """
    usable = [report for report in reports if report.data is ReportedData.INTACT and not report.trouble]
    logs = {report.instance: report.position for report in usable if report.position and report.position.last_index}
    whole = [
        report for report in usable if report.instance in logs and all(map(logs[report.instance].covers, logs.values()))
    ]
    ranked = sorted(whole, key=_completeness, reverse=True)
    return [report for report in ranked if logs[report.instance].end == logs[ranked[0].instance].end]


def _completeness(report: Report) -> tuple[LogEnd, str]:
    assert report.position is not None
    return report.position.end, report.instance


def has_every_write(with_data: Sequence[Report]) -> bool:
    """Return whether the best raft log has every committed entry, because a majority of its voters' logs is usable."""
    best = best_survivor(with_data)
    usable = {report.member_id for report in with_data if report.position and not report.trouble and not report.is_copy}
    voters = set() if best is None else {member.id for member in best.members if not member.is_learner}
    return 2 * len(usable & voters) > len(voters)


def holds_all_of(manifest: Manifest, survivor: Report) -> bool:
    """Return whether the snapshot has every entry of this member's raft log that can have been committed.

    This happens when the only surviving member was stopped for days: the others' writes are in the snapshot, but not in
    its log. The log can still be longer, by entries that it appended as a leader without followers. But a snapshot has
    only committed entries. If its last one has a later term than the whole log, the leader of that term started with
    everything committed before. The rest of the log was never committed. The same holds for a log that ends in a later
    term, but lacks the snapshot's last entry.
    """
    assert survivor.position is not None
    same_cluster = manifest.cluster_id is not None and manifest.cluster_id == survivor.cluster_id
    committed = manifest.rescued is None or manifest.rescued.position.covers(survivor.position)
    is_branch = manifest.has_only_committed_entries and survivor.position.is_behind(manifest.end)
    return same_cluster and committed and (manifest.end >= survivor.position.end or is_branch)


def what_to_do_about(later: Iterable[ListedSnapshot]) -> Advice:
    """Return the advice for snapshots that are `unrecorded`."""
    is_sound = any(snapshot.sound for snapshot in later)
    command = f"etcd-asg-agent recover {'--records' if is_sound else '--from SOURCE'}"
    return (
        repair("restore the later generation's record from the bucket's versions"),
        run(command, only_if="the record is gone for good", may_lose_writes=not is_sound),
        repair("move it out of snapshots/", only_if="the snapshot is another cluster's"),
    )


def from_snapshot(only_if: str) -> Step:
    """Return the step that recovers from a snapshot of the operator's choice, without any later write."""
    return run("etcd-asg-agent recover --from MANIFEST", only_if=only_if, may_lose_writes=True)
