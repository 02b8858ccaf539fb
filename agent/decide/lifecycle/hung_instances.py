"""Ends the deadlocks of hung instances and a group that launches first.

Such a group terminates an unhealthy instance once its replacement is in service. The replacement's launching hook waits
for a quorum, and the recovery waits for that termination. So the replacement completes its hook without a quorum, and
the group carries out its own decision. No agent marks or terminates an instance here.

An instance is *hung* if it is in service, files no report, and its group lists it as unhealthy. There is a deadlock if
this instance's launching hook waits, its group has an unhealthy instance in service, and the loss would be proven but
for hung instances, silent instances that are being terminated, and kept volumes that no instance reports.

    in a deadlock                                             action
    a hold, or an agent elsewhere has a quorum                none
    no instance is hung: the unhealthy ones have no data      complete the hook at once, unless the group may take more
    there is nothing to recover from                          alert
    only a snapshot is left                                   fetch and verify it first
    `autoscaling.hung_grace` is off                           alert, with the command that ends the deadlock
    the group may take more than the hung instances           the same
    the next backup is not overdue within an hour             the same
    a fact is unknown, or the grace has not passed            wait
    the next backup is not overdue yet                        wait: the members may only be cut off from here
    otherwise                                                 complete the hook

The grace begins when this agent first sees the last of them listed as unhealthy, and again after a hold and with
each sign of life in the bucket. A member that wakes up later is not lost: its terminating hook waits for its own agent.
So does that of a member which serves on, and whose archive failed too recently for a snapshot to show that.

The group goes on listing a member that woke up as unhealthy. That is no obstacle if its agent holds its hook, and:

- it is terminating already, so this launch changes nothing for it; or
- there is no quorum, and the grace would let the group terminate it if it still hung. Beside a quorum it has clients.

It may hang again, so it does not count as something to recover from.

With a quorum the deadlock is another: etcd adds no member while a voter is silent, so the replacement cannot join. It
completes its hook at once if the working members are a quorum: they have every write. If the group may take more,
it tries to join, and alerts with the command once etcd keeps refusing.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from agent.decide.lifecycle.empty_volume import make_way_for_volume
from agent.decide.lifecycle.launch import LAUNCH_TIMEOUT
from agent.decide.membership.join import join
from agent.decide.recovery.backup_versions import version_in_file
from agent.decide.recovery.loss import Lost, judge_loss, missing_volumes
from agent.decide.recovery.next_generation import fetch_snapshot
from agent.decide.recovery.outage import with_last_known_facts
from agent.decide.recovery.source import best_survivor
from agent.decide.recovery.source_choice import snapshot_to_restore
from agent.decide.shared.fitness import REMOVE, why_needed
from agent.decide.shared.hold import reason_to_pause
from agent.decide.situation import Situation, do, wait
from agent.decide.upgrade.installed_version import check_join_version
from agent.decide.upkeep.backup_turns import turn_length
from agent.model.aws.fleet import Fleet, Instance, InstanceState
from agent.model.aws.hazards import AwsSettings, Hazard, found
from agent.model.aws.lifecycle import RETAINED
from agent.model.bucket.generation import GenerationRecord, InitialSlot, LeaderView, Report, fresh_reports
from agent.model.bucket.log_archive import ArchiveEnd
from agent.model.bucket.snapshot import Manifest
from agent.model.decision import actions
from agent.model.decision.advice import Step, repair, terminate_hung
from agent.model.decision.reasons import Blocker, Reason
from agent.model.etcd.cluster import Membership
from agent.model.etcd.versions import is_newer_minor
from agent.model.hold import in_force
from agent.model.ids import InstanceId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason, known_or
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.units import duration

GRACE_WITH_KEPT_VOLUMES = timedelta(minutes=5)
"""The default grace. It applies only if the ledger has a kept volume for every hung instance."""

REFUSED_FOR = timedelta(minutes=1)
"""How long etcd must refuse a learner before that is a deadlock. It refuses for seconds after any change."""

JOIN_PAUSE = timedelta(minutes=5)
"""The time between two tries to join in that deadlock. Each try interrupts the alert for a round."""

FAIL_WITHOUT_A_QUORUM = (Hazard.BALANCER_CHECK, Hazard.APPLICATION_CHECK)
"""With these checks, "unhealthy" is no sign of a hang, and every surviving member is next."""


@dataclass(frozen=True, slots=True)
class _Deadlock:
    """The facts of a deadlock. They may be those of the last listing, which is enough for a message."""

    record: GenerationRecord
    fleet: Fleet
    hung: tuple[InstanceId, ...]
    with_data: tuple[Report, ...]
    keeps_volumes: bool  # every hung instance has a kept volume

    def __str__(self) -> str:
        return (
            f"deadlock: the recovery waits for the termination of {' and '.join(self.hung)} "
            "(silent, and listed as unhealthy), the group waits for this instance's launch, "
            "and that launch needs a quorum"
        )

    @property
    def has_healthy_survivor(self) -> bool:
        unhealthy = {instance.id for instance in self.fleet.instances if instance.healthy is False}
        return best_survivor([report for report in self.with_data if report.instance not in unhealthy]) is not None

    @property
    def possible_loss(self) -> str:
        if self.keeps_volumes:
            return "the data is on kept volumes, which move to new instances"
        survivor = best_survivor(self.with_data)
        lacking = "the bucket lacks" if survivor is None else f"neither {survivor.instance} nor the bucket has"
        return f"that destroys disks, and writes that {lacking} are lost"


def group_awaits_launch(fleet: Fleet, launching: InstanceId) -> bool:
    """Return whether the instance's launching hook waits, while its group has an unhealthy instance to terminate."""
    here = fleet.find(launching)
    if here is None or here.lifecycle != "Pending:Wait":
        return False
    return any(instance.group == here.group and _awaits_replacement(instance) for instance in fleet.up)


