"""Checks for a change of etcd's version, used by both the rules and `upgrade plan`. A "line" is a minor version.

Each check is named after what it looks for. It yields a `Problem` for each finding, and nothing if it passes. The
callers choose which checks apply. `version` is always the full version that is about to be started, such as "3.6.11".
A text that is no version number has no line, and passes the checks of versions.

A line's *minimum patch* is the oldest release that etcd's upgrade guides allow to upgrade from or to.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import timedelta

from agent.model.bucket.catalogue import newest_snapshot
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.rollback import is_current
from agent.model.bucket.snapshot import Manifest
from agent.model.commands import advised
from agent.model.decision.reasons import Blocker, Reason
from agent.model.etcd.cluster import MemberStatus
from agent.model.etcd.flags import UnfitFlag, unfit_flags
from agent.model.etcd.known_bugs import fixed_release
from agent.model.etcd.v2_data import V2_DATA_FIX, V2Data
from agent.model.etcd.version_advice import what_to_install
from agent.model.etcd.versions import (
    LINES,
    UPGRADE_THE_AGENT,
    Minor,
    dotted,
    fatal_bug,
    is_below_minimum,
    is_step_to_untested,
    minor_of,
    next_minor,
    panics_on_v2_requests,
    too_new_for_the_agent,
)
from agent.model.known import Unknown
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.units import duration

Statuses = Mapping[str, MemberStatus | None]
"""By member name. None: the member did not answer."""

FRESH_INTERVALS = 2
"""A fresh snapshot's maximum age, in snapshot intervals. That is enough even if the first voter misses its turn,
because the second takes a snapshot after about one and a half."""

COMPACTED_AFTER = 200
"""After this many applied entries, a new member is sure not to replay the raft log from its start. etcd 3.6 drops that
start from memory after 100, and then sends a snapshot instead."""

_USE_A_LATER_3_7 = f"use etcd {dotted(fixed_release((3, 7)))} or later"


@dataclass(frozen=True, slots=True)
class Problem:
    """A failed check. A `Reason` needs the operator; a `Blocker` may clear by itself."""

    kind: Reason | Blocker
    fact: str  # what is wrong
    fix: str  # what the operator can do about it


def answering(members: Statuses) -> list[MemberStatus]:
    return [status for status in members.values() if status is not None]


def lines_of(members: Statuses) -> set[Minor]:
    """Return the minor versions that the answering members run."""
    return {line for status in answering(members) if (line := minor_of(status.version)) is not None}


# Versions


def bad_version(version: str) -> Iterator[Problem]:
    """Refuse a release that is known to have a fatal bug."""
    if fault := fatal_bug(version):
        yield Problem(Reason.UNSAFE_VERSION, f"etcd {version} must not be used: it {fault}", what_to_install(version))


def untested_line(version: str, in_use: Iterable[Minor]) -> Iterator[Problem]:
    """Refuse a line that is newer than the supported ones, unless the cluster has it already.

    `in_use` are the lines of the cluster's members and data. A first cluster has none.
    """
    lines = sorted(in_use)
    if is_step_to_untested(version, map(dotted, lines)):
        instead = dotted(lines[-1]) if lines else f"{dotted(LINES[0].minor)} to {dotted(LINES[-1].minor)}"
        fix = f"{UPGRADE_THE_AGENT}, or install etcd {instead}"
        yield Problem(Reason.UPGRADE_PATH, too_new_for_the_agent(version), fix)


def old_patch(version: str) -> Iterator[Problem]:
    """Require the target of an upgrade or downgrade to be at least the minimum patch of its line."""
    # `bad_version` already reports a release with a fatal bug.
    if is_below_minimum(version) and not fatal_bug(version):
        yield Problem(
            Reason.UPGRADE_PATH, f"etcd {version} is below its line's minimum patch", what_to_install(version)
        )


def old_members(version: str, old: Minor, members: Statuses) -> Iterator[Problem]:
    """Require the minimum patch of the `old` line before an upgrade. A member that does not answer is not judged."""
    if behind := below_minimum(old, members):
        fact = f"etcd {version} needs a newer patch on {', '.join(behind)}"
        yield Problem(
            Reason.UPGRADE_PATH, fact, f"first upgrade every member to etcd {dotted(fixed_release(old))} or later"
        )


def below_minimum(line: Minor, members: Statuses) -> list[str]:
    """Return the members that run this line below its minimum patch."""
    running = {name: status.version for name, status in members.items() if status is not None}
    return [name for name, version in running.items() if minor_of(version) == line and is_below_minimum(version)]


# The operator's flags


def refused_flags(line: Minor, policy: Policy) -> Iterator[Problem]:
    """Report the flags of `[etcd] extra` with which this line does not start."""
    return (_problem(flag) for flag in unfit_flags(dict(policy.etcd_extra), line) if flag.refused)


def lost_flags(old: Minor, new: Minor, policy: Policy) -> Iterator[Problem]:
    """Report the flags that have an effect on the old line, and that the new one accepts but ignores.

    Those that the new line refuses are left to `refused_flags`.
    """
    extra = dict(policy.etcd_extra)
    already_unfit = {unfit.flag for unfit in unfit_flags(extra, old)}
    ignored = (unfit for unfit in unfit_flags(extra, new) if not unfit.refused)
    return (_problem(unfit) for unfit in ignored if unfit.flag not in already_unfit)


def _problem(flag: UnfitFlag) -> Problem:
    return Problem(Reason.UNFIT_FLAG, f"the settings do not fit: {flag}", f"in the settings, {flag.fix}")


# Data of the v2 API
#
# A *disk snapshot* is etcd's own checkpoint of its raft log, and not a backup in the bucket. At a start, etcd replays
# the raft log from its last disk snapshot on, and so meets the v2 requests after it. Those come from v2 clients, and
# from etcd 3.5 itself: each 3.5 member writes some to the raft log.


def v2_data_in_the_files(version: str, whose: str, found: V2Data, policy: Policy) -> Iterator[Problem]:
    """Check the step from 3.5 to 3.6, which exits on v2 data. `whose` names the owner of the files for the message.

    The flag `v2-deprecation` can make etcd ignore v2 keys, but no flag makes it ignore the requests of v2 clients.
    """
    keys = found.keys and ("v2-deprecation", "write-only-skip-check") not in policy.etcd_extra
    if keys or found.requests:
        what = "v2 keys in its last disk snapshot" if keys else "requests of v2 clients in its raft log"
        fact = f"etcd {version} exits on data of the v2 API, and {whose} has {what}"
        yield Problem(Reason.UPGRADE_PATH, fact, V2_DATA_FIX)


def v2_requests_in_the_log(version: str, count: int | Unknown, whose: str = "this instance") -> Iterator[Problem]:
    """Check a member that restarts on its data. `count` is the number of v2 requests after its last disk snapshot.

    Early releases of etcd 3.7 panic on such requests. An unknown count fails the check, like any count but 0.
    """
    if panics_on_v2_requests(version) and count != 0:
        content = f"is unknown ({count.detail})" if isinstance(count, Unknown) else f"holds {count}"
        fact = f"etcd {version} panics on requests of 3.5, and {whose}'s raft log {content}"
        fix = f'{_USE_A_LATER_3_7}, or force a disk snapshot: restart 3.6 once with snapshot-count = "1"'
        yield Problem(Reason.UPGRADE_PATH, fact, fix)


def v2_requests_for_a_new_member(version: str, members: Statuses) -> Iterator[Problem]:
    """Check a new member, for the same panic as `v2_requests_in_the_log`.

    While the cluster's raft log is short, a new member replays it from its start, with any requests of etcd 3.5. The
    new member has no files to search yet, so a short log alone fails the check.
    """
    if panics_on_v2_requests(version) and any(status.applied_index < COMPACTED_AFTER for status in answering(members)):
        fact = f"etcd {version} panics on requests of 3.5, and a new member would replay the whole raft log"
        fix = f"{_USE_A_LATER_3_7}, or wait until the cluster has applied {COMPACTED_AFTER} writes"
        yield Problem(Reason.UPGRADE_PATH, fact, fix)


# The cluster's state


def unhealthy_members(members: Statuses) -> Iterator[Problem]:
    """Report each member that does not answer or does not work."""
    for name, status in members.items():
        if status is None:
            why = "does not answer"
        elif status.leader is None:
            why = "sees no leader"
        elif not status.works:
            why = "does not apply what is committed"
        else:
            continue
        yield Problem(Blocker.UPGRADE, f"{name} {why}", "repair or replace that member before the version changes")


def alarms(members: Statuses) -> Iterator[Problem]:
    """Report each alarm once, however many members have it."""
    errors = {error.strip() for status in answering(members) for error in status.errors if "alarm" in error}
    for alarm in sorted(errors):
        yield Problem(Blocker.UPGRADE, f"etcd reports {alarm}", "clear the alarm before the version changes")


def snapshot_problems(
    running_minor: Minor, members: Statuses, record: GenerationRecord | None, observed: Observation, policy: Policy
) -> Iterator[Problem]:
    """Yield a problem unless the newest snapshot could undo a failed change of version. For that it must:

    - be readable;
    - be recent, or contain the latest write;
    - have been taken by the minor version that runs now.
    """
    fix = f"the version changes only after a fresh snapshot: {advised('snapshot', 'take')} makes one"
    manifest = observed.manifest
    listed = observed.snapshots
    # The newest snapshot counts as readable only if this round has read the manifest of that very snapshot.
    newest = None if record is None or isinstance(listed, Unknown) else newest_snapshot(record, listed)
    if newest is None or not isinstance(manifest, Manifest) or manifest.name != newest.name:
        yield Problem(Blocker.UPGRADE, "no snapshot of this generation can be read", fix)
        return

    # An old snapshot will do for an idle cluster, if it still has exactly what each answering member has applied.
    age = timedelta(seconds=round(newest.age_seconds))
    lacks_writes = any(not is_current(manifest, status) for status in answering(members))
    if age > FRESH_INTERVALS * policy.snapshot_interval and lacks_writes:
        yield Problem(Blocker.UPGRADE, f"the newest snapshot is {duration(age)} old", fix)
    elif minor_of(manifest.etcd_version) != running_minor:
        text = f"the newest snapshot was taken by etcd {manifest.etcd_version}, not {dotted(running_minor)}"
        yield Problem(Blocker.UPGRADE, text, fix)


def is_ready_for(older: Minor, status: MemberStatus) -> bool:
    """Return whether a downgrade to the line `older` can go on with this member.

    It must run that line already, or run the next one and have converted its data to the older format.
    """
    line = minor_of(status.version)
    return line == older or (line == next_minor(older) and minor_of(status.storage_version) == older)
