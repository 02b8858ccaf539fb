"""This instance is being terminated: its member steps out while the others serve, and nothing is lost with it.

Auto Scaling says so in IMDS (`autoscaling/target-lifecycle-state` is `Terminated`), and a terminating hook makes it
wait. Or it takes a member back into a warm pool (`Warmed:Stopped`, say), with the same hook: the same steps, and its
data is put aside before the instance is stopped there. Or EC2 says there that it takes a spot instance back
(`spot/instance-action`: `terminate`), and nothing makes it wait. A stopped agent or a reboot is no leaving: only those
words are.

    our member                    the others                 step
    a learner                     a quorum answers           remove it
    leads                         a quorum, and one stays    hand the lead to the one that has applied most
    leads                         all of them leave, too     wait until they have left
    a voter                       a spare in sync            give it the vote, if fewer would stay than are wanted
    a voter                       two fewer than are wanted  wait for another voter, for REPLACEMENT_PATIENCE at most
    a voter                       a quorum without us        remove it
    a voter                       no quorum without us       wait: while we live, they have one
    the only voter                a spare in sync            give it the vote
    the only voter                somebody is wanted         wait for another; LAST_SAVE before EC2 takes us: as with 0
    the only voter                nobody is wanted (0)       stop etcd, put its whole log into the bucket
    its log is in the bucket      no quorum                  fence its disk: whoever comes next restores the snapshot
    known to be removed           nobody is wanted (0)       fence its disk, also where the last voter has stopped
    less than a snapshot has      its loss is proven         complete the hook, where nobody stays who could found
    gone (fenced, never joined)   -                          complete the hook

One voter may always be away: a group that terminates first launches another one only when this one is gone. The next
waits until there are as many again, or the only copy of what is acknowledged meanwhile would be on one disk. It does so
only while a hook keeps it: ended as a voter, it would take the quorum along.

While that takes time the hook is kept from timing out, and snapshots are taken as ever. An instance that holds data
which others need, or may need, never completes its hook: that is given up last, by AWS, when the hook's own limits end
(48 h, or 100 times its timeout if that is less); and not even then where the group retains it (docs/terraform.md).
Where only EC2 takes the instance there is no hook: nothing is heartbeated or completed, and the same steps are taken.

EC2's notice sets a time. As it runs out this is given up, in this order; what is left is done at once:

    time left                     given up
    60 s (SHORT)                  that another voter comes before we go
    10 s (SPARE_NEEDS)            that a spare has the vote before we go: it takes it afterwards, from the other voters
    10 s (SPARE_NEEDS)            that the lead goes to one that stays: it goes to one that leaves later than we do
    45 s (LAST_SAVE)              that the only voter serves: without a spare in sync it puts its log into the bucket
    0                             our own removal, if it was not done: the leader's agent does it, once EC2 says so
    never                         the quorum of the others: where they have none without us, we serve until the end

With 5 s left a leader first hands its lead over (0.3 s; an election would take 1 to 2 s), and then removes itself.

An instance that is stopped or hibernated by EC2 keeps its disk. It stays a member, and only does not lead meanwhile. A
rebalance recommendation changes nothing: a group with capacity rebalancing launches another instance, and terminates
this one by its hook; without it the instance may well live for days. It is a metric, and shown by `status`.
"""

from __future__ import annotations

from dataclasses import replace
from datetime import datetime, timedelta

from agent.decide.alerts.settings import check_the_settings
from agent.decide.holding import hold_on
from agent.decide.lifecycle.draining import SHORT
from agent.decide.membership.promoting import has_its_voters, voters_wanted
from agent.decide.membership.removing import quorum_survives_without
from agent.decide.recovery.stuck_tasks import alert_if_stuck
from agent.decide.situation import Situation, do, wait
from agent.decide.upgrade.rules import check_a_newcomer
from agent.decide.upkeep.snapshots import take_snapshot
from agent.model.actions import (
    BeginTask,
    Blocker,
    CompleteHook,
    Decision,
    HeartbeatHook,
    MoveLeader,
    PromoteMember,
    RemoveMember,
    StampIdentity,
    StopEtcd,
    Wait,
)
from agent.model.cluster import Member, Membership, MemberStatus
from agent.model.disk import Stage
from agent.model.fleet import Described, Transition
from agent.model.known import Unknown
from agent.model.lifecycle import IN_THE_POOL, ON_THE_WAY_OUT, Course, awaits_a_hook, course_of
from agent.model.members import DataInspection
from agent.model.snapshot import Manifest, Rescued
from agent.model.spot import NOTICE, SpotNotice
from agent.model.work import Ended, RescueLog

