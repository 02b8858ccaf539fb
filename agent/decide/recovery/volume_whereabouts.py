"""Finds where each kept volume is that a recovery waits for, and the steps that bring it back. Only for messages.

A recovery waits until some instance reports each kept volume, because any of them may have the only copy of a write.
An instance attaches a volume only at its boot, and only in the volume's zone. So this wait may not end by itself.

A volume is *missing* if the ledger has it in use in the newest generation, no fresh report names it, and it is not
excluded. Its *last user* is the instance in its last ledger entry (`entry.instance`).
A volume is *free* if a new instance could attach it. One that EC2 has not described counts as free unless its last
user is live and does not report. A volume is *leaving* while a terminating instance still reports it. That has no time
limit: an agent that was delayed, or has waited for an operator, still hands its volume over. If the group is full, a
leaving volume gets the same steps as a free one.

No exclusion is advised while a report names a leader: `recover` refuses it, and the quorum may return without a loss.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import timedelta

from agent.decide.recovery.exclusions import excluded_ids
from agent.decide.recovery.loss.conditions import missing_volumes
from agent.decide.recovery.operator_steps import steps_beside_a_leader
from agent.model.aws.ebs import BUCKET_TAG, CLUSTER_TAG, VolumeState
from agent.model.aws.fleet import UNKNOWN_FOR, UP, Fleet, FleetDescription, Instance
from agent.model.bucket.generation import InitialSlot, LeaderView, ReportedData, fresh_reports
from agent.model.bucket.kept_volumes import VolumeEntry
from agent.model.copying import replace
from agent.model.decision.advice import AS_ADMINISTRATOR, Advice, Step, exclusion, launch, repair, start, terminate
from agent.model.ids import InstanceId, VolumeId
from agent.model.known import Unknown, known_or
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy

DESCRIBE_EVERY = timedelta(seconds=15)
"""How often EC2 is asked about the volumes that a recovery waits for."""

ENDED_STATES = (VolumeState.DELETING, VolumeState.DELETED)


@dataclass(frozen=True, slots=True)
class AwaitedVolumes:
    """What `status` and the alert say about the volumes that a recovery waits for."""

    places: tuple[str, ...] = ()  # each volume and where it is, then the other instances that have not reported
    advice: Advice = ()  # empty: nothing is known that an operator could do for a volume
    silent: tuple[InstanceId, ...] = ()  # the running members that have one of the volumes, and file no report
    leaving: tuple[VolumeId, ...] = ()  # the volumes of terminating instances, if there is advice


def awaited_volumes(observed: Observation, memory: Memory, policy: Policy, *, foresee: bool = True) -> AwaitedVolumes:
    """Return the kept volumes that the recovery waits for. Steps that keep data come before any that gives some up.

    The result is empty if no volume is awaited, if EC2 has never answered, or if the ledger was not read.
    Without `foresee`, it leaves out the volumes that are only leaving.
    """
    fleet = memory.ec2.known_fleet
    if fleet is None or not known_or(observed.volumes, ()):
        return AwaitedVolumes()

    # 1. Find each volume.
    search = _Search(observed, memory, policy, fleet)
    missing = missing_volumes(observed, memory.bucket.head, policy)
    leaving = [entry for entry in search.missing_soon() if entry not in missing] if foresee else []
    places = [search.place_of(entry) for entry in missing]

    # 2. The steps that keep the data: mend what holds a volume back, and find an instance for each that needs one.
    free = [place.entry for place in places if place.is_free]
    freed_later = [place.entry for place in places if place.is_silent and search.ends_unreplaced(place.entry.instance)]
    last_users = {entry.instance for entry in missing}
    repairs = [place.step for place in places if place.step]
    saving_steps = (*repairs, *search.steps_to_find_instances([*free, *freed_later, *leaving], last_users))
    if not missing and not saving_steps:
        return AwaitedVolumes()
    if saving_steps:
        places += [_Place(entry, f"about to leave {search.holder_of(entry)}") for entry in leaving]

    # 3. Add the steps that give data up. If a report names a leader, the quorum may return without a loss. So the
    #    operator is then told to check the disks instead.
    advice = _with_exclusions(saving_steps, places)
    if advice and search.a_leader_is_reported:
        advice = (*steps_beside_a_leader(search.reports.values()), *saving_steps)

    # 4. Other stopped instances block the recovery too. Name them, or the advice would not end the outage.
    stopped = [
        instance.id for instance in search.unreported if instance.state not in UP and instance.id not in last_users
    ]
    if stopped and advice:
        advice = (start(*stopped), *advice)

    return AwaitedVolumes(
        places=(*map(str, places), *(f"{name} (stopped)" for name in stopped)),
        advice=advice,
        silent=tuple(place.entry.instance for place in places if place.is_silent),
        leaving=tuple(entry.volume for entry in leaving) if saving_steps else (),
    )


def _with_exclusions(saving_steps: Advice, places: Sequence[_Place]) -> Advice:
    """Return the steps that keep data, followed by those that give volumes up."""
    # A volume that looks free may be in a zone that is lost for good. EC2 does not say so, and only the operator knows.
    # So the exclusion is offered as the last step, with that condition.
    free = [place.entry.volume for place in places if place.is_free]
    if saving_steps and free:
        return (*saving_steps, exclusion_if_gone(free))

    # A lost volume is excluded only once no other volume needs a step, and no silent member may still have a quorum.
    lost = [place.entry.volume for place in places if place.is_lost]
    may_have_a_quorum = any(place.is_silent for place in places)
    only_an_exclusion_helps = bool(lost) and not saving_steps and not may_have_a_quorum
    if not only_an_exclusion_helps:
        return saving_steps

    recycled = repair("restore it from there", only_if="a deleted volume is in the Recycle Bin")
    return exclusion(lost, effect="the recovery then goes on with what is left"), recycled


def exclusion_if_gone(volumes: Sequence[str]) -> Step:
    return exclusion(volumes, only_if=f"{'the volume is' if len(volumes) == 1 else 'these volumes are'} gone for good")


def is_overdue(observed: Observation, memory: Memory, policy: Policy) -> bool:
    """Return whether the quorum has been gone for `volume_wait`, the group's time to launch an instance per volume."""
    return observed.now - (memory.cluster.no_quorum_since or observed.now) >= policy.volume_wait


