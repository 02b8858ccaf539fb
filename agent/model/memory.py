"""What an agent remembers from round to round: how long something has been so, and what was last seen.

Memory is a value: `remember(memory, observation, policy)` gives the next one. It is lost when the agent
restarts, and nothing but time is lost with it: everything that decides is on disk, in etcd or in the bucket. The
exception is an expected instance that no report names (`agent.model.expected`): the next listing has to show it again.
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
from agent.model.certificates import Issued
from agent.model.cluster import Answers, Membership, MemberStatus
from agent.model.copying import replace
from agent.model.disk import EtcdRunning, EtcdStopped, Stage, StartFailure
from agent.model.dns import RecordSet
from agent.model.expected import Expected, after_a_listing, after_reports
from agent.model.fleet import OLD_ENOUGH, UNKNOWN_FOR, Described, Fleet, InstanceState, Transition
from agent.model.generation import FiledReport, Formed, GenerationRecord, Report
from agent.model.hold import Hold
from agent.model.ids import GenerationNumber, InstanceId, MemberId
from agent.model.known import NOT_ASKED, Unknown
from agent.model.lifecycle import HERE_TO_STAY, Course, course_of
from agent.model.location import Location
from agent.model.observation import BucketVerdict, Observation
from agent.model.policy import Policy
from agent.model.rollback import beyond, is_current
from agent.model.snapshot import Listed, Manifest, Rescued, RestoreTestRecord, RestoreTestResult
from agent.model.spot import SpotNotice
from agent.model.targets import TargetGroup
from agent.model.throttling import Backoff, backoffs_after
from agent.model.unlisted import described
from agent.model.work import Defragment, Ended, RescueLog, RestoreTest, TakeSnapshot


@dataclass(frozen=True, slots=True)
class Progress:
    """How far a learner was when it last moved, and when that was."""

    applied_index: int
    since: datetime
    looked_at: datetime | None = field(default=None, compare=False)
    """When its status was last asked for, answered or not; no part of how far it is."""


@dataclass(frozen=True)  # no slots: `replace` copies its __dict__
class Memory:
    """Times are monotonic. None: not (any longer) so, or never seen."""

    asked_at: Mapping[str, datetime] = field(default_factory=dict)
    """When each field of the Observation was last asked for, answered or not."""
    as_of: datetime | None = None
    """When the last look began."""
    head: GenerationRecord | None = None
    formed: Formed | None = None  # of `head`; written once, so it never goes stale
    location: Location | None = None  # likewise
    head_unread: Unknown | None = None  # why the last read of the head, or of its location, failed
    foreign_reports: tuple[FiledReport, ...] = ()  # as last read, and only beside the leader
    fleet: Fleet | None = None
    """The last whole listing, with what was said since about some of its instances."""
    fleet_read_at: datetime | None = None  # when the last whole listing was read
    described: Described | None = None
    """What EC2 said about some instances since, because it lists none; None: its last answer was a whole listing."""
    described_at: datetime | None = None
    groups_read_at: datetime | None = None
    backoffs: Mapping[str, Backoff] = field(default_factory=dict)  # by the Observation's field that was throttled
    bucket: BucketVerdict | None = None
    membership: Membership | None = None
    members_since: datetime | None = None
    """Since when the member list has been the same: nobody joined, left, moved or was promoted."""
    removed: frozenset[MemberId] = frozenset()
    """In this generation: etcd acknowledged their removal, or a quorum's list dropped them. No ID ever comes back."""
    seen_since: Mapping[MemberId, datetime] = field(default_factory=dict)
    """Since when each member has been in every list we read: a lower bound of its age."""
    silent_since: Mapping[MemberId, datetime] = field(default_factory=dict)
    learners: Mapping[MemberId, Progress] = field(default_factory=dict)
    ended_since: Mapping[InstanceId, datetime] = field(default_factory=dict)
    """Whom EC2 said to have ended, or not to know, in its last answer; and since which look in a row."""
    listed_at: tuple[datetime, ...] = ()
    """When EC2 answered during the last minutes, while it does not know some instance. For the safety checks."""
    no_quorum_since: datetime | None = None
    unsettled_since: datetime | None = None
    """Since when this instance has had no working member, or took the last step towards one."""
    assembling_since: datetime | None = None
    heard_elsewhere: Mapping[InstanceId, datetime] = field(default_factory=dict)
    """Before the first generation: on whose client port somebody listened, and when last."""
    reported: Report | None = None
    """What we last filed, and know to be in the bucket since `reported_at`."""
    reported_at: datetime | None = None
    report_failed: bool = False  # in the last round
    leaderless_since: datetime | None = None
    """Since when nobody here has seen a leader; kept while it cannot be told."""
    named_since: Mapping[InstanceId, datetime] = field(default_factory=dict)
    """Whom the head's documents and reports name as members, since when we know: EC2 is asked what became of them."""
    expected: Expected = field(default_factory=dict)
    """While no quorum answers: the instances that listings and reports have told of."""
    proven_lost: GenerationNumber | None = None
    """The generation that was last found to be lost for good: such a finding stays true."""
    proven_lost_at: datetime | None = None
    rescue_trouble: str = ""
    """Why this disk's log cannot be rescued, for good; told to the others until there is another generation."""
    serving_since: datetime | None = None
    snapshots: tuple[Listed, ...] | None = None  # as last listed
    snapshots_read_at: datetime | None = None
    manifest: Manifest | None = None  # the last one read
    behind_since: datetime | None = None
    """Since when our etcd has applied more than that manifest's snapshot holds, or undone snapshots lack marks."""
    last_drill_at: datetime | None = None  # by this instance's clock; or a try that failed here for good
    drill_failed_at: datetime | None = None  # when this agent last could not carry one out
    drill_in_doubt: bool = False
    """The last record of a drill that was read is of one that failed, or was given up."""
    own_lifecycle: str | None = None
    """The last state in which the group listed this instance. A listing that lacks the instance does not change it."""
    arriving_since: datetime | None = None
    """Auto Scaling was still launching this instance when the fleet was last read: a hook may wait for it."""
    leaving_since: datetime | None = None
    """Since when Auto Scaling has been terminating this instance."""
    end_is_confirmed: bool = False
    """The group has listed this instance as leaving: a later listing in which it stays is stale."""
    end_is_outdated: bool = False
    """IMDS's `Terminated` dates from before this instance's root volume was replaced."""
    pooled: bool = False  # in a warm pool or on its way there, as IMDS last said
    heartbeat_at: datetime | None = None  # of its hook, as far as we know
    heartbeat_tried_at: datetime | None = None  # and the last one that may have been lost
    heartbeat_refused: bool = False  # no hook waits for this agent, or it may not answer it
    completed: Mapping[Transition, datetime] = field(default_factory=dict)
    """When we last let this instance's hooks go on."""
    spot: SpotNotice | None = None  # as last heard
    spot_since: datetime | None = None  # since when EC2 has been telling that it takes this instance back
    handed_over_at: datetime | None = None  # when we last gave the lead away
    hold: Hold | Unknown | None = NOT_ASKED
    """By the bucket's last answer, however old; Unknown: there never was one."""
    compacted: int | None = None  # up to which revision, by this agent
    defragmented: Mapping[MemberId, datetime] = field(default_factory=dict)
    """When this agent last had each member defragmented, whatever became of it; since it last compacted, if it did."""
    protected: bool | None = None  # this instance, from scale-in, as last told or set; None: not known
    protection_tried_at: datetime | None = None
    published: frozenset[RecordSet] | None = None
    """What the cluster's names say, as last read beside the leader; None: to be read."""
    names_checked_at: datetime | None = None
    """When a read of the names last showed this voter's address, and none of a former voter."""
    publishing_refused_at: datetime | None = None
    targets: tuple[TargetGroup, ...] | None = None
    """Who is in the target groups, as last read; None: to be read, because we have just gone in or out."""
    targets_read_at: datetime | None = None
    registering_tried_at: Mapping[RegisterTarget | DeregisterTarget, datetime] = field(default_factory=dict)
    """When this instance last went into, or out of, each target group, whatever came of it."""
    failures: int = 0  # of tasks in a row
    work_ended_at: datetime | None = None
    etcd_running_since: datetime | None = None
    etcd_ended_at: datetime | None = None
    downgrade_cancelled: bool = False  # tried since the last start of etcd, whatever the answer was
    etcd_short_lives: int = 0
    """How often in a row etcd ended soon after its start."""
    etcd_unexplained: int = 0
    """How many of these nothing explains that was found beside its data: what was mended since then is given a try."""
    etcd_version: str = ""  # of the installed one, as last told
    etcd_refused: bool = False
    """The last start was refused by this instance itself: its disk, its supervisor."""
    issuing_failed_at: datetime | None = None
    """When certificates could last not be had; None: the last attempt went well."""
    must_reload: bool = False
    """Our etcd was last seen to trust others than Parameter Store says."""
    whole_since: datetime | None = None
    """Since when every member has answered, in every round that asked them."""
    replacement_asked_at: datetime | None = None
    """When Auto Scaling was last asked to replace this instance, whatever came of it."""

    @property
    def last_told(self) -> tuple[Described | None, datetime | None]:
        """EC2's last answer, be it about some instances only, and when it was read."""
        whole = self.described is None
        return (self.fleet, self.fleet_read_at) if whole else (self.described, self.described_at)

    @property
    def all_told(self) -> Described | None:
        """The last whole listing with the news since; where there was none yet, what EC2 described by ID."""
        return self.fleet or self.described

    def told_of(self, instance: InstanceId) -> datetime | None:
        """When AWS last told of this instance, or last listed the fleet without it."""
        by_id = self.described is not None and self.described.tells_of(instance)
        return self.described_at if by_id else self.fleet_read_at

    def lifecycle_was_read(self, instance: InstanceId, since: datetime) -> bool:
        """Whether the group has told this instance's state since then."""
        told, at = self.all_told, self.told_of(instance)
        return told is not None and told.lifecycle_of(instance) is not None and at is not None and at >= since

    @property
    def going_since(self) -> datetime | None:
        """Since when this instance has been coming to its end, by Auto Scaling's word or by EC2's notice."""
        interrupted = self.spot is not None and self.spot.takes_the_disk
        told = (self.leaving_since, self.spot_since if interrupted else None)
        return min((each for each in told if each is not None), default=None)