HEARTBEAT_EVERY = timedelta(seconds=15)
"""Auto Scaling's shortest heartbeat timeout is 30 s (PutLifecycleHook), and one may be lost."""

FIRST_HEARTBEAT = timedelta(seconds=1)
"""An agent that has just started cannot know when the one before it sent the last one, nor how long it will live."""

TRY_AGAIN = timedelta(seconds=5)
"""After a heartbeat without a reply; what else there is to do is done in between."""

LONG_RECOVERY = timedelta(hours=1)
"""Without a step towards a member of its own. Whom nobody answers for longer may be cut off alone: it is replaced."""

SPARE_PATIENCE = timedelta(seconds=30)
"""etcd may refuse the promotion for as long; a spot notice leaves two minutes."""

REPLACEMENT_PATIENCE = timedelta(minutes=15)
"""An instance boots and joins in a few minutes, and a group may launch none: then this one goes all the same. A hook
lasts for 50 minutes at least, if it is kept (100 times its timeout, which is 30 s or more)."""

SPARE_NEEDS = timedelta(seconds=10)
"""A promotion, and another round for what comes after it. With less time left than that, nobody waits for others."""

LAST_SAVE = timedelta(seconds=45)
"""To stop etcd, make its log a snapshot and upload it. etcd alone takes 11 to 14 s to start with a gigabyte; earlier
means more time without a cluster for a small database, later that a large one is not saved."""

READY = 0.9
"""etcd's `readyPercent`: below this share of the leader's index it refuses to promote."""

A_LOOK = timedelta(seconds=5)
"""For the fleet to be read: who else leaves is not known in the round in which we hear that we do."""

CONFIRMATION = timedelta(minutes=1)
"""For the group's listing to be read. Where AWS does not answer for longer IMDS is believed: a hook may run out, and an
instance that ends as a voter costs the others more than a member that joins anew."""

COMPLETE_EVERY = timedelta(seconds=20)
"""IMDS tells of the end before the hook begins to wait, and a hook that does not wait yet cannot be completed. Below
Auto Scaling's shortest timeout, as the heartbeats are."""

LET_IN = frozenset({"InService", "Pending:Proceed"})
"""Lifecycle states of those whose group may end another one in exchange."""


def keep_the_hook(s: Situation) -> Decision | None:
    """Leaving takes longer than a moment: tell Auto Scaling that it goes on."""
    since, beaten = s.memory.leaving_since, s.memory.heartbeat_at
    if since is None:
        return _keep_the_launching_hook(s)
    hook = its_hook(s)
    if s.memory.completed.get(hook, since) > since:
        return None
    due = since + FIRST_HEARTBEAT if beaten is None or beaten < since else beaten + HEARTBEAT_EVERY
    if s.o.now < due or _was_just_tried(s):
        return None
    return do(HeartbeatHook(hook), f"this instance has been leaving since {since:%X}, and is not done")


def _keep_the_launching_hook(s: Situation) -> Decision | None:
    """An instance whose launching hook times out is terminated, and the next one would get no further."""
    beaten = s.memory.heartbeat_at
    if s.memory.arriving_since is None or was_just_completed(s, Transition.LAUNCHING) or _was_just_tried(s):
        return None
    why = _why_it_is_not_in(s)
    if why is None or (beaten is not None and s.o.now - beaten < HEARTBEAT_EVERY):
        return None
    return do(HeartbeatHook(Transition.LAUNCHING), f"this instance is not let in yet: {why}")


