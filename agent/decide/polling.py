"""The polling intervals, chosen so that a steady state costs almost no requests. `agent.loop.facts` assigns them.

Every round reads the local disk, process and etcd. The leader's agent also reads the other members' status. AWS is read
while something is in progress, or when an interval has passed. A rule does not apply if a fact that it needs was not
read, so a mistake here costs time and never safety.

A `_…_every` function returns the interval of one read, or None for no read. Its first case that applies decides. It is
called before the reads of AWS, so `observed` has only the local facts, and the other members' status if they were
asked. The rest comes from `memory`. `observed.local` is the local etcd's status, and `observed.membership` is known
only if a quorum has answered through that etcd.

The policy offers these intervals, here with their defaults:

    busy_interval              250 ms   between rounds while a change is in progress; it grows to `patient_interval`
    trouble_interval           2 s      between listings during a change; it grows to `patient_trouble_interval`
    loop_interval              3 s      between rounds while no action is needed
    patient_interval           5 s      for a read that something waits for, perhaps for long
    patient_trouble_interval   15 s     for a read that is less urgent, or costs more
    fleet_interval             1 min    between the leader's listings while all is well
    groups_interval            5 min    between its reads of the groups
    head_interval              5 min    between a serving member's checks for a newer generation

These terms recur:

- A member is *settled* if it is a voter with a leader, and a quorum answers through it (`is_settled`).
- A voter's *turn* is its place in the order in which the voters take snapshots, counted from 0 (`backup_turns`).
- In a large fleet, the agents without a member form a *queue*, and those far back read less often (`large_fleet`).
- A *standby* is a learner in a cluster that has all the voters it needs (`is_standby`).
- An agent is *without a cluster* if no quorum answers, and no election explains that (`without_a_cluster`).
- The bucket *lacks the own generation* if the disk's generation is later than any record, as after it was emptied.
"""

from __future__ import annotations

from datetime import datetime, timedelta

from agent.decide.alerts.location import foreign_agents
from agent.decide.clients.dns import unchecked_for
from agent.decide.lifecycle.drain import LEAVE_NOW_BELOW
from agent.decide.lifecycle.scale_in_protection import may_be_protected
from agent.decide.recovery.next_generation import STAY_DOWN
from agent.decide.shared.failover import has_unresponsive_member
from agent.decide.shared.large_fleet import is_far_back_in_queue, min_fleet_interval
from agent.decide.shared.missing_generation import lacks_own_generation
from agent.decide.shared.root_keys import must_issue_before_replacement
from agent.decide.shared.voters import has_enough_voters, is_standby, standby_listing
from agent.decide.situation import without_a_cluster
from agent.decide.upgrade.installed_version import changes_version
from agent.decide.upkeep import backup_turns, maintenance_window, restore_tests, snapshots
from agent.decide.volumes.copy_expiry import may_expire_copies
from agent.model.bucket.catalogue import newest_snapshot
from agent.model.bucket.handover import applying_to
from agent.model.bucket.log_archive import ShippingState, check_every
from agent.model.decision.tasks import TaskEnded, TaskRunning, blocking_task
from agent.model.etcd.cluster import Member, Membership, MemberStatus, quorum_of
from agent.model.host.certificates import IssuedCertificates
from agent.model.host.disk import Data, Disk, EtcdRunning, EtcdStopped, Stage
from agent.model.known import Unknown, UnknownReason
from agent.model.memory import Memory
from agent.model.memory.ec2 import LONGEST_EC2_GAP
from agent.model.memory.local_etcd import CRASH_LOOP_EXITS
from agent.model.observation import BucketUnsound, Observation, is_settled
from agent.model.policy import Policy

EVERY_ROUND = timedelta(0)

IDLE_CHECK_EVERY = timedelta(hours=1)
"""An idle cluster takes no snapshots. This often the agent checks that the last one still exists."""

HOLD_HEAD_INTERVALS = 3
"""While there is no hold, it is read once in this many `head_interval`s, only to be shown. The loop also reads it
before each action that a hold suspends."""

HOURLY_HEAD_INTERVALS = 12
"""The rarest reads are made once in this many `head_interval`s. By default, that is an hour."""

SHARE_OF_THE_WAIT = 1 / 50
"""The polling interval as a share of the wait so far: 1.2 s after a minute, 12 s after ten, within policy limits."""

UNREAD_RECORD_EVERY = timedelta(seconds=45)
"""A record that is invalid is read again this often, so that `status` soon shows the repair."""

