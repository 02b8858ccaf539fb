"""Ends the deadlock between a hung instance and a group that launches a replacement before it terminates an instance.

Such a group terminates an unhealthy instance only once its replacement is in service. But the replacement's launching
hook waits until it is a member, and it cannot become one while that instance hangs. So the replacement completes its
hook without a member, and the group carries out its own decision. No agent marks or terminates an instance here.
This rule runs on the replacement: "this instance" is the one that launches.

An instance is *hung* if it is in service, files no report, and its group lists it as unhealthy. *Unhealthy* is the
group's verdict alone: the instance's etcd may work. The *grace* is `autoscaling.hung_grace`, the time for which
instances must hang before their disks are given up without a quorum.

The agent cannot choose which instance the group terminates after the launch. The group *may take more* if it could also
terminate an instance whose data is needed: in an instance refresh, for example, or because that one is unhealthy too.

**With a quorum**, etcd adds no member while a voter is silent, so the replacement cannot join. It completes its hook at
once if the working members are a quorum: they have every write. If the group may take more, it tries to join instead,
and alerts once etcd keeps refusing.

**Without a quorum**, the recovery waits for the hung instances' termination. There is a deadlock if this instance's
launching hook waits, its group has an unhealthy instance in service, and only these block the proof of loss: hung
instances, silent instances that are being terminated, and kept volumes that no instance reports.

Members that are only cut off from this instance look hung too, but they go on storing backups. So a hang is believed
only once their next backup is overdue. The first row that applies decides:

    in a deadlock                                             action
    a hold, or an agent elsewhere has a quorum                none
    no instance is hung: the unhealthy ones have no data      complete the hook at once, unless the group may take more
    there is nothing to recover from                          alert
    only a snapshot is left                                   fetch and verify it first
    `autoscaling.hung_grace` is off                           alert, with the command that ends the deadlock
    the group may take more                                   alert, with that command
    it takes over an hour until the next backup is overdue    alert, with that command
    a fact is unknown, or the grace has not passed            wait
    the next backup is not overdue yet                        wait
    otherwise                                                 complete the hook

The grace begins when this agent first sees the last hung instance listed as unhealthy. It begins again after a hold,
and whenever a hung instance writes to the bucket.

The agent can be wrong: a member may wake up later, or may still serve although its backups have just begun to fail.
That member's data is not lost while its own agent runs, because that agent keeps the terminating hook waiting.

**A member that wakes up** is still listed as unhealthy, so the group may terminate it after the launch. That is
accepted if its agent runs and can delay the termination by a terminating hook, and one of these is true (a hook that
`autoscaling.hooks` leaves to other software does not count):

- The member is terminating already, so this launch changes nothing for it.
- There is no quorum, and the settings would let the group terminate the member if it still hung. With a quorum this
  does not apply, because the member may be the clients' last target.

Such a member may hang again, so it does not count as something to recover from.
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
from agent.decide.recovery.replay import replay_needed
from agent.decide.recovery.source import best_survivor
from agent.decide.recovery.source_choice import snapshot_to_restore
from agent.decide.recovery.start_conditions import unmet
from agent.decide.shared.fitness import REMOVE, why_needed
from agent.decide.shared.hold import reason_to_pause
from agent.decide.situation import Situation, do, wait
from agent.decide.upgrade.installed_version import check_join_version
from agent.decide.upkeep.backup_turns import turn_length
from agent.model.aws.fleet import Fleet, Instance, InstanceState
from agent.model.aws.hazards import AwsSettings, Hazard, found
from agent.model.aws.lifecycle import RETAINED
from agent.model.bucket.catalogue import Reach
from agent.model.bucket.generation import GenerationRecord, InitialSlot, LeaderView, Report, fresh_reports
from agent.model.bucket.log_archive import ArchiveEnd
from agent.model.bucket.snapshot import Manifest
from agent.model.decision import actions
from agent.model.decision.advice import Step, repair, terminate_hung
from agent.model.decision.reasons import Blocker, Reason
from agent.model.etcd.cluster import Membership
from agent.model.hold import in_force
from agent.model.ids import InstanceId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason, known_or
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.units import duration

GRACE_WITH_KEPT_VOLUMES = timedelta(minutes=5)
"""The default grace. It applies only if the ledger has a kept volume for every hung instance."""

REFUSED_FOR = timedelta(minutes=1)
"""How long etcd must refuse to add a learner before that is a deadlock. It refuses for seconds after any change."""

JOIN_PAUSE = timedelta(minutes=5)
"""The time between two tries to join while etcd keeps refusing. Each try interrupts the alert for a round."""

FAIL_WITHOUT_A_QUORUM = (Hazard.BALANCER_CHECK, Hazard.APPLICATION_CHECK)
"""Health checks that fail without a quorum. "Unhealthy" is then no sign of a hang, and the group would go on to
terminate every surviving member."""


@dataclass(frozen=True, slots=True)
class _Deadlock:
    """The facts of a deadlock without a quorum.

    `record` and `fleet` may be from an earlier round. That is enough for a wait or an alert, but not for completing the
    hook: see `_has_fresh_facts`.
    """

    record: GenerationRecord
    fleet: Fleet
    hung: tuple[InstanceId, ...]  # empty if the recovery waits only for a kept volume
    with_data: tuple[Report, ...]  # the reports of the surviving members
    keeps_volumes: bool  # every hung instance has a kept volume

    def __str__(self) -> str:
        return (
            f"deadlock: the recovery waits for the termination of {' and '.join(self.hung)} "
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


# The rule, and the conditions on which the loop reads more facts for it


def group_awaits_launch(fleet: Fleet, launching: InstanceId) -> bool:
    """Return whether the instance's launching hook waits, while its group has an unhealthy instance to terminate.

    Every deadlock begins with this. The loop reads the groups' settings (`observed.aws_settings`) for such a launch.
    """
    here = fleet.find(launching)
    if here is None or here.lifecycle != "Pending:Wait":
        return False
    return any(instance.group == here.group and _awaits_replacement(instance) for instance in fleet.up)


def terminating_members(observed: Observation) -> list[Instance]:
    """Return the terminating instances whose etcd answers, if there is a quorum and the group awaits this launch.

    The loop asks the agents of these instances whether they run, and puts the result in `observed.terminating_agents`.
    """
    membership = observed.membership
    fleet = observed.fleet
    if isinstance(membership, Unknown) or isinstance(fleet, Unknown):
        return []
    if not group_awaits_launch(fleet, observed.me.instance):
        return []
    answering = {member.name for member in membership.members if observed.answers.answered(member.id)}
    return [instance for instance in fleet.up if instance.awaits_its_end and instance.id in answering]


def let_group_replace(s: Situation) -> actions.Decision | None:
    """Complete the launching hook without a member, if no member can start here until a hung instance is terminated."""
    if s.terminating or reason_to_pause(s.observed, s.memory) is not None:
        return None
    # The member list is known only if a quorum answers.
    if isinstance(s.observed.membership, Membership):
        return _end_silent_members(s, s.observed.membership)

    # `without_a_cluster` is false while an election may still explain the missing quorum.
    deadlock = _find_deadlock(s, with_last_known_facts(s)) if s.without_a_cluster else None
    if deadlock is None:
        return None

    # A member that serves elsewhere shows that this instance is only cut off. And if this instance has an empty volume
    # where the recovery needs a kept one, `make_way_for_volume` has it replaced instead.
    if known_or(s.observed.serving, ()) or make_way_for_volume(s) is not None:
        return None
    if deadlock.hung:
        return _end_hung_instances(s, deadlock)

    # No instance hangs, and the recovery only lacks a kept volume. The unhealthy instance reports, so it is not hung:
    # an instance with an empty volume marks itself unhealthy to make way for the missing one (`empty_volume`). Its
    # termination destroys no data, so it needs no grace. If an instance with data is at risk, that is a `danger`.
    danger = _why_group_may_take_more(s, deadlock.fleet, _survivors_at_risk(s, deadlock))
    if danger is not None or not _has_fresh_facts(s):
        return None

    return _complete_for_group(s, (), "the recovery needs a kept volume, and an empty instance is in its way")


def _awaits_replacement(instance: Instance) -> bool:
    """Return whether the instance is unhealthy, and its group terminates it only after a replacement has launched.

    That excludes an instance that does not run, which the group terminates at once, and one in standby, which it keeps.
    """
    return instance.healthy is False and instance.lifecycle == "InService" and instance.state is InstanceState.RUNNING


def _has_fresh_facts(s: Situation) -> bool:
    """Return whether this round has read the record, the fleet, its groups and their settings, and has found no hold.

    A wait or an alert may use remembered facts, but the completion of the hook may not. A hold that this round has not
    read is an Unknown, and so fails the test too.
    """
    unknown = any(isinstance(fact, Unknown) for fact in (s.observed.head, s.observed.fleet, s.observed.aws_settings))
    return not unknown and s.memory.ec2.groups_read_at == s.observed.now and s.observed.hold is None


def _complete_for_group(s: Situation, hung: tuple[InstanceId, ...], because: str) -> actions.Decision | None:
    """Complete the hook, or return None during the pause after the last try. `hung` has the instances to give up."""
    # The safety check reads no policy, so the action carries the settings. The one interval that is set tells the check
    # which kind of backup must be overdue.
    if _archive_in_use(s) is None:
        action = actions.LetGroupReplace(hung, s.policy.hung_grace, snapshot_interval=s.policy.snapshot_interval)
    else:
        action = actions.LetGroupReplace(hung, s.policy.hung_grace, archive_interval=s.policy.archive_interval)
    return do(action, because) if s.may_try(actions.LetGroupReplace) else None


# The deadlock with a quorum


def _end_silent_members(s: Situation, membership: Membership) -> actions.Decision | None:
    """Let the group terminate the silent or stalled voters that it lists as unhealthy, if the others are a quorum.

    None leaves the round to the later rules, so that this instance tries to join as usual.
    """
    fleet = with_last_known_facts(s).fleet
    formed = s.memory.bucket.formed
    # Only an instance that has yet to join is in this deadlock.
    if s.running or s.holds_data or isinstance(fleet, Unknown) or not group_awaits_launch(fleet, s.me.instance):
        return None
    # The quorum must be of the cluster that the bucket names. Another cluster's quorum says nothing about these disks.
    if formed is None or formed.cluster_id != membership.cluster_id:
        return None

    # `doomed` has the voters that are both unhealthy and not working. The group destroys their disks, so the quorum
    # must be able to do without each of them.
    unhealthy = tuple(instance.id for instance in fleet.instances if _awaits_replacement(instance))
    doomed = [
        voter for voter in membership.voters if voter.name in unhealthy and not s.observed.answers.works(voter.id)
    ]
    if not doomed or any(why_needed(s, member, REMOVE) for member in doomed):
        return None

    # A text is a lasting danger, and an Unknown is a failed read, which the next round may repeat with success.
    danger = _why_group_may_take_more(s, fleet, _members_at_risk(s, membership, fleet))
    if isinstance(danger, str):
        # The alert is only about silent voters. A stalled one answers, and so is not named.
        silent = [member.name for member in doomed if not s.observed.answers.answered(member.id)]
        return _alert_on_refused_join(s, silent, danger)
    if danger is not None or not _has_fresh_facts(s):
        return None

    # `check_join_version` objects if the installed etcd could not join. It is a later rule, so it has not run yet.
    # The action names every unhealthy instance, because the group may take any of them.
    because = f"{doomed[0]} does not work and is listed as unhealthy, and the other voters are a quorum"
    return check_join_version(s) or _complete_for_group(s, unhealthy, because)


def _alert_on_refused_join(s: Situation, silent: Sequence[str], danger: str) -> actions.Decision | None:
    """Alert once etcd has kept this instance out for `REFUSED_FOR`. None lets the rule `join` try again.

    `silent` names the unhealthy voters that do not answer, and `danger` says why the hook cannot be completed. The
    agent has to try before it alerts, because etcd allows a join if it is still connected to the silent voter.
    """
    kept_out_at = _last_kept_out(s) if silent else None

    # The tries began when `join` wrote the identity file. An agent that has restarted since has no memory of that, and
    # counts from the time at which it first saw this instance launching.
    tries_began_at = s.memory.attempts.last_at(actions.StampIdentity) or s.memory.lifecycle.launching_since
    if kept_out_at is None or tries_began_at is None or kept_out_at - tries_began_at < REFUSED_FOR:
        return None

    names = " and ".join(silent)
    deadlock = (
        f"deadlock: etcd adds no member before the termination of {names} (silent, and listed as unhealthy), "
        "the group waits for this instance's launch, and that launch needs its member"
    )
    termination = terminate_hung(*silent, effect="the other voters are a quorum, and have every write")
    return _alert_with_steps(deadlock, danger, termination)


def _last_kept_out(s: Situation) -> datetime | None:
    """Return the last time at which this instance was kept from joining, or None if the rule `join` should run.

    - If another learner takes up the one place for a learner, this instance is kept out now.
    - If etcd has refused to add this instance's learner within `JOIN_PAUSE`, it was kept out at that try.
    - Otherwise `join` has another step to take first, or its next try is due.
    """
    tried = s.memory.attempts.last(actions.AddLearner)
    members = s.observed.membership

    # Rules are pure, so this only asks what `join` would do next.
    step = join(s)
    action = None if step is None else step.action
    if action == actions.Wait(Blocker.LEARNER_SLOT) and isinstance(members, Membership) and members.learners:
        return s.observed.now
    if tried is None or tried.outcome is not actions.Outcome.REFUSED or not isinstance(action, actions.AddLearner):
        return None
    return tried.at if s.observed.now - tried.at < JOIN_PAUSE else None


# The deadlock without a quorum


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
    hung = tuple(instance.id for instance in silent if _awaits_replacement(instance))
    volumes = [entry for entry in missing_volumes(observed, record, s.policy) if entry.instance not in reporting]

    # It is a deadlock only if nothing else blocks the recovery. So suppose that these instances and volumes were gone,
    # with the silent instances that end by themselves, and ask whether the loss would then be proven.
    gone = {*hung, *(instance.id for instance in silent if _is_ending(instance)), *(entry.volume for entry in volumes)}
    verdict = judge_loss(observed, s.memory, s.policy, supposed_gone=gone)
    if not (hung or volumes) or not isinstance(verdict, Lost):
        return None

    kept = {entry.instance for entry in volumes}
    return _Deadlock(record, fleet, hung, verdict.with_data, keeps_volumes=kept.issuperset(hung))


def _is_ending(instance: Instance) -> bool:
    """Return whether the instance will be terminated without an operator."""
    by_group = instance.group_terminates
    return instance.state is InstanceState.SHUTTING_DOWN or (by_group and instance.lifecycle != RETAINED)


def _end_hung_instances(s: Situation, deadlock: _Deadlock) -> actions.Decision | None:
    """Return the decision for a deadlock without a quorum, in which some instance hangs: alert, wait or complete."""
    # 1. Something must remain to recover from.
    source_step = _secure_source(s, deadlock)
    if source_step is not None:
        return source_step

    # 2. The settings must allow it, and the group must take only the hung instances.
    grace = _grace(s.policy, keeps_volumes=deadlock.keeps_volumes)
    if not grace:
        return _alert_on_deadlock(deadlock, "autoscaling.hung_grace is off")

    danger = _why_group_may_take_more(s, deadlock.fleet, _survivors_at_risk(s, deadlock))
    if isinstance(danger, str):
        return _alert_on_deadlock(deadlock, danger)
    if isinstance(danger, Unknown):
        return wait(Blocker.UNKNOWN_FACT, f"{deadlock}; the group's health checks, hooks and refreshes are {danger}")

    # 3. Members that are only cut off from here go on storing backups. So the grace must pass without one, and their
    #    next one must be overdue.
    hung_for = _hung_for(s, deadlock)
    if isinstance(hung_for, Unknown):
        return wait(Blocker.UNKNOWN_FACT, f"{deadlock}; whether members still write to the bucket is {hung_for}")

    overdue_in = _backup_overdue_in(s)
    # A wait beyond `LAUNCH_TIMEOUT` is too long for a launch, so an operator has to decide.
    if overdue_in > LAUNCH_TIMEOUT:
        why = f"they may still serve, and without the log archive that can take {duration(overdue_in)} to show"
        return _alert_on_deadlock(deadlock, why)

    backup_is_overdue = not overdue_in
    if hung_for >= grace and backup_is_overdue and _has_fresh_facts(s):
        return _complete_for_group(s, deadlock.hung, f"{deadlock}; the grace is over: {deadlock.possible_loss}")

    seconds_left = max(grace - hung_for, overdue_in).total_seconds()
    then = f"in {seconds_left:.0f} s {s.me.instance} lets its group terminate {' and '.join(deadlock.hung)}"
    return wait(Blocker.HUNG_INSTANCES, f"{then} (silent, and listed as unhealthy): {deadlock.possible_loss}")


def _secure_source(s: Situation, deadlock: _Deadlock) -> actions.Decision | None:
    """Return None if a source will outlast the hung instances. Otherwise return the step towards one, or an alert.

    A source is a kept volume for each of them, a raft log on a healthy instance, or a snapshot verified on this disk.
    """
    if deadlock.keeps_volumes or deadlock.has_healthy_survivor:
        return None

    # This is a manifest, None if there is no snapshot, or a decision if the snapshot cannot be chosen yet.
    snapshot = snapshot_to_restore(s.observed, deadlock.record)
    installed = s.observed.etcd_version
    if snapshot is None and (survivor := best_survivor(deadlock.with_data)):
        return _alert_on_deadlock(deadlock, f"there is no snapshot, and {survivor.instance} is listed as unhealthy too")
    # The log archive may have the writes without any snapshot. But only a replay would verify it, and none can begin
    # while the hung instances may have more. So the operator decides.
    if snapshot is None and _continues_start(s, deadlock.record):
        return _alert_on_deadlock(deadlock, "there is no snapshot, and the log archive alone is not verified")
    if snapshot is None:
        save = f"bring back {' or '.join(deadlock.hung)}, or save its disk: terminating it destroys the only data"
        alert = actions.AlertOperator.advising(Reason.HUNG_INSTANCES, repair(save, *deadlock.hung))
        return do(alert, f"{deadlock}; there is nothing else to recover from")
    if isinstance(snapshot, actions.Decision):
        return snapshot

    # There is a snapshot. It counts once it is downloaded and verified, and the local etcd can start on it.
    if isinstance(installed, Unknown):
        return wait(Blocker.UNKNOWN_FACT, f"{deadlock}; the local etcd version is {installed}")
    if snapshot.sha256 not in s.disk.seeds:  # `seeds` has the digests of the verified snapshots on this disk
        return fetch_snapshot(s, snapshot)
    if (condition := next(unmet(version_in_file(s, snapshot), installed), None)) is not None:
        # The advice is to bring the hung instances back. "That is impossible" refers to that first step.
        install = repair(condition.fix, s.me.instance, only_if="that is impossible")
        alert = actions.AlertOperator.advising(Reason.HUNG_INSTANCES, _bring_back(deadlock.hung), install)
        return do(alert, f"{deadlock}; the snapshot cannot be restored here: {condition.fact}")

    return None


def _continues_start(s: Situation, record: GenerationRecord) -> bool:
    """Return whether a recovery is expected to replay the log archive of this generation, which has no snapshot."""
    reach = replay_needed(s.observed, record, None, ())
    return isinstance(reach, Reach) and reach.expected is not None


def _alert_on_deadlock(deadlock: _Deadlock, why: str) -> actions.Decision:
    """Alert with the advice to revive the hung instances, and as a last resort to terminate them."""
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


def _grace(policy: Policy, *, keeps_volumes: bool) -> timedelta | None:
    """Return the grace that applies. None and zero both mean that hung instances are never given up.

    If the setting is unset, there is a grace only with kept volumes, because a termination then destroys no data.
    """
    return GRACE_WITH_KEPT_VOLUMES if policy.hung_grace is None and keeps_volumes else policy.hung_grace


# Whether the group may take more


def _members_at_risk(s: Situation, membership: Membership, fleet: Fleet) -> list[str]:
    """With a quorum, return the instances of the working members, which the group must not take.

    An instance that is terminating already is left out, if its agent runs and can keep its terminating hook waiting.
    """
    with_agent = known_or(s.observed.terminating_agents, frozenset())
    in_their_hooks = {
        instance.id
        for instance in fleet.up
        if instance.awaits_its_end and instance.id in with_agent and _may_have_a_hook(s, instance)
    }
    working = (
        member for member in membership.members if s.observed.answers.works(member.id) and not member.is_unmanaged
    )
    return [member.name for member in working if member.name not in in_their_hooks]


def _survivors_at_risk(s: Situation, deadlock: _Deadlock) -> list[InstanceId]:
    """Without a quorum, return the instances with data that the group must not take."""
    return [report.instance for report in deadlock.with_data if not _is_left_to_its_hook(s, report, deadlock.fleet)]


def _is_left_to_its_hook(s: Situation, survivor: Report, fleet: Fleet) -> bool:
    """Return whether the group may terminate this surviving member, because its agent can delay that by a hook.

    This is the module's "member that wakes up". Its agent is known to run, because it has filed a fresh report.
    """
    instance = fleet.find(survivor.instance)
    if instance is None or not _may_have_a_hook(s, instance):
        return False
    would_end_if_hung = bool(_grace(s.policy, keeps_volumes=survivor.volume is not None))
    return instance.awaits_its_end or (_awaits_replacement(instance) and would_end_if_hung)


def _may_have_a_hook(s: Situation, instance: Instance) -> bool:
    """Return whether a terminating hook may wait for its agent, now or when its turn comes.

    The state `Terminating:Wait` does not show that, because the instance may wait for other software's hook only.
    Hooks that could not be read count here. `_dangers_in_settings` yields that failure, so the launch still waits.
    """
    settings = _aws_settings(s)
    if isinstance(settings, Unknown):
        return True
    return any(group.name == instance.group and group.has_terminating_hook is not False for group in settings.groups)


def _aws_settings(s: Situation) -> AwsSettings | Unknown:
    """Return the groups' settings of this round, or else as last read."""
    return s.memory.hung.aws_settings if s.observed.aws_settings == NOT_ASKED else s.observed.aws_settings


