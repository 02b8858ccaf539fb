"""What an agent remembers between rounds: since when each condition has held, and what it last read.

Memory is a value: `remember(memory, observation, policy)` returns the next one. A restart of the agent loses it, which
only costs time: every fact that decides anything is on disk, in etcd or in the bucket. The exception is an expected
instance that no report names (`agent.model.expected`): the next listing must show it again.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from datetime import datetime, timedelta
from typing import assert_never

from agent.model.actions import (
    Action,
    AlertOperator,
    AskToBeReplaced,
    BeginTask,
    Compact,
    CompleteHook,
    CreateAuthority,
    Decision,
    DeregisterTarget,
    EndDowngrade,
    ExpireSnapshots,
    FileReport,
    HeartbeatHook,
    IssueCertificates,
    LetRootBeReplaced,
    MoveLeader,
    NoAction,
    Outcome,
    ProtectFromScaleIn,
    PublishRecords,
    RegisterTarget,
    ReloadEtcd,
    RemoveMember,
    Result,
    StartEtcd,
    StopEtcd,
    Wait,
    WriteLocation,
)
from agent.model.certificates import IssuedCertificates
from agent.model.cluster import Answers, Membership, MemberStatus
from agent.model.copying import replace
from agent.model.disk import EtcdRunning, EtcdStopped, Stage, StartFailure
from agent.model.dns import RecordSet
from agent.model.expected import Expected, after_a_listing, after_reports
from agent.model.fleet import TERMINATED_LISTED_FOR, UNKNOWN_FOR, Fleet, FleetDescription, InstanceState, Transition
from agent.model.generation import FiledReport, Formed, GenerationRecord, Report
from agent.model.hold import Hold
from agent.model.ids import GenerationNumber, InstanceId, MemberId
from agent.model.known import NOT_ASKED, Unknown
from agent.model.lifecycle import LAUNCHING_OR_IN_SERVICE, LifecyclePhase, phase_of
from agent.model.location import Location
from agent.model.observation import BucketVerdict, Observation
from agent.model.policy import Policy
from agent.model.rollback import above_revision, is_current
from agent.model.snapshot import ListedSnapshot, Manifest, Rescued, RestoreTestRecord, RestoreTestResult
from agent.model.spot import SpotNotice
from agent.model.targets import TargetGroup
from agent.model.throttling import Backoff, backoffs_after
from agent.model.unlisted import described
from agent.model.work import Defragment, RescueLog, RestoreTest, TakeSnapshot, TaskEnded


@dataclass(frozen=True, slots=True)
class Progress:
    """A learner's progress in catching up."""

    applied_index: int
    since: datetime  # when it last advanced, or was in sync
    looked_at: datetime | None = field(default=None, compare=False)
    """When this value was last updated, whether or not the learner answered."""