KEPT = ("fleet", "bucket", "hold", "dns", "targets", "foreign_reports")
"""What an effect of ours does not make worth asking for again."""

FIELDS = tuple(each.name for each in fields(Observation))

SHORT_LIFE_SECONDS = 30

A_LOOK = timedelta(seconds=30)
"""A round takes no longer, however slow its neighbours are."""

LONGEST_GAP = timedelta(minutes=1)
"""After a longer time without an answer from EC2, the time for which it has not known an instance starts again."""

DEFRAGMENTED_LATELY = timedelta(hours=1)
"""A database that is fragmented again so soon is written anew all the time: defragmenting it is in vain."""

CRASHES = 2
"""Short lives in a row after which the reason is looked for."""

PROVEN_LOST = "recover"
"""The rule that speaks only where the generation is proven lost."""

COPYING = "await-copy"
"""The rule that speaks while a log is made a snapshot. That proves no loss; one that was proven before stays so."""


def remember(memory: Memory, o: Observation, policy: Policy) -> Memory:
    """The memory after this observation."""
    stepped = not isinstance(o.head, Unknown) and o.head != memory.head
    unsettled_since = o.now if stepped else _since(memory.unsettled_since, o.now)
    before = memory
    memory = _begin_anew(memory) if stepped else memory
    memory = _remember_head(memory, o)
    memory = _remember_fleet(memory, o, policy)
    memory = _remember_cluster(memory, o)
    memory = _remember_unexplained(_remember_process(memory, o), o, before=memory)
    memory = _remember_expected(_remember_loss(memory, o), o, before)
    memory = _remember_snapshots(memory, o)
    memory = _remember_spot(memory, o)
    memory = _remember_trust(memory, o)
    memory = _remember_names(memory, o, policy)
    memory = remember_hold(memory, o)
    leaving_since = _leaving_since(before, memory, o)
    foreign = memory.foreign_reports if isinstance(o.foreign_reports, Unknown) else o.foreign_reports
    confirmed = memory.end_is_confirmed or _own_course(described(o.fleet), o) is Course.LEAVING
    return replace(
        memory,
        asked_at=_asked_at(memory, o),
        as_of=o.now,
        location=o.location if isinstance(o.location, Location) else None,
        foreign_reports=foreign if o.beside_the_leader else (),
        bucket=memory.bucket if isinstance(o.bucket, Unknown) else o.bucket,
        targets=memory.targets if isinstance(o.targets, Unknown) else o.targets,
        targets_read_at=memory.targets_read_at if isinstance(o.targets, Unknown) else o.now,
        leaving_since=leaving_since,
        backoffs=backoffs_after(memory.backoffs, o, policy),
        end_is_confirmed=confirmed and leaving_since is not None,
        pooled=memory.pooled if isinstance(o.lifecycle_target, Unknown) else o.pooled,
        serving_since=_since(memory.serving_since, o.now) if is_settled(o) else None,
        assembling_since=_assembling_since(memory.assembling_since, o),
        heard_elsewhere=_heard_elsewhere(memory, o),
        unsettled_since=None if is_settled(o) else unsettled_since,
    )


