"""Judges whether an instance is terminated, also if EC2 no longer knows it.

An instance can be absent from EC2's listing in several senses:

    unheard_of   EC2, asked for its ID, does not know it: either no longer, or not yet
    forgotten    it is unheard of, and its group remembers no termination either
    expected     EC2, its group or a report has shown it during this outage, or the last listing in the hour before did
    unlisted     it is expected, and this listing omits it
    missing      it is unlisted, and may still exist
"""

from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import cached_property

from agent.decide.recovery.former_members import Mentions, mentions_in
from agent.decide.recovery.loss.verdict import describe_age
from agent.model.aws.fleet import TERMINATED_LISTED_FOR, UNKNOWN_FOR, Fleet, InstanceState
from agent.model.aws.location import Location
from agent.model.bucket.generation import GenerationRecord, ReportedData
from agent.model.bucket.snapshot import Manifest
from agent.model.ids import GenerationNumber, InstanceId
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.memory.expected_instances import ids_to_look_up
from agent.model.observation import OPERATOR, Observation
from agent.model.policy import Policy

OLD_ENOUGH_BY_OTHER_CLOCKS = timedelta(hours=2)
"""The age at which an instance is old enough, if that age rests on a date by another machine's clock.

It is the hour of `TERMINATED_LISTED_FOR`, plus an hour by which that clock may be wrong.
"""

MAY_RUN_ELSEWHERE = "so the cluster may run in another account or region"


@dataclass(frozen=True)
class Terminations:
    """The terminations that this round's listing proves, together with the timers in the memory."""

    observed: Observation
    memory: Memory
    policy: Policy
    record: GenerationRecord
    fleet: Fleet

    def is_proven(self, name: InstanceId) -> bool:
        return self.evidence(name) is not None

    def evidence(self, name: InstanceId) -> str | None:
        """Return why the instance can never come back, or None. A `shutting-down` instance may still serve."""
        instance = self.fleet.find(name)
        if instance is not None:
            return "EC2 says terminated" if instance.state is InstanceState.TERMINATED else None
        if not self.has_asked_the_right_ec2:
            return None  # this may be the wrong account or region, in which every member looks terminated
        if name in self.fleet.ended_by_group:
            return "its Auto Scaling group terminated it"

        at = self.counts_as_terminated_at(name)
        if at is not None and at <= self.observed.now:
            return "EC2 has not known it for minutes, and it is older than an hour"

        return None

    def counts_as_terminated_at(self, name: InstanceId) -> datetime | None:
        """Return when an instance that EC2 does not know counts as terminated. None if waiting proves nothing."""
        if name not in self.fleet.unheard_of or not self.has_asked_the_right_ec2 or self.activity_elsewhere:
            return None
        # Both waits must be over: EC2 has not known the instance for five minutes, and the instance is an hour old.
        # `ended_since` has the time of the first of the unbroken series of listings that did not know it.
        unknown_since = self.memory.ec2.ended_since.get(name, self.observed.now)
        return max(unknown_since + UNKNOWN_FOR, self._old_enough_at(name))

    @cached_property
    def activity_elsewhere(self) -> str:
        """Why instances that EC2 does not know may be running: a sign of life, or a failed read. "" if neither."""
        return why_may_still_run(self.observed, self.fleet, self.record.generation)

    def is_old_enough(self, name: InstanceId) -> bool:
        return self._old_enough_at(name) <= self.observed.now

    def _old_enough_at(self, name: InstanceId) -> datetime:
        """Return when the instance is proven to be an hour old. EC2 lags only for a younger one."""
        # The instance has existed at least since this agent first saw its name in a document (`named_since`).
        now = self.observed.now
        known_since = self.memory.recovery.named_since.get(name, now)
        if name in self.expected:
            # AWS has listed it lately, so EC2 should still know it: even a terminated instance stays for an hour.
            # EC2's answer is therefore in doubt, and old documents must not shorten the wait. If no document names the
            # instance, its age counts from when it became expected.
            known_since = self.memory.recovery.named_since.get(name, self.memory.recovery.expected[name].since)
        elif self.is_at_home:
            # It is also as old as the oldest document that names it, by S3's clock.
            ages = (document.age_seconds for document in self.documents if name in document.instances)
            known_since = min(known_since, now - timedelta(seconds=max(ages, default=0)))

        old_enough_at = known_since + TERMINATED_LISTED_FOR
        if name not in self.record.founders:
            return old_enough_at

        # An initial member is also as old as its record. The record's date is by another machine's clock, so that age
        # needs a margin. There are two local times: `wall` follows a clock that is set, and the monotonic `now` began
        # at the wall time and does not. Using the earlier one keeps a clock that is set forward from ageing the record.
        record_age = min(now, self.observed.wall) - self.record.created_at
        wait_by_record = OLD_ENOUGH_BY_OTHER_CLOCKS - record_age
        return now + min(old_enough_at - now, wait_by_record)

    @property
    def is_at_home(self) -> bool:
        """Whether the bucket says that the cluster runs in this account and region.

        If the bucket names no location, the cluster may run elsewhere. While it is idle it writes nothing, and its
        instances look just like forgotten ones. The shortcuts for forgotten instances must not apply then.
        """
        return isinstance(self.observed.location, Location) and not self.observed.is_foreign

    @cached_property
    def has_asked_the_right_ec2(self) -> bool:
        """Whether the listing is of the cluster's account and region, because it has this agent's own instance."""
        # A command on an operator's machine has no instance. Any instance that the bucket names serves instead.
        if self.observed.me == OPERATOR and self.is_at_home:
            return any(self.fleet.find(name) for document in self.documents for name in document.instances)
        return self.fleet.find(self.observed.me.instance) is not None

    @cached_property
    def expected(self) -> set[InstanceId]:
        """The instances that were seen during this outage or just before it, and are not ruled out."""
        return ids_to_look_up(self.memory.recovery.expected)

    @cached_property
    def documents(self) -> tuple[Mentions, ...]:
        return tuple(mentions_in(self.observed, self.record, self.policy.report_max_age))