@dataclass(frozen=True)  # no slots: `replace` copies its __dict__
class Memory:
    """The state that is carried between rounds. Times are monotonic. None means never seen, or no longer the case."""

    asked_at: Mapping[str, datetime] = field(default_factory=dict)
    """When each field of the Observation was last read, successfully or not."""
    as_of: datetime | None = None  # when the last round began
    head: GenerationRecord | None = None  # the newest generation, as last read
    formed: Formed | None = None  # of `head`; written once, so it never goes stale
    location: Location | None = None  # of `head`; also written once
    head_unread: Unknown | None = None  # why the last read of the newest generation, or of its location, failed
    foreign_reports: tuple[FiledReport, ...] = ()  # as last read; kept only by the leader's agent
    fleet: Fleet | None = None  # the last complete listing, updated from later partial answers
    fleet_read_at: datetime | None = None  # when the last complete listing was read
    described: FleetDescription | None = None  # EC2's last answer, if it was partial; None: it was a complete listing
    described_at: datetime | None = None  # when `described` was read
    groups_read_at: datetime | None = None  # when the desired capacity was last read
    backoffs: Mapping[str, Backoff] = field(default_factory=dict)  # for throttled reads, by Observation field
    bucket: BucketVerdict | None = None  # the result of the bucket check, which runs once
    membership: Membership | None = None  # the last member list that a quorum confirmed
    members_since: datetime | None = None  # since when the member list has been unchanged
    removed: frozenset[MemberId] = frozenset()
    """Members removed in this generation: etcd acknowledged it, or the member list dropped them. IDs never return."""
    seen_since: Mapping[MemberId, datetime] = field(default_factory=dict)
    """Since when each member has been in every member list that this agent read: a lower bound on its age."""
    silent_since: Mapping[MemberId, datetime] = field(default_factory=dict)  # for members that do not answer Status
    learners: Mapping[MemberId, Progress] = field(default_factory=dict)
    ended_since: Mapping[InstanceId, datetime] = field(default_factory=dict)
    """Since when each instance has been terminated, or unknown to EC2, in every answer of EC2."""
    listed_at: tuple[datetime, ...] = ()
    """When EC2 answered in the last five minutes, while it does not know some instance. For the safety checks."""
    no_quorum_since: datetime | None = None  # since when no round has read a member list through a quorum
    unsettled_since: datetime | None = None
    """Since when this instance has had no working member. Each step towards one restarts it."""
    assembling_since: datetime | None = None  # since when the bucket has had no generation
    heard_elsewhere: Mapping[InstanceId, datetime] = field(default_factory=dict)
    """Before the first generation: when each instance's client port last accepted a connection."""
    reported: Report | None = None  # the last report that this agent filed successfully
    reported_at: datetime | None = None  # when `reported` was filed
    report_failed: bool = False  # the last round tried to file a report, and failed
    leaderless_since: datetime | None = None
    """Since when this agent has seen no leader. Unchanged while that is unknown."""
    named_since: Mapping[InstanceId, datetime] = field(default_factory=dict)
    """Since when each instance has been named by the newest generation's documents or reports. EC2 is asked by ID."""
    expected: Expected = field(default_factory=dict)
    """While no quorum answers: the instances seen in listings and reports."""
    proven_lost: GenerationNumber | None = None  # the last generation that was proven lost; such a proof stays valid
    proven_lost_at: datetime | None = None  # the last round that relied on that proof
    rescue_trouble: str = ""
    """Why this disk's raft log can never be rescued. It is included in reports until the next generation."""
    serving_since: datetime | None = None  # since when the local etcd has been a working voter (`is_settled`)
    snapshots: tuple[ListedSnapshot, ...] | None = None  # as last listed
    snapshots_read_at: datetime | None = None
    manifest: Manifest | None = None  # the last one read
    behind_since: datetime | None = None
    """Since when the local etcd has applied more than the snapshot of `manifest` holds, or undone ones are unmarked."""
    last_drill_at: datetime | None = None  # the last restore test, or local attempt that failed permanently
    drill_failed_at: datetime | None = None  # when this agent last failed to run a restore test
    drill_in_doubt: bool = False  # the last restore test record that was read is failed or skipped
    own_lifecycle: str | None = None
    """This instance's last lifecycle state in its group. A listing that omits the instance does not change it."""
    arriving_since: datetime | None = None
    """Since when the listings have shown this instance as launching. A launching hook may be waiting."""
    leaving_since: datetime | None = None
    """Since when Auto Scaling has been terminating this instance, or returning it to the warm pool with its data."""
    end_is_confirmed: bool = False
    """Whether the group has listed this instance as terminating. A later listing that says otherwise is stale."""
    end_is_outdated: bool = False
    """Whether `Terminated` in IMDS is left over from a replacement of this instance's root volume."""
    pooled: bool = False  # this instance is in a warm pool or entering one, by the last answer of IMDS
    heartbeat_at: datetime | None = None  # the last lifecycle hook heartbeat that Auto Scaling answered
    heartbeat_tried_at: datetime | None = None  # the last heartbeat without an answer
    heartbeat_refused: bool = False  # the last one was refused: no hook is waiting, or the permission is missing
    completed: Mapping[Transition, datetime] = field(default_factory=dict)
    """When this agent last completed each of this instance's lifecycle hooks."""
    spot: SpotNotice | None = None  # as last read
    spot_since: datetime | None = None  # since when IMDS has had a spot interruption notice
    handed_over_at: datetime | None = None  # when this agent last tried to transfer leadership
    hold: Hold | Unknown | None = NOT_ASKED  # the bucket's last answer, however old; Unknown: none yet
    compacted: int | None = None  # the revision to which this agent last compacted
    defragmented: Mapping[MemberId, datetime] = field(default_factory=dict)
    """When this agent last tried to defragment each member. Cleared when it compacts."""
    protected: bool | None = None  # this instance's scale-in protection, as last read or set; None: unknown
    protection_tried_at: datetime | None = None  # when the last change of it failed; None: it succeeded
    published: frozenset[RecordSet] | None = None
    """The cluster's DNS records as last read, kept only by the leader's agent. None: they must be read."""
    names_checked_at: datetime | None = None
    """When the DNS records were last seen to include this voter's address and no former voter's."""
    publishing_refused_at: datetime | None = None  # when Route 53 last refused a change
    targets: tuple[TargetGroup, ...] | None = None
    """The target groups as last read. None: they must be read, as after a registration or deregistration."""
    targets_read_at: datetime | None = None
    registering_tried_at: Mapping[RegisterTarget | DeregisterTarget, datetime] = field(default_factory=dict)
    """When this agent last tried each registration or deregistration."""
    failures: int = 0  # consecutive failed tasks
    work_ended_at: datetime | None = None  # when the last task ended
    etcd_running_since: datetime | None = None
    etcd_ended_at: datetime | None = None  # when etcd was last found to have exited by itself
    downgrade_cancelled: bool = False  # a cancellation was tried since etcd last started, whatever the outcome
    etcd_short_lives: int = 0  # how many times in a row etcd exited soon after its start
    etcd_unexplained: int = 0
    """How many of those exits came after the last start failure or change of version, so that a fix gets a new try."""
    etcd_version: str = ""  # of the installed binary, as last read
    etcd_refused: bool = False  # this instance's disk or supervisor refused the last start of etcd
    issuing_failed_at: datetime | None = None  # when issuing certificates last failed; None: it succeeded
    must_reload: bool = False  # the local etcd trusts other authorities than those on this disk
    whole_since: datetime | None = None  # since when every member has answered, with a leader, whenever asked
    replacement_asked_at: datetime | None = None  # when this agent last tried to have this instance replaced

    @property
    def last_described(self) -> tuple[FleetDescription | None, datetime | None]:
        """EC2's last answer, complete or partial, and when it was read."""
        whole = self.described is None
        return (self.fleet, self.fleet_read_at) if whole else (self.described, self.described_at)

    @property
    def known_fleet(self) -> FleetDescription | None:
        """The last complete listing with later updates or, if there was none yet, the last partial answer."""
        return self.fleet or self.described

    def last_described_at(self, instance: InstanceId) -> datetime | None:
        """Return when AWS last described this instance, or last listed the fleet without it."""
        by_id = self.described is not None and self.described.mentions(instance)
        return self.described_at if by_id else self.fleet_read_at

    def lifecycle_was_read(self, instance: InstanceId, since: datetime) -> bool:
        """Return whether this instance's lifecycle state has been read from its group since that time."""
        listing, at = self.known_fleet, self.last_described_at(instance)
        return listing is not None and listing.lifecycle_of(instance) is not None and at is not None and at >= since

    @property
    def terminating_since(self) -> datetime | None:
        """Since when this instance has been terminating: the earlier of `leaving_since` and a spot notice."""
        interrupted = self.spot is not None and self.spot.is_termination
        times = (self.leaving_since, self.spot_since if interrupted else None)
        return min((each for each in times if each is not None), default=None)


