"""Saves the data of a terminating instance's only voter, if no other voter can take over in time.

That takes four steps in separate rounds: `leave_as_only_voter` stops etcd, `save_last_voter_log` uploads the raft log,
`fence_saved_disk` fences the disk, and once the data is in quarantine, the rule `leave` completes the hook.
"""

from dataclasses import replace
from datetime import timedelta

from agent.decide.lifecycle.termination.deadlines import PROMOTION_TIME
from agent.decide.lifecycle.termination.successors import promote_standby, standby_in_sync
from agent.decide.lifecycle.termination.voter_counts import scales_to_zero
from agent.decide.recovery.stuck_tasks import alert_if_stuck
from agent.decide.shared.data_origin import is_only_voter
from agent.decide.situation import Situation, do, wait
from agent.model.aws.lifecycle import LifecyclePhase, phase_of
from agent.model.bucket.snapshot import Manifest, Rescued
from agent.model.decision import actions
from agent.model.decision.reasons import Blocker
from agent.model.decision.tasks import RescueLog, TaskEnded
from agent.model.etcd.cluster import Membership
from agent.model.etcd.members import DataInspection
from agent.model.host.disk import Stage
from agent.model.known import Unknown
from agent.model.units import duration

LAST_SAVE = timedelta(seconds=45)
"""The time that the only voter needs to stop etcd, turn its raft log into a snapshot and upload it. This is for up to
1 GB, and grows in proportion above that. etcd alone takes 11 to 14 s to start with 1 GB."""

EARLIEST_SAVE = timedelta(seconds=100)
"""However large the database is, the only voter serves until this much time is left. So a standby learner has the first
20 s of a two-minute notice to get in sync."""


def leave_as_only_voter(s: Situation, membership: Membership) -> actions.Decision:
    """Promote a standby or wait for another voter. Stop etcd to save its data if no other voter can come in time."""
    standby = None if scales_to_zero(s) or _gives_up_on_promotion(s) else standby_in_sync(s, membership)
    if standby is not None:
        return promote_standby(s, standby)  # however little time is left: this is faster than saving the raft log

    # If no other voter can come in time, stop etcd, so that `save_last_voter_log` can save its data.
    stop = actions.StopEtcd(actions.StopReason.LEAVE)
    if _must_save_now(s):
        time_left = duration(s.time_left or timedelta(0))
        return do(stop, f"AWS reclaims the only voter in {time_left}: stopping to save its raft log")
    if s.group_terminates and _only_disk_is_replaced(s):
        return do(stop, "the only voter's disk is being replaced: stopping to save its raft log")

    # Otherwise a replacement may come, unless the fleet scales to zero. A stop would make clients wait for a restore.
    if not s.group_terminates or not scales_to_zero(s):
        return wait(Blocker.TERMINATING, "cannot leave: this is the only voter, and it waits for another")
    # The learners terminate too, and their removal needs this voter's etcd.
    if membership.learners:
        why = "the fleet scales to zero: the only voter waits for the learners to leave first"
        return wait(Blocker.TERMINATING, why)

    return do(stop, "the fleet scales to zero: stopping the last voter for its final snapshot")


def save_last_voter_log(s: Situation) -> actions.Decision | None:
    """Save the stopped last voter's raft log as a snapshot when the fleet scales to zero or its disk is about to go.

    `leave_as_only_voter` has stopped etcd for this. The rule precedes the restart of a stopped etcd, so its waits keep
    etcd down until the log is saved.
    """
    identity = s.identity
    inspection = s.observed.survey
    if not s.terminating or identity is None or identity.stage is Stage.FENCED or not s.holds_data or s.running:
        return None

    no_other_voter_comes = scales_to_zero(s) or _must_save_now(s) or _only_disk_is_replaced(s)
    quorum_answers = not isinstance(s.observed.membership, Unknown)
    if not no_other_voter_comes or quorum_answers:
        return None

    # etcd is stopped, so only its files can show that this member was the only voter.
    if not isinstance(inspection, DataInspection):
        return wait(Blocker.RESCUE, f"the last voter is terminating, and its raft log is {inspection}")
    if not is_only_voter(inspection):
        return None

    # No task is due while another one runs, or during the backoff after a failed save.
    if not s.task_is_due:
        trouble = s.observed.work.trouble if isinstance(s.observed.work, TaskEnded) else "another task is not over"
        return alert_if_stuck(s) or wait(Blocker.RESCUE, f"the last voter's log could not be saved yet: {trouble}")

    rescued = Rescued(s.me.instance, inspection.member_id, inspection.position)
    return do(actions.BeginTask(RescueLog(identity.generation, rescued)), "the last voter is terminating")