def _why_group_may_take_more(s: Situation, fleet: Fleet, needed: Sequence[str]) -> str | Unknown | None:
    """Return why a completed launch could make the group terminate one of the `needed` instances.

    `needed` has the instances whose data must stay. A text is a lasting reason, which calls for an alert. An Unknown is
    a failed read, which calls for a wait. None means that the group can take none of them.
    """
    settings = _aws_settings(s)
    dangers = [*_dangers_in_listing(fleet, needed, s.me.instance), *_dangers_in_settings(settings, fleet, needed)]

    # A known danger goes before a failed read. A read that IAM denies keeps failing, so it needs an alert too.
    for danger in dangers:
        if isinstance(danger, str):
            return danger
        if danger.why is UnknownReason.DENIED:
            return f"the group's health checks, hooks and refreshes are {danger}"
    return next(iter(dangers), None)


def _dangers_in_listing(fleet: Fleet, needed: Sequence[str], me: InstanceId) -> Iterator[str]:
    """Yield the dangers that EC2's listing shows."""
    # The group may terminate any of its instances that is not healthy. An instance without a group is safe from that.
    for name in needed:
        instance = fleet.find(name)
        if instance is None or (instance.group is not None and instance.healthy is not True):
            yield f"{name} has data, and its group does not list it as healthy"

    # A hold tag usually pauses only that instance's agent. Here any counts, because the group may take that instance.
    for instance in fleet.live:
        if in_force(instance.hold, has_generation=True):
            yield f"{instance.id} has a hold tag"

    # A group with more instances than it wants terminates one of its own choice. If its desired capacity is no number
    # of instances (`uncounted`), that cannot be ruled out, so the group counts as wanting none.
    own_group = next(instance.group for instance in fleet.instances if instance.id == me)
    in_own_group = (instance for instance in fleet.live if instance.group == own_group)
    staying = [instance for instance in in_own_group if not instance.terminating_or_in_warm_pool]
    wanted = sum(group.desired_capacity for group in fleet.groups if group.name == own_group and not group.uncounted)
    if sum(not _awaits_replacement(instance) for instance in staying) > wanted:
        yield "the group may have more healthy instances than it wants, and then terminates one"