UNAFFECTED_BY_ACTIONS = ("fleet", "bucket", "hold", "dns", "targets", "foreign_reports")
"""The fields of the Observation that keep their polling schedule after an action. All others are due at once."""

FIELDS = tuple(each.name for each in fields(Observation))

SHORT_LIFE_SECONDS = 30

LONGEST_ROUND = timedelta(seconds=30)
"""The longest that a round takes, however slow the other services are."""

LONGEST_EC2_GAP = timedelta(minutes=1)
"""If EC2 gives no answer for longer, the time for which it has not known an instance starts again."""

MIN_DEFRAGMENT_INTERVAL = timedelta(hours=1)
"""A database that is fragmented again within this time is rewritten constantly: defragmenting it does not help."""

CRASH_LOOP_EXITS = 2
"""After this many quick exits of etcd in a row, the agent looks for the cause."""

RECOVER_RULE = "recover"
"""The name of the rule that applies only when the generation is proven lost."""

AWAIT_COPY_RULE = "await-copy"
"""The name of the rule that applies while a raft log is being rescued. It proves no loss, but keeps an earlier proof.
"""


def remember(memory: Memory, o: Observation, policy: Policy) -> Memory:
    """Return the memory after this observation."""
    new_generation = not isinstance(o.head, Unknown) and o.head != memory.head
    unsettled_since = o.now if new_generation else _since(memory.unsettled_since, o.now)
    before = memory
    memory = _reset_for_new_generation(memory) if new_generation else memory
    memory = _remember_head(memory, o)
    memory = _remember_fleet(memory, o, policy)
    memory = _remember_cluster(memory, o)
    memory = _remember_unexplained_exits(_remember_process(memory, o), o, before=memory)
    memory = _remember_expected(_remember_loss(memory, o), o, before)
    memory = _remember_snapshots(memory, o)
    memory = _remember_spot(memory, o)
    memory = _remember_trust(memory, o)
    memory = _remember_dns(memory, o, policy)
    memory = remember_hold(memory, o)
    leaving_since = _leaving_since(before, memory, o)
    foreign = memory.foreign_reports if isinstance(o.foreign_reports, Unknown) else o.foreign_reports
    confirmed = memory.end_is_confirmed or _own_phase(described(o.fleet), o) is LifecyclePhase.TERMINATING
    return replace(
        memory,
        asked_at=_asked_at(memory, o),
        as_of=o.now,
        location=o.location if isinstance(o.location, Location) else None,
        foreign_reports=foreign if o.local_is_leader else (),
        bucket=memory.bucket if isinstance(o.bucket, Unknown) else o.bucket,
        targets=memory.targets if isinstance(o.targets, Unknown) else o.targets,
        targets_read_at=memory.targets_read_at if isinstance(o.targets, Unknown) else o.now,
        leaving_since=leaving_since,
        backoffs=backoffs_after(memory.backoffs, o, policy),
        end_is_confirmed=confirmed and leaving_since is not None,
        pooled=memory.pooled if isinstance(o.lifecycle_target, Unknown) else o.pooled,
        serving_since=_since(memory.serving_since, o.now) if is_settled(o) else None,
        assembling_since=_no_generation_since(memory.assembling_since, o),
        heard_elsewhere=_last_listening(memory, o),
        unsettled_since=None if is_settled(o) else unsettled_since,
    )


