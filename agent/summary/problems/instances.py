"""Finds what will stop an instance unless an operator acts: its setup, too little disk or memory, a drifting clock.

Each agent's view has the figures of its disk and its memory, in an `Installation`. An instance whose figures are
unknown gets no warning. Nor does a terminating instance get one about its disk or memory.

These are early warnings, so only a disk that is all but full degrades the cluster. A degraded cluster fails
`status --check`, and a script that waits for that check would wait for as long as the warning lasts.
"""

from collections.abc import Iterator
from datetime import timedelta
from statistics import median_low

from agent.model.decision.advice import repair
from agent.model.decision.reasons import Reason
from agent.model.etcd.installation import Installation
from agent.model.host.disk import MIN_FREE_BYTES
from agent.model.host.needs import Need, needs_of
from agent.model.host.space import Space
from agent.model.units import duration, size
from agent.summary import steps
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.values import EtcdState, Problem, Summary
from agent.summary.views import CLOCK_SKEW
from agent.summary.wording import listed

ABOUT_THE_SETUP = frozenset(
    {Reason.DISK_FAILS, Reason.WRONG_ETCD, Reason.RESTORE_TOOL, Reason.RECOVERY_STUCK, Reason.UNFIT_INSTANCE}
)
"""The alerts with which an agent says that a fault of its own programs or folders has stopped it."""