def _leaving_since(before: Memory, memory: Memory, o: Observation) -> datetime | None:
    """Since when the terminating hook has been next.

    Where a root volume could not be replaced the instance is terminated: a hook waits once more, and time begins. An
    end that only IMDS told of is over once the group lists the instance as one that stays.
    """
    was, now = _own_course(before.all_told, o), _own_course(described(o.fleet), o)
    if (was, now) == (Course.REPLACING, Course.LEAVING):
        return o.now
    if isinstance(o.lifecycle_target, Unknown):
        refuted = now in HERE_TO_STAY and not memory.end_is_confirmed and not memory.pooled
        return None if refuted else memory.leaving_since
    return _since(memory.leaving_since, o.now) if o.leaving else None


def _own_course(told: Described | None, o: Observation) -> Course | None:
    return None if told is None else course_of(told.lifecycle_of(o.me.instance))


def _remember_spot(memory: Memory, o: Observation) -> Memory:
    """EC2 takes a notice back only where it is taken for another one."""
    if isinstance(o.spot, Unknown):
        return memory
    return replace(memory, spot=o.spot, spot_since=None if o.spot is None else _since(memory.spot_since, o.now))


def _remember_names(memory: Memory, o: Observation, policy: Policy) -> Memory:
    """A follower's agent keeps no copy of the names: it would be out of date when its member becomes the leader."""
    if policy.dns is None or isinstance(o.local, Unknown) or isinstance(o.membership, Unknown):
        return memory
    if not isinstance(o.dns, Unknown):
        wrong = policy.dns.correction(o.dns, o.membership, o.local.member_id)
        memory = replace(memory, published=o.dns, names_checked_at=None if wrong else o.now)
    return memory if o.beside_the_leader else replace(memory, published=None)