def _leaving_since(before: Memory, memory: Memory, o: Observation) -> datetime | None:
    """Return since when this instance has been heading for the terminating hook.

    If a root volume replacement fails, the instance is terminated: the hook waits again, so the time restarts. A
    termination that only IMDS reported is dropped once the group lists the instance as launching or in service.
    """
    was, now = _own_phase(before.known_fleet, o), _own_phase(described(o.fleet), o)
    if (was, now) == (LifecyclePhase.REPLACING, LifecyclePhase.TERMINATING):
        return o.now
    if isinstance(o.lifecycle_target, Unknown):
        refuted = now in LAUNCHING_OR_IN_SERVICE and not memory.end_is_confirmed and not memory.pooled
        return None if refuted else memory.leaving_since
    return _since(memory.leaving_since, o.now) if o.leaving else None


def _own_phase(listing: FleetDescription | None, o: Observation) -> LifecyclePhase | None:
    return None if listing is None else phase_of(listing.lifecycle_of(o.me.instance))


def _remember_spot(memory: Memory, o: Observation) -> Memory:
    """Keep the last spot notice while IMDS does not answer."""
    if isinstance(o.spot, Unknown):
        return memory
    return replace(memory, spot=o.spot, spot_since=None if o.spot is None else _since(memory.spot_since, o.now))


def _remember_dns(memory: Memory, o: Observation, policy: Policy) -> Memory:
    """Remember the DNS records. A follower's agent keeps no copy: it would be stale when its member becomes leader."""
    if policy.dns is None or isinstance(o.local, Unknown) or isinstance(o.membership, Unknown):
        return memory
    if not isinstance(o.dns, Unknown):
        wrong = policy.dns.correction(o.dns, o.membership, o.local.member_id)
        memory = replace(memory, published=o.dns, names_checked_at=None if wrong else o.now)
    return memory if o.local_is_leader else replace(memory, published=None)


def _remember_trust(memory: Memory, o: Observation) -> Memory:
    """Remember whether the local etcd must reload its trusted authorities, and since when all members have answered."""
    if isinstance(o.membership, Membership) and o.answers.of:
        statuses = [o.answers.of.get(each.id) for each in o.membership.members]
        whole = all(isinstance(each, MemberStatus) and each.leader is not None for each in statuses)
        since = _since(memory.whole_since, o.now) if whole else None
        memory = replace(memory, whole_since=since)
    if isinstance(o.trusting, Unknown) or not isinstance(o.local, MemberStatus):
        return memory
    own = o.trusting.get(o.local.member_id)
    if own is None or isinstance(own, Unknown) or not isinstance(o.issued, IssuedCertificates):
        return memory
    must = own != frozenset(o.issued.authorities.trusted)
    begins = must and not memory.must_reload  # answers from before the reload was needed do not count
    return replace(memory, must_reload=must, whole_since=None if begins else memory.whole_since)


def _reset_for_new_generation(memory: Memory) -> Memory:
    """Reset what was about the previous generation: its loss of leader or quorum says nothing about the new one."""
    return replace(
        memory, no_quorum_since=None, leaderless_since=None, rescue_trouble="", removed=frozenset(), expected={}
    )


def make_reads_due(memory: Memory) -> Memory:
    """Make every read due again, except those in `UNAFFECTED_BY_ACTIONS`: an action may have changed the answers."""
    kept = {name: when for name, when in memory.asked_at.items() if name in UNAFFECTED_BY_ACTIONS}
    return replace(memory, asked_at=kept)


def _make_fleet_due_again(memory: Memory) -> Memory:
    """Make the fleet due again if this round read it, but spent its action on a report or a heartbeat.

    After a loss of quorum, the listing tends to be due in the same rounds as those actions. Such a round cannot also
    prove the loss. Without a new listing in the next round, no round would ever have all the facts.
    """
    asked = memory.asked_at
    if memory.head is None or "fleet" not in asked or asked["fleet"] != asked.get("process"):
        return memory
    return replace(memory, asked_at={name: when for name, when in asked.items() if name != "fleet"})