def of_disks(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield one problem for all disks that are low. It degrades the cluster only once etcd may stop at any write."""
    low = dict(_low_disks(summary, evidence))
    if not low:
        return

    least = min(low.values())
    is_urgent = least < MIN_FREE_BYTES  # too little for the next segment of etcd's raft log
    what = f"disk space is low on {listed(list(low))}{', so etcd may stop at any write' if is_urgent else ''}"
    detail = ", ".join(f"{size(free)} free{f' on {name}' if len(low) > 1 else ''}" for name, free in low.items())
    todo = "make room on the disk of etcd.data_root: enlarge it, or remove other files. Delete nothing in data/"
    yield Kind.DISK_LOW.problem(what, detail, degrades=is_urgent, specifics=listed(list(low))).advising(
        repair(todo, *low)
    )


def is_down_for_space(summary: Summary, evidence: Evidence) -> bool:
    """Return whether a silent member has no room to start. Waiting is then of no use, so `of_disks` becomes urgent."""
    silent = {row.instance for row in summary.members if row.etcd is EtcdState.SILENT}
    return any(name in silent and free < MIN_FREE_BYTES for name, free in _low_disks(summary, evidence))


def _low_disks(summary: Summary, evidence: Evidence) -> Iterator[tuple[str, int]]:
    """Yield each instance whose data disk is low, with its free bytes."""
    installations = _installations(evidence)
    for row in summary.members:
        disk = installations.get(row.instance)
        if disk is None or disk.free_bytes is None or row.terminating:
            continue

        if Space.of(disk, disk.quota_bytes).disk_is_low(row.db_bytes or 0):
            yield row.instance, disk.free_bytes


def _installations(evidence: Evidence) -> dict[str, Installation | None]:
    """Return each instance's disk space and memory, or None if its view does not have them.

    An instance whose agent alerts a full disk is left out, because that alert is already a problem.
    """
    return {view.instance: view.installation for view in evidence.views if view.activity.entry != Reason.DISK_FULL}


def of_setups(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield each fault that would certainly stop a rejoin or a recovery, with the instances that have it."""
    terminating = {row.instance for row in summary.members if row.terminating}
    by_fault: dict[tuple[str, bool], list[str]] = {}
    for view in evidence.views:
        setup = view.installation
        if setup is None or not setup.problem or view.instance in terminating:
            continue

        # This is a forecast. An agent that has already met a fault reports that, and an etcd that cannot be run (it has
        # no version) is such a fault in every round.
        has_met_a_fault = view.activity.entry in ABOUT_THE_SETUP or (view.cause is not None and view.cause.blocks)
        if setup.etcd_version and not has_met_a_fault:
            by_fault.setdefault((setup.problem, setup.stops_any_start), []).append(view.instance)

    for (fault, stops_any_start), names in by_fault.items():
        fails = "a rejoin or a recovery" if stops_any_start else "a recovery"
        what = f"{fails} would fail on {listed(sorted(names))}"
        fix = (
            "correct that there, and in the image or the user data. Change no mount under a running etcd: "
            "replace such instances instead, one at a time"
        )
        problem = Kind.CANNOT_HEAL.problem(what, fault, instances=sorted(names), degrades=False)
        yield problem.advising(repair(fix, *sorted(names)))


def of_sizes(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield what is too small for a recovery or a restore test today. The cluster serves, so it is not degraded."""
    for what, others, need, names in _unmet_needs(summary, evidence, at_quota=False):
        yield Kind.INSTANCE_TOO_SMALL.problem(what, others, degrades=False).advising(repair(need.remedy, *names))


def lacks_at_quota(summary: Summary, evidence: Evidence) -> tuple[str, ...]:
    """Return the disk space or memory that a recovery or a restore test would lack with a full database, in words.

    That is only a remark in the summary, and no problem: most databases never reach their quota.
    """
    lacks = _unmet_needs(summary, evidence, at_quota=True)
    return tuple(f"{what} ({others})" if others else what for what, others, _, _ in lacks)


def _unmet_needs(summary: Summary, evidence: Evidence, *, at_quota: bool) -> Iterator[tuple[str, str, Need, list[str]]]:
    """Yield the largest lack of disk space, then that of memory, if there is any.

    Each has the worst instance's lack in words, a remark on the others, that unmet need, and all those instances.
    With `at_quota` the needs are those of a database that has grown to its quota, and otherwise those of today's size.
    """
    installations = _installations(evidence)
    tests = bool(evidence.policy.drill_interval)
    lack_disk: dict[str, Need] = {}  # by instance
    lack_memory: dict[str, Need] = {}
    for row in summary.members:
        installation = installations.get(row.instance)
        if installation is not None and row.db_bytes is not None and not row.terminating:
            disk, memory = needs_of(installation, row.db_bytes, at_quota=at_quota, tests=tests)
            for lacking, need in ((lack_disk, disk), (lack_memory, memory)):
                if need is not None and not need.is_met:
                    lacking[row.instance] = need

    # For each resource, describe the instance that lacks the most bytes, and only name the others.
    for lacking in filter(None, (lack_disk, lack_memory)):
        worst, need = min(lacking.items(), key=lambda pair: pair[1].has_bytes - pair[1].needed_bytes)
        others = [name for name in lacking if name != worst]
        remark = f"also too small: {', '.join(others)}" if others else ""
        yield need.describe(worst), remark, need, list(lacking)


def of_clocks(evidence: Evidence) -> Iterator[Problem]:
    """Yield one problem for all clocks that differ from S3's or, if that is unknown, from the instances' median."""
    # How far each clock is ahead of this instance's.
    ahead = {name: agent.clock_offset for name, agent in evidence.agents.items() if agent.clock_offset is not None}
    ahead[evidence.instance] = timedelta(0)

    # The reference is the right time, as an offset from this instance's clock, and `whose` names its source.
    # `median_low` picks one of the pairs and takes no average, so the median is the clock of a real instance.
    reference, whose = median_low((offset, name) for name, offset in ahead.items())
    if evidence.s3_time is not None:
        reference = evidence.s3_time - evidence.now
        whose = "S3"

    errors = {name: ahead[name] - reference for name in sorted(ahead) if abs(ahead[name] - reference) > CLOCK_SKEW}
    if not errors:
        return

    # The median is to be trusted only if most clocks agree with it. Otherwise any clock may be the wrong one.
    is_reference_reliable = evidence.s3_time is not None or 2 * len(errors) < len(ahead)
    suspects = errors if is_reference_reliable else sorted(ahead)
    fix = steps.doctor(*suspects, and_then="repair the time service: AWS refuses a clock that is 5 min off")

    phrases = (
        f"on {name} is {duration(abs(by))} {'ahead of' if by > timedelta(0) else 'behind'} {whose}'s"
        for name, by in errors.items()
    )
    offsets = f"the clock {', and '.join(phrases)}"
    what, detail = (offsets, "") if len(errors) == 1 else (f"{len(errors)} clocks are off", offsets)
    yield Kind.CLOCK_DRIFT.problem(what, detail, degrades=False).advising(fix)
