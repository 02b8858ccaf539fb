"""Frees space in the databases of a serving cluster. The leader's agent does this, one member at a time.

etcd reuses the space of compacted or deleted keys, but never returns it to the disk. Defragmenting rewrites the
database and blocks the member's reads, status and health checks meanwhile (1.2 GB: 3 s on a fast disk). So it runs on
followers first and on the leader last, and only if:
- every member works: defragmenting one that applies a snapshot may corrupt it (before 3.4.38, 3.5.23, 3.6.5);
- no instance is joining, terminating or about to stop;
- the membership has not changed for `maintenance.after`;
- `maintenance.window` is open or not set, or the member is short of room (`maintenance_window.py`).

Leadership is not transferred first. Raft and the write-ahead log work without the database, so the leader keeps sending
heartbeats and committing, and only its own clients wait. A transfer would fail requests in flight on every member.
A standby learner is skipped: etcd answers "rpc not supported for learner" (seen with 3.5.30).

A full database (alarm NOSPACE) refuses writes. By default the agent only alerts, because it cannot know which history
may be dropped or whether the quota is too low. With `maintenance.nospace` it follows "Space quota" in etcd's
maintenance guide, at any hour:
1. Take a snapshot, unless one has the revision at which the database became full. If that fails, use the newest.
2. Compact up to it, so that the dropped history is in the bucket.
3. Defragment each voter.
4. Disarm the alarm if that freed enough space. Otherwise alert, and begin again once keys were deleted.

A full etcd still deletes keys, as when leases expire, so its revision can grow during these steps. If each new revision
or snapshot led back to step 1 or 2, they might never end. So both steps only have to reach the revision at which the
database became full.
"""

from collections.abc import Mapping
from datetime import timedelta

from agent.decide.shared.fitness import PAUSE, Fitness, why_needed
from agent.decide.shared.voters import has_enough_voters
from agent.decide.situation import Situation, do, wait
from agent.decide.upkeep.maintenance_window import closed_window, why_it_cannot_wait
from agent.model.aws.fleet import Fleet
from agent.model.bucket.catalogue import newest_snapshot
from agent.model.bucket.snapshot import Origin
from agent.model.decision.actions import AlertOperator, BeginTask, Compact, Decision, Disarm
from agent.model.decision.advice import repair, terminate
from agent.model.decision.reasons import Blocker, Reason
from agent.model.decision.tasks import Defragment, TakeSnapshot, TaskEnded, TaskRunning
from agent.model.etcd.cluster import Alarm, AlarmKind, Member, Membership, MemberStatus
from agent.model.etcd.versions import number_of
from agent.model.ids import GenerationNumber, MemberId
from agent.model.known import Unknown
from agent.model.units import size

MIN_DEFRAGMENT_INTERVAL = timedelta(hours=1)
"""A database that is fragmented again within this time is rewritten constantly: defragmenting it does not help."""

ROOM = 0.9
"""The alarm is disarmed only below this share of the quota. Otherwise the next writes would raise it again."""

WORTH_ANOTHER_TRY = 0.05
"""A full database with this share unused after its defragmentation gets another one. The first has failed, or ran
before the compaction had ended."""

BEGIN_AGAIN_AFTER = timedelta(minutes=1)
"""The pause before another snapshot: after all steps have freed too little, or while the last one is not listed yet."""

FAILURES_BEFORE_ALERT = 3
"""How many snapshots or defragmentations must fail in a row before the operator is alerted."""

UNSAFE_BEFORE = {(3, 4): 22, (3, 5): 6}
"""Before these patches, an etcd that exits during defragmentation may come back inconsistent (etcd issue 14685)."""

HINT = (
    "free space or raise etcd.quota_backend_bytes, then disarm the alarm: "
    "`etcd-asg-agent runbook database-full` has the commands. maintenance.nospace = true lets the agent try"
)
"""The advice of the alert for a full database."""


# A full database


def handle_full_database(s: Situation) -> Decision | None:
    """On the leader, alert when a member's database is full, or free space if `maintenance.nospace` is set."""
    membership = s.observed.membership
    if not s.observed.local_is_leader or isinstance(membership, Unknown) or isinstance(s.observed.alarms, Unknown):
        return None

    # An alarm of a member that is no longer listed is ignored here.
    full = [alarm for alarm in s.observed.alarms if alarm.kind is AlarmKind.NOSPACE and membership.find(alarm.member)]
    if not full:
        return None

    # `why` begins the reason of each decision from here on. While a member has no agent, another tool may maintain the
    # databases, so the agent only alerts.
    why = f"{membership.find(full[0].member)} raised NOSPACE: its database is full, and etcd refuses writes"
    if not s.policy.nospace or membership.has_unmanaged:
        return do(AlertOperator(HINT, Reason.DATABASE_FULL), why)
    if unsafe := _unsafe_versions(s):
        upgrade = repair("install etcd's latest patch release, or raise etcd.quota_backend_bytes and disarm the alarm")
        return do(AlertOperator.advising(Reason.DATABASE_FULL, upgrade), f"{why}; {unsafe}")

    # If this alerted in every round after the failures, there would never be another try. So it alerts only during the
    # backoff after a failure, in which no task is due.
    failure = _failure(s)
    if failure is not None and s.memory.tasks.failures >= FAILURES_BEFORE_ALERT and not s.task_is_due:
        mend = repair("fix that cause, and the agent goes on; or free space by hand, as the runbook shows")
        return do(AlertOperator.advising(Reason.DATABASE_FULL, mend), f"{why}; no space is freed: {failure.cause}")

    reason = _reason_to_wait(s, membership)
    if reason is not None:
        return wait(Blocker.MAINTENANCE, f"{why}; space is freed once the cluster is stable: {reason}")

    return _make_room(s, membership, full, why)