def terminating_members(observed: Observation) -> list[Instance]:
    """Return the terminating instances whose etcd answers, while the group waits for this launch beside a quorum."""
    membership = observed.membership
    fleet = observed.fleet
    if (
        isinstance(membership, Unknown)
        or isinstance(fleet, Unknown)
        or not group_awaits_launch(fleet, observed.me.instance)
    ):
        return []
    answering = {member.name for member in membership.members if observed.answers.answered(member.id)}
    return [instance for instance in fleet.up if instance.awaits_its_end and instance.id in answering]


def let_group_replace(s: Situation) -> actions.Decision | None:
    """Complete the launching hook without a member, when only the group's end of a hung instance lets one start."""
    if s.terminating or reason_to_pause(s.observed, s.memory) is not None:
        return None
    if isinstance(s.observed.membership, Membership):
        return _end_silent_members(s, s.observed.membership)

    deadlock = _find_deadlock(s, with_last_known_facts(s)) if s.without_a_cluster else None
    if deadlock is None or known_or(s.observed.serving, ()) or make_way_for_volume(s) is not None:
        return None
    if deadlock.hung:
        return _end_hung_instances(s, deadlock)
    if _why_group_may_take_more(s, deadlock.fleet, _survivors_at_risk(s, deadlock)) is not None or not _has_read_all(s):
        return None

    return _complete_for_group(s, (), "the recovery needs a kept volume, and an empty instance is in its way")


def _end_silent_members(s: Situation, membership: Membership) -> actions.Decision | None:
    """Let the group terminate the silent or stalled voters that it lists as unhealthy, if the others are a quorum."""
    fleet = with_last_known_facts(s).fleet
    formed = s.memory.bucket.formed
    if s.running or s.holds_data or isinstance(fleet, Unknown) or not group_awaits_launch(fleet, s.me.instance):
        return None
    if formed is None or formed.cluster_id != membership.cluster_id:
        return None

    unhealthy = tuple(instance.id for instance in fleet.instances if _awaits_replacement(instance))
    doomed = [
        voter for voter in membership.voters if voter.name in unhealthy and not s.observed.answers.works(voter.id)
    ]
    if not doomed or any(why_needed(s, member, REMOVE) for member in doomed):
        return None

    danger = _why_group_may_take_more(s, fleet, _members_at_risk(s, membership, fleet))
    if isinstance(danger, str):
        return _alert_on_refused_join(
            s, [member.name for member in doomed if not s.observed.answers.answered(member.id)], danger
        )
    if danger is not None or not _has_read_all(s):
        return None

    because = f"{doomed[0]} does not work and is listed as unhealthy, and the other voters are a quorum"
    return check_join_version(s) or _complete_for_group(s, unhealthy, because)


