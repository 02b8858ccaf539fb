"""The rule `keep-disks`: sends heartbeats for the stopped or hung members of a lost quorum, whose agents cannot.

Their group deletes their disks when their terminating hooks time out. But a heartbeat restarts a hook's whole timeout,
and so delays the recovery if the member never returns. So a hook gets one only in three cases:

- A hold or a lasting failure delays the instance's boot (`hindrances`). While S3 fails, its disk has writes that no
  backup has.
- Its boot waits until the members' next backup is overdue, and its hook is about to time out. Without the log archive,
  that wait takes many minutes.
- The instance is booting, and its hook would time out meanwhile.

The first case rests on the last known facts, because the present ones may be unreadable. That is safe: a heartbeat
changes nothing but the time of a termination.
"""

from collections.abc import Iterable, Iterator
from datetime import datetime, timedelta

from agent.decide.lifecycle.heartbeat import HEARTBEAT_EVERY
from agent.decide.lifecycle.revival.candidates import excluded_instances, is_deleted_by_group
from agent.decide.lifecycle.revival.hindrances import Delay, RuledOut, last_known_states, what_hinders
from agent.decide.lifecycle.revival.progress import Progress
from agent.decide.lifecycle.signs_of_life import backup_overdue_in
from agent.decide.situation import Situation, do
from agent.model.aws.fleet import FleetDescription, Instance, InstanceState, TerminatingHook
from agent.model.bucket.generation import fresh_reports
from agent.model.decision.actions import Decision, HeartbeatHookOf, Outcome
from agent.model.known import Unknown, known_or

LONGEST_PAUSE = timedelta(minutes=1)
"""Between two heartbeats. When the delay ends, the hook then has nearly its whole timeout left for the boot."""

LAST_MOMENT = timedelta(minutes=2)
"""A hook that ends within this time is about to time out."""


def keep_disks(s: Situation) -> Decision | None:
    """Without a quorum, keep the terminating hook of an instance waiting that a boot may still bring back."""
    # This rule precedes the restart of etcd, so calls that keep failing must leave rounds to the other rules.
    if not s.without_a_cluster or s.memory.attempts.just_failed(HeartbeatHookOf):
        return None

    hindrances = ending_disks(s)
    for instance, hindrance in hindrances.items():
        if isinstance(hindrance, Delay) and _is_due(s, instance):
            because = f"{hindrance.cause} keeps {instance.id} from its boot, and its disk is needed"
            return do(heartbeat_for(instance), because)
    unhindered = [instance for instance, hindrance in hindrances.items() if hindrance is None]
    for instance in _boots_awaiting_a_backup(s, unhindered):
        if _is_due(s, instance):
            return do(heartbeat_for(instance), f"{instance.id} may be booted only once the next backup is overdue")
    for instance in _late_boots(s):
        if _is_due(s, instance):
            because = f"{instance.id} is booting, and its terminating hook would time out meanwhile"
            return do(heartbeat_for(instance), because)
    return None


def heartbeat_for(instance: Instance) -> HeartbeatHookOf:
    return HeartbeatHookOf(instance.id, instance.group or "")


def _hook_ends_at(s: Situation, instance: Instance, hook: TerminatingHook) -> datetime:
    timeout = timedelta(seconds=hook.timeout_seconds)

    # AWS does not show heartbeats, so `times_out_at` lacks even this agent's own.
    sent_at = s.memory.attempts.last_at(heartbeat_for(instance), Outcome.DONE)
    if sent_at is not None:
        return sent_at + timeout

    # A hook that seems to begin in the future shows that this clock is behind AWS's. It may then end at any moment.
    ends_at = hook.times_out_at - s.observed.clock_step
    return s.observed.now if ends_at - timeout > s.observed.now else ends_at


def ending_disks(s: Situation) -> dict[Instance, Delay | RuledOut | None]:
    """Return the instances whose disks their group is about to delete, each with what hinders its boot.

    Without the bucket, it is unknown which instances have members. So any instance of the fleet counts.
    """
    fleet = known_or(s.observed.fleet, s.memory.ec2.known_fleet)
    if fleet is None or not s.without_a_cluster:
        return {}

    # A kept volume outlives its instance, and can move only after that has ended. An exclusion gives the disk up.
    ledger = known_or(s.observed.volumes, s.memory.bucket.volumes)
    left_alone = {entry.instance for entry in ledger if not entry.retired}
    left_alone |= excluded_instances(known_or(s.observed.exclusions, s.memory.revivals.exclusions), ledger)

    ending = (instance for instance in fleet.instances if _may_lose_its_disk(s, instance, fleet))
    return {instance: what_hinders(s, instance, fleet) for instance in ending if instance.id not in left_alone}


def _may_lose_its_disk(s: Situation, instance: Instance, fleet: FleetDescription) -> bool:
    """Return whether the instance is stopped or unhealthy, and waits in its terminating hook."""
    if instance.id == s.me.instance or not instance.live or not is_deleted_by_group(instance, fleet):
        return False
    is_down = instance.is_stopped or instance.healthy is False
    is_in_hook = instance.lifecycle == "Terminating:Wait"
    if "fleet" not in s.observed.failed_reads():
        return is_down and is_in_hook

    # Since the last listing, any silent member may have got there. A heartbeat does nothing if no hook waits.
    members = () if s.memory.cluster.membership is None else s.memory.cluster.membership.members
    reports = fresh_reports(known_or(s.observed.reports, ()), s.policy.report_max_age)
    silent = {member.name for member in members} - {report.instance for report in reports}
    return is_down or is_in_hook or instance.id in silent


def _is_due(s: Situation, instance: Instance) -> bool:
    action = heartbeat_for(instance)
    sent_at = s.memory.attempts.last_at(action, Outcome.DONE)

    # One heartbeat may be lost. If the hook's timeout is unknown, it may be the shortest that AWS allows.
    hook = instance.hook
    pause = HEARTBEAT_EVERY if hook is None else min(timedelta(seconds=hook.timeout_seconds / 3), LONGEST_PAUSE)
    return s.may_try(action) and (sent_at is None or s.observed.now - sent_at >= pause)


# ---- The boot waits for its evidence


def _boots_awaiting_a_backup(s: Situation, unhindered: Iterable[Instance]) -> Iterator[Instance]:
    """Yield the instances whose hooks are about to time out, while a backup may still show that a quorum serves."""
    facts = (s.observed.fleet, s.observed.revivals, s.observed.snapshots, s.observed.log_archive)
    if any(isinstance(fact, Unknown) for fact in facts) or not backup_overdue_in(s):
        return

    tried = last_known_states(s)
    for instance in unhindered:
        hook = instance.hook
        if instance.id not in tried and hook and _hook_ends_at(s, instance, hook) < s.observed.now + LAST_MOMENT:
            yield instance


# ---- The boot is under way


def _late_boots(s: Situation) -> Iterator[Instance]:
    """Yield the instances that this agent has booted, and whose terminating hooks would time out during that boot.

    None is yielded if its hook's end is unknown, or before it runs: a pending one may still fall back to `stopped`.
    """
    fleet = known_or(s.observed.fleet, None)
    for name, state in last_known_states(s).items():
        instance = None if fleet is None else fleet.find(name)
        is_own_boot = state.progress is Progress.BOOTING and state.revival.by == s.me.instance
        if instance is None or instance.hook is None or not is_own_boot:
            continue

        runs_in_hook = instance.state is InstanceState.RUNNING and instance.lifecycle == "Terminating:Wait"
        if runs_in_hook and _hook_ends_at(s, instance, instance.hook) < state.until:
            yield instance