def _why_it_is_not_in(s: Situation) -> str | None:
    """None: it is about to be, or this instance is at fault, and another one may do better."""
    hold, since = hold_on(s.o, s.memory), s.memory.unsettled_since
    if hold is not None:
        return f"{hold}"
    if check_the_settings(s) is not None:
        return "its settings do not fit"  # a hook that times out with CONTINUE would have a member terminated
    if isinstance(s.o.membership, Unknown):
        return "no quorum answers" if since is None or s.o.now - since < LONG_RECOVERY else None
    if not s.running and _learners_before(s, s.o.membership) and arrive(s) is None:
        return "another instance joins first"
    arriving_since = s.memory.arriving_since
    hangs = s.memory.etcd_short_lives or (arriving_since is not None and s.o.now - arriving_since >= LONG_RECOVERY)
    return "its member catches up" if s.running and not hangs and arrive(s) is None else None


def _was_just_tried(s: Situation) -> bool:
    """A heartbeat without a reply may not have arrived: it is sent again soon."""
    tried_at = s.memory.heartbeat_tried_at
    return tried_at is not None and s.o.now - tried_at < TRY_AGAIN


def leave_once_removed(s: Situation) -> Decision | None:
    """The fleet goes to zero, and our member is known to be removed: fence its disk, though no quorum answers any more.

    The last voter may stop before a removed member's etcd has ended. In a fleet that stays, the data is kept instead:
    a recovery may want it.
    """
    identity = s.identity
    if identity is None or identity.member_id not in s.memory.removed or s.running:
        return None
    if not s.hears_of_its_end or not _goes_to_zero(s):
        return None
    because = f"member {identity.member_id} was removed, and the fleet goes to zero"
    return do(StampIdentity(replace(identity, stage=Stage.FENCED)), because)


def leave_what_is_saved(s: Situation) -> Decision | None:
    """All that this disk holds is a verified snapshot in the bucket: fence it, so that nothing is written here again.

    That comes before the hook is completed, which cannot be taken back: the instance may live on for as long as
    somebody else's hook waits, and who is wanted again meanwhile begins with the snapshot. While an operator holds the
    cluster this is held back, and its etcd serves.
    """
    if s.identity is None or not s.leaving or s.running or not isinstance(s.o.membership, Unknown) or not _is_made(s):
        return None
    because = "all that this disk holds is in the bucket, and this instance ends"
    if not s.hears_of_its_end:
        return wait(Blocker.IGNORANCE, f"{because}: so IMDS last said, and it does not answer now")
    return do(StampIdentity(replace(s.identity, stage=Stage.FENCED), ends=True), because)


def save_the_last_log(s: Situation) -> Decision | None:
    """The only voter of a fleet that goes to zero, or that EC2 takes, was stopped: its whole log becomes a snapshot."""
    identity, survey = s.identity, s.o.survey
    if not s.leaving or identity is None or identity.stage is Stage.FENCED or not s.holds_data or s.running:
        return None
    last = _goes_to_zero(s) or _ends_soon(s) or _comes_back_alone(s)
    if not last or not isinstance(s.o.membership, Unknown):
        return None
    if not isinstance(survey, DataInspection):
        return wait(Blocker.RESCUE, f"the last voter, and this instance ends; its log is {survey}")
    if [each.id for each in survey.members if not each.is_learner] != [survey.member_id]:
        return None
    if not s.task_is_due:
        trouble = s.o.work.trouble if isinstance(s.o.work, Ended) else "another task is not over"
        return alert_if_stuck(s.o.work) or wait(
            Blocker.RESCUE, f"the last voter's log could not be saved yet: {trouble}"
        )
    rescued = Rescued(s.me.instance, survey.member_id, survey.position)
    return do(BeginTask(RescueLog(identity.generation, rescued)), "the last voter, and this instance ends")