def _dangers_in_settings(
    settings: AwsSettings | Unknown, fleet: Fleet, needed: Sequence[str]
) -> Iterator[str | Unknown]:
    """Yield the dangers in the groups' health checks and refreshes, and an Unknown for each read that has failed."""
    if isinstance(settings, Unknown):
        yield settings
        return

    yield from (finding.fact for finding in found(settings) if finding.hazard in FAIL_WITHOUT_A_QUORUM)
    for group in settings.groups:
        survivors = [
            instance.id for instance in fleet.instances if instance.group == group.name and instance.id in needed
        ]
        # `found` says nothing about health checks that could not be read, so that failure is yielded here.
        if isinstance(group.checks, Unknown):
            yield group.checks
        if isinstance(group.has_terminating_hook, Unknown):
            yield group.has_terminating_hook
        # A refresh replaces healthy instances too. It is a danger only in a group that has a needed instance.
        if survivors and isinstance(group.refreshes, Unknown):
            yield group.refreshes
        elif survivors and group.refreshes:
            yield f"an instance refresh of group {group.name} could take {survivors[0]}"


# Signs of life in the bucket


def _hung_for(s: Situation, deadlock: _Deadlock) -> timedelta | Unknown:
    """Return for how long all hung instances have been listed as unhealthy, and have written nothing to the bucket.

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
    return has_read_them and not _backup_overdue_in(s)


def _backup_overdue_in(s: Situation) -> timedelta:
    """Return the time until `longest_backup_gap` has passed, or zero once it has.

    The gap counts from the last backup of any instance, as the members' own schedule does.
    """
    archive = _archive_in_use(s)
    manifest = s.observed.manifest
    # Without a manifest, assume the largest possible snapshot, which gives the longest wait.
    size_bytes = manifest.size_bytes if isinstance(manifest, Manifest) else s.policy.quota_bytes
    gap = longest_backup_gap(s.policy, size_bytes, archives=archive is not None)

    # The youngest backup leaves the most time. Without any backup, the result is zero. So it is with an unread listing
    # of the snapshots, which the callers must therefore rule out.
    snapshots = known_or(s.observed.snapshots, ())
    ages = [snapshot.age_seconds for snapshot in snapshots] if archive is None else [archive.newest.age_seconds]
    times_left = [gap - timedelta(seconds=age) for age in ages]
    return max([timedelta(0), *times_left])


def _archive_in_use(s: Situation) -> ArchiveEnd | None:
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
