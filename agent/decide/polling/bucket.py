"""How often each object in the bucket is read.

A member is *settled* if it is a voter with a leader, and a quorum answers through it. A voter's *turn* is its place in
the order in which the voters take snapshots, counted from 0.
"""

from datetime import timedelta

from agent.decide.alerts.location import foreign_agents
from agent.decide.polling.conditions import (
    has_data,
    is_cut_off,
    may_be_last_voter,
    may_form,
    may_prove_a_loss,
    reports_nospace,
)
from agent.decide.polling.timing import EVERY_ROUND, growing_interval
from agent.decide.shared.missing_generation import lacks_own_generation
from agent.decide.shared.voters import is_standby
from agent.decide.situation import without_a_cluster
from agent.decide.upkeep import backup_turns, restore_tests, snapshots
from agent.decide.volumes.copy_expiry import may_expire_copies
from agent.model.bucket.catalogue import newest_snapshot
from agent.model.bucket.handover import applying_to
from agent.model.bucket.log_archive import ShippingState, check_every
from agent.model.decision.tasks import TaskEnded, TaskRunning, blocking_task
from agent.model.etcd.cluster import MemberStatus
from agent.model.host.disk import Disk, EtcdRunning, EtcdStopped, Stage
from agent.model.known import Unknown, UnknownReason, known_or
from agent.model.memory import Memory
from agent.model.observation import BucketUnsound, Observation, is_settled
from agent.model.policy import Policy

IDLE_CHECK_EVERY = timedelta(hours=1)
"""An idle cluster takes no snapshots. This often the agent checks that the last one still exists."""

HOLD_HEAD_INTERVALS = 3
"""While there is no hold, it is read once in this many `head_interval`s, only to be shown. The loop also reads it
before each action that a hold suspends."""

HOURLY_HEAD_INTERVALS = 12
"""The rarest reads are made once in this many `head_interval`s. By default, that is an hour."""

UNREAD_RECORD_EVERY = timedelta(seconds=45)
"""A record that is invalid is read again this often, so that `status` soon shows the repair."""

CUT_OFF_EVERY = timedelta(seconds=1)
"""Between the rounds of an agent that cannot reach S3 while its etcd runs. Its generation may have been replaced."""

# ---- The bucket itself -----------------------------------------------------------------------------------------------


def bucket_every(_observed: Observation, memory: Memory, policy: Policy) -> timedelta | None:
    """The bucket's conditional writes are tested until they pass. An operator may correct a bucket that failed."""
    if isinstance(memory.bucket.verdict, BucketUnsound):
        return policy.fleet_interval
    return policy.patient_interval if memory.bucket.verdict is None else None


def bucket_rules_every(observed: Observation, memory: Memory, policy: Policy) -> timedelta | None:
    """The bucket's lifecycle rules are read until it is known that none can expire a record.

    Until then, a bucket without records does not prove a first start. This schedule is only for the first generation:
    a recovery that needs the rules reads them in `agent.loop.reads.recovery`.
    """
    rules = memory.bucket.rules
    if not may_form(observed, memory):
        return None
    if isinstance(rules, Unknown):
        return policy.patient_interval
    may_expire_records = rules.records is not None  # `records` is the lifecycle rule that would expire them
    return policy.fleet_interval if may_expire_records else None


# ---- The newest generation -------------------------------------------------------------------------------------------


def head_every(observed: Observation, memory: Memory, policy: Policy) -> timedelta:
    """The newest record is read rarely while the member serves, and often while its generation may be replaced."""
    if may_prove_a_loss(observed, memory, policy) or _is_being_stopped(observed, memory):
        return EVERY_ROUND  # the generation may be proven lost in any round, or be replaced already
    if is_cut_off(observed, memory) and _has_member_stage(observed):
        return CUT_OFF_EVERY

    # `formed.json` is read with the record. Until it exists, instances that want to join are waiting for it. So the
    # reads become rare only once the generation has formed.
    formed = memory.bucket.formed is not None and not lacks_own_generation(observed, memory)
    if formed and (is_settled(observed) or is_standby(observed, memory)):
        return min(_serving_head_interval(observed, memory, policy), policy.head_interval)

    if isinstance(observed.process, EtcdRunning) and _has_member_stage(observed):
        return policy.patient_interval  # serving or trying to: a newer generation would fence this member
    # This instance is starting, joining or fenced, or its etcd is stopped. During a long wait, the rounds slow down.
    return EVERY_ROUND


