"""Combines the parts of the memory, and updates them in order after an observation or an action.

A round calls `remember` with its observation, and `remember_result` after its action. In between, it may read the hold
or probe the members, and then calls `remember_hold` or `remember_probe` before it decides again.

Nothing here is stored on disk. After a restart of the agent, the memory is empty, and every time begins again.
"""

from dataclasses import dataclass, field
from datetime import datetime

from agent.model.aws.lifecycle import LifecyclePhase, phase_of
from agent.model.copying import replace
from agent.model.decision.actions import Decision, Result
from agent.model.known import NOT_ASKED, Unknown
from agent.model.memory.attempts import Attempt, Attempts
from agent.model.memory.bucket import BucketMemory
from agent.model.memory.cluster import LONG_SILENT, ClusterMemory
from agent.model.memory.ec2 import Ec2Memory
from agent.model.memory.failed_reads import FailedReadsMemory
from agent.model.memory.fragmentation import FragmentationMemory
from agent.model.memory.health import HealthMemory
from agent.model.memory.hung import HungMemory
from agent.model.memory.lifecycle import LifecycleMemory
from agent.model.memory.local_etcd import LocalEtcdMemory
from agent.model.memory.polling import PollingMemory
from agent.model.memory.recovery import RecoveryMemory
from agent.model.memory.revivals import RevivalMemory
from agent.model.memory.routing import RoutingMemory
from agent.model.memory.snapshots import SnapshotMemory
from agent.model.memory.tasks import TaskMemory
from agent.model.observation import Observation
from agent.model.policy import Policy


@dataclass(frozen=True)
class Memory:
    """The state that is carried between rounds."""

    attempts: Attempts = field(default_factory=Attempts)
    polling: PollingMemory = field(default_factory=PollingMemory)
    bucket: BucketMemory = field(default_factory=BucketMemory)
    ec2: Ec2Memory = field(default_factory=Ec2Memory)
    lifecycle: LifecycleMemory = field(default_factory=LifecycleMemory)
    cluster: ClusterMemory = field(default_factory=ClusterMemory)
    health: HealthMemory = field(default_factory=HealthMemory)
    etcd: LocalEtcdMemory = field(default_factory=LocalEtcdMemory)
    recovery: RecoveryMemory = field(default_factory=RecoveryMemory)
    hung: HungMemory = field(default_factory=HungMemory)
    revivals: RevivalMemory = field(default_factory=RevivalMemory)
    snapshots: SnapshotMemory = field(default_factory=SnapshotMemory)
    tasks: TaskMemory = field(default_factory=TaskMemory)
    fragmentation: FragmentationMemory = field(default_factory=FragmentationMemory)
    routing: RoutingMemory = field(default_factory=RoutingMemory)
    failed_reads: FailedReadsMemory = field(default_factory=FailedReadsMemory)


def remember(memory: Memory, observed: Observation, policy: Policy) -> Memory:
    """Return the memory after this observation. A part that needs another's new value is updated after it."""
    # The observation does not say whether its listing has read the groups. The loop reads them whenever
    # `groups_are_due`, so ask that again, of the same memory that the loop had. An extra read of the groups is not
    # noted, so the next regular one is not postponed.
    ec2 = memory.ec2.after(observed, groups_read=groups_are_due(memory, observed.now, policy))

    # The newest record differs from the remembered one, as when a new generation has begun.
    if not isinstance(observed.head, Unknown) and observed.head != memory.bucket.head:
        memory = _for_new_generation(memory)

    bucket = memory.bucket.after(observed)
    etcd = memory.etcd.after(observed)
    ended = memory.tasks.newly_ended(observed)
    return Memory(
        attempts=memory.attempts,
        polling=memory.polling.after(observed, policy),
        bucket=bucket,
        ec2=ec2,
        lifecycle=memory.lifecycle.after(observed, previous_listing=memory.ec2.known_fleet),
        cluster=memory.cluster.after(observed, reload_became_due=etcd.must_reload and not memory.etcd.must_reload),
        health=memory.health.after(observed),
        etcd=etcd,
        recovery=memory.recovery.after(
            observed, bucket, ec2, last_ec2=memory.ec2, last_manifest=memory.snapshots.manifest, ended=ended
        ),
        hung=memory.hung.after(observed),
        revivals=memory.revivals.after(observed),
        snapshots=memory.snapshots.after(observed, bucket.head, ended),
        tasks=memory.tasks.after(ended),
        fragmentation=memory.fragmentation.after(observed, policy),
        routing=memory.routing.after(observed, policy),
        failed_reads=memory.failed_reads.after(observed),
    )