def _remember_trust(memory: Memory, o: Observation) -> Memory:
    """Whether our etcd has to reload, and since when nobody was missing."""
    if isinstance(o.membership, Membership) and o.answers.of:
        spoken = [o.answers.of.get(each.id) for each in o.membership.members]
        whole = all(isinstance(each, MemberStatus) and each.leader is not None for each in spoken)
        since = _since(memory.whole_since, o.now) if whole else None
        memory = replace(memory, whole_since=since)
    if isinstance(o.trusting, Unknown) or not isinstance(o.local, MemberStatus):
        return memory
    own = o.trusting.get(o.local.member_id)
    if own is None or isinstance(own, Unknown) or not isinstance(o.issued, Issued):
        return memory
    must = own != frozenset(o.issued.authorities.trusted)
    begins = must and not memory.must_reload  # what was seen long ago says nothing of now
    return replace(memory, must_reload=must, whole_since=None if begins else memory.whole_since)


def _begin_anew(memory: Memory) -> Memory:
    """With a generation its clocks begin: that the one before was without a leader, or lost, says nothing of it."""
    return replace(
        memory, no_quorum_since=None, leaderless_since=None, rescue_trouble="", removed=frozenset(), expected={}
    )


def forget_asking(memory: Memory) -> Memory:
    """After an effect the world is another one: everything but what is KEPT is worth asking for again."""
    kept = {name: when for name, when in memory.asked_at.items() if name in KEPT}
    return replace(memory, asked_at=kept)


