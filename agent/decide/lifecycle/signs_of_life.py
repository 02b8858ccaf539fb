"""Tells from the bucket whether silent members may still serve.

Members that are only cut off from this instance look hung, but they go on storing backups.
"""

from collections.abc import Sequence
from datetime import timedelta

from agent.decide.situation import Situation
from agent.decide.upkeep.backup_turns import turn_length
from agent.model.bucket.log_archive import ArchiveEnd
from agent.model.bucket.snapshot import Manifest
from agent.model.ids import InstanceId
from agent.model.known import Unknown, known_or
from agent.model.policy import Policy


def silent_for(s: Situation, hung: Sequence[InstanceId]) -> timedelta | Unknown:
    """Return for how long all hung instances have been listed as unhealthy, and have written nothing to the bucket.

    If they are only cut off from here, their snapshots, chunks and reports show it.
    """
    observed = s.observed
    archive = observed.log_archive
    manifest = observed.manifest
    if isinstance(archive, Unknown):
        return archive
    if isinstance(observed.snapshots, Unknown):
        return observed.snapshots

    # Collect the ages, in seconds, of all that restarts the grace. The youngest is the result.
    # 1. Each hung instance's first listing as unhealthy, and its last report. `unhealthy_since` is reset by a hold. An
    #    instance that it lacks counts as unhealthy for no time.
    unhealthy_since = s.memory.hung.unhealthy_since
    ages = [(observed.now - unhealthy_since.get(name, observed.now)).total_seconds() for name in hung]
    ages += [filed.age_seconds for filed in known_or(observed.reports, ()) if filed.report.instance in hung]

    # 2. The last chunk, unless its header shows that an instance shipped it that does not hang.
    if archive is not None and (archive.header is None or archive.header.instance in hung):
        ages.append(archive.newest.age_seconds)

    # 3. The snapshots, whichever instance took them. They are skipped if the newest is a rescue or a replay, which is
    #    no sign of a serving member. Without the newest manifest they count, which can only lengthen the wait.
    if not isinstance(manifest, Manifest) or manifest.is_of_a_running_member:
        ages += [snapshot.age_seconds for snapshot in observed.snapshots]

    return timedelta(seconds=min(ages))


def longest_backup_gap(policy: Policy, size_bytes: int, *, archives: bool) -> timedelta:
    """Return the time within which members that accept writes store their next backup, even if two voters fail to.

    `archives` says that the backup is a chunk of the log archive. Otherwise it is a snapshot of `size_bytes`, and the
    voters' agents take turns to try it. The result assumes the full `snapshot_interval`. Agents shorten that interval
    while their archive fails, but this agent cannot know whether the silent members' agents do so now.
    """
    if archives:
        # If the shipping agent fails, the next voter's agent takes over after a wait, and the third after another.
        return 3 * policy.archive_interval + timedelta(seconds=10)
    return policy.snapshot_interval + 3 * turn_length(size_bytes, policy)  # the third turn is for the upload


def backups_have_ceased(s: Situation) -> bool:
    """Return whether members that still accept writes would have stored another backup by now. For the summary."""
    has_read_them = not isinstance(s.observed.log_archive, Unknown) and not isinstance(s.observed.snapshots, Unknown)
    return has_read_them and not backup_overdue_in(s)


def backup_overdue_in(s: Situation) -> timedelta:
    """Return the time until `longest_backup_gap` has passed, or zero once it has."""
    return max([timedelta(0), *backups_due_in(s)])


def backups_due_in(s: Situation) -> list[timedelta]:
    """Return for each backup the time until `longest_backup_gap` has passed since. It is negative once it has.

    The gap counts from the last backup of any instance, as the members' own schedule does.
    """
    archive = archive_in_use(s)
    manifest = s.observed.manifest
    # Without a manifest, assume the largest possible snapshot, which gives the longest wait.
    size_bytes = manifest.size_bytes if isinstance(manifest, Manifest) else s.policy.quota_bytes
    gap = longest_backup_gap(s.policy, size_bytes, archives=archive is not None)
    return [gap - timedelta(seconds=age) for age in backup_ages(s)]


def backup_ages(s: Situation) -> list[float]:
    """Return the age in seconds of the last chunk if the log archive is in use, or else that of each snapshot."""
    archive = archive_in_use(s)
    # An unread listing of the snapshots looks like no backup, so the callers must rule that out.
    snapshots = known_or(s.observed.snapshots, ())
    return [snapshot.age_seconds for snapshot in snapshots] if archive is None else [archive.newest.age_seconds]


def archive_in_use(s: Situation) -> ArchiveEnd | None:
    """Return the log archive's end. None if it is off, has no chunk, or has stopped, as when its writes are denied."""
    archive = known_or(s.observed.log_archive, None)
    if archive is None or not s.policy.archive_interval or _has_stopped(s, archive):
        return None
    return archive


def _has_stopped(s: Situation, archive: ArchiveEnd) -> bool:
    """Return whether the log archive stopped before the members did, so that its silence says nothing about them.

    For example, the last chunk is 10 minutes old, and a snapshot with later writes is only 4 minutes old.
    """
    manifest = s.observed.manifest
    listed = known_or(s.observed.snapshots, ())

    # The snapshots that were stored after the next chunk was overdue. The size, 0, does not matter for chunks.
    gap = longest_backup_gap(s.policy, 0, archives=True)
    later = {
        snapshot.name for snapshot in listed if archive.newest.age_seconds - snapshot.age_seconds > gap.total_seconds()
    }
    # Without the newest manifest, nothing can explain such a snapshot, so the archive counts as stopped. That is the
    # safe side: the wait is then for the next snapshot, and not for the next chunk.
    if not isinstance(manifest, Manifest):
        return bool(later)

    # A rescue is made after the last write, however well the archive works. So only the other snapshots count.
    if manifest.rescued is not None:
        return bool(later - {manifest.name})

    # A later snapshot is no sign of a stopped archive if it has no entry beyond the archive's end. That is so for a
    # replay, which is made from the archive, and for a snapshot of a cluster that has been idle since its last chunk.
    was_idle = archive.header is not None and archive.header.end.index == manifest.raft_index
    archive_has_it = manifest.replayed is not None or was_idle or archive.extends(manifest, listed)
    return bool(later) and not archive_has_it