def _serving_head_interval(observed: Observation, memory: Memory, policy: Policy) -> timedelta:
    """Return how often a serving member's agent looks for a newer generation."""
    # `unread` says why the last read failed, if it did. An error from S3, throttling or a denial is retried soon. A
    # read without any answer is handled by the caller (`is_cut_off`), and an invalid record by the last line.
    unread = memory.bucket.head_unread
    if unread is not None and unread.why in (UnknownReason.FAILED, UnknownReason.THROTTLED, UnknownReason.DENIED):
        return policy.patient_interval

    # A quorum that has lost touch with a member or with AWS may look dead from outside. An operator may then exclude
    # its instances and begin a new generation. Both clusters would serve until the old one's agents read that record.
    has_lost_touch = (
        memory.cluster.silent_since
        or memory.failed_reads.ec2 is not None
        or observed.shipping.state is ShippingState.FAILING
    )
    if has_lost_touch:
        return policy.patient_trouble_interval
    return policy.head_interval if unread is None else UNREAD_RECORD_EVERY


def _is_being_stopped(observed: Observation, memory: Memory) -> bool:
    """Return whether `recover` is stopping this generation's writes, by an alarm in etcd or by its hold.

    The alarm reaches every member at once and costs no request, while the hold may be read only minutes later.
    """
    alarmed = isinstance(observed.local, MemberStatus) and observed.local.refuses_puts_for_recovery
    return alarmed or memory.bucket.stopped is not None


def _has_member_stage(observed: Observation) -> bool:
    """Return whether the identity file says `member`. It does not during a first start or a join, or once fenced."""
    identity = observed.disk.identity if isinstance(observed.disk, Disk) else None
    return identity is not None and identity.stage is Stage.MEMBER


# ---- Snapshots and restore tests -------------------------------------------------------------------------------------


def snapshots_every(observed: Observation, memory: Memory, policy: Policy) -> timedelta | None:
    """Return the interval for listing snapshots.

    - A settled voter lists them when the last listing suggests that it is its turn to take one.
    - The agent that ships lists them as often as it checks its chunks, which are of no use without their snapshot.
    - An agent without a cluster, or on a terminating instance that may hold the last voter, lists them in every round.
    - An initial member that must restore a snapshot lists them periodically, because S3 may have archived it.
    """
    if not is_settled(observed):
        if without_a_cluster(observed, memory, policy) or may_be_last_voter(observed, memory):
            return EVERY_ROUND
        return policy.patient_interval if _restores_a_snapshot(observed, memory) else None

    # 1. A member without a turn takes no snapshots. While another task blocks it, no snapshot could begin either.
    turn = backup_turns.backup_turn(observed, memory)
    if turn is None or blocking_task(observed.work) is not None:
        return None

    # 2. No snapshot of this generation is known.
    head = memory.bucket.head
    listed = memory.snapshots.listed
    if head is None or listed is None or memory.snapshots.read_at is None:
        return _interval_without_snapshot(observed, memory, policy)

    newest = newest_snapshot(head, listed)
    age = snapshots.last_snapshot_age(head, listed)
    # The remembered manifest may still be that of the source, which belongs to an earlier generation. The log archive
    # cannot build on that snapshot, so keep listing until a manifest of this generation has been read.
    manifest = memory.snapshots.manifest
    if newest is None or age is None or (manifest is not None and manifest.name.generation != head.generation):
        return _interval_without_snapshot(observed, memory, policy)

    # 3. Something calls for a listing before this voter's turn.
    if isinstance(observed.work, TaskEnded) and memory.snapshots.read_at < observed.work.at <= observed.now:
        return EVERY_ROUND  # to see the task's snapshot, and the older ones that can now expire
    if policy.nospace and reports_nospace(observed):
        return policy.patient_interval  # the agent frees a full database by compacting up to the newest snapshot
    if snapshots.archive_needs_snapshot(observed, manifest):
        return policy.trouble_interval  # the log archive cannot be replayed on the newest snapshot
    if snapshots.looks_rolled_back(observed, memory, manifest, head, listed):
        return policy.patient_interval  # the cluster is behind a snapshot, which a new one may have to replace
    if snapshots.is_too_new(manifest, [observed.local]) or memory.cluster.differing:
        # The newest snapshot may have to be replaced. Either it needs a later etcd version than the local one, or it
        # may have been taken from a member that differs.
        return policy.patient_trouble_interval

    # 4. It is this voter's turn, and there are new writes. The listing shows whether another voter has saved them.
    age += observed.now - memory.snapshots.read_at  # `age` was as of the last listing
    is_own_turn = backup_turns.is_turn(observed, memory, policy, age, turn)
    if is_own_turn and not snapshots.is_up_to_date(observed.local, manifest, newest):
        return policy.patient_interval

    # 5. No snapshot is due. The agent that ships, or else the first voter, checks that the last one still exists.
    #    `check_every` is None unless this agent has shipped chunks that follow that snapshot.
    shipped = observed.shipping.newest if observed.shipping.state is ShippingState.SHIPPING else None
    shipper_interval = check_every(manifest, shipped, policy.archive_interval, observed.wall)
    return shipper_interval or (IDLE_CHECK_EVERY if turn == 0 else None)