@dataclass(frozen=True, slots=True)
class _Place:
    """Where one awaited volume is."""

    entry: VolumeEntry  # the volume's last entry in the ledger
    where: str  # in words
    step: Step | None = None  # what an operator must do about this place, if anything
    is_free: bool = False  # a new instance could attach it; at most one of the three flags is set
    is_lost: bool = False  # deleted or failed
    is_silent: bool = False  # it is on the running instance that used it last, which files no report

    def __str__(self) -> str:
        return f"{self.entry.volume} in {self.entry.zone} ({self.where})"


class _Search:
    """Finds the volumes' places and steps, from the last known facts about the fleet, its reports and the volumes.

    An instance is `live` until it is shutting down or terminated, so a stopped one is live, but not `UP`.
    """

    def __init__(self, observed: Observation, memory: Memory, policy: Policy, fleet: FleetDescription) -> None:
        self.observed = observed
        self.memory = memory
        self.policy = policy
        self.fleet = fleet
        # EC2's last answer about the awaited volumes. A value of None means that EC2 has no such volume.
        # After a failed read the mapping is empty.
        self.described = memory.recovery.ebs

        fresh = fresh_reports(known_or(observed.reports, ()), policy.report_max_age)
        self.reports = {report.instance: report for report in fresh}

        # The other live instances whose reports the recovery still waits for.
        not_awaited = {*self.reports, *excluded_ids(known_or(observed.exclusions, ()), observed), observed.me.instance}
        live = [instance for instance in fleet.instances if instance.live and not instance.in_warm_pool]
        self.unreported = [instance for instance in live if instance.id not in not_awaited]

    @property
    def a_leader_is_reported(self) -> bool:
        return any(report.sight is LeaderView.LEADER for report in self.reports.values())

    def missing_soon(self) -> tuple[VolumeEntry, ...]:
        """Return the volumes that will be missing once the terminating instances have gone.

        The result includes those that are missing already. It is empty if the group is expected to launch instances,
        which would take the volumes.
        """
        if isinstance(self.observed.reports, Unknown) or self._group_will_launch:
            return ()

        # Ask `missing_volumes` again, without the reports of the ending instances that have data and name no leader.
        ending = {instance.id for instance in self.fleet.instances if not instance.live or instance.group_terminates}
        leaderless = (report for report in self.reports.values() if report.sight is not LeaderView.LEADER)
        ending_with_data = ending & {report.instance for report in leaderless if report.data is not ReportedData.NONE}
        staying = tuple(filed for filed in self.observed.reports if filed.report.instance not in ending_with_data)
        return missing_volumes(replace(self.observed, reports=staying), self.memory.bucket.head, self.policy)

    def ends_unreplaced(self, name: InstanceId) -> bool:
        """Return whether the group terminates this instance, and launches none that could then take its volume."""
        ending = {instance.id for instance in self.fleet.instances if instance.group_terminates}
        return name in ending and not self._group_will_launch

    def holder_of(self, entry: VolumeEntry) -> InstanceId:
        """Return the instance that reports the volume, or else the ledger's. The ledger lags right after a move."""
        reporters = (report.instance for report in self.reports.values() if report.volume == entry.volume)
        return next(reporters, entry.instance)

    def place_of(self, entry: VolumeEntry) -> _Place:
        """Return where this missing volume is."""
        if entry.volume not in self.described:
            return self._undescribed(entry)

        volume = self.described[entry.volume]
        if volume is None:
            return self._omitted(entry)

        is_deleted = volume.state in ENDED_STATES
        if is_deleted:
            return _Place(entry, "deleted", is_lost=True)

        has_failed = volume.state is VolumeState.ERROR
        if has_failed:
            return _Place(entry, "EC2 reports it as failed", is_lost=True)

        if volume.attachments:
            return self._attached(entry, volume.attachments[0].instance)

        has_lost_its_tags = not {CLUSTER_TAG, BUCKET_TAG} <= volume.tags.keys()
        if has_lost_its_tags:
            tags = f"the tags {CLUSTER_TAG} and {BUCKET_TAG} of the cluster's other volumes"
            tag = repair(f"give {entry.volume} {tags}, {AS_ADMINISTRATOR}")
            return _Place(entry, "it has lost its tags", tag)

        return _Place(entry, "no instance has it", is_free=True)

    def _undescribed(self, entry: VolumeEntry) -> _Place:
        """Return the place of a volume that EC2 has not described, as after a failed read."""
        # That must not look like a deletion, so go by its last user.
        last_user = self.fleet.find(entry.instance)
        if last_user is not None and last_user.live and last_user.id not in self.reports:
            return self._on(entry, last_user)
        return _Place(entry, "no instance has it", is_free=True)

    def _omitted(self, entry: VolumeEntry) -> _Place:
        """Return the place of a volume that EC2's last answer lacks."""
        # It counts as deleted only if two answers in a row lack it: the advice then gives its data up.
        previous_answer = self.memory.recovery.ebs_before
        is_missing_from_two_answers = entry.volume in previous_answer and previous_answer[entry.volume] is None
        if is_missing_from_two_answers:
            return _Place(entry, "deleted", is_lost=True)
        return _Place(entry, "missing from EC2's last answer")

    def _attached(self, entry: VolumeEntry, name: InstanceId) -> _Place:
        """Return the place of a volume that EC2 shows as attached to this instance."""
        holder = self.fleet.find(name)
        if holder is not None and holder.live:
            return self._on(entry, holder)

        # EC2 takes a while to release the volume of a terminated instance, and to list a new instance. So the volume
        # is stuck only if its instance ended minutes ago (`UNKNOWN_FOR`), or if an instance outside the fleet still has
        # it after `volume_wait`. Until then it counts as free.
        ended_for = self.observed.now - self.memory.ec2.ended_since.get(name, self.observed.now)
        is_stuck_on_an_ended_instance = ended_for >= UNKNOWN_FOR
        is_stuck_outside_the_fleet = holder is None and name != entry.instance and self._is_overdue
        if is_stuck_on_an_ended_instance or is_stuck_outside_the_fleet:
            how = f"{AS_ADMINISTRATOR}, and by force only if that instance is terminated"
            detach = repair(f"detach {entry.volume} from {name}, {how}")
            return _Place(entry, f"still attached to {name}", detach)
        return _Place(entry, f"not yet released by {name}", is_free=True)

    def _on(self, entry: VolumeEntry, holder: Instance) -> _Place:
        """Return the place of a volume on a live instance that does not report it."""
        is_stopped = holder.state not in UP

        # Without a quorum no agent completes another's hook, so a dead instance keeps the volume until that times out.
        is_dead_in_its_hook = (holder.healthy is False or is_stopped) and holder.group_terminates
        if is_dead_in_its_hook:
            release = terminate(holder.id, effect=f"that releases {entry.volume}, with its data")
            return _Place(entry, f"on {holder.id}, which cannot complete its terminating hook", release)

        if is_stopped:
            return _Place(entry, f"on {holder.id}, which is stopped", start(holder.id))

        # The last user's member may have a quorum that this agent cannot see, so it gets no step.
        is_a_silent_member = holder.id == entry.instance and holder.id not in self.reports
        if is_a_silent_member:
            return _Place(entry, f"on {holder.id}, which does not report", is_silent=True)

        not_in_use = f"attached to {holder.id}, which does not use it yet"
        if self._is_booting(holder):
            return _Place(entry, not_in_use)
        return _Place(entry, not_in_use, _repair_boot(holder, entry))

    def steps_to_find_instances(self, free: Sequence[VolumeEntry], last_users: set[InstanceId]) -> Iterator[Step]:
        """Yield the steps that give each of these volumes an instance in its zone. An instance takes one volume.

        `last_users` are the instances that had the missing volumes last.
        """
        # The candidates are the instances that have no volume with needed data. Those that may still attach come first.
        # `in_use` has the ledger's volumes of all generations, but only those of the newest (`_is_current`) count.
        in_use = [entry for entry in known_or(self.observed.volumes, ()) if not entry.retired]
        described = (volume for volume in self.described.values() if volume)
        attached = {attachment.instance for volume in described for attachment in volume.attachments}
        with_a_volume = {*last_users, *attached, *(entry.instance for entry in in_use if self._is_current(entry))}
        candidates = [instance for instance in self.fleet.staying_with_agent if instance.id not in with_a_volume]
        candidates.sort(key=lambda instance: not self._may_take(instance))

        # Give each volume a candidate of its own.
        for entry in free:
            in_zone = (candidate for candidate in candidates if candidate.zone == entry.zone)
            usable = (candidate for candidate in in_zone if self._may_take(candidate) or self._is_empty(candidate))
            instance = next(usable, None)
            candidates = [candidate for candidate in candidates if candidate is not instance]

            if step := self._step_for_free(entry, instance):
                yield step

    def _step_for_free(self, entry: VolumeEntry, candidate: Instance | None) -> Step | None:
        """Return the step for a free volume, or None if it needs none yet. `candidate` is its instance in its zone."""
        if candidate is None:
            a_launch_is_expected = self._group_will_launch and not self._is_overdue
            if a_launch_is_expected:
                return None
            return launch(entry.zone, f"it takes {entry.volume}. If need be, raise the group's desired capacity")

        # An instance takes a volume only at its boot, so one that has booted without it must be replaced.
        if self._is_empty(candidate):
            return terminate(candidate.id, effect=f"it has no data, and its replacement takes {entry.volume}")

        if self._is_booting(candidate):
            return None
        return _repair_boot(candidate, entry)

    def _is_current(self, entry: VolumeEntry) -> bool:
        """Return whether this volume is in use in the newest generation."""
        return self.memory.bucket.head is not None and entry.is_in_use(self.memory.bucket.head.generation)

    def _may_take(self, instance: Instance) -> bool:
        """Return whether the instance may still attach a volume, because nothing shows that it has a data disk.

        An agent starts only once its instance has that disk, so any report, however old, shows one. An instance that
        the generation's documents name (`named_since`) has had a member. So it has a disk too, even if no kept volume.
        """
        has_reported = any(filed.report.instance == instance.id for filed in known_or(self.observed.reports, ()))
        is_known = instance.id in self.memory.recovery.named_since or instance.id == self.observed.me.instance
        return not has_reported and not is_known

    def _is_empty(self, instance: Instance) -> bool:
        """Return whether the instance has no data, and its replacement would attach an awaited volume."""
        # If it uses no kept volume, its replacement may use none either. Outside a group it gets no replacement.
        report = self.reports.get(instance.id)
        if report is None or report.volume is None or instance.group is None:
            return False

        # If the ledger has its own, emptied volume in use, the replacement may attach that one again.
        ledger = known_or(self.observed.volumes, ())
        if any(entry.volume == report.volume and self._is_current(entry) for entry in ledger):
            return False

        # An initial member that may still start has no data yet, but could bring the quorum back.
        return report.data is ReportedData.NONE and report.seat is not InitialSlot.OPEN

    def _is_booting(self, instance: Instance) -> bool:
        """Return whether the instance is so new that it may still be about to attach a volume and report."""
        return self.observed.wall - instance.launched_at < self.policy.volume_wait

    @property
    def _is_overdue(self) -> bool:
        return is_overdue(self.observed, self.memory, self.policy)

    @property
    def _group_will_launch(self) -> bool:
        """Whether the group is expected to launch an instance without an operator. In doubt it is."""
        # Only a complete listing is a `Fleet`. A partial answer of EC2 does not show whether the group is full.
        if not isinstance(self.fleet, Fleet) or not self.fleet.is_at_capacity:
            return True

        # A full group still replaces an unhealthy instance. But once it has launched a replacement first, and so has
        # more instances than it wants (`surplus`), it launches no other until that replacement is in service.
        return not self.fleet.surplus and any(instance.healthy is False for instance in self.fleet.up)


def _repair_boot(instance: Instance, entry: VolumeEntry) -> Step:
    units = "journalctl -u etcd-kept-volume -u etcd-data-volume -u etcd-asg-agent"
    return repair(f"fix what keeps {instance.id} from using {entry.volume}: `{units}` there says why", instance.id)