CUT_OFF_EVERY = timedelta(seconds=1)
"""Between the rounds of an agent that cannot reach S3 while its etcd runs. Its generation may have been replaced."""

METRICS_EVERY = timedelta(seconds=10)
"""Between reads of etcd's metrics, which have about 170 kB. It takes four reads to establish that the leader's disk is
slow, so a longer interval would delay the transfer of the leadership."""

TRUST_EVERY = timedelta(seconds=30)
"""Between handshakes that show which CAs the members trust. An etcd's CAs change only when it starts."""


# ---- Whether a read is due ------------------------------------------------------------------------------------------


def is_due(fact: str, every: timedelta | None, observed: Observation, memory: Memory) -> bool:
    """Return whether `every` has passed since the last read of `fact`, and so has any backoff after throttling.

    `fact` is the name of the Observation's field, such as "fleet". The memory keeps the times of reads under those
    names. A fact without such a time is due at once, so an action makes a fact due by deleting its time.
    """
    last = memory.polling.asked_at.get(fact)
    backoff = memory.polling.backoffs.get(fact)
    if every is None or (backoff is not None and observed.now < backoff.until):
        return False
    return last is None or observed.now - last >= every


def needs_every_status(observed: Observation, memory: Memory, policy: Policy) -> bool:
    """Return whether this agent's rules need the other members' status in every round, even while all answer."""
    # The leader's agent removes members. Scale-in protection, a restart to load new CAs (`must_reload`) and a doubt
    # about the data all depend on the state of every member.
    doubts_data = bool(memory.cluster.differing) or snapshots.is_behind_a_snapshot(observed, memory)
    return observed.local_is_leader or policy.protect_voters or memory.etcd.must_reload or doubts_data


def absence_timer_at_risk(observed: Observation, memory: Memory, policy: Policy) -> bool:
    """Return whether to read the fleet despite a backoff, so that the timer of a missing instance keeps running.

    An instance counts as gone once EC2 has not known it for five minutes. That timer starts again if EC2 gives no
    answer for `LONGEST_EC2_GAP`, so under throttling it might never run out.
    """
    # `listed_at` has the times of EC2's answers, and is empty unless such a timer runs. The timer is at risk once the
    # last answer is a quarter of the gap old, which leaves time for several attempts. After the whole gap, the timer
    # starts again anyway.
    listed_at = memory.ec2.listed_at
    if not listed_at or not LONGEST_EC2_GAP / 4 < observed.now - listed_at[-1] <= LONGEST_EC2_GAP:
        return False

    # Even so, keep a short pause between attempts. `tried_at` is None if the last round made the fleet due at once.
    tried_at = memory.polling.asked_at.get("fleet")
    may_try_again = tried_at is None or observed.now - tried_at >= min(policy.trouble_interval, policy.loop_interval)
    return (
        may_try_again
        and not is_far_back_in_queue(observed, memory)
        and _wanted_fleet_interval(observed, memory, policy) is not None
    )


# ---- The first generation, IMDS and the other members ---------------------------------------------------------------


def bucket_every(_observed: Observation, memory: Memory, policy: Policy) -> timedelta | None:
    """The bucket's conditional writes are tested until they pass. An operator may correct a bucket that failed."""
    if isinstance(memory.bucket.verdict, BucketUnsound):
        return policy.fleet_interval
    return policy.patient_interval if memory.bucket.verdict is None else None


def bucket_rules_every(observed: Observation, memory: Memory, policy: Policy) -> timedelta | None:
    """The bucket's lifecycle rules are read until it is known that none can expire a record.

    Until then, a bucket without records does not prove a first start. This schedule is only for the first generation:
    a recovery that needs the rules reads them in `agent.loop.observe`.
    """
    rules = memory.bucket.rules
    if not _may_form(observed, memory):
        return None
    if isinstance(rules, Unknown):
        return policy.patient_interval
    may_expire_records = rules.records is not None  # `records` is the lifecycle rule that would expire them
    return policy.fleet_interval if may_expire_records else None


def lifecycle_every(observed: Observation, memory: Memory, policy: Policy) -> timedelta:
    """IMDS is read more often while an instance launches or terminates, because a hook may be waiting."""
    steady = _has_data(observed) and memory.lifecycle.terminating_since is None
    return policy.loop_interval if steady else policy.busy_interval