def _alert_on_refused_join(s: Situation, silent: Sequence[str], danger: str) -> actions.Decision | None:
    """Name the deadlock between two tries to join. Only etcd knows whether a silent voter is still connected."""
    kept_out_at = _last_kept_out(s) if silent else None
    began = s.memory.attempts.last_at(actions.StampIdentity) or s.memory.lifecycle.launching_since
    if kept_out_at is None or began is None or kept_out_at - began < REFUSED_FOR:
        return None
    names = " and ".join(silent)
    deadlock = (
        f"deadlock: etcd adds no member before the termination of {names} (silent, and listed as unhealthy), "
        "the group waits for this instance's launch, and that launch needs its member"
    )
    return _alert_with_steps(
        deadlock, danger, terminate_hung(*silent, effect="the other voters are a quorum, and have every write")
    )


def _last_kept_out(s: Situation) -> datetime | None:
    """Return when etcd last refused this instance, or now if a standby has its slot. None if it is time to try."""
    tried = s.memory.attempts.last(actions.AddLearner)
    step = join(s)
    members = s.observed.membership
    action = None if step is None else step.action
    if action == actions.Wait(Blocker.LEARNER_SLOT) and isinstance(members, Membership) and members.learners:
        return s.observed.now
    if tried is None or tried.outcome is not actions.Outcome.REFUSED or not isinstance(action, actions.AddLearner):
        return None
    return tried.at if s.observed.now - tried.at < JOIN_PAUSE else None


def _find_deadlock(s: Situation, observed: Observation) -> _Deadlock | None:
    record = observed.head
    fleet = observed.fleet
    if not isinstance(record, GenerationRecord) or isinstance(fleet, Unknown) or isinstance(observed.reports, Unknown):
        return None

    reports = fresh_reports(observed.reports, s.policy.report_max_age)
    if not group_awaits_launch(fleet, s.me.instance) or any(report.seat is InitialSlot.OPEN for report in reports):
        return None
    if any(report.sight is LeaderView.LEADERLESS for report in reports):
        return None  # this lets the group end instances, so no roll call shortens the wait

    reporting = {report.instance for report in reports}
    silent = [instance for instance in fleet.instances if instance.id not in reporting]
    hung = tuple(instance.id for instance in silent if _awaits_replacement(instance))
    volumes = [entry for entry in missing_volumes(observed, record, s.policy) if entry.instance not in reporting]
    gone = {*hung, *(instance.id for instance in silent if _is_ending(instance)), *(entry.volume for entry in volumes)}
    verdict = judge_loss(observed, s.memory, s.policy, supposed_gone=gone)
    if not (hung or volumes) or not isinstance(verdict, Lost):
        return None

    kept = {entry.instance for entry in volumes}
    return _Deadlock(record, fleet, hung, verdict.with_data, keeps_volumes=kept.issuperset(hung))


def _awaits_replacement(instance: Instance) -> bool:
    """A group terminates an instance that no longer runs at once, and never one in standby."""
    return instance.healthy is False and instance.lifecycle == "InService" and instance.state is InstanceState.RUNNING


def _is_ending(instance: Instance) -> bool:
    """Return whether it will be terminated without an operator."""
    by_group = instance.group_terminates
    return instance.state is InstanceState.SHUTTING_DOWN or (by_group and instance.lifecycle != RETAINED)