def _forget_an_unused_fleet(memory: Memory) -> Memory:
    """Where a quorum is lost, the fleet and a report, or a hook's heartbeat, tend to be due in the same rounds.

    Who does either proves nothing. So what was read in such a round is asked for once more in the next, or no round
    would ever have all facts.
    """
    asked = memory.asked_at
    if memory.head is None or "fleet" not in asked or asked["fleet"] != asked.get("process"):
        return memory
    return replace(memory, asked_at={name: when for name, when in asked.items() if name != "fleet"})


def remember_result(memory: Memory, decision: Decision, result: Result, now: datetime) -> Memory:
    """The memory after an action: what it may have changed is worth asking for again."""
    done = result.outcome is Outcome.DONE
    memory = replace(memory, report_failed=isinstance(decision.action, FileReport) and not done)
    if memory.head is not None and _is_lost(memory.head.generation, decision.rule, memory):
        memory = replace(memory, proven_lost=memory.head.generation, proven_lost_at=now)
    if isinstance(decision.action, PublishRecords):
        return _remember_publishing(memory, result.outcome, now)
    if isinstance(decision.action, RegisterTarget | DeregisterTarget):
        return _remember_registering(memory, decision.action, now)
    if isinstance(decision.action, HeartbeatHook | ProtectFromScaleIn | AskToBeReplaced):
        return _remember_what_was_asked_of_the_group(memory, decision.action, result.outcome, now)
    if isinstance(decision.action, CreateAuthority | IssueCertificates):
        return replace(forget_asking(memory), issuing_failed_at=None if done else now)
    memory = _remember_a_try_to_start(memory, decision.action, result.outcome)
    if isinstance(decision.action, NoAction | Wait | AlertOperator | BeginTask) or result.outcome is Outcome.REFUSED:
        return memory  # nothing has changed yet
    if isinstance(decision.action, ExpireSnapshots | WriteLocation):
        return memory  # what was not done is seen by the next read, and that is soon enough
    if isinstance(decision.action, CompleteHook | LetRootBeReplaced):
        hook = decision.action.transition if isinstance(decision.action, CompleteHook) else Transition.TERMINATING
        return replace(memory, completed={**memory.completed, hook: now}) if done else memory
    if isinstance(decision.action, Compact) and done:
        return replace(memory, compacted=decision.action.revision, defragmented={})
    if isinstance(decision.action, FileReport):
        memory = forget_asking(_forget_an_unused_fleet(memory))
        return replace(memory, reported=decision.action.report, reported_at=now) if done else memory
    return _remember_a_change(forget_asking(memory), decision.action, now, done)


def _remember_a_try_to_start(memory: Memory, action: Action, outcome: Outcome) -> Memory:
    if isinstance(action, StartEtcd):
        return replace(memory, etcd_refused=outcome is Outcome.REFUSED, downgrade_cancelled=False)
    return replace(memory, downgrade_cancelled=True) if isinstance(action, EndDowngrade) else memory


def _is_lost(generation: GenerationNumber, rule: str, memory: Memory) -> bool:
    return rule == PROVEN_LOST or (rule == COPYING and memory.proven_lost == generation)


def _remember_a_change(memory: Memory, action: Action, now: datetime, done: bool) -> Memory:
    memory = replace(memory, unsettled_since=None if memory.unsettled_since is None else now)
    if isinstance(action, RemoveMember) and done:
        return replace(memory, removed=memory.removed | {action.member})
    if isinstance(action, MoveLeader):
        return replace(memory, handed_over_at=now)
    if isinstance(action, StartEtcd):
        return replace(memory, etcd_running_since=now)  # it may have ended before we look again
    if isinstance(action, StopEtcd | ReloadEtcd):
        return replace(memory, etcd_running_since=None)  # ended by us: not a life that was too short
    return memory


def _remember_publishing(memory: Memory, outcome: Outcome, now: datetime) -> Memory:
    """Unless it was refused, what is published now is read again at once."""
    if outcome is Outcome.REFUSED:
        return replace(memory, publishing_refused_at=now)
    if outcome is not Outcome.DONE and memory.published is None:
        return memory  # a follower's agent keeps its pauses: several may be trying
    asked_at = {name: when for name, when in memory.asked_at.items() if name != "dns"}
    return replace(memory, asked_at=asked_at, published=None, publishing_refused_at=None)