def listening_every(observed: Observation, memory: Memory, _policy: Policy) -> timedelta | None:
    """The client ports are probed while this instance may create the first generation."""
    return EVERY_ROUND if _may_form(observed, memory) else None


def _may_form(observed: Observation, memory: Memory) -> bool:
    """Return whether this instance may create the first generation: the bucket had none, and the disk has no data."""
    return memory.bucket.no_generation_since is not None and not _has_data(observed)


def others_every(observed: Observation, memory: Memory, _policy: Policy) -> timedelta | None:
    """The other members are asked if the local etcd gave no member list, and while this instance terminates.

    This comes in addition to the regular check of a working cluster's members, which `agent.loop.observe` makes first.
    """
    terminating = memory.lifecycle.terminating_since is not None
    return EVERY_ROUND if terminating or not isinstance(observed.membership, Membership) else None


def metrics_every(observed: Observation, memory: Memory, _policy: Policy) -> timedelta | None:
    return METRICS_EVERY if metrics_wanted(observed, memory) else None


def metrics_wanted(observed: Observation, memory: Memory) -> list[Member]:
    """Return the voters whose metrics may show a sick disk.

    - A silent voter may be blocked by its disk.
    - The leader's agent measures how long its own member takes to sync the raft log. If that is slow, it measures all
      voters, to find a faster leader. A single voter has no other to hand the leadership to, and is not measured.
    """
    voters = observed.membership.voters if isinstance(observed.membership, Membership) else ()
    silent = [voter for voter in voters if isinstance(observed.answers.of.get(voter.id), Unknown)]
    if not observed.local_is_leader or not isinstance(observed.local, MemberStatus) or len(voters) == 1:
        return silent

    # In an idle cluster the leader has synced nothing since the last read, so there is nothing to measure.
    own = observed.local.member_id
    own_syncs = memory.health.syncs.get(own)
    if not silent and own_syncs is not None and own_syncs.last.applied_index == observed.local.applied_index:
        return []

    was_slow_at_last_read = memory.health.is_slow(own, reads=1)
    return [voter for voter in voters if voter.id == own or voter in silent or was_slow_at_last_read]


def reports_every(observed: Observation, memory: Memory, policy: Policy) -> timedelta | None:
    """The reports are read in every round without a cluster, because forming and recovering one depend on them."""
    return EVERY_ROUND if without_a_cluster(observed, memory, policy) else None


def alarms_every(observed: Observation, _memory: Memory, policy: Policy) -> timedelta | None:
    """etcd's alarms are read only by the leader's agent, while the database is full."""
    return policy.patient_interval if _reports_nospace(observed) else None


def spaces_every(observed: Observation, memory: Memory, policy: Policy) -> timedelta | None:
    """The leader's agent asks for the room of other members only while they wait for the maintenance window."""
    return maintenance_window.SPACES_EVERY if maintenance_window.spaces_wanted(observed, memory, policy) else None


# ---- The newest generation ------------------------------------------------------------------------------------------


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
        or memory.outages.ec2 is not None
        or observed.shipping.state is ShippingState.FAILING
    )
    if has_lost_touch:
        return policy.patient_trouble_interval
    return policy.head_interval if unread is None else UNREAD_RECORD_EVERY


def is_cut_off(observed: Observation, memory: Memory) -> bool:
    """Return whether etcd runs, and the last read of the newest record got no answer."""
    unread = memory.bucket.head_unread
    is_unanswered = unread is not None and unread.why in (UnknownReason.TIMEOUT, UnknownReason.UNREACHABLE)
    return is_unanswered and isinstance(observed.process, EtcdRunning)


def _is_being_stopped(observed: Observation, memory: Memory) -> bool:
    """Return whether `recover` is stopping this generation's writes, by an alarm in etcd or by its hold.

    The alarm reaches every member at once and costs no request, while the hold may be read only minutes later.
    """
    alarmed = isinstance(observed.local, MemberStatus) and observed.local.refuses_puts_for_recovery
    return alarmed or memory.bucket.stopped is not None


def _recovering(observed: Observation, memory: Memory) -> bool:
    """Return whether a recovery of the newest generation is under way: its loss was last proven within `STAY_DOWN`.

    Each step of a recovery proves the loss again, from a listing of its own round.
    """
    proven_at = memory.recovery.proven_lost_at
    head = memory.bucket.head
    if proven_at is None or head is None or head.generation != memory.recovery.proven_lost:
        return False
    return observed.now - proven_at <= STAY_DOWN