def remember_result(memory: Memory, decision: Decision, result: Result, now: datetime) -> Memory:
    """Return the memory after an action. Facts that the action may have changed are due to be read again."""
    done = result.outcome is Outcome.DONE
    memory = replace(memory, report_failed=isinstance(decision.action, FileReport) and not done)
    if memory.head is not None and _is_lost(memory.head.generation, decision.rule, memory):
        memory = replace(memory, proven_lost=memory.head.generation, proven_lost_at=now)
    if isinstance(decision.action, PublishRecords):
        return _remember_publishing(memory, result.outcome, now)
    if isinstance(decision.action, RegisterTarget | DeregisterTarget):
        return _remember_registering(memory, decision.action, now)
    if isinstance(decision.action, HeartbeatHook | ProtectFromScaleIn | AskToBeReplaced):
        return _remember_group_request(memory, decision.action, result.outcome, now)
    if isinstance(decision.action, CreateAuthority | IssueCertificates):
        return replace(make_reads_due(memory), issuing_failed_at=None if done else now)
    memory = _remember_start_attempt(memory, decision.action, result.outcome)
    if isinstance(decision.action, NoAction | Wait | AlertOperator | BeginTask) or result.outcome is Outcome.REFUSED:
        return memory  # nothing has changed yet
    if isinstance(decision.action, ExpireSnapshots | WriteLocation):
        return memory  # the next scheduled read shows what is left to do, which is soon enough
    if isinstance(decision.action, CompleteHook | LetRootBeReplaced):
        hook = decision.action.transition if isinstance(decision.action, CompleteHook) else Transition.TERMINATING
        return replace(memory, completed={**memory.completed, hook: now}) if done else memory
    if isinstance(decision.action, Compact) and done:
        return replace(memory, compacted=decision.action.revision, defragmented={})
    if isinstance(decision.action, FileReport):
        memory = make_reads_due(_make_fleet_due_again(memory))
        return replace(memory, reported=decision.action.report, reported_at=now) if done else memory
    return _remember_change(make_reads_due(memory), decision.action, now, done)


def _remember_start_attempt(memory: Memory, action: Action, outcome: Outcome) -> Memory:
    if isinstance(action, StartEtcd):
        return replace(memory, etcd_refused=outcome is Outcome.REFUSED, downgrade_cancelled=False)
    return replace(memory, downgrade_cancelled=True) if isinstance(action, EndDowngrade) else memory


def _is_lost(generation: GenerationNumber, rule: str, memory: Memory) -> bool:
    return rule == RECOVER_RULE or (rule == AWAIT_COPY_RULE and memory.proven_lost == generation)


def _remember_change(memory: Memory, action: Action, now: datetime, done: bool) -> Memory:
    memory = replace(memory, unsettled_since=None if memory.unsettled_since is None else now)
    if isinstance(action, RemoveMember) and done:
        return replace(memory, removed=memory.removed | {action.member})
    if isinstance(action, MoveLeader):
        return replace(memory, handed_over_at=now)
    if isinstance(action, StartEtcd):
        return replace(memory, etcd_running_since=now)  # it may exit before the next round sees it running
    if isinstance(action, StopEtcd | ReloadEtcd):
        return replace(memory, etcd_running_since=None)  # a deliberate stop does not count as a crash
    return memory


def _remember_publishing(memory: Memory, outcome: Outcome, now: datetime) -> Memory:
    """Remember a change of the DNS records. Unless it was refused, they are read again at once."""
    if outcome is Outcome.REFUSED:
        return replace(memory, publishing_refused_at=now)
    if outcome is not Outcome.DONE and memory.published is None:
        return memory  # a follower's agent keeps its polling interval: several may be trying
    asked_at = {name: when for name, when in memory.asked_at.items() if name != "dns"}
    return replace(memory, asked_at=asked_at, published=None, publishing_refused_at=None)


def _remember_registering(memory: Memory, action: RegisterTarget | DeregisterTarget, now: datetime) -> Memory:
    """Remember the attempt, and read the target groups again at once: another one may need a change."""
    asked_at = {name: when for name, when in memory.asked_at.items() if name != "targets"}
    tried_at = {**memory.registering_tried_at, action: now}
    return replace(memory, asked_at=asked_at, targets=None, registering_tried_at=tried_at)


