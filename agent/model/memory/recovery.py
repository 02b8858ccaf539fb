"""What an agent remembers while no quorum answers: the evidence that a proof of loss needs, and its result."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime

from agent.model.aws.ebs import EbsVolume
from agent.model.aws.fleet import TERMINATED_LISTED_FOR
from agent.model.aws.partial_listing import described
from agent.model.bucket.generation import Claim, GenerationRecord
from agent.model.bucket.member_instance import named_instances
from agent.model.bucket.snapshot import Manifest
from agent.model.copying import replace
from agent.model.decision.tasks import ReplayArchive, RescueLog, TaskEnded
from agent.model.ids import GenerationNumber, InstanceId, VolumeId
from agent.model.known import NOT_ASKED, Unknown, known_or
from agent.model.memory.bucket import BucketMemory
from agent.model.memory.ec2 import Ec2Memory
from agent.model.memory.expected_instances import Expected, after_a_listing, after_reports
from agent.model.memory.roll_call import roll_call
from agent.model.observation import Observation

RECOVER_RULE = "recover"
"""The name of the rule that applies only when the generation is proven lost."""

AWAIT_COPY_RULE = "await-copy"
"""The name of the rule that applies while a rescue copies the data. It proves no loss, but keeps an earlier proof."""


@dataclass(frozen=True)
class RecoveryMemory:
    """The state of a possible recovery."""

    # The evidence
    leaderless_since: datetime | None = None  # since when this agent has seen no leader; kept while that is unknown
    named_since: Mapping[InstanceId, datetime] = field(default_factory=dict)
    """Since when this agent has known each instance from the newest generation's documents or reports. It asks EC2 for
    these instances by ID, in case a listing omits them."""
    claimed_since: datetime | None = None  # since when this initial member has had its claim to the newest generation
    expected: Expected = field(default_factory=dict)  # the instances seen in listings and reports
    roll_call: str = ""  # the digest of the last listing and the last reports; "": there is no roll call
    roll_call_since: datetime | None = None  # the round that first found that digest

    # The proof
    proven_lost: GenerationNumber | None = None  # the generation that was proven lost; a leader or a quorum clears it
    proven_lost_at: datetime | None = None  # the last round that relied on that proof
    proven_lost_since: datetime | None = None  # when the first such round began; stale while `proven_lost` is None

    # The sources
    replay: TaskEnded | None = None  # this agent's last replay of the log archive that succeeded or failed for good
    rescue_trouble: str = ""
    """Why this disk's raft log can never be rescued. It is included in reports until the next generation."""
    ebs: Mapping[VolumeId, EbsVolume | None] = field(default_factory=dict)
    """The awaited kept volumes, by EC2's last answer. It is empty after a failed read."""
    ebs_before: Mapping[VolumeId, EbsVolume | None] = field(default_factory=dict)
    """The answer before that. A volume counts as deleted only if two answers in a row lack it."""

    def after(
        self, observed: Observation, bucket: BucketMemory, manifest: Manifest | None, ended: TaskEnded | None
    ) -> RecoveryMemory:
        """Return the memory after this round. `expecting` and `after_roll_call` then update their own fields."""
        updated = self._after_task(ended)
        if not isinstance(observed.claim, Unknown):
            claimed_since = (self.claimed_since or observed.now) if isinstance(observed.claim, Claim) else None
            updated = replace(updated, claimed_since=claimed_since)
        if observed.ebs != NOT_ASKED:
            updated = replace(updated, ebs=known_or(observed.ebs, {}), ebs_before=self.ebs)

        # A quorum ends the outage.
        if not isinstance(observed.membership, Unknown):
            return replace(updated, leaderless_since=None, named_since={}, proven_lost=None, proven_lost_at=None)

        # Collect the named instances even if a leader is seen, because that leader may serve no reads. EC2 would
        # otherwise never be asked about them, and `status` would say that the recovery waits for them.
        named_now = named_instances(
            bucket.head, bucket.formed, known_or(observed.reports, ()), manifest, observed.served_manifest
        )
        named = sorted({*self.named_since, *named_now})
        updated = replace(updated, named_since={name: self.named_since.get(name, observed.now) for name in named})
        if observed.leader_seen is True:
            return replace(updated, leaderless_since=None, proven_lost=None, proven_lost_at=None)

        is_unknown = isinstance(observed.leader_seen, Unknown) or isinstance(observed.process, Unknown)
        return updated if is_unknown else replace(updated, leaderless_since=self.leaderless_since or observed.now)

    def expecting(self, observed: Observation, before: Ec2Memory, after: Ec2Memory) -> RecoveryMemory:
        """Return the memory with `expected` updated. `before` and `after` are EC2's memory around this round."""
        if not isinstance(observed.membership, Unknown):
            return replace(self, expected={})

        # An outage begins with the last listing before it. That counts only if it is so recent that EC2 would still
        # show the instances that were terminated since.
        expected = self.expected
        read_at = before.fleet_read_at
        if not expected and before.fleet is not None and read_at is not None:
            is_recent = observed.now - read_at < TERMINATED_LISTED_FOR
            if is_recent:
                expected = after_a_listing(expected, before.fleet, read_at)

        if not isinstance(observed.reports, Unknown):
            expected = after_reports(expected, observed.reports, observed.now)
        if described(observed.fleet) is not None and after.fleet is not None:
            expected = after_a_listing(expected, after.fleet, observed.now)

        return replace(self, expected=expected)

    def after_roll_call(self, observed: Observation, ec2: Ec2Memory) -> RecoveryMemory:
        """Return the memory with the roll call's digest updated. A round without the reports keeps the last one."""
        if self.leaderless_since is None or ec2.fleet is None:
            digest = ""
        elif isinstance(observed.reports, Unknown):
            digest = self.roll_call
        else:
            digest = roll_call(ec2.fleet, observed.reports)

        if digest == self.roll_call:
            return self
        return replace(self, roll_call=digest, roll_call_since=observed.now if digest else None)

    def after_rule(self, rule: str, head: GenerationRecord | None, began: datetime, now: datetime) -> RecoveryMemory:
        """Record that the generation is lost if the rule that decided this round relies on that.

        `began` is the start of the round, and `now` the end of its action.
        """
        if head is None:
            return self
        lost = rule == RECOVER_RULE or (rule == AWAIT_COPY_RULE and self.proven_lost == head.generation)
        if not lost:
            return self

        since = began if self.proven_lost != head.generation else self.proven_lost_since
        return replace(self, proven_lost=head.generation, proven_lost_at=now, proven_lost_since=since)

    def _after_task(self, ended: TaskEnded | None) -> RecoveryMemory:
        """Keep a rescue's permanent failure and a replay's outcome. They must outlast the start of the next task."""
        match ended:
            case TaskEnded(task=RescueLog(), trouble=Unknown() as why, final=True):
                return replace(self, rescue_trouble=why.detail)
            case TaskEnded(task=ReplayArchive(), trouble=None) | TaskEnded(task=ReplayArchive(), final=True):
                return replace(self, replay=ended)
            case _:
                return self
