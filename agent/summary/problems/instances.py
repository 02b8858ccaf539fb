"""Finds what will stop an instance unless an operator acts: too little disk space or memory, and a drifting clock."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import timedelta
from statistics import median_low

from agent.model.decision.advice import repair
from agent.model.decision.reasons import Reason
from agent.model.host.disk import MIN_FREE_BYTES
from agent.model.host.needs import Need, needs_of
from agent.model.units import duration, size
from agent.summary import steps
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.values import EtcdState, Problem, Summary
from agent.summary.views import CLOCK_SKEW

LOG_BYTES = 256 << 20
"""Room for four more segments of the raft log."""


def of_disks(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """It degrades the cluster only once etcd may stop at any write: a script may wait for `status --check`."""
    low = dict(_low_disks(summary, evidence))
    if not low:
        return
    least = min(low.values())
    is_urgent = least < MIN_FREE_BYTES
    where = " and ".join(f"{name} ({size(free)} free)" for name, free in low.items())
    what = f"disk space is low on {where}{', so etcd may stop at any write' if is_urgent else ''}"
    todo = "make room on the disk of etcd.data_root: enlarge it, or remove other files. Delete nothing in data/"
    yield Kind.DISK_LOW.problem(what, degrades=is_urgent).advising(repair(todo, *low))


def is_down_for_space(summary: Summary, evidence: Evidence) -> bool:
    """Return whether a silent member has no room to start, so that waiting is of no use."""
    silent = {row.instance for row in summary.members if row.etcd is EtcdState.SILENT}
    return any(name in silent and free < MIN_FREE_BYTES for name, free in _low_disks(summary, evidence))


def _low_disks(summary: Summary, evidence: Evidence) -> Iterator[tuple[str, int]]:
    """A defragmentation writes a second database. A large disk is not low while a whole quota fits."""
    disks = {view.instance: view.installation for view in evidence.views if view.activity.entry != Reason.DISK_FULL}
    for row in summary.members:
        disk = disks.get(row.instance)
        if disk is not None and disk.free_bytes is not None and not row.terminating:
            reserve = min((disk.disk_bytes or 0) // 10, disk.quota_bytes)
            lasting = disk.free_bytes + disk.scratch_bytes  # a restore test gives its space back
            if disk.free_bytes < MIN_FREE_BYTES or lasting < max(reserve, (row.db_bytes or 0) + LOG_BYTES):
                yield row.instance, disk.free_bytes


def of_sizes(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield what is too small for a recovery or a restore test today. The cluster serves, so it is not degraded."""
    for what, need, names in _unmet_needs(summary, evidence, at_quota=False):
        yield Kind.INSTANCE_TOO_SMALL.problem(what, degrades=False).advising(repair(need.remedy, *names))


def lacks_at_quota(summary: Summary, evidence: Evidence) -> tuple[str, ...]:
    """Return what will be too small at the quota. That is no problem yet: most databases never get there."""
    return tuple(what for what, _, _ in _unmet_needs(summary, evidence, at_quota=True))


def _unmet_needs(summary: Summary, evidence: Evidence, *, at_quota: bool) -> Iterator[tuple[str, Need, list[str]]]:
    """Yield the largest lack of disk space and of memory, each with all instances that have such a lack."""
    told = {view.instance: view.installation for view in evidence.views if view.activity.entry != Reason.DISK_FULL}
    tests = bool(evidence.policy.drill_interval)
    unmet: dict[bool, dict[str, Need]] = {True: {}, False: {}}
    for row in summary.members:
        if (has := told.get(row.instance)) is not None and row.db_bytes is not None and not row.terminating:
            for need in filter(None, needs_of(has, row.db_bytes, at_quota=at_quota, tests=tests)):
                if not need.is_met:
                    unmet[need.is_disk][row.instance] = need

    for found in filter(None, unmet.values()):
        name, need = min(found.items(), key=lambda each: each[1].has_bytes - each[1].needed_bytes)
        others = f" (also too small: {', '.join(each for each in found if each != name)})" if len(found) > 1 else ""
        yield need.describe(name) + others, need, list(found)


def of_clocks(evidence: Evidence) -> Iterator[Problem]:
    """Compare each instance's clock with S3's, or else with the middle one. It does not degrade the cluster."""
    ahead = {name: each.clock_offset for name, each in evidence.agents.items() if each.clock_offset is not None}
    ahead[evidence.instance] = timedelta(0)
    right, whose = median_low((offset, name) for name, offset in ahead.items())
    if evidence.s3_time is not None:
        right = evidence.s3_time - evidence.now
        whose = "S3"

    wrong = {name: ahead[name] - right for name in sorted(ahead) if abs(ahead[name] - right) > CLOCK_SKEW}
    if wrong:
        found = (
            f"on {name} is {duration(abs(by))} {'ahead of' if by > timedelta(0) else 'behind'} {whose}'s"
            for name, by in wrong.items()
        )
        suspects = wrong if evidence.s3_time is not None or 2 * len(wrong) < len(ahead) else sorted(ahead)
        fix = steps.doctor(*suspects, and_then="repair the time service: AWS refuses a clock that is 5 min off")
        yield Kind.CLOCK_DRIFT.problem(f"the clock {', and '.join(found)}", degrades=False).advising(fix)