def why_may_still_run(observed: Observation, fleet: Fleet, generation: GenerationNumber) -> str:
    """Return why instances unknown to EC2 may still be running, or "" if nothing suggests that.

    EC2 lists a terminated instance for about an hour. So an unknown one that wrote to the bucket in that time probably
    runs in another account or region. If the bucket names a location, only a write of the last five minutes counts:
    the caller must have checked that this location is not foreign. A failed read is a reason too.
    """
    if (
        isinstance(observed.location, Unknown)
        or isinstance(observed.snapshots, Unknown)
        or isinstance(observed.reports, Unknown)
    ):
        return "the cluster's location or its snapshots could not be read"

    # Has a forgotten instance reported data lately?
    unknown = fleet.forgotten
    window = (UNKNOWN_FOR if observed.location is not None else TERMINATED_LISTED_FOR).total_seconds()
    with_data = (filed for filed in observed.reports if filed.report.data is not ReportedData.NONE)
    for filed in with_data:
        if filed.report.instance in unknown and filed.age_seconds < window:
            return f"{filed.report.instance} reported {describe_age(filed.age_seconds)} ago, {MAY_RUN_ELSEWHERE}"

    # Has one stored a snapshot lately? Without the manifest, any instance may have stored it.
    ages = [
        snapshot.age_seconds
        for snapshot in observed.snapshots
        if snapshot.sound and snapshot.name.generation == generation
    ]
    manifest = manifest_of(observed, generation)
    if min(ages, default=window) < window and (manifest is None or manifest.instance in unknown):
        return f"a snapshot was stored {describe_age(min(ages))} ago, {MAY_RUN_ELSEWHERE}"

    return ""


def manifest_of(observed: Observation, generation: GenerationNumber) -> Manifest | None:
    """Return the newest manifest of this generation, or None if there is none or it was not read.

    The proof does not wait for an unread manifest, but the choice of the source does (`source_choice`).
    """
    manifest = observed.manifest
    return manifest if isinstance(manifest, Manifest) and manifest.name.generation == generation else None