def _remember_group_request(
    memory: Memory, action: HeartbeatHook | ProtectFromScaleIn | AskToBeReplaced, outcome: Outcome, now: datetime
) -> Memory:
    match action:
        case HeartbeatHook() if outcome is Outcome.MAYBE:
            return replace(_make_fleet_due_again(memory), heartbeat_tried_at=now)
        case HeartbeatHook():
            refused = outcome is Outcome.REFUSED  # a retry would be refused, too: wait the full interval
            return replace(_make_fleet_due_again(memory), heartbeat_at=now, heartbeat_refused=refused)
        case AskToBeReplaced():
            return replace(memory, replacement_asked_at=now)
        case ProtectFromScaleIn(protected=protected):
            done = outcome is Outcome.DONE
            known = protected if done else memory.protected
            return replace(memory, protected=known, protection_tried_at=None if done else now)
        case _:
            assert_never(action)


def is_settled(o: Observation) -> bool:
    """Return whether the local etcd is a working voter: it has a leader, a quorum answers, and its stage is MEMBER."""
    if isinstance(o.disk, Unknown) or isinstance(o.local, Unknown) or isinstance(o.membership, Unknown):
        return False
    stage = o.disk.identity and o.disk.identity.stage
    return stage is Stage.MEMBER and o.local.leader is not None and not o.local.is_learner


def _since(before: datetime | None, now: datetime) -> datetime:
    return now if before is None else before


def _no_generation_since(before: datetime | None, o: Observation) -> datetime | None:
    """Return since when there has been no generation. A failed read of the bucket does not restart this time."""
    if isinstance(o.head, Unknown):
        return before
    return _since(before, o.now) if o.head is None else None


def _last_listening(memory: Memory, o: Observation) -> Mapping[InstanceId, datetime]:
    """Return when each client port last accepted a connection. A failed probe does not erase earlier ones."""
    if isinstance(o.listening, Unknown) or not o.listening:
        return memory.heard_elsewhere
    return {**memory.heard_elsewhere, **dict.fromkeys(sorted(o.listening), o.now)}


def _asked_at(memory: Memory, o: Observation) -> dict[str, datetime]:
    return {**memory.asked_at, **{name: o.now for name in FIELDS if getattr(o, name) != NOT_ASKED}}


def _remember_head(memory: Memory, o: Observation) -> Memory:
    if o.head != NOT_ASKED:
        unread = (each for each in (o.head, o.location) if isinstance(each, Unknown))
        memory = replace(memory, head_unread=next(unread, None))
    head = memory.head if isinstance(o.head, Unknown) else o.head
    formed = memory.formed if head == memory.head else None
    if not isinstance(o.formed, Unknown) and not isinstance(o.head, Unknown):
        formed = o.formed
    if head == memory.head and formed == memory.formed:
        return memory
    return replace(memory, head=head, formed=formed)


def _remember_fleet(memory: Memory, o: Observation, policy: Policy) -> Memory:
    """Remember EC2's answer. A partial answer leaves the instances that it omits unchanged."""
    listing = described(o.fleet)
    if listing is None:
        return memory
    here = listing.find(o.me.instance)
    groups_too = groups_are_due(memory, o.now, policy)
    memory = replace(memory, own_lifecycle=listing.lifecycle_of(o.me.instance) or memory.own_lifecycle)
    if here is not None or isinstance(listing, Fleet):
        memory = replace(memory, protected=None if here is None else here.protected)
    if listing.mentions(o.me.instance) or isinstance(listing, Fleet):
        arriving = _own_phase(listing, o) is LifecyclePhase.LAUNCHING
        memory = replace(memory, arriving_since=_since(memory.arriving_since, o.now) if arriving else None)
    terminated = {each.id for each in listing.instances if each.state is InstanceState.TERMINATED}
    if not isinstance(listing, Fleet):
        known = None if memory.fleet is None else memory.fleet.updated(listing)
        there = {each.id for each in listing.instances} - terminated  # EC2 knows them, and they are not terminated
        before = {name: since for name, since in memory.ended_since.items() if name not in there}
        ended_since = {**dict.fromkeys(sorted(terminated), o.now), **before}
        return replace(memory, fleet=known, described=listing, described_at=o.now, ended_since=ended_since)
    unknown = listing.unheard_of.union(listing.undescribed_with_data if isinstance(o.membership, Unknown) else ())
    ended = sorted(terminated | listing.ended_by_group | unknown)
    missing = unknown - listing.ended_by_group
    unbroken = memory.fleet_read_at is not None and o.now - memory.fleet_read_at <= LONGEST_EC2_GAP
    counted = {name: since for name, since in memory.ended_since.items() if unbroken or name not in missing}
    return replace(
        memory,
        fleet=listing,
        fleet_read_at=o.now,
        described=None,
        described_at=None,
        groups_read_at=o.now if groups_too else memory.groups_read_at,
        ended_since={name: counted.get(name, o.now) for name in ended},
        listed_at=(*(at for at in memory.listed_at if o.now - at <= UNKNOWN_FOR), o.now) if missing else (),
    )