def leave(s: Situation) -> Decision | None:
    """Step out of a cluster that serves, and let the instance go once nothing depends on it."""
    if not s.leaving:
        return None
    if not s.running and not s.holds_data:
        return _give_back_an_entry(s) or _complete(s, "no member lives here (any more)")
    membership = s.o.membership
    if isinstance(membership, Unknown):
        return None
    entry = s.own_entry(membership)
    if entry is None:
        return wait(Blocker.LEAVING, "our member is removed, and its etcd is about to end")
    if not s.hears_of_its_end:
        unheard = "this instance was leaving when IMDS last answered, and it does not answer now"
        return backed_up_meanwhile(s, wait(Blocker.IGNORANCE, unheard))
    return backed_up_meanwhile(s, _step_out(s, entry, membership))


def backed_up_meanwhile(s: Situation, decision: Decision) -> Decision:
    """A wait may last for days, and what is acknowledged meanwhile ends with the instance: snapshots go on."""
    waits = isinstance(decision.action, Wait) and s.time_left is None
    return (take_snapshot(s) if waits else None) or decision


def _give_back_an_entry(s: Situation) -> Decision | None:
    """Asked for, and never used: while it stands, nobody else can join."""
    entries = () if isinstance(s.o.membership, Unknown) else s.o.membership.at(s.me.peer_url)
    unused = next((each for each in entries if each.is_learner and not each.started), None)
    return None if unused is None else do(RemoveMember(unused.id), f"{unused} is ours, and this instance is leaving")


def step_aside(s: Situation) -> Decision | None:
    """EC2 stops or hibernates this spot instance: its member comes back, and need not lead until then.

    Once a notice: of two that are told the same, each would give the lead back to the other.
    """
    notice, lately = s.o.spot, s.memory.handed_over_at
    if not isinstance(notice, SpotNotice) or s.leaving:
        return None
    if not s.o.beside_the_leader or isinstance(s.o.membership, Unknown):
        return None
    if lately is not None and s.o.now - lately < NOTICE:
        return None
    others = [each for each in s.o.membership.voters if each != s.own_entry(s.o.membership)]
    best = best_to_lead(s, others)
    if best is None:
        return None
    return do(MoveLeader(best.id), f"EC2 is about to {notice.action} this instance, and it leads: {best} is to")


def arrive(s: Situation) -> Decision | None:
    """A launching hook ends once this instance is a voter, or a spare in sync: a refresh cannot outrun the quorum.

    Or once it can come no further, because a spare has etcd's only place for a learner. On the way into a warm pool it
    is to be no member, and its hook ends at once.
    """
    (fleet, _), membership = s.memory.last_told, s.o.membership
    state = None if fleet is None else fleet.lifecycle_of(s.me.instance)
    if state is None or was_just_completed(s, Transition.LAUNCHING):
        return None
    if course_of(state) in IN_THE_POOL and awaits_a_hook(state) and not s.holds_data:
        return _let_into_or_out_of_the_pool(s, state)
    if state != "Pending:Wait" or isinstance(membership, Unknown):
        return None
    if not s.running:
        spare = _spare_without_end(s, membership)
        why = f"the voters are complete, and {spare} is their spare: this instance joins when one of them goes"
        return None if spare is None else check_a_newcomer(s) or do(CompleteHook(Transition.LAUNCHING), why)
    entry = s.own_entry(membership)
    if entry is None or not isinstance(s.o.local, MemberStatus) or s.o.local.leader is None:
        return None
    if entry.is_learner and not (_is_in_sync(s.o.local) and _is_a_spare(s, membership)):
        return None
    return do(CompleteHook(Transition.LAUNCHING), f"{entry} serves")


def _let_into_or_out_of_the_pool(s: Situation, state: str) -> Decision | None:
    """It has nothing that anybody needs."""
    if course_of(state) is Course.POOLED:
        return do(CompleteHook(its_hook(s)), "this instance goes to a warm pool: it joins nothing yet")
    if was_just_completed(s, Transition.TERMINATING):
        return None
    return do(CompleteHook(Transition.TERMINATING), "this instance ends in its warm pool, and was no member")