def _interval_without_snapshot(observed: Observation, memory: Memory, policy: Policy) -> timedelta:
    """Return the interval until the generation has a snapshot: every round when etcd begins to serve, then longer.

    Only a round with a listing can begin a snapshot, and another rule may take that round's action. With a fixed
    interval, the generation's first backup would then wait seconds for the next listing.
    """
    return growing_interval(memory.etcd.serving_since, observed.now, EVERY_ROUND, policy.patient_interval)


def _restores_a_snapshot(observed: Observation, memory: Memory) -> bool:
    """Return whether this is an initial member that has yet to restore its generation's source snapshot."""
    identity = observed.disk.identity if isinstance(observed.disk, Disk) else None
    starts = identity is not None and identity.stage is Stage.STARTING and not has_data(observed)
    return starts and memory.bucket.head is not None and memory.bucket.head.seed is not None


def restore_test_every(observed: Observation, memory: Memory, policy: Policy) -> timedelta | None:
    """Return the interval for reading the result of the last restore test from the bucket.

    The voter with turn 0 reads it when a test seems due, unless a test could not run a short while ago
    (`restore_test_pauses`). Any agent that last read a failed or skipped test keeps reading (`restore_test_in_doubt`).
    Its alert lasts until it sees a passed test, which the operator may have run.
    """
    every = policy.drill_interval
    if not every or not memory.snapshots.listed or isinstance(observed.work, TaskRunning):
        return None

    if memory.snapshots.restore_test_in_doubt:
        return policy.head_interval
    if not is_settled(observed) or backup_turns.backup_turn(observed, memory) != 0:
        return None

    last_test_at = memory.snapshots.restore_test_at
    if restore_tests.restore_test_pauses(memory, observed.now, policy):
        return None

    return policy.patient_interval if last_test_at is None or observed.now - last_test_at >= every else None


# ---- Other objects ---------------------------------------------------------------------------------------------------


def reports_every(observed: Observation, memory: Memory, policy: Policy) -> timedelta | None:
    """The reports are read in every round without a cluster, because forming and recovering one depend on them."""
    return EVERY_ROUND if without_a_cluster(observed, memory, policy) else None