def _remember_registering(memory: Memory, action: RegisterTarget | DeregisterTarget, now: datetime) -> Memory:
    """Who is in the groups now is read again at once: there may be another group to go into."""
    asked_at = {name: when for name, when in memory.asked_at.items() if name != "targets"}
    tried_at = {**memory.registering_tried_at, action: now}
    return replace(memory, asked_at=asked_at, targets=None, registering_tried_at=tried_at)


def _remember_what_was_asked_of_the_group(
    memory: Memory, action: HeartbeatHook | ProtectFromScaleIn | AskToBeReplaced, outcome: Outcome, now: datetime
) -> Memory:
    match action:
        case HeartbeatHook() if outcome is Outcome.MAYBE:
            return replace(_forget_an_unused_fleet(memory), heartbeat_tried_at=now)
        case HeartbeatHook():
            refused = outcome is Outcome.REFUSED  # the next would be, too: no sooner than after one that arrived
            return replace(_forget_an_unused_fleet(memory), heartbeat_at=now, heartbeat_refused=refused)
        case AskToBeReplaced():
            return replace(memory, replacement_asked_at=now)
        case ProtectFromScaleIn(protected=protected):
            done = outcome is Outcome.DONE
            known = protected if done else memory.protected
            return replace(memory, protected=known, protection_tried_at=None if done else now)
        case _:
            assert_never(action)


def is_settled(o: Observation) -> bool:
    """Our etcd is a voter that knows its leader, a quorum answers through it, and the disk says so."""
    if isinstance(o.disk, Unknown) or isinstance(o.local, Unknown) or isinstance(o.membership, Unknown):
        return False
    stage = o.disk.identity and o.disk.identity.stage
    return stage is Stage.MEMBER and o.local.leader is not None and not o.local.is_learner


def _since(before: datetime | None, now: datetime) -> datetime:
    return now if before is None else before


def _assembling_since(before: datetime | None, o: Observation) -> datetime | None:
    """Only a record ends the assembly: a bucket that answers now and then must not begin the grace anew."""
    if isinstance(o.head, Unknown):
        return before
    return _since(before, o.now) if o.head is None else None


def _heard_elsewhere(memory: Memory, o: Observation) -> Mapping[InstanceId, datetime]:
    """One answer that was lost does not undo those before it."""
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
    """An instance that EC2 did not describe is as it was."""
    told = described(o.fleet)
    if told is None:
        return memory
    here = told.find(o.me.instance)
    groups_too = groups_are_due(memory, o.now, policy)
    memory = replace(memory, own_lifecycle=told.lifecycle_of(o.me.instance) or memory.own_lifecycle)
    if here is not None or isinstance(told, Fleet):
        memory = replace(memory, protected=None if here is None else here.protected)
    if told.tells_of(o.me.instance) or isinstance(told, Fleet):
        arriving = _own_course(told, o) is Course.ARRIVING
        memory = replace(memory, arriving_since=_since(memory.arriving_since, o.now) if arriving else None)
    terminated = {each.id for each in told.instances if each.state is InstanceState.TERMINATED}
    if not isinstance(told, Fleet):
        known = None if memory.fleet is None else memory.fleet.updated(told)
        there = {each.id for each in told.instances} - terminated  # not ended, and not unknown to EC2, in this look
        before = {name: since for name, since in memory.ended_since.items() if name not in there}
        ended_since = {**dict.fromkeys(sorted(terminated), o.now), **before}
        return replace(memory, fleet=known, described=told, described_at=o.now, ended_since=ended_since)
    unknown = told.unheard_of.union(told.undescribed_with_data if isinstance(o.membership, Unknown) else ())
    ended = sorted(terminated | told.ended_by_group | unknown)
    missing = unknown - told.ended_by_group
    unbroken = memory.fleet_read_at is not None and o.now - memory.fleet_read_at <= LONGEST_GAP
    counted = {name: since for name, since in memory.ended_since.items() if unbroken or name not in missing}
    return replace(
        memory,
        fleet=told,
        fleet_read_at=o.now,
        described=None,
        described_at=None,
        groups_read_at=o.now if groups_too else memory.groups_read_at,
        ended_since={name: counted.get(name, o.now) for name in ended},
        listed_at=(*(at for at in memory.listed_at if o.now - at <= UNKNOWN_FOR), o.now) if missing else (),
    )