def _learners_before(s: Situation, membership: Membership) -> list[Member]:
    """etcd takes one at a time, and this instance has no data yet."""
    return [] if s.holds_data else [each for each in membership.learners if s.me.peer_url not in each.peer_urls]


def _spare_without_end(s: Situation, membership: Membership) -> Member | None:
    """The learner that keeps us from joining and is to stay one, in a cluster that can spare any of its members.

    For each that is let in a group may end one that votes. So it is one at a time: the first of those that wait, and
    nobody while more are in service than are wanted.
    """
    fleet, before = s.o.fleet, _learners_before(s, membership)
    if isinstance(fleet, Unknown) or not before or not has_its_voters(membership, fleet):
        return None
    said = [s.o.answers.of.get(each.id) for each in membership.members]
    if not all(isinstance(each, MemberStatus) and is_promotable(s, each) for each in said):
        return None
    up = fleet.own_up
    waiting = [each.id for each in up if each.lifecycle == "Pending:Wait" and not membership.named(each.id)]
    in_service = [each for each in up if each.lifecycle in LET_IN]
    wanted = fleet.desired_capacity if fleet.uncounted is None else len(membership.members)
    first = waiting[:1] == [s.me.instance] and len(in_service) <= wanted
    return before[0] if first else None


def _is_a_spare(s: Situation, membership: Membership) -> bool:
    """Known to be one: a learner that is wanted as a voter is let in when it votes."""
    return s.described_lately is not None and has_its_voters(membership, s.described_lately)


def _complete(s: Situation, because: str) -> Decision:
    if the_hook_is_due(s):
        return do(CompleteHook(its_hook(s)), because)
    return wait(Blocker.LEAVING, f"{because}: {'Auto Scaling may end' if s.let_go else 'EC2 may take'} this instance")


def the_hook_is_due(s: Situation) -> bool:
    """Auto Scaling waits for our word, or may not have begun to: it is said again while the instance lives."""
    return s.let_go and not was_just_completed(s, its_hook(s))


def its_hook(s: Situation) -> Transition:
    """What Auto Scaling waits for.

    On the way into a warm pool that is the terminating hook of an instance that comes from its group, and the launching
    one of a new instance (user guide, "Warm pool example events"). They are answered in turn: one that does not wait
    takes no harm.
    """
    launched = s.pooled and was_just_completed(s, Transition.TERMINATING)
    return Transition.LAUNCHING if launched else Transition.TERMINATING


def was_just_completed(s: Situation, transition: Transition) -> bool:
    at = s.memory.completed.get(transition)
    return at is not None and s.o.now - at < COMPLETE_EVERY


def _step_out(s: Situation, entry: Member, membership: Membership) -> Decision:
    if entry.is_learner:
        return _remove(s, entry, "this instance is leaving, and its member has no vote")
    others = [each for each in membership.voters if each.id != entry.id]
    if not others:
        return _alone(s, membership)
    if not quorum_survives_without(entry, membership, s.o.answers):
        return wait(Blocker.LEAVING, f"without us no quorum of the other {len(others)} voters answers")
    if s.o.beside_the_leader:
        return _hand_over(s, others)
    wanted = voters_to_keep(s, membership)
    spare = _spare_in_sync(s, membership) if _count_staying(s, others) < wanted and _has_time_for_a_spare(s) else None
    if spare is not None:
        return _give_the_vote_to(spare)
    if len(others) - _count_going_first(s, entry, others) < wanted - 1 and has_time_for_a_replacement(s):
        return wait(Blocker.LEAVING, f"{len(others)} others vote, and {wanted} are wanted: another voter comes first")
    return _remove(s, entry, "this instance is leaving, and the others have a quorum without it")


def _remove(s: Situation, entry: Member, because: str) -> Decision:
    """Not on IMDS's word alone, while its group may still say that only the root volume is replaced."""
    if _is_unconfirmed(s) and s.time_left is None:
        return wait(Blocker.IGNORANCE, "this instance is to end by IMDS's word, and its group has not confirmed that")
    return do(RemoveMember(entry.id), because)