# ---- Snapshots and restore tests ------------------------------------------------------------------------------------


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
    if policy.nospace and _reports_nospace(observed):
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
    starts = identity is not None and identity.stage is Stage.STARTING and not _has_data(observed)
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


# ---- DNS, certificates and target groups ----------------------------------------------------------------------------


def dns_every(observed: Observation, memory: Memory, policy: Policy) -> timedelta | None:
    """The leader's agent reads the DNS records periodically.

    A follower's agent reads them only after a change of members, in case the leader's agent has not updated them.
    """
    if policy.dns is None or not is_settled(observed):
        return None
    if not observed.local_is_leader:
        # `waited` is the time since that change, or None if no check is due. The interval grows with it.
        waited = unchecked_for(observed, memory)
        return None if waited is None else min(waited / 2, policy.groups_interval)

    # Read more often until the records are known, and while a member is silent. The agent of an unreachable voter may
    # publish its own address again, after the leader's agent has dropped that address.
    unsure = memory.routing.published is None or memory.cluster.silent_since
    return policy.patient_trouble_interval if unsure else policy.groups_interval


def authorities_every(observed: Observation, memory: Memory, policy: Policy) -> timedelta | None:
    """The CAs are read rarely while the local certificates are fresh, because a rotation of the CA can wait.

    They are read often if a certificate must be issued: it is missing, old or for another address or name, its file is
    unusable, or the CA has to be tested before the root volume is replaced. `must_reload` means that etcd still has to
    restart to load changed CAs.
    """
    if not policy.issues_certificates:
        return None

    issued = observed.issued
    fresh = (
        isinstance(issued, IssuedCertificates)
        and not issued.is_due_for_renewal(observed.wall)
        and (issued.address, issued.names) == (observed.me.private_ip, policy.certificate_names)
    )
    has_bad_file = not isinstance(observed.tls, Unknown) and (observed.tls.files.unusable or observed.tls.files.misread)
    is_unusable = policy.tls_mode == "ca" and has_bad_file
    if not fresh or is_unusable or must_issue_before_replacement(observed, memory, policy):
        return policy.patient_interval
    return policy.patient_trouble_interval if memory.etcd.must_reload else policy.head_interval


def trusting_every(observed: Observation, memory: Memory, policy: Policy) -> timedelta | None:
    """Handshakes show which CAs each member trusts. They take milliseconds, and run in every round before a reload."""
    # `tls_also` is set during a change of the TLS mode. An instance without certificates may then create the first CA,
    # but only if no member trusts one yet. If a member does, the CA was deleted, and a new one would not fit.
    if policy.tls_also and observed.issued is None:
        return EVERY_ROUND
    if not policy.issues_certificates or not isinstance(observed.local, MemberStatus):
        return None
    return EVERY_ROUND if memory.etcd.must_reload else TRUST_EVERY


def targets_every(observed: Observation, memory: Memory, policy: Policy) -> timedelta | None:
    """Target groups are read at once when this member starts to serve or to leave, else to detect outside changes."""
    waits_to_join = memory.cluster.membership is not None and not _has_data(observed)
    if not policy.target_groups or not (is_settled(observed) or is_standby(observed, memory) or waits_to_join):
        return None

    # AWS reclaims this spot instance within a minute. The remaining rounds are needed for the member's removal.
    spot = memory.lifecycle.spot
    if spot is not None and spot.is_termination and spot.at - observed.wall < LEAVE_NOW_BELOW:
        return None

    last_read_at = memory.polling.asked_at.get("targets")
    changes = (memory.etcd.serving_since, memory.lifecycle.terminating_since)
    if last_read_at is not None and any(changed_at is not None and last_read_at < changed_at for changed_at in changes):
        return EVERY_ROUND

    steady = memory.routing.targets is not None and memory.lifecycle.terminating_since is None
    return policy.groups_interval if steady else policy.patient_trouble_interval


def _reports_nospace(observed: Observation) -> bool:
    """Return whether the local etcd is the leader and its status reports a full database."""
    status = observed.local
    return observed.local_is_leader and isinstance(status, MemberStatus) and status.is_full


# ---- Other objects in the bucket ------------------------------------------------------------------------------------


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

    is_normal = memory.bucket.hold is None and not (handover and handover.is_open)
    if not is_normal:
        return policy.patient_trouble_interval

    # The outage may be a handover that this agent has not read yet, which has moved the quorum to unmanaged members.
    if may_prove_a_loss(observed, memory, policy):
        return policy.head_interval

    return HOLD_HEAD_INTERVALS * policy.head_interval