def _end_hung_instances(s: Situation, deadlock: _Deadlock) -> actions.Decision | None:
    without_a_source = _secure_source(s, deadlock)
    if without_a_source is not None:
        return without_a_source

    grace = _grace(s.policy, keeps_volumes=deadlock.keeps_volumes)
    if not grace:
        return _alert_on_deadlock(deadlock, "autoscaling.hung_grace is off")

    danger = _why_group_may_take_more(s, deadlock.fleet, _survivors_at_risk(s, deadlock))
    if isinstance(danger, str):
        return _alert_on_deadlock(deadlock, danger)

    hung_for = _hung_for(s, deadlock)
    if isinstance(danger, Unknown):
        return wait(Blocker.UNKNOWN_FACT, f"{deadlock}; the group's health checks and refreshes are {danger}")
    if isinstance(hung_for, Unknown):
        return wait(Blocker.UNKNOWN_FACT, f"{deadlock}; whether members still write to the bucket is {hung_for}")

    overdue_in = _backup_overdue_in(s)
    if overdue_in > LAUNCH_TIMEOUT:
        why = f"they may still serve, and without the log archive that can take {duration(overdue_in)} to show"
        return _alert_on_deadlock(deadlock, why)
    if hung_for >= grace and not overdue_in and _has_read_all(s):
        return _complete_for_group(s, deadlock.hung, f"{deadlock}; the grace is over: {deadlock.possible_loss}")

    left = max(grace - hung_for, overdue_in).total_seconds()
    then = f"in {left:.0f} s {s.me.instance} lets its group terminate {' and '.join(deadlock.hung)}"
    return wait(Blocker.HUNG_INSTANCES, f"{then} (silent, and listed as unhealthy): {deadlock.possible_loss}")


def _secure_source(s: Situation, deadlock: _Deadlock) -> actions.Decision | None:
    """Return None if a disk is safe or the snapshot is verified. Until then no termination is announced."""
    if deadlock.keeps_volumes or deadlock.has_healthy_survivor:
        return None

    snapshot = snapshot_to_restore(s.observed, deadlock.record)
    installed = s.observed.etcd_version
    if snapshot is None and (survivor := best_survivor(deadlock.with_data)):
        return _alert_on_deadlock(deadlock, f"there is no snapshot, and {survivor.instance} is listed as unhealthy too")
    if snapshot is None:
        save = f"bring back {' or '.join(deadlock.hung)}, or save its disk: terminating it destroys the only data"
        alert = actions.AlertOperator.advising(Reason.HUNG_INSTANCES, repair(save, *deadlock.hung))
        return do(alert, f"{deadlock}; there is nothing else to recover from")
    if isinstance(snapshot, actions.Decision):
        return snapshot
    if isinstance(installed, Unknown):
        return wait(Blocker.UNKNOWN_FACT, f"{deadlock}; the local etcd version is {installed}")
    if snapshot.sha256 not in s.disk.seeds:
        return fetch_snapshot(s, snapshot)
    if is_newer_minor(needed := version_in_file(s, snapshot), installed):
        install = repair(f"install etcd {needed} or later here", s.me.instance, only_if="that is impossible")
        alert = actions.AlertOperator.advising(Reason.HUNG_INSTANCES, _bring_back(deadlock.hung), install)
        return do(alert, f"{deadlock}; etcd {installed} cannot read the snapshot")

    return None


def _alert_on_deadlock(deadlock: _Deadlock, why: str) -> actions.Decision:
    end = terminate_hung(*deadlock.hung, effect=deadlock.possible_loss)
    last_resort = replace(end, only_if="that is impossible", may_lose_writes=not deadlock.keeps_volumes)
    return _alert_with_steps(str(deadlock), why, _bring_back(deadlock.hung), last_resort)


def _bring_back(hung: Sequence[str]) -> Step:
    return repair(f"bring back {' and '.join(hung)}", *hung)


def _alert_with_steps(deadlock: str, why: str, *steps: Step) -> actions.Decision:
    return do(
        actions.AlertOperator.advising(Reason.HUNG_INSTANCES, *steps),
        f"{deadlock}; the agents do not break it, because {why}",
    )


def _members_at_risk(s: Situation, membership: Membership, fleet: Fleet) -> list[str]:
    """Return the working members, except those that are terminating already, and whose agents hold their hooks."""
    with_agent = known_or(s.observed.terminating_agents, frozenset())
    held = {
        instance.id
        for instance in fleet.up
        if instance.awaits_its_end and instance.id in with_agent and _has_a_hook(s, instance)
    }
    working = (
        member for member in membership.members if s.observed.answers.works(member.id) and not member.is_unmanaged
    )
    return [member.name for member in working if member.name not in held]