def _is_unconfirmed(s: Situation) -> bool:
    since = s.memory.leaving_since
    if since is None or s.memory.lifecycle_was_read(s.me.instance, since):
        return False
    return s.o.now - since < CONFIRMATION and _is_kept(s, since)


def _give_the_vote_to(spare: Member) -> Decision:
    return do(PromoteMember(spare.id), f"{spare} is in sync, and takes the vote of this instance, which is leaving")


def _alone(s: Situation, membership: Membership) -> Decision:
    spare = None if _goes_to_zero(s) or _was_refused_for_long(s) else _spare_in_sync(s, membership)
    if spare is not None:
        return _give_the_vote_to(spare)  # however little time is left: that takes less than to save the log
    if _ends_soon(s):
        return do(StopEtcd("leave"), f"the only voter, and EC2 takes this instance in {s.time_left}: its log is saved")
    if s.let_go and _comes_back_alone(s):
        return do(StopEtcd("leave"), "the only voter that is wanted, and its disk is replaced: its log is saved")
    if not s.let_go or not _goes_to_zero(s):
        return wait(Blocker.LEAVING, "the only voter: it leaves when there is another")
    if membership.learners:
        return wait(Blocker.LEAVING, "the only voter of a fleet that goes to zero: its learners leave first")
    return do(StopEtcd("leave"), "the last voter of a fleet that goes to zero: nothing is written after its snapshot")


def _was_refused_for_long(s: Situation) -> bool:
    """The spare would have had the vote by now, if its leader found it in sync, too: the log must be saved in time."""
    since = s.memory.going_since
    if s.time_left is None or since is None:
        return False
    return min(s.o.now - since, LAST_SAVE - s.time_left) >= SPARE_NEEDS


def _hand_over(s: Situation, others: list[Member]) -> Decision:
    """The lead goes to one that stays. Two who leave would hand it to each other for ever."""
    if _has_just_heard(s) and not _in_a_hurry(s):
        return wait(Blocker.IGNORANCE, "this instance leads, and who else leaves is not known yet")
    best = best_to_lead(s, others)
    if best is None:
        return wait(Blocker.LEAVING, "this instance leads, and leaves after the others that are leaving, too")
    return do(MoveLeader(best.id), f"this instance is leaving, and leads: {best} is to")


def best_to_lead(s: Situation, others: list[Member]) -> Member | None:
    """Of those that answer and stay, who has applied most; in a hurry, of those that leave, too."""
    fleet, hurried = s.described_lately, _in_a_hurry(s)
    applied = {
        each: said.applied_index for each in others if isinstance(said := s.o.answers.of.get(each.id), MemberStatus)
    }
    stay = [each for each in applied if hurried or fleet is None or not (_leaves(fleet, each) or _reboots(fleet, each))]
    return max(stay, key=lambda each: (applied[each], -each.id), default=None)


def voters_to_keep(s: Situation, membership: Membership) -> int:
    """By the last listing, however old: a wait that is too long, or a vote too many, harms nobody."""
    fleet = s.described_lately or s.memory.fleet
    return 0 if fleet is None else voters_wanted(membership, fleet)


def _count_staying(s: Situation, others: list[Member]) -> int:
    fleet = s.described_lately
    return sum(fleet is None or not _leaves(fleet, each) for each in others)


def _count_going_first(s: Situation, entry: Member, others: list[Member]) -> int:
    """Who are told in the same moment go one after the other: each would count on the next.

    Those whose root volumes are replaced, which are back soon, go before those that end; of either kind the lowest ID
    first. A leader is the last.
    """
    fleet, leader = s.described_lately, None if isinstance(s.o.local, Unknown) else s.o.local.leader
    if fleet is None:
        return 0
    comes_back = _reboots(fleet, entry)

    def goes_first(other: Member) -> bool:
        lower = other.id < entry.id
        if _reboots(fleet, other):
            return lower or not comes_back or is_about_to_reboot(fleet, other)
        return _leaves(fleet, other) and lower and not comes_back

    return sum(goes_first(each) for each in others if each.id != leader)