def restart_every(_observed: Observation, memory: Memory, _policy: Policy) -> timedelta | None:
    """The request for a restart is read only when the command `restart` asks for that, through the agent's port."""
    return EVERY_ROUND if "restart" in memory.polling.prompted else None


# ---- The time between rounds ----------------------------------------------------------------------------------------


def waiting_interval(observed: Observation, memory: Memory, policy: Policy) -> timedelta:
    """Return the time between rounds while something is in progress. It grows with the duration of the wait."""
    if is_far_back_in_queue(observed, memory):
        return policy.patient_interval
    # Count from the start of the roll call, if one runs. So the rounds are fast again while the agents answer it.
    since = memory.recovery.roll_call_since or memory.etcd.unsettled_since or memory.lifecycle.terminating_since
    return growing_interval(since, observed.now, policy.busy_interval, policy.patient_interval)


def growing_interval(since: datetime | None, now: datetime, least: timedelta, most: timedelta) -> timedelta:
    """Return a fixed share of the time elapsed since `since`, clamped to `least` and `most`."""
    waited = timedelta(0) if since is None else now - since
    return max(least, min(most, waited * SHARE_OF_THE_WAIT))


# ---- The fleet ------------------------------------------------------------------------------------------------------


def may_prove_a_loss(observed: Observation, memory: Memory, policy: Policy) -> bool:
    """Return whether a proof of loss could succeed now, as far as timing goes.

    That is never so while a quorum answers. It also requires that no leader has been seen for `leaderless_grace`, or
    that a roll call runs, which can prove the loss sooner.
    """
    since = memory.recovery.leaderless_since
    grace_is_over = since is not None and observed.now - since >= policy.leaderless_grace
    return (grace_is_over or bool(memory.recovery.roll_call)) and not isinstance(observed.membership, Membership)


def fleet_every(observed: Observation, memory: Memory, policy: Policy) -> timedelta | None:
    """The agents of a large fleet read less often than each alone would, because they share EC2's quota."""
    wanted = _wanted_fleet_interval(observed, memory, policy)
    # Without a target state in IMDS, a healthy follower's agent would notice its own termination minutes late.
    if memory.lifecycle.depends_on_listing and (wanted is None or wanted > policy.patient_trouble_interval):
        wanted = policy.patient_trouble_interval
    return None if wanted is None else max(wanted, min_fleet_interval(observed, memory, policy))


def _wanted_fleet_interval(observed: Observation, memory: Memory, policy: Policy) -> timedelta | None:
    """Return the interval for a small fleet. A healthy follower's agent has none, except for scale-in protection."""
    if _recovering(observed, memory):
        return EVERY_ROUND
    if memory.lifecycle.terminating_since is not None:
        return _trouble_interval(memory.lifecycle.terminating_since, observed, policy)

    # A member of a working cluster. The leader's agent watches the fleet, and removes members. A follower's agent takes
    # that over only if a member stays silent or stalled.
    if is_settled(observed):
        if memory.ec2.fleet is None or memory.lifecycle.launching_since is not None:  # a launching hook may wait
            return policy.patient_trouble_interval
        if not observed.local_is_leader and has_unresponsive_member(observed, memory):
            return policy.patient_trouble_interval
        if not observed.local_is_leader:
            return policy.fleet_interval if _may_need_protection(observed, memory, policy) else None
        return _interval_if_unresponsive(observed, memory, policy) or policy.fleet_interval
    if is_standby(observed, memory) and _awaits_no_promotion(observed, memory, policy):
        return policy.fleet_interval

    # A learner whose etcd does not answer would pass for a restart below. But the rule for its promotion runs on the
    # other members' list, and needs a listing.
    if _runs_a_learner(observed, memory):
        return _trouble_interval(memory.etcd.unsettled_since, observed, policy)

    # This instance has no working member. A restart of etcd on its own data needs no listing, unless etcd keeps
    # exiting or the cluster is in trouble. If etcd keeps exiting, its member may have been removed. Only the other
    # members can confirm that, and only EC2 knows their addresses.
    is_plain_restart = _restarts_in_place(observed) and not lacks_own_generation(observed, memory)
    has_lost_its_leader = memory.cluster.membership is not None and memory.recovery.leaderless_since is not None
    is_in_trouble = has_lost_its_leader or without_a_cluster(observed, memory, policy)
    if is_plain_restart and memory.etcd.quick_exits == 0 and not is_in_trouble:
        return None

    return _trouble_interval(memory.etcd.unsettled_since, observed, policy)