def _make_room(s: Situation, membership: Membership, full: list[Alarm], why: str) -> Decision:
    """Return the next of the module's four steps. The caller has checked that every member answers.

    For example, the database became full at revision 900 (`full_at`), and deletions have since led to 950 (`revision`).
    The newest snapshot has 800 (`saved`), so step 1 takes one at 950. Step 2 compacts to 950 (`compacted`).
    """
    statuses = Fitness.seen_in(s).statuses

    # A snapshot above every member's revision may be of a history that a rollback has undone, so it does not count.
    newest = None if s.record is None else newest_snapshot(s.record, s.memory.snapshots.listed or ())
    if newest is None or newest.name.revision > max(status.revision for status in statuses.values()):
        return wait(Blocker.MAINTENANCE, f"{why}; nothing is compacted before there is a snapshot")

    revision = min(status.revision for status in statuses.values())  # every member has reached it
    saved = min(newest.name.revision, revision)  # the history up to here is in the bucket, and may be compacted
    full_at = min(s.memory.snapshots.full_at_revision or revision, revision)  # where the database became full

    # 1. Take a snapshot. If that has just failed, go on with the older one.
    if saved < full_at and _failure(s) is None:
        return _snapshot(s, newest.name.generation, saved, why)

    # 2. Compact, unless this agent has already compacted up to `full_at`, or up to `saved` if that is lower.
    #    A remembered compaction above `revision` belongs to the history before a restore, and does not count.
    compacted = s.memory.attempts.compacted_revision or 0
    compact = do(Compact(saved), f"{why}; what came before revision {saved} is in {newest.name}")
    has_compacted = min(saved, full_at) <= compacted <= revision
    if not has_compacted:
        return compact

    # 3. Defragment each voter. `tried_at` has the time of each member's last try since the last compaction.
    #    All members are measured against the quota of this leader's etcd. The command `restart` restarts the leader
    #    last, so a raised quota counts only once the others have it too.
    tried_at = s.memory.tasks.defragmented
    quota_bytes = s.observed.quota_in_force(s.policy)
    too_big = [member for member in membership.members if statuses[member.id].db_size_bytes >= ROOM * quota_bytes]
    for member in _leader_last(membership, statuses):
        needs_another_try = member in too_big and _has_unused(statuses[member.id], WORTH_ANOTHER_TRY)
        if member.id not in tried_at or needs_another_try:
            return _defragment(s, member, statuses[member.id], why)

    # 4. Disarm the alarm. If several members have one, later rounds disarm the others.
    if not too_big:
        return do(Disarm(full[0]), f"{why}; there is room again")

    # That freed too little. Begin again if there is more history to drop: at step 2 if a newer snapshot has it, or at
    # step 1 if that step was skipped or keys were deleted since.
    if compacted < saved:
        return compact
    if saved < full_at or (saved < revision and s.observed.now - max(tried_at.values()) >= BEGIN_AGAIN_AFTER):
        return _snapshot(s, newest.name.generation, saved, why)

    return _still_full(too_big, why)


def _failure(s: Situation) -> Unknown | None:
    """Return why the last task failed, if it was a snapshot or a defragmentation. Otherwise None."""
    work = s.observed.work
    return work.trouble if isinstance(work, TaskEnded) and isinstance(work.task, TakeSnapshot | Defragment) else None


def _snapshot(s: Situation, generation: GenerationNumber, saved_revision: int, why: str) -> Decision:
    """Take a snapshot, or wait if one that was just taken is not listed yet.

    `saved_revision` is how far the listed snapshots reach. Without the wait, a lagging listing would cause another one.
    """
    work = s.observed.work
    taken = work.manifest if isinstance(work, TaskEnded) and s.observed.now - work.at < BEGIN_AGAIN_AFTER else None
    if taken is not None and taken.name.revision > saved_revision:
        return wait(Blocker.MAINTENANCE, f"{why}; the bucket's listing does not show {taken.name} yet")
    task = TakeSnapshot(generation, Origin.SCHEDULE)
    return do(BeginTask(task), f"{why}; the history after revision {saved_revision} is saved before it is compacted")


