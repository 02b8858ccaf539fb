"""The deadlock without a quorum: the recovery waits for the hung instances' termination.

There is a deadlock if this instance's launching hook waits, its group has an unhealthy instance in service, and only
these block the proof of loss: hung instances, silent instances that are being terminated, and kept volumes that no
instance reports. The *grace* is `autoscaling.hung_grace`, the time for which instances must hang before their disks are
given up.

Members that are only cut off from this instance look hung too, but they go on storing backups. So a hang is believed
only once their next backup is overdue.

The grace begins when this agent first sees the last hung instance listed as unhealthy. It begins again after a hold,
and whenever a hung instance writes to the bucket.

The agent can be wrong: a member may wake up later, or may still serve although its backups have just begun to fail.
That member's data is not lost while its own agent runs, because that agent keeps the terminating hook waiting.

**A member that wakes up** is still listed as unhealthy, so the group may terminate it after the launch. That is
accepted if its agent runs and can delay the termination by a terminating hook, and one of these is true (a hook that
the agent leaves to other software does not count):

- The member is terminating already, so this launch changes nothing for it.
- The settings would let the group terminate the member if it still hung.

Such a member may hang again, so it does not count as something to recover from.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import timedelta

from agent.decide.lifecycle.empty_volume import make_way_for_volume
from agent.decide.lifecycle.hung_instances.group_choice import (
    MayTakeMore,
    may_have_a_hook,
    what_group_may_take,
)
from agent.decide.lifecycle.hung_instances.launching_hook import (
    NoDecision,
    alert_with_steps,
    awaits_replacement,
    complete_for_group,
    group_awaits_launch,
    has_fresh_facts,
)
from agent.decide.lifecycle.launch import LAUNCH_TIMEOUT
from agent.decide.lifecycle.revival.progress import boots_end_in
from agent.decide.lifecycle.signs_of_life import backup_overdue_in, backups_due_in, silent_for
from agent.decide.recovery.backup_versions import version_in_file
from agent.decide.recovery.loss import Lost, judge_loss
from agent.decide.recovery.loss.conditions import missing_volumes
from agent.decide.recovery.next_generation import fetch_snapshot
from agent.decide.recovery.outage import with_last_known_facts
from agent.decide.recovery.outlook import obstacle_after_terminations
from agent.decide.recovery.replay import replay_needed
from agent.decide.recovery.source import best_survivor
from agent.decide.recovery.source_choice import snapshot_to_restore
from agent.decide.recovery.start_conditions import lack_of_quota, obstacles
from agent.decide.situation import Situation, do, wait
from agent.model.aws.fleet import Fleet, Instance, InstanceState
from agent.model.aws.lifecycle import RETAINED
from agent.model.bucket.catalogue import Reach
from agent.model.bucket.generation import GenerationRecord, InitialSlot, LeaderView, Report, fresh_reports
from agent.model.bucket.snapshot import Manifest
from agent.model.decision import actions
from agent.model.decision.advice import Step, repair, terminate_hung
from agent.model.decision.reasons import Blocker, Reason
from agent.model.ids import InstanceId
from agent.model.known import Unknown, known_or
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.units import all_of, duration, one_of

GRACE_WITH_KEPT_VOLUMES = timedelta(minutes=5)
"""The default grace. It applies only if the ledger has a kept volume for every hung instance."""

LONGEST_WAIT_FOR_BOOTS = timedelta(minutes=4, seconds=40)
"""How far a reboot can delay the end of the grace. If it cures nothing, the outage is less than five minutes longer."""


@dataclass(frozen=True, slots=True)
class _Deadlock:
    """The facts of a deadlock without a quorum.

    `record` and `fleet` may be from an earlier round. That is enough for a wait or an alert, but not for completing the
    hook: see `has_fresh_facts`.
    """

    record: GenerationRecord
    fleet: Fleet
    hung: tuple[InstanceId, ...]  # empty if the recovery waits only for a kept volume
    with_data: tuple[Report, ...]  # the reports of the surviving members
    keeps_volumes: bool  # every hung instance has a kept volume
    obstacle: str  # what would stop the recovery even after their termination; "": nothing is known to

    def __str__(self) -> str:
        return (
            f"deadlock: the recovery waits for the termination of {all_of(self.hung)} "
            "(silent, and listed as unhealthy), the group waits for this instance's launch, "
            "and that launch needs a quorum"
        )

    @property
    def has_healthy_survivor(self) -> bool:
        """Whether a usable raft log is on an instance that its group does not list as unhealthy."""
        unhealthy = {instance.id for instance in self.fleet.instances if instance.healthy is False}
        return best_survivor([report for report in self.with_data if report.instance not in unhealthy]) is not None

    @property
    def possible_loss(self) -> str:
        """What the termination of the hung instances costs, for a message."""
        if self.keeps_volumes:
            return "the data is on kept volumes, which move to new instances"
        survivor = best_survivor(self.with_data)
        lacking = "the bucket lacks" if survivor is None else f"neither {survivor.instance} nor the bucket has"
        return f"that destroys disks, and writes that {lacking} are lost"


@dataclass(frozen=True, slots=True)
class _SourceIsSafe:
    """Something to recover from will outlast the hung instances."""


def end_deadlock_without_quorum(s: Situation) -> actions.Decision | NoDecision:
    """Return the next step out of a deadlock without a quorum. The caller has ruled out a hold."""
    # `without_a_cluster` is false while an election may still explain the missing quorum.
    deadlock = _find_deadlock(s, with_last_known_facts(s)) if s.without_a_cluster else None
    if deadlock is None:
        return NoDecision.NO_DEADLOCK

    a_quorum_serves_elsewhere = bool(known_or(s.observed.serving, ()))
    if a_quorum_serves_elsewhere:
        return NoDecision.CUT_OFF

    this_instance_makes_way = make_way_for_volume(s) is not None
    if this_instance_makes_way:
        return NoDecision.MAKES_WAY

    no_instance_hangs = not deadlock.hung
    if no_instance_hangs:
        return _end_empty_instance(s, deadlock)

    # An instance that an agent has booted (`agent.decide.lifecycle.revival`) may end the outage without an operator.
    outcome = _end_hung_instances(s, deadlock)
    is_alert = isinstance(outcome, actions.Decision) and isinstance(outcome.action, actions.AlertOperator)
    a_boot_may_spare_the_alert = is_alert and bool(boots_end_in(s.observed, s.memory))
    return NoDecision.BOOTING if a_boot_may_spare_the_alert else outcome


def _end_empty_instance(s: Situation, deadlock: _Deadlock) -> actions.Decision | NoDecision:
    """Return the decision for a deadlock in which no instance hangs, and the recovery only lacks a kept volume.

    The unhealthy instance reports, so it is not hung: an instance with an empty volume marks itself unhealthy to make
    way for the missing one (`empty_volume`). Its termination destroys no data, so it needs no grace.
    """
    choice = what_group_may_take(s, deadlock.fleet, _survivors_at_risk(s, deadlock))
    if isinstance(choice, MayTakeMore):
        return NoDecision.DATA_AT_RISK
    if isinstance(choice, Unknown) or not has_fresh_facts(s):
        return NoDecision.FACTS_UNREAD
    return complete_for_group(s, (), "the recovery needs a kept volume, and an empty instance is in its way")


def _find_deadlock(s: Situation, observed: Observation) -> _Deadlock | None:
    """Return the deadlock, or None if there is none. In `observed`, last known facts stand in for unread ones."""
    record = observed.head
    fleet = observed.fleet
    if not isinstance(record, GenerationRecord) or isinstance(fleet, Unknown) or isinstance(observed.reports, Unknown):
        return None

    # An initial member that may still start could restore the quorum.
    reports = fresh_reports(observed.reports, s.policy.report_max_age)
    if not group_awaits_launch(fleet, s.me.instance) or any(report.seat is InitialSlot.OPEN for report in reports):
        return None

    # `LEADERLESS` means "without a leader for less than `leaderless_grace`", and no report may say that. A roll call
    # may shorten that wait for a recovery, but not for an action that destroys disks.
    if any(report.sight is LeaderView.LEADERLESS for report in reports):
        return None

    # What the recovery waits for: the hung instances, and the kept volumes of instances that file no report.
    reporting = {report.instance for report in reports}
    silent = [instance for instance in fleet.instances if instance.id not in reporting]
    hung = tuple(instance.id for instance in silent if awaits_replacement(instance))
    volumes = [entry for entry in missing_volumes(observed, record, s.policy) if entry.instance not in reporting]

    # It is a deadlock only if nothing else blocks the recovery. So suppose that these instances and volumes were gone,
    # with the silent instances that end by themselves, and ask whether the loss would then be proven.
    gone = {*hung, *(instance.id for instance in silent if _is_ending(instance)), *(entry.volume for entry in volumes)}
    verdict = judge_loss(observed, s.memory, s.policy, supposed_gone=gone)
    if not (hung or volumes) or not isinstance(verdict, Lost):
        return None

    kept = {entry.instance for entry in volumes}
    return _Deadlock(record, fleet, hung, verdict.with_data, kept.issuperset(hung), obstacle_after_terminations(s))


def _is_ending(instance: Instance) -> bool:
    """Return whether the instance will be terminated without an operator."""
    by_group = instance.group_terminates
    return instance.state is InstanceState.SHUTTING_DOWN or (by_group and instance.lifecycle != RETAINED)


def _end_hung_instances(s: Situation, deadlock: _Deadlock) -> actions.Decision | NoDecision:
    """Return the decision for a deadlock without a quorum, in which some instance hangs: alert, wait or complete."""
    # 1. Something must remain to recover from.
    source_step = _secure_source(s, deadlock)
    if not isinstance(source_step, _SourceIsSafe):
        return source_step

    # 2. The settings must allow it, and the group must take only the hung instances.
    grace = _grace(s.policy, keeps_volumes=deadlock.keeps_volumes)
    grace_is_off = not grace
    if grace_is_off:
        return _alert_on_deadlock(deadlock, "autoscaling.hung_grace is off")

    choice = what_group_may_take(s, deadlock.fleet, _survivors_at_risk(s, deadlock))
    if isinstance(choice, MayTakeMore):
        return _alert_on_deadlock(deadlock, choice.why)
    if isinstance(choice, Unknown):
        return wait(Blocker.UNKNOWN_FACT, f"{deadlock}; the group's health checks, hooks and refreshes are {choice}")

    # The termination cannot be undone, so nothing else may be known to stop the recovery. `status` names the obstacle.
    if deadlock.obstacle:
        return wait(Blocker.QUORUM, f"{deadlock}; no recovery could follow the termination: {deadlock.obstacle}")

    # 3. Members that are only cut off from here go on storing backups. So the bucket must be able to show a hang.
    hung_for = silent_for(s, deadlock.hung)
    if isinstance(hung_for, Unknown):
        return wait(Blocker.UNKNOWN_FACT, f"{deadlock}; whether members still write to the bucket is {hung_for}")

    backup_wait = backup_overdue_in(s)
    backups_are_too_rare = backup_wait > LAUNCH_TIMEOUT  # a launch cannot wait that long, so an operator decides
    if backups_are_too_rare:
        why = f"they may still serve, and without the log archive that can take {duration(backup_wait)} to show"
        return _alert_on_deadlock(deadlock, why)

    # 4. Each wait must be over, by the facts of this round.
    grace_left = grace - hung_for
    boot_wait = _wait_for_boots(s, grace_left)
    countdown = _count_down(s, deadlock, max(grace_left, backup_wait, boot_wait))

    grace_still_runs = grace_left > timedelta(0)
    if grace_still_runs:
        return countdown

    a_backup_may_still_come = backup_wait > timedelta(0)
    if a_backup_may_still_come:
        return countdown

    a_booted_instance_may_still_report = boot_wait > timedelta(0)
    if a_booted_instance_may_still_report:
        return countdown

    if not has_fresh_facts(s):
        return countdown
    return complete_for_group(s, deadlock.hung, f"{deadlock}; the grace is over: {deadlock.possible_loss}")


def _wait_for_boots(s: Situation, grace_left: timedelta) -> timedelta:
    """Return how much longer a reboot may bring the hung instances back. It is zero or less once none can.

    The wait ends at most `LONGEST_WAIT_FOR_BOOTS` after the grace has passed and the next backup is overdue.
    """
    longest_wait = max([grace_left, *backups_due_in(s)]) + LONGEST_WAIT_FOR_BOOTS

    # If the revivals could not be read, one may be under way.
    may_be_booting = "revivals" in s.observed.failed_reads()
    return longest_wait if may_be_booting else min(boots_end_in(s.observed, s.memory), longest_wait)


def _count_down(s: Situation, deadlock: _Deadlock, time_left: timedelta) -> actions.Decision:
    """Wait, and say when the hung instances are given up, and what that costs."""
    hung = all_of(deadlock.hung)
    then = f"in {time_left.total_seconds():.0f} s {s.me.instance} lets its group terminate {hung}"
    return wait(Blocker.HUNG_INSTANCES, f"{then} (silent, and listed as unhealthy): {deadlock.possible_loss}")


def _survivors_at_risk(s: Situation, deadlock: _Deadlock) -> list[InstanceId]:
    """Without a quorum, return the instances with data that the group must not take."""
    return [report.instance for report in deadlock.with_data if not _is_left_to_its_hook(s, report, deadlock.fleet)]


def _is_left_to_its_hook(s: Situation, survivor: Report, fleet: Fleet) -> bool:
    """Return whether the group may terminate this surviving member, because its agent can delay that by a hook.

    This is the module's "member that wakes up". Its agent is known to run, because it has filed a fresh report.
    """
    instance = fleet.find(survivor.instance)
    if instance is None or not may_have_a_hook(s, instance):
        return False
    would_end_if_hung = bool(_grace(s.policy, keeps_volumes=survivor.volume is not None))
    return instance.awaits_its_end or (awaits_replacement(instance) and would_end_if_hung)


def _secure_source(s: Situation, deadlock: _Deadlock) -> _SourceIsSafe | actions.Decision:
    """Return that a source will outlast the hung instances, or else the step towards one, or an alert.

    A source is a kept volume for each of them, a raft log on a healthy instance, or a snapshot verified on this disk.
    """
    if deadlock.keeps_volumes or deadlock.has_healthy_survivor:
        return _SourceIsSafe()

    snapshot = snapshot_to_restore(s.observed, deadlock.record)
    if snapshot is None:
        return _alert_without_snapshot(s, deadlock)
    if isinstance(snapshot, actions.Decision):  # the snapshot cannot be chosen yet
        return snapshot
    return _secure_only_snapshot(s, deadlock, snapshot)


def _alert_without_snapshot(s: Situation, deadlock: _Deadlock) -> actions.Decision:
    """Alert that nothing is sure to outlast the hung instances. A termination is advised only if something may."""
    unhealthy_survivor = best_survivor(deadlock.with_data)
    if unhealthy_survivor:
        why = f"there is no snapshot, and {unhealthy_survivor.instance} is listed as unhealthy too"
        return _alert_on_deadlock(deadlock, why)

    # The log archive may have the writes without any snapshot. But only a replay would verify it, and none can begin
    # while the hung instances may have more. So the operator decides.
    only_the_archive_is_left = _continues_start(s, deadlock.record)
    if only_the_archive_is_left:
        return _alert_on_deadlock(deadlock, "there is no snapshot, and the log archive alone is not verified")

    save = f"bring back {one_of(deadlock.hung)}, or save its disk: terminating it destroys the only data"
    alert = actions.AlertOperator.advising(Reason.HUNG_INSTANCES, repair(save, *deadlock.hung))
    return do(alert, f"{deadlock}; there is nothing else to recover from")


def _secure_only_snapshot(s: Situation, deadlock: _Deadlock, snapshot: Manifest) -> _SourceIsSafe | actions.Decision:
    """Return that the snapshot is a source, once it is downloaded and verified, and this instance can start on it."""
    installed = s.observed.etcd_version
    if isinstance(installed, Unknown):
        return wait(Blocker.UNKNOWN_FACT, f"{deadlock}; the local etcd version is {installed}")

    is_verified_on_this_disk = snapshot.sha256 in s.disk.seeds
    if not is_verified_on_this_disk:
        return fetch_snapshot(s, snapshot)

    # A recovery does without the revision bump if the restore tool has none.
    installation = known_or(s.observed.installation, None)
    in_the_way = [
        *obstacles(version_in_file(s, snapshot), 0, installed, installation, needs_bump=False),
        *lack_of_quota(snapshot, s.disk, s.policy.quota_bytes),
    ]
    if in_the_way:
        # The advice is to bring the hung instances back. "That is impossible" refers to that first step.
        fact, remedy = in_the_way[0]
        fix = repair(remedy or fact, s.me.instance, only_if="that is impossible")
        alert = actions.AlertOperator.advising(Reason.HUNG_INSTANCES, _bring_back(deadlock.hung), fix)
        return do(alert, f"{deadlock}; the snapshot cannot be restored: {fact}")

    return _SourceIsSafe()


def _continues_start(s: Situation, record: GenerationRecord) -> bool:
    """Return whether a recovery is expected to replay the log archive of this generation, which has no snapshot."""
    reach = replay_needed(s.observed, record, None, ())
    return isinstance(reach, Reach) and reach.expected is not None


def _alert_on_deadlock(deadlock: _Deadlock, why: str) -> actions.Decision:
    """Alert with the advice to revive the hung instances, and as a last resort to terminate them, if that can help."""
    if deadlock.obstacle:
        return alert_with_steps(str(deadlock), why, _bring_back(deadlock.hung))

    end = terminate_hung(*deadlock.hung, effect=deadlock.possible_loss)
    last_resort = replace(end, only_if="that is impossible", may_lose_writes=not deadlock.keeps_volumes)
    return alert_with_steps(str(deadlock), why, _bring_back(deadlock.hung), last_resort)


def _bring_back(hung: Sequence[str]) -> Step:
    return repair(f"bring back {all_of(hung)}", *hung)


def _grace(policy: Policy, *, keeps_volumes: bool) -> timedelta:
    """Return the grace that applies. Zero means that hung instances are never given up.

    If the setting is unset, there is a grace only with kept volumes, because a termination then destroys no data.
    """
    if policy.hung_grace is not None:
        return policy.hung_grace
    return GRACE_WITH_KEPT_VOLUMES if keeps_volumes else timedelta(0)