def groups_are_due(memory: Memory, now: datetime, policy: Policy) -> bool:
    """Whether the next look at the fleet reads the desired capacity again."""
    if memory.groups_read_at is None or memory.unsettled_since is not None:
        return True
    if memory.going_since is not None or memory.arriving_since is not None:
        return True  # who else is, and whether a hook waits by now
    if memory.protected and policy.protect_voters:
        return True  # whether fewer are wanted by now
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
    """Since when there is no leader, and whom EC2 must be asked about before the generation may be called lost."""
    if not isinstance(o.membership, Unknown) or o.leader_seen is True:
        if (memory.leaderless_since, memory.named_since, memory.proven_lost_at) == (None, {}, None):
            return memory
        return replace(memory, leaderless_since=None, named_since={}, proven_lost=None, proven_lost_at=None)
    cannot_tell = isinstance(o.leader_seen, Unknown) or isinstance(o.process, Unknown)
    since = memory.leaderless_since if cannot_tell else _since(memory.leaderless_since, o.now)
    named = {name: memory.named_since.get(name, o.now) for name in sorted(_named(memory, o))}
    return replace(memory, leaderless_since=since, named_since=named)


def _remember_expected(memory: Memory, o: Observation, before: Memory) -> Memory:
    """The last listing before the loss counts only if EC2 would still show what has been terminated since."""
    if not isinstance(o.membership, Unknown):
        return replace(memory, expected={}) if memory.expected else memory
    found, read_at = memory.expected, before.fleet_read_at
    if not found and before.fleet is not None and read_at is not None and o.now - read_at < OLD_ENOUGH:
        found = after_a_listing(found, before.fleet, read_at)
    if not isinstance(o.reports, Unknown):
        found = after_reports(found, o.reports, o.now)
    if described(o.fleet) is not None and memory.fleet is not None:
        found = after_a_listing(found, memory.fleet, o.now)
    return replace(memory, expected=found)


def _named(memory: Memory, o: Observation) -> set[InstanceId]:
    """The members that the head's record, `formed.json`, the newest manifest and the reports name; and reporters."""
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
    return _remember_work(memory, o.work) if isinstance(o.work, Ended) else memory


def _is_behind(memory: Memory, local: MemberStatus) -> bool:
    """Whether the last snapshot lacks writes, or undone ones lack marks. Each generation has its own raft index."""
    manifest, head = memory.manifest, memory.head
    if manifest is None or head is None or manifest.name.generation != head.generation:
        return True
    return not is_current(manifest, local) or bool(beyond(memory.snapshots or (), head.generation, local.revision))


def _remember_work(memory: Memory, work: Ended) -> Memory:
    """What became of the last task, once. A definite no must not be forgotten when the next task begins."""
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
    """The last answer stays until there is another."""
    if o.hold == NOT_ASKED:
        return memory
    asked_at = {**memory.asked_at, "hold": o.now}
    if isinstance(o.hold, Unknown) and not isinstance(memory.hold, Unknown):
        return replace(memory, asked_at=asked_at)
    return replace(memory, asked_at=asked_at, hold=o.hold)


def _progress(before: Progress | None, status: MemberStatus | Unknown | None, now: datetime) -> Progress:
    """A learner makes progress while it applies entries, or while there are none left to apply.

    Only silence in answer to a question counts against it: its time does not run for agents that never ask.
    """
    if status is None:
        return Progress(0 if before is None else before.applied_index, now, now)
    if isinstance(status, Unknown):
        return _no_progress(before, now)
    moved = before is None or status.applied_index > before.applied_index
    in_sync = status.applied_index >= status.committed_index and status.leader is not None
    return Progress(status.applied_index, now, now) if moved or in_sync else _no_progress(before, now)


def _no_progress(before: Progress | None, now: datetime) -> Progress:
    """Nor does time count in which this agent did not look, because its machine stood still."""
    if before is None:
        return Progress(0, now, now)
    unseen = timedelta(0) if before.looked_at is None else max(timedelta(0), now - before.looked_at - A_LOOK)
    return Progress(before.applied_index, before.since + unseen, now)


def _remember_unexplained(memory: Memory, o: Observation, before: Memory) -> Memory:
    """Short lives in a row with the same etcd installed, and nothing found that kept it from running."""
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
