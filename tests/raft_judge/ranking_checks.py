"""Whichever members survive, the chosen source has every committed entry that the files allow a recovery to keep."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from itertools import combinations, product

from agent.decide.recovery.source import best_survivor, has_every_write, holds_all_of
from agent.model.bucket.generation import Report, ReportedData
from agent.model.bucket.snapshot import Manifest, Origin, SnapshotName
from agent.model.etcd.members import DataInspection, LogEnd
from tests.raft_judge.findings import Fault, Found
from tests.raft_judge.truth import Truth

MOST_SURVIVORS = 4


def report_of(read: DataInspection) -> Report:
    return Report(
        instance=f"i-{read.member_id}",
        peer_url="",
        boot_id="",
        data=ReportedData.INTACT,
        cluster_id=read.cluster_id,
        member_id=read.member_id,
        position=read.position,
        members=read.members,
        restart_members=read.restart_members,
    )


def check_ranking(truth: Truth, reports: Sequence[Report], earlier: Iterable[Report]) -> Iterator[Found]:
    """`reports` are of one moment. An `earlier` one stands for a member that had the same log, and stopped."""
    for count in range(1, MOST_SURVIVORS + 1):
        for survivors in combinations(reports, count):
            yield from _check_best(truth, survivors)
            yield from _check_every_write(truth, survivors)
    for stopped, report in product(earlier, reports):
        yield from _check_best(truth, (replace(stopped, instance="i-stopped"), report))
    for report in reports:
        yield from _check_against_backups(truth, report)


def _check_best(truth: Truth, survivors: Sequence[Report]) -> Iterator[Found]:
    kept = _kept(truth, survivors)
    needed = max(_needed(truth, survivor) for survivor in survivors)
    if kept < needed:
        yield Fault.RANKING_LOSES, f"it keeps {kept} of {needed} entries: {_described(survivors)}"


def _check_every_write(truth: Truth, survivors: Sequence[Report]) -> Iterator[Found]:
    if has_every_write(survivors) and (kept := _kept(truth, survivors)) < truth.committed_index:
        yield Fault.NOT_EVERY_WRITE, f"they have {kept} of {truth.committed_index} entries: {_described(survivors)}"


def _kept(truth: Truth, survivors: Sequence[Report]) -> int:
    best = best_survivor(survivors)
    return 0 if best is None else truth.reach(best.position.end)


def _needed(truth: Truth, survivor: Report) -> int:
    """Return how many of a survivor's entries must be kept. Later ones may be committed, but no file shows that."""
    return max(survivor.position.committed_index, truth.safe_reach(survivor.position.end))


def _check_against_backups(truth: Truth, survivor: Report) -> Iterator[Found]:
    """A backup can end at any committed entry. Those around the survivor's last one are the hard cases."""
    reach = truth.reach(survivor.position.end)
    for entry in truth.committed[max(reach - 1, 1) : reach + 3]:
        takes_backup = holds_all_of(_backup(survivor, entry.end), survivor)
        kept = entry.end.index if takes_backup else reach
        if kept < max(entry.end.index, reach):
            chosen = "backup" if takes_backup else "survivor"
            yield Fault.BACKUP_LOSES, f"it takes the {chosen}: a backup at {entry.end}, and {_described([survivor])}"


def _backup(survivor: Report, end: LogEnd) -> Manifest:
    return Manifest(
        name=SnapshotName(1, 1, datetime(2030, 1, 1, tzinfo=UTC)),
        cluster="",
        origin=Origin.SCHEDULE,
        instance="",
        agent="",
        etcd_version="",
        size_bytes=0,
        sha256="",
        stored_bytes=0,
        cluster_id=survivor.cluster_id,
        raft_term=end.term,
        raft_index=end.index,
    )


def _described(survivors: Sequence[Report]) -> str:
    positions = {survivor.instance: survivor.position for survivor in survivors}
    return "; ".join(f"{name} ends at {at.end}, and knows of {at.committed_index}" for name, at in positions.items())