def fence_saved_disk(s: Situation) -> actions.Decision | None:
    """Fence the disk of a terminating instance once all its data is in a verified snapshot, to prevent further writes.

    This precedes completing the hook, which cannot be undone. The instance may keep running while another hook waits.
    An instance launched meanwhile starts from the snapshot, so any later write to this disk would be lost.
    """
    quorum_answers = not isinstance(s.observed.membership, Unknown)
    if s.identity is None or not s.terminating or s.running or quorum_answers or not _is_saved(s):
        return None
    because = "this disk's data is all in the bucket, and this instance is terminating"
    if not s.imds_reports_termination:
        return wait(Blocker.UNKNOWN_FACT, f"{because}, but IMDS does not answer now to confirm that")
    # `ends` lets a hold suspend this fence, unlike a fence that a removal or a newer generation forces.
    return do(actions.StampIdentity(replace(s.identity, stage=Stage.FENCED), ends=True), because)


def _gives_up_on_promotion(s: Situation) -> bool:
    """Return whether the only voter stops trying to promote the standby learner, and saves its raft log instead.

    etcd may keep refusing the promotion, and the spot instance would then end with nothing saved. So the tries end
    once they have had `PROMOTION_TIME`, and the save is overdue by as much. With 1 GB, that is at 35 s left.
    """
    since = s.memory.lifecycle.terminating_since
    if s.time_left is None or since is None:
        return False

    # A promotion avoids the outage of a restore. So a learner that has not been refused yet, because it must first
    # serve for a while, gets the longest time, however large the database is.
    has_failed = s.memory.attempts.failed_at(actions.PromoteMember) is not None
    save_takes = _save_takes(s) if has_failed else LAST_SAVE

    has_had_its_time = s.observed.now - since >= PROMOTION_TIME
    save_is_late = s.time_left <= save_takes - PROMOTION_TIME
    return has_had_its_time and save_is_late


def _must_save_now(s: Situation) -> bool:
    """Return whether AWS reclaims this instance so soon that its data must be saved now."""
    return s.time_left is not None and s.time_left <= _save_takes(s)


def _save_takes(s: Situation) -> timedelta:
    """Return how long before a spot instance's end its only voter begins to save its raft log.

    That is 45 s for up to 1 GB, 90 s for 2 GB, and never more than 100 s.
    """
    return min(LAST_SAVE * max(1, s.memory.etcd.db_size_bytes / 1e9), EARLIEST_SAVE)


def _only_disk_is_replaced(s: Situation) -> bool:
    """Return whether the root volume that holds the data is being replaced, and the desired capacity is 1.

    The callers have tested `s.terminating`. During a replacement, that means that the data is on the root volume, or
    that AWS reclaims the instance as well.
    """
    fleet = s.recent_fleet
    here = None if fleet is None else fleet.find(s.me.instance)
    replaced = here is not None and phase_of(here.lifecycle) is LifecyclePhase.REPLACING
    return replaced and fleet is not None and fleet.desired_capacity == 1


def _is_saved(s: Situation) -> bool:
    """Return whether the newest snapshot, or the one just uploaded, holds exactly this disk's raft log."""
    inspection = s.observed.survey
    work = s.observed.work
    if not isinstance(inspection, DataInspection):
        return False

    # A rescue's manifest names the instance, the member and the position of the raft log that it has saved.
    local = Rescued(s.me.instance, inspection.member_id, inspection.position)
    uploaded = work.manifest if isinstance(work, TaskEnded) and work.trouble is None else None
    return any(
        isinstance(manifest, Manifest) and manifest.rescued == local for manifest in (s.observed.manifest, uploaded)
    )