def _survivors_at_risk(s: Situation, deadlock: _Deadlock) -> list[InstanceId]:
    """Return the instances with data, except those that may be left to their hooks. Their agents run: they report."""
    return [report.instance for report in deadlock.with_data if not _is_left_to_its_hook(s, report, deadlock.fleet)]


def _is_left_to_its_hook(s: Situation, survivor: Report, fleet: Fleet) -> bool:
    instance = fleet.find(survivor.instance)
    if instance is None or not _has_a_hook(s, instance):
        return False
    would_end_if_hung = bool(_grace(s.policy, keeps_volumes=survivor.volume is not None))
    return instance.awaits_its_end or (_awaits_replacement(instance) and would_end_if_hung)


def _has_a_hook(s: Situation, instance: Instance) -> bool:
    """Return whether a terminating hook is known to wait for its agent, now or when its turn comes."""
    settings = _aws_settings(s)
    groups = () if isinstance(settings, Unknown) else settings.groups
    group_has_one = any(group.name == instance.group and group.has_terminating_hook is True for group in groups)
    return group_has_one or instance.lifecycle == "Terminating:Wait"


def _grace(policy: Policy, *, keeps_volumes: bool) -> timedelta | None:
    return GRACE_WITH_KEPT_VOLUMES if policy.hung_grace is None and keeps_volumes else policy.hung_grace


def _aws_settings(s: Situation) -> AwsSettings | Unknown:
    return s.memory.hung.aws_settings if s.observed.aws_settings == NOT_ASKED else s.observed.aws_settings


def _why_group_may_take_more(s: Situation, fleet: Fleet, holders: Sequence[str]) -> str | Unknown | None:
    """Return why a completed launch could end one of the instances whose data is needed, or None if it cannot."""
    settings = _aws_settings(s)
    dangers = [*_dangers_in_listing(fleet, holders, s.me.instance), *_dangers_in_settings(settings, fleet, holders)]
    for danger in dangers:
        if isinstance(danger, str):
            return danger
        if danger.why is UnknownReason.DENIED:
            return f"the group's health checks and refreshes are {danger}"
    return next(iter(dangers), None)


def _dangers_in_listing(fleet: Fleet, holders: Sequence[str], me: InstanceId) -> Iterator[str]:
    for name in holders:
        instance = fleet.find(name)
        if instance is None or (instance.group is not None and instance.healthy is not True):
            yield f"{name} has data, and its group does not list it as healthy"
    yield from (f"{each.id} has a hold tag" for each in fleet.live if in_force(each.hold, has_generation=True))
    group = next(each.group for each in fleet.instances if each.id == me)
    staying = [each for each in fleet.live if each.group == group and not each.terminating_or_in_warm_pool]
    wanted = sum(each.desired_capacity for each in fleet.groups if each.name == group and not each.uncounted)
    if sum(not _awaits_replacement(each) for each in staying) > wanted:
        yield "the group may have more healthy instances than it wants, and then terminates one"


def _dangers_in_settings(
    settings: AwsSettings | Unknown, fleet: Fleet, holders: Sequence[str]
) -> Iterator[str | Unknown]:
    if isinstance(settings, Unknown):
        yield settings
        return

    yield from (finding.fact for finding in found(settings) if finding.hazard in FAIL_WITHOUT_A_QUORUM)
    for group in settings.groups:
        survivors = [
            instance.id for instance in fleet.instances if instance.group == group.name and instance.id in holders
        ]
        if isinstance(group.checks, Unknown):
            yield group.checks
        if survivors and isinstance(group.refreshes, Unknown):
            yield group.refreshes
        elif survivors and group.refreshes:
            yield f"an instance refresh of group {group.name} could take {survivors[0]}"