def foreign_every(observed: Observation, memory: Memory, policy: Policy) -> timedelta | None:
    """The leader's agent reads the reports from other accounts or regions hourly.

    A recent one means that another fleet uses this bucket by mistake, which raises an alert. The reads are then more
    frequent, so that the alert ends soon after that fleet stops reporting.
    """
    if not observed.local_is_leader:
        return None
    return policy.head_interval if foreign_agents(memory) else HOURLY_HEAD_INTERVALS * policy.head_interval


def volumes_every(observed: Observation, _memory: Memory, policy: Policy) -> timedelta | None:
    """The ledger is read before a kept volume is used or retired. The leader's agent also reads it hourly."""
    if isinstance(observed.disk, Disk) and observed.disk.volume is not None:
        identity = observed.disk.identity
        is_fenced = identity is not None and identity.stage is Stage.FENCED
        if isinstance(observed.process, EtcdStopped) or is_fenced:
            return EVERY_ROUND
        if identity is not None and identity.volume is None:
            return policy.patient_trouble_interval  # etcd runs on a volume that has yet to be recorded
    return HOURLY_HEAD_INTERVALS * policy.head_interval if observed.local_is_leader else None


def copies_every(observed: Observation, memory: Memory, policy: Policy) -> timedelta | None:
    """Quarantined data is read often after a change of members, and then ever more rarely, down to once an hour.

    Older data can usually expire soon after a recovery, once the new generation has a snapshot. Data that is still
    there much later may have to stay for good.
    """
    if not may_expire_copies(observed, policy) or lacks_own_generation(observed, memory):
        return None
    stable_for = observed.now - (memory.cluster.members_since or observed.now)
    return max(policy.patient_interval, min(stable_for / 2, HOURLY_HEAD_INTERVALS * policy.head_interval))


def hold_every(observed: Observation, memory: Memory, policy: Policy) -> timedelta:
    """The hold and the handover are read rarely while there is neither, and often while either may end."""
    if _is_being_stopped(observed, memory):
        return EVERY_ROUND
    if isinstance(memory.bucket.hold, Unknown):
        return policy.patient_interval  # no read has succeeded since the agent started

    record = memory.bucket.head
    handover = applying_to(record, memory.bucket.handover)
    if handover is None and record is not None and record.is_adopted:
        return policy.trouble_interval  # `adopt` has written the record, and writes the handover after its snapshot

    # `release` names a member in the handover before it adds it. If that member is named like an instance, nothing else
    # shows that it has no agent, and `status` would say that its agent is down.
    # While S3 is silent, that read would only add a timeout to each round.
    if _has_a_member_newer_than_the_handover(observed, memory) and not is_cut_off(observed, memory):
        return policy.patient_interval

    is_normal = memory.bucket.hold is None and not (handover and handover.is_open)
    if not is_normal:
        return policy.patient_trouble_interval

    # A hold keeps the disks of a lost quorum, so it must be known before their terminating hooks time out.
    if without_a_cluster(observed, memory, policy) and _may_lose_a_disk(memory):
        return policy.patient_trouble_interval

    # The outage may be a handover that this agent has not read yet, which has moved the quorum to unmanaged members.
    if may_prove_a_loss(observed, memory, policy):
        return policy.head_interval

    return HOLD_HEAD_INTERVALS * policy.head_interval


def _may_lose_a_disk(memory: Memory) -> bool:
    fleet = memory.ec2.known_fleet
    return fleet is not None and any(instance.awaits_its_end for instance in fleet.instances)


def _has_a_member_newer_than_the_handover(observed: Observation, memory: Memory) -> bool:
    # An agent without a voter reads the member list later in its round, so it goes by that of its last round.
    of_last_round = memory.cluster.membership if memory.cluster.no_quorum_since is None else None
    membership = known_or(observed.membership, of_last_round)
    listed = () if membership is None else membership.members
    return any(member.id not in memory.bucket.members_at_handover_read for member in listed)


def restart_every(_observed: Observation, memory: Memory, _policy: Policy) -> timedelta | None:
    """The request for a restart is read only when the command `restart` asks for that, through the agent's port."""
    return EVERY_ROUND if "restart" in memory.polling.prompted else None