def _awaits_no_promotion(observed: Observation, memory: Memory, policy: Policy) -> bool:
    """Return whether the last listing lets this learner stay a standby, as `promote_local_learner` judges that.

    Otherwise that rule needs a recent listing: a voter is terminating, or the last reads have failed.
    """
    membership = memory.cluster.membership
    listing = standby_listing(observed, memory, policy)
    return membership is not None and listing is not None and has_enough_voters(membership, listing)


def _may_need_protection(observed: Observation, memory: Memory, policy: Policy) -> bool:
    """Return whether this follower's agent must list the fleet to manage its instance's scale-in protection.

    Protection may have to be removed if the instance has it. It may have to be set if a voter does not work, or if the
    cluster can spare no voter. Both decisions need the desired capacity and the lifecycle states from a listing.
    """
    voters = observed.membership.voters if isinstance(observed.membership, Membership) else ()
    unwell = any(not observed.answers.works(voter.id) for voter in voters)
    tolerates_no_failure = len(voters) - quorum_of(len(voters)) < 1
    return policy.protect_voters and bool(may_be_protected(memory) or unwell or tolerates_no_failure)


def _interval_if_unresponsive(observed: Observation, memory: Memory, policy: Policy) -> timedelta | None:
    """Return the interval between listings while a member is silent, to see its termination early. None if none is."""
    silent_since = [
        memory.cluster.silent_since.get(member_id, observed.now)
        for member_id in observed.answers.of
        if not observed.answers.answered(member_id)
    ]
    return _trouble_interval(min(silent_since), observed, policy) if silent_since else None


def _trouble_interval(since: datetime | None, observed: Observation, policy: Policy) -> timedelta:
    """Return the interval between listings for trouble that began at `since`. It grows as the trouble lasts."""
    return growing_interval(since, observed.now, policy.trouble_interval, policy.patient_trouble_interval)


# ---- The state of the local member ----------------------------------------------------------------------------------


def _restarts_in_place(observed: Observation) -> bool:
    """Return whether etcd can restart without EC2: on its own data, at the same address, with the same version.

    Another etcd version is checked against the other members, and after a reboot only EC2 knows their addresses.
    """
    if not isinstance(observed.disk, Disk) or observed.disk.identity is None:
        return False

    identity = observed.disk.identity
    moved = (identity.instance, identity.peer_url) != (observed.me.instance, observed.me.peer_url)
    learner = isinstance(observed.local, MemberStatus) and observed.local.is_learner
    return observed.disk.data is Data.PRESENT and not moved and not learner and not changes_version(observed)


def _runs_a_learner(observed: Observation, memory: Memory) -> bool:
    """Return whether etcd runs here, and the last member list has this instance's member as a learner."""
    membership = memory.cluster.membership
    if membership is None or not isinstance(observed.process, EtcdRunning):
        return False
    return any(observed.me.peer_url in learner.peer_urls for learner in membership.learners)


def _has_data(observed: Observation) -> bool:
    return isinstance(observed.disk, Disk) and observed.disk.data is Data.PRESENT


def _has_member_stage(observed: Observation) -> bool:
    """Return whether the identity file says `member`. It does not during a first start or a join, or once fenced."""
    identity = observed.disk.identity if isinstance(observed.disk, Disk) else None
    return identity is not None and identity.stage is Stage.MEMBER


def keeps_failing(observed: Observation, memory: Memory) -> bool:
    """Return whether etcd keeps exiting or a write to the disk failed. The round then inspects the data and host."""
    if not isinstance(observed.process, EtcdStopped) or not _has_data(observed):
        return False
    return memory.etcd.quick_exits >= CRASH_LOOP_EXITS or memory.attempts.disk_failed_at is not None


def may_be_last_voter(observed: Observation, memory: Memory) -> bool:
    """Return whether this terminating instance has data, a stopped etcd and no quorum.

    Its disk may then have the last copy of the newest writes, so its raft log must be saved before the instance ends.
    """
    stopped = isinstance(observed.process, EtcdStopped) and _has_data(observed)
    return stopped and memory.lifecycle.terminating_since is not None and isinstance(observed.membership, Unknown)