def groups_are_due(memory: Memory, now: datetime, policy: Policy) -> bool:
    """Return whether the next read of the fleet should also read the groups and their desired capacity."""
    if memory.groups_read_at is None or memory.unsettled_since is not None:
        return True
    if memory.terminating_since is not None or memory.arriving_since is not None:
        return True  # to see which other instances are launching or terminating, and whether a hook waits by now
    if memory.protected and policy.protect_voters:
        return True  # to see whether the desired capacity has fallen
    return now - memory.groups_read_at >= policy.groups_interval


def _remember_cluster(memory: Memory, o: Observation) -> Memory:
    if isinstance(o.membership, Unknown):
        return replace(memory, no_quorum_since=_since(memory.no_quorum_since, o.now))
    same = memory.membership is not None and memory.membership.members == o.membership.members
    return replace(
        memory,
        membership=o.membership,
        removed=memory.removed | _dropped(memory.membership, o.membership),
        members_since=_since(memory.members_since if same else None, o.now),
        no_quorum_since=None,
        seen_since={each.id: memory.seen_since.get(each.id, o.now) for each in o.membership.members},
        silent_since=_silent_since(memory, o.membership, o.answers, o.now),
        learners=_learners(memory, o.membership, o.answers, o.now),
    )


def _dropped(before: Membership | None, now: Membership) -> set[MemberId]:
    if before is None or before.cluster_id != now.cluster_id:
        return set()
    return {each.id for each in before.members} - {each.id for each in now.members}


def _silent_since(memory: Memory, membership: Membership, answers: Answers, now: datetime) -> dict[MemberId, datetime]:
    asked = [member.id for member in membership.members if member.id in answers.of]
    return {each: memory.silent_since.get(each, now) for each in asked if not answers.answered(each)}


def _learners(memory: Memory, membership: Membership, answers: Answers, now: datetime) -> dict[MemberId, Progress]:
    return {
        learner.id: _progress(memory.learners.get(learner.id), answers.of.get(learner.id), now)
        for learner in membership.learners
    }


def _remember_loss(memory: Memory, o: Observation) -> Memory:
    """Remember since when there is no leader, and the instances to look up in EC2 before the loss can be proven."""
    if not isinstance(o.membership, Unknown) or o.leader_seen is True:
        if (memory.leaderless_since, memory.named_since, memory.proven_lost_at) == (None, {}, None):
            return memory
        return replace(memory, leaderless_since=None, named_since={}, proven_lost=None, proven_lost_at=None)
    is_unknown = isinstance(o.leader_seen, Unknown) or isinstance(o.process, Unknown)
    since = memory.leaderless_since if is_unknown else _since(memory.leaderless_since, o.now)
    named = {name: memory.named_since.get(name, o.now) for name in sorted(_named_instances(memory, o))}
    return replace(memory, leaderless_since=since, named_since=named)


def _remember_expected(memory: Memory, o: Observation, before: Memory) -> Memory:
    """Remember the expected instances while no quorum answers.

    The last listing before the loss counts only if EC2 would still show the instances terminated since then.
    """
    if not isinstance(o.membership, Unknown):
        return replace(memory, expected={}) if memory.expected else memory
    found, read_at = memory.expected, before.fleet_read_at
    if not found and before.fleet is not None and read_at is not None and o.now - read_at < TERMINATED_LISTED_FOR:
        found = after_a_listing(found, before.fleet, read_at)
    if not isinstance(o.reports, Unknown):
        found = after_reports(found, o.reports, o.now)
    if described(o.fleet) is not None and memory.fleet is not None:
        found = after_a_listing(found, memory.fleet, o.now)
    return replace(memory, expected=found)


def _named_instances(memory: Memory, o: Observation) -> set[InstanceId]:
    """Return the instances named by the newest record, `formed.json`, the newest manifest and the reports."""
    found = set(memory.named_since)
    if memory.head is not None:
        found.update(memory.head.founders)
    if memory.formed is not None:
        found.update(memory.formed.voters.values())
    if memory.manifest is not None:
        found.update(InstanceId(each.name) for each in memory.manifest.members if each.name)
    for each in () if isinstance(o.reports, Unknown) else o.reports:
        found.add(each.report.instance)
        found.update(InstanceId(entry.name) for entry in each.report.members if entry.name)
    return found