def _still_full(too_big: list[Member], why: str) -> Decision:
    """Alert that all steps have freed too little. A learner cannot be defragmented, so it has to be replaced."""
    if all(member.is_learner for member in too_big):
        effect = "its replacement gets a database as small as those of the voters"
        alert = AlertOperator.advising(Reason.DATABASE_FULL, terminate(too_big[0].name, effect=effect))
        return do(alert, f"{why}; the voters have room, and the standby learner {too_big[0]} has none")
    return do(
        AlertOperator(HINT, Reason.DATABASE_FULL),
        f"{why}; it is still too large after compaction and defragmentation",
    )


# Defragmentation


def defragment(s: Situation) -> Decision | None:
    """On the leader, defragment voters whose databases have much unused space: one at a time, the leader last."""
    membership = s.observed.membership
    if not s.policy.defragment or not s.observed.local_is_leader or isinstance(membership, Unknown):
        return None
    if _reason_to_wait(s, membership) is not None:
        return None

    # Leave the databases alone while a member reports an error, such as a CORRUPT alarm.
    # `_reason_to_wait` has found every member fit, so each one has a status.
    statuses = Fitness.seen_in(s).statuses
    if any(status.errors for status in statuses.values()):
        return None

    window = closed_window(s.observed, s.policy)
    for member in _leader_last(membership, statuses):
        status = statuses[member.id]
        last = s.memory.tasks.defragmented.get(member.id)
        recently = last is not None and s.observed.now - last < MIN_DEFRAGMENT_INTERVAL
        if recently or not s.policy.is_fragmented(status):
            continue
        if window is None:
            return _defragment(s, member, status, "it is fragmented")
        if shortage := why_it_cannot_wait(status, s.observed, s.memory, s.policy):
            return _defragment(s, member, status, f"{shortage}, so it does not wait for the window {window}")

    return None


def _defragment(s: Situation, member: Member, status: MemberStatus, why: str) -> Decision:
    """Begin the task that defragments this member. The task runs in this agent, and calls the member's client URL."""
    used = size(status.db_size_in_use_bytes)
    whole = size(status.db_size_bytes)
    task = Defragment(member.id, s.policy.preferred(member.client_urls))
    return do(BeginTask(task), f"{member} uses {used} of {whole}; {why}")


def _has_unused(status: MemberStatus, share: float) -> bool:
    return status.db_size_bytes - status.db_size_in_use_bytes >= share * status.db_size_bytes


def _leader_last(membership: Membership, statuses: Mapping[MemberId, MemberStatus]) -> list[Member]:
    """Return the voters in the order of their defragmentation."""
    return sorted(membership.voters, key=lambda voter: (statuses[voter.id].leads, voter.id))


# When a member may be blocked


def _reason_to_wait(s: Situation, membership: Membership) -> str | None:
    """Return why no member may be blocked now, or None if the cluster has been healthy and stable long enough."""
    if membership.has_unmanaged:
        return "a member has no agent, and another tool may maintain it"
    # Every member must be fit, including the leader and any learner.
    if why := why_needed(s, None, PAUSE):
        return why
    # The task needs a member's client URL.
    if not all(member.client_urls for member in membership.members):
        return "a member has not published its address yet"
    if unsafe := _unsafe_versions(s):
        return unsafe

    for since in (s.memory.etcd.serving_since, s.memory.cluster.members_since):
        if since is None or s.observed.now - since < s.policy.maintenance_after:
            return "this member has only just begun to serve, or the membership has just changed"
    if s.terminating:
        return "this instance is terminating"
    if isinstance(s.observed.work, TaskRunning) or not s.task_is_due:
        return "another task is not over"

    return _fleet_change(s.memory.ec2.fleet, membership)


def _unsafe_versions(s: Situation) -> str:
    """Return a message that names the running versions which are unsafe to defragment, or ""."""
    unsafe = {status.version for status in s.observed.statuses if not is_safe_to_defragment(status.version)}
    return f"etcd {', '.join(sorted(unsafe))} may be corrupted by defragmentation" if unsafe else ""


def _fleet_change(fleet: Fleet | None, membership: Membership) -> str | None:
    """Return a message that names the instances which are joining or terminating. None if the fleet is at rest."""
    if fleet is None:
        return "the fleet is not known"

    # With all voters and a standby learner, an instance without a member is not joining: it only waits for a slot.
    names = {member.name for member in membership.members}
    is_complete = bool(membership.learners) and has_enough_voters(membership, fleet)
    changing = [
        instance.id
        for instance in fleet.up_with_agent
        if instance.terminating_or_in_warm_pool or (instance.id not in names and not is_complete)
    ]
    return f"{', '.join(changing)} is joining or terminating" if changing else None


def is_safe_to_defragment(version: str) -> bool:
    """Return whether this version has the fix (see `UNSAFE_BEFORE`). An unparsable version counts as unsafe."""
    number = number_of(version)
    return number is not None and number[2] >= UNSAFE_BEFORE.get(number[:2], 0)