def _has_time_for_a_spare(s: Situation) -> bool:
    since = s.memory.going_since
    return since is not None and s.o.now - since < SPARE_PATIENCE and not _in_a_hurry(s)


def has_time_for_a_replacement(s: Situation) -> bool:
    since = s.memory.going_since
    if since is None or (s.time_left is not None and s.time_left < SHORT):
        return False
    return s.o.now - since < (REPLACEMENT_PATIENCE if s.time_left is not None or _is_kept(s, since) else A_LOOK)


def _is_kept(s: Situation, since: datetime) -> bool:
    """As long as nobody says otherwise. Whoever is ended as a voter takes the quorum along.

    A silent AWS is no refusal, and one of the launching hook, long ago, says nothing of this one.
    """
    beaten = s.memory.heartbeat_at
    return not s.memory.heartbeat_refused or beaten is None or beaten < since


def _leaves(fleet: Described, member: Member) -> bool:
    return course_of(fleet.lifecycle_of(member.name)) in ON_THE_WAY_OUT


def _reboots(fleet: Described, member: Member) -> bool:
    return course_of(fleet.lifecycle_of(member.name)) is Course.REPLACING


def is_about_to_reboot(fleet: Described, member: Member) -> bool:
    """Its hook is completed, and its root volume is replaced at any moment."""
    return fleet.lifecycle_of(member.name) == "ReplacingRootVolume:Proceed"


def _spare_in_sync(s: Situation, membership: Membership) -> Member | None:
    fleet = s.described_lately
    stay = [each for each in membership.learners if fleet is None or not _leaves(fleet, each)]
    statuses = ((each, s.o.answers.of.get(each.id)) for each in stay)
    return next((each for each, said in statuses if isinstance(said, MemberStatus) and is_promotable(s, said)), None)


def _has_just_heard(s: Situation) -> bool:
    """And has not read the fleet since then: whoever leaves with us may have been told in the same moment."""
    since, read_at = s.memory.going_since, s.memory.fleet_read_at
    looked = since is None or (read_at is not None and read_at >= since)
    return not looked and since is not None and s.o.now - since < A_LOOK


def _in_a_hurry(s: Situation) -> bool:
    return s.time_left is not None and s.time_left <= SPARE_NEEDS


def _ends_soon(s: Situation) -> bool:
    """EC2 takes this instance, and what it holds must be in the bucket by then."""
    return s.time_left is not None and s.time_left <= LAST_SAVE


def _is_in_sync(status: MemberStatus) -> bool:
    return status.leader is not None and status.applied_index >= status.committed_index


def is_promotable(s: Situation, status: MemberStatus) -> bool:
    """By etcd's own measure. Under load a spare is always some entries behind: in sync to the last is luck.

    One that is cut off from its leader knows less of what is committed than our own etcd.
    """
    ours = s.o.local.committed_index if isinstance(s.o.local, MemberStatus) else 0
    return status.leader is not None and status.applied_index >= READY * max(status.committed_index, ours)


def _goes_to_zero(s: Situation) -> bool:
    fleet = s.fleet_lately
    return fleet is not None and bool(fleet.groups) and fleet.desired_capacity == 0


def _comes_back_alone(s: Situation) -> bool:
    """Its root volume is replaced, with the data on it, and no other instance is wanted that could take over."""
    fleet = s.fleet_lately
    here = None if fleet is None else fleet.find(s.me.instance)
    replaced = here is not None and course_of(here.lifecycle) is Course.REPLACING
    return replaced and fleet is not None and fleet.desired_capacity == 1


def _is_made(s: Situation) -> bool:
    """A snapshot of the very log that this disk holds: the newest, or what was uploaded just now."""
    survey, work = s.o.survey, s.o.work
    if not isinstance(survey, DataInspection):
        return False
    ours = Rescued(s.me.instance, survey.member_id, survey.position)
    uploaded = work.manifest if isinstance(work, Ended) and work.trouble is None else None
    return any(isinstance(each, Manifest) and each.rescued == ours for each in (s.o.manifest, uploaded))