def _remember_snapshots(memory: Memory, o: Observation) -> Memory:
    if not isinstance(o.snapshots, Unknown):
        memory = replace(memory, snapshots=o.snapshots, snapshots_read_at=o.now)
    if isinstance(o.manifest, Manifest):
        memory = replace(memory, manifest=o.manifest)
    if isinstance(o.local, MemberStatus):
        since = _since(memory.behind_since, o.now) if _is_behind(memory, o.local) else None
        memory = replace(memory, behind_since=since)
    if isinstance(o.last_drill, RestoreTestRecord):
        at = o.now - timedelta(seconds=o.last_drill.age_seconds)
        at = at if memory.last_drill_at is None else max(at, memory.last_drill_at)
        memory = replace(memory, last_drill_at=at, drill_in_doubt=o.last_drill.result is not RestoreTestResult.PASSED)
    return _remember_task(memory, o.work) if isinstance(o.work, TaskEnded) else memory


def _is_behind(memory: Memory, local: MemberStatus) -> bool:
    """Return whether the last snapshot lacks writes, or undone ones are unmarked. Raft indexes are per generation."""
    manifest, head = memory.manifest, memory.head
    if manifest is None or head is None or manifest.name.generation != head.generation:
        return True
    return not is_current(manifest, local) or bool(
        above_revision(memory.snapshots or (), head.generation, local.revision)
    )


def _remember_task(memory: Memory, work: TaskEnded) -> Memory:
    """Remember the last task's outcome, once. A permanent failure must outlast the start of the next task."""
    if work.at == memory.work_ended_at:
        return memory
    memory = replace(memory, failures=0 if work.trouble is None else memory.failures + 1, work_ended_at=work.at)
    if isinstance(work.task, RestoreTest) and work.trouble is not None:
        memory = replace(memory, drill_failed_at=work.at)
    if isinstance(work.task, Defragment):
        return replace(memory, defragmented={**memory.defragmented, work.task.member: work.at})
    if work.trouble is None or not work.final:
        return memory
    match work.task:
        case RescueLog() | TakeSnapshot(rescued=Rescued()):
            return replace(memory, rescue_trouble=work.trouble.detail)
        case RestoreTest():
            return replace(memory, last_drill_at=work.at)
        case _:
            return memory


def remember_hold(memory: Memory, o: Observation) -> Memory:
    """Remember the bucket's last answer about the hold. A failed read does not replace it."""
    if o.hold == NOT_ASKED:
        return memory
    asked_at = {**memory.asked_at, "hold": o.now}
    if isinstance(o.hold, Unknown) and not isinstance(memory.hold, Unknown):
        return replace(memory, asked_at=asked_at)
    return replace(memory, asked_at=asked_at, hold=o.hold)


def _progress(before: Progress | None, status: MemberStatus | Unknown | None, now: datetime) -> Progress:
    """Return a learner's progress. It makes progress while it applies entries, or has none left to apply.

    Silence counts against it only if it was asked: its time does not run in an agent that never asks.
    """
    if status is None:
        return Progress(0 if before is None else before.applied_index, now, now)
    if isinstance(status, Unknown):
        return _no_progress(before, now)
    moved = before is None or status.applied_index > before.applied_index
    in_sync = status.applied_index >= status.committed_index and status.leader is not None
    return Progress(status.applied_index, now, now) if moved or in_sync else _no_progress(before, now)


def _no_progress(before: Progress | None, now: datetime) -> Progress:
    """Return unchanged progress. Time in which this agent made no rounds, as on a frozen machine, does not count."""
    if before is None:
        return Progress(0, now, now)
    unseen = timedelta(0) if before.looked_at is None else max(timedelta(0), now - before.looked_at - LONGEST_ROUND)
    return Progress(before.applied_index, before.since + unseen, now)


def _remember_unexplained_exits(memory: Memory, o: Observation, before: Memory) -> Memory:
    """Count etcd's consecutive quick exits with the same version installed and no start failure found."""
    version = before.etcd_version if isinstance(o.etcd_version, Unknown) else o.etcd_version
    lives = min(memory.etcd_short_lives, before.etcd_unexplained + memory.etcd_short_lives - before.etcd_short_lives)
    if isinstance(o.obstacle, StartFailure) or version != before.etcd_version:
        lives = 0
    if (lives, version) == (before.etcd_unexplained, before.etcd_version):
        return memory
    return replace(memory, etcd_unexplained=max(0, lives), etcd_version=version)


def _remember_process(memory: Memory, o: Observation) -> Memory:
    match o.process:
        case EtcdRunning():
            since = _since(memory.etcd_running_since, o.now)
            long_lived = (o.now - since).total_seconds() >= SHORT_LIFE_SECONDS
            lives = 0 if long_lived else memory.etcd_short_lives
            if (since, lives) == (memory.etcd_running_since, memory.etcd_short_lives):
                return memory
            return replace(memory, etcd_running_since=since, etcd_short_lives=lives)
        case EtcdStopped() if memory.etcd_running_since is not None:
            lives = memory.etcd_short_lives + 1
            return replace(memory, etcd_running_since=None, etcd_ended_at=o.now, etcd_short_lives=lives)
        case _:
            return memory