def _hung_for(s: Situation, deadlock: _Deadlock) -> timedelta | Unknown:
    """Return for how long all of them have been listed as unhealthy, and have written nothing to the bucket.

    Members with a quorum file no reports. If they are only cut off from here, their snapshots and chunks show it.
    """
    observed = s.observed
    hung = deadlock.hung
    archive = observed.log_archive
    manifest = observed.manifest
    if isinstance(archive, Unknown):
        return archive
    if isinstance(observed.snapshots, Unknown):
        return observed.snapshots

    ages = [
        (observed.now - s.memory.hung.unhealthy_since.get(instance_id, observed.now)).total_seconds()
        for instance_id in hung
    ]
    ages += [filed.age_seconds for filed in known_or(observed.reports, ()) if filed.report.instance in hung]
    if archive is not None and (archive.header is None or archive.header.instance in hung):
        ages.append(archive.newest.age_seconds)
    if not isinstance(manifest, Manifest) or manifest.is_of_a_running_member:
        ages += [snapshot.age_seconds for snapshot in observed.snapshots]

    return timedelta(seconds=min(ages))


def longest_backup_gap(policy: Policy, size_bytes: int, *, archives: bool) -> timedelta:
    """Return the time within which members that accept writes store their next backup, even if two voters fail to.

    The configured interval counts also while the archive fails: agents up to 0.5.0 fall back to no shorter one.
    """
    if archives:
        return 3 * policy.archive_interval + timedelta(seconds=10)  # a standby takes over after two waits
    return policy.snapshot_interval + 3 * turn_length(size_bytes, policy)  # the third turn is for the upload


def backups_have_ceased(s: Situation) -> bool:
    """Return whether members that still accept writes would have stored another backup by now."""
    has_read_them = not isinstance(s.observed.log_archive, Unknown) and not isinstance(s.observed.snapshots, Unknown)
    return has_read_them and not _backup_overdue_in(s)


def _backup_overdue_in(s: Situation) -> timedelta:
    """Return the rest of that time. It counts from any instance's last backup, as the members' schedule does."""
    archive = _archive_in_use(s)
    manifest = s.observed.manifest
    size_bytes = manifest.size_bytes if isinstance(manifest, Manifest) else s.policy.quota_bytes
    gap = longest_backup_gap(s.policy, size_bytes, archives=archive is not None)
    snapshots = known_or(s.observed.snapshots, ())
    ages = [snapshot.age_seconds for snapshot in snapshots] if archive is None else [archive.newest.age_seconds]
    return max([timedelta(0), *(gap - timedelta(seconds=age) for age in ages)])


def _archive_in_use(s: Situation) -> ArchiveEnd | None:
    """Return None if the log archive is off, has no chunk, or has stopped, as when the role may not write it."""
    archive = known_or(s.observed.log_archive, None)
    if archive is None or not s.policy.archive_interval or _has_stopped(s, archive):
        return None
    return archive


def _has_stopped(s: Situation, archive: ArchiveEnd) -> bool:
    """Return whether a snapshot was stored after the next chunk was overdue, and may have writes that no chunk has."""
    manifest = s.observed.manifest
    listed = known_or(s.observed.snapshots, ())
    gap = longest_backup_gap(s.policy, 0, archives=True)
    later = {
        snapshot.name for snapshot in listed if archive.newest.age_seconds - snapshot.age_seconds > gap.total_seconds()
    }
    if not isinstance(manifest, Manifest):
        return bool(later)
    if manifest.rescued is not None:
        return bool(later - {manifest.name})  # a rescue is made after the last write, however well the archive works

    was_idle = archive.header is not None and archive.header.end.index == manifest.raft_index
    archive_has_it = manifest.replayed is not None or was_idle or archive.extends(manifest, listed)
    return bool(later) and not archive_has_it


def _has_read_all(s: Situation) -> bool:
    """Return whether this round has read what a message may take from memory, and that there is no hold."""
    unknown = any(isinstance(each, Unknown) for each in (s.observed.head, s.observed.fleet, s.observed.aws_settings))
    return not unknown and s.memory.ec2.groups_read_at == s.observed.now and s.observed.hold is None


def _complete_for_group(s: Situation, hung: tuple[InstanceId, ...], because: str) -> actions.Decision | None:
    if _archive_in_use(s) is None:
        action = actions.LetGroupReplace(hung, s.policy.hung_grace, snapshot_interval=s.policy.snapshot_interval)
    else:
        action = actions.LetGroupReplace(hung, s.policy.hung_grace, archive_interval=s.policy.archive_interval)
    return do(action, because) if s.may_try(actions.LetGroupReplace) else None