def _for_new_generation(memory: Memory) -> Memory:
    """Forget the outage, the removals and the failed joins of the previous generation: none applies to the new one."""
    return replace(
        memory,
        cluster=replace(memory.cluster, no_quorum_since=None, removed=frozenset(), lost_learner_slot=False),
        etcd=replace(memory.etcd, unsettled_since=None, failed_join=None),
        recovery=memory.recovery.for_new_generation(),
        hung=HungMemory(),
        revivals=RevivalMemory(),
    )


def remember_hold(memory: Memory, observed: Observation) -> Memory:
    """Return the memory after the extra read of the hold that precedes an action."""
    if observed.hold == NOT_ASKED:
        return memory
    polling = replace(memory.polling, asked_at={**memory.polling.asked_at, "hold": observed.now})
    bucket = memory.bucket.with_hold_from(observed)
    return replace(memory, polling=polling, bucket=bucket, revivals=memory.revivals.after(observed))


def remember_probe(memory: Memory, observed: Observation) -> Memory:
    """Return the memory after the probe that precedes an action.

    `remember` has already seen this round, and only the health memory needs the probe. It keeps the probe's entries
    due. So a member that has failed the probe counts as working only once it has applied them.
    """
    return replace(memory, health=memory.health.after(observed))


def remember_result(memory: Memory, decision: Decision, result: Result, now: datetime) -> Memory:
    """Return the memory after an action, which has ended at `now`."""
    attempt = Attempt(decision.action, result.outcome, now, result.trouble)
    head = memory.bucket.head
    return replace(
        memory,
        attempts=memory.attempts.after(attempt),
        polling=memory.polling.after_attempt(attempt, head, memory.routing),
        lifecycle=memory.lifecycle.after_attempt(attempt),
        cluster=memory.cluster.after_attempt(attempt),
        etcd=memory.etcd.after_attempt(attempt),
        recovery=memory.recovery.after_rule(decision.rule, head, memory.polling.as_of or now, now),
        revivals=memory.revivals.after_attempt(attempt),
        tasks=memory.tasks.after_attempt(attempt),
        routing=memory.routing.after_attempt(attempt),
    )


def groups_are_due(memory: Memory, now: datetime, policy: Policy) -> bool:
    """Return whether the next read of the fleet should also read the groups and their desired capacity.

    The groups are normally read every `groups_interval`. While a rule waits for a change that only they show, they are
    read with every listing.
    """
    read_at = memory.ec2.groups_read_at
    lifecycle = memory.lifecycle
    if read_at is None or memory.etcd.unsettled_since is not None:
        return True  # they were never read, or the local etcd is no working voter
    if lifecycle.terminating_since is not None or lifecycle.launching_since is not None:
        return True  # this instance launches or terminates: see which others do, and whether its hook waits by now
    if lifecycle.depends_on_listing and now - read_at >= policy.patient_trouble_interval:
        return True  # IMDS would not report this instance's termination: see whether it has begun
    if lifecycle.protected and policy.protect_voters:
        return True  # this instance is protected from scale-in: see whether the desired capacity has fallen
    up = memory.ec2.fleet.up if memory.ec2.fleet else ()
    if any(phase_of(instance.lifecycle) is LifecyclePhase.REPLACING for instance in up):
        return True  # an instance's root volume is being replaced, and only its group shows when that has ended
    if policy.replace_unhealthy and now - min(memory.cluster.silent_since.values(), default=now) >= LONG_SILENT:
        return True  # a member has been silent for long: see whether its instance waits in the terminating hook
    if memory.cluster.silent_since and now - read_at >= policy.patient_trouble_interval:
        return True  # a silent member's agent may be cut off, and reboot an unhealthy voter that gives no sign of life

    return now - read_at >= policy.groups_interval
