"""Chooses the next step of `adopt` and `release` from the bucket and the member list alone.

So a command can stop anywhere, and go on from any machine. Each goal first writes its phase, then changes the members:

    goal         command                           steps
    share        adopt                             store a snapshot; wait until the agents have joined
    share        release NAME=URL...               store a snapshot; add each as a learner, and promote it
    take over    adopt --finish, release --back    remove the unmanaged members, once the fleet has its voters
    hand over    adopt --back, release --finish    remove the fleet's members, while the others have their own quorum

Members leave one at a time: learners, silent voters, followers, and the leader after it has transferred leadership.
No voter is removed unless the voters that answer are a quorum without it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from enum import Enum
from urllib.parse import urlsplit

from agent.decide.handover.members import refreshed
from agent.decide.membership.promoting import has_no_room, voters_wanted
from agent.decide.membership.removing import quorum_survives_without
from agent.decide.standing_in import FAR_BEHIND
from agent.decide.switchover import Candidates, why_unfit
from agent.model.actions import AddLearner, MoveLeader, PromoteMember, RemoveMember, WriteFormed
from agent.model.cluster import MOST_VOTERS, Answers, Member, Membership, MemberStatus, quorum_of
from agent.model.fleet import Fleet
from agent.model.founders import instance_of
from agent.model.generation import Formed, GenerationRecord
from agent.model.handover import NEXT_PHASES, Direction, Handover, Phase, marked, named_members
from agent.model.hold import Hold
from agent.model.ids import ClientUrl, InstanceId, MemberId
from agent.model.known import Unknown
from agent.model.members import UnmanagedMember

RECENT_SNAPSHOT = timedelta(minutes=10)
"""A handover begins only after a snapshot. One of this age will do, so that a resumed command needs no second."""


class Goal(Enum):
    """What a command works towards: the phase that it begins with, and the one that it ends in."""

    SHARE = (Phase.SHARED, Phase.SHARED)
    TAKE_OVER = (Phase.TAKING_OVER, Phase.TAKEN_OVER)
    HAND_OVER = (Phase.HANDING_OVER, Phase.HANDED_OVER)


COMMANDS: Mapping[tuple[Direction, Goal], str] = {
    (Direction.ADOPT, Goal.SHARE): "adopt",
    (Direction.ADOPT, Goal.TAKE_OVER): "adopt --finish",
    (Direction.ADOPT, Goal.HAND_OVER): "adopt --back",
    (Direction.RELEASE, Goal.SHARE): "release",
    (Direction.RELEASE, Goal.TAKE_OVER): "release --back",
    (Direction.RELEASE, Goal.HAND_OVER): "release --finish",
}


@dataclass(frozen=True, slots=True)
class Request:
    """An operator's command."""

    direction: Direction
    goal: Goal
    by: str
    newcomers: tuple[UnmanagedMember, ...] = ()  # the members that `release` adds
    one_zone: bool = False  # the fleet's voters may all be in one zone


@dataclass(frozen=True, slots=True)
class Facts:
    """What a command reads before each step."""

    now: datetime  # wall time
    record: GenerationRecord
    formed: Formed | None
    last: Handover | None  # the last entry, of whichever generation
    entry: Handover | None  # the same, if it applies to this generation
    snapshot_age: timedelta | None  # of this generation's last sound snapshot
    hold: Hold | None
    fleet: Fleet | Unknown
    membership: Membership | Unknown
    statuses: Mapping[MemberId, MemberStatus]  # of the members that answer
    urls: Mapping[MemberId, ClientUrl]  # where they answer

    @property
    def phase(self) -> Phase | None:
        return None if self.entry is None else self.entry.phase

    @property
    def members(self) -> tuple[Member, ...]:
        """The members, with the unmanaged ones marked even if no entry names them yet. Empty without a quorum."""
        if isinstance(self.membership, Unknown):
            return ()
        named = named_members(self.record, self.entry)
        if isinstance(self.fleet, Fleet):
            named, _ = refreshed(named, (), self.membership, self.fleet, self.urls)
        return marked(self.membership, named).members


@dataclass(frozen=True, slots=True)
class StoreSnapshot:
    """Store a snapshot of this member."""

    member: MemberId


Change = Handover | WriteFormed | StoreSnapshot | AddLearner | PromoteMember | MoveLeader | RemoveMember


@dataclass(frozen=True, slots=True)
class Step:
    """One change, and a line that describes it. A change of the members is sent to the leader."""

    change: Change
    text: str
    via: ClientUrl | None = None


@dataclass(frozen=True, slots=True)
class Await:
    """Nothing can be done now, but that may pass."""

    text: str
    to_start: Member | None = None  # a learner that the operator has to start


@dataclass(frozen=True, slots=True)
class Done:
    """The goal is reached."""

    text: str


@dataclass(frozen=True, slots=True)
class Refusal:
    """The command does not begin, or cannot go on."""

    text: str


Next = Step | Await | Done | Refusal


@dataclass(frozen=True, slots=True)
class _Cluster:
    """The facts, once a quorum, the leader and EC2 have answered."""

    facts: Facts
    membership: Membership
    fleet: Fleet
    leader: Member

    def answers(self, member: Member) -> bool:
        return member.id in self.facts.statuses

    def why_unfit(self, member: Member) -> str | None:
        return why_unfit(Candidates(self.membership, self.facts.statuses, self.fleet), self.leader, member)

    def fit(self, members: Iterable[Member]) -> list[Member]:
        return [each for each in members if self.why_unfit(each) is None]

    def step(self, change: Change, text: str) -> Step:
        return Step(change, text, self.facts.urls[self.leader.id])


def next_step(facts: Facts, request: Request) -> Next:
    """Return what the command does next. A hold pauses changes of members, and what cannot be undone."""
    chosen = _next_step(facts, request)
    is_paused = isinstance(chosen, Step) and (chosen.via is not None or request.goal is Goal.TAKE_OVER)
    return Await(f"the cluster is {facts.hold}") if is_paused and facts.hold is not None else chosen


def _next_step(facts: Facts, request: Request) -> Next:
    ended = _without_a_step(facts, request)
    if ended is not None:
        return ended
    cluster = _cluster(facts)
    if isinstance(cluster, Await):
        return cluster
    if not cluster.fleet.groups:
        return Refusal(
            "EC2 lists no Auto Scaling group of this cluster: check discovery.tags, the region and the account"
        )
    clash = next(filter(None, (_why_clashing(cluster, each) for each in request.newcomers)), None)
    if clash is not None:
        return Refusal(clash)
    if facts.formed is None:
        voters = {each.id: InstanceId("") for each in cluster.membership.voters}
        formed = Formed(cluster.membership.cluster_id, voters)
        return Step(WriteFormed(facts.record.generation, formed), f"record the cluster's ID, {formed.cluster_id}")
    entry = _wanted_entry(cluster, request)
    if facts.entry is None or facts.phase is not entry.phase:
        return _begin(cluster, request, entry)
    if (entry.members, entry.removed) != (facts.entry.members, facts.entry.removed):
        return Step(entry, f"record the unmanaged members: {_names(entry.members) or 'none are left'}")
    if request.goal is Goal.SHARE:
        return (
            _await_agents(cluster) if request.direction is Direction.ADOPT else _add_newcomers(cluster, request, entry)
        )
    return _take_over(cluster, request, entry) if request.goal is Goal.TAKE_OVER else _hand_over(cluster, entry)


def _without_a_step(facts: Facts, request: Request) -> Done | Refusal | None:
    """Return the outcome if the bucket alone decides it."""
    entry, (first, last) = facts.entry, request.goal.value
    under_way = entry.direction if entry is not None else Direction.ADOPT if facts.record.is_adopted else None
    begins_release = (request.direction, request.goal) == (Direction.RELEASE, Goal.SHARE)
    if begins_release and (under_way is None or facts.phase is Phase.TAKEN_OVER):
        return None if facts.formed is not None else Refusal("the cluster has not formed yet: see `status`")
    if facts.phase is Phase.HANDED_OVER and request.goal is Goal.SHARE:
        return Done(_OUTCOMES[Phase.HANDED_OVER]) if begins_release else None
    if under_way is None:
        return Refusal(f"generation {facts.record.generation} was formed by agents, and no handover has begun")
    if under_way is not request.direction:
        return Refusal(f"the last handover is that of `{under_way}`: see `{under_way} status`")
    if facts.phase is last and request.goal is not Goal.SHARE:
        return Done(_OUTCOMES[last])
    if facts.phase is Phase.TAKEN_OVER:
        finished = Done("the adoption is finished: every member has an agent")
        return finished if request.goal is Goal.SHARE else Refusal("no unmanaged member is left: see `release --help`")
    if facts.phase is Phase.HANDED_OVER:
        return Refusal("the cluster is handed over: `adopt URL` takes it back")
    if first not in NEXT_PHASES[facts.phase]:
        goal = Goal.TAKE_OVER if facts.phase is Phase.TAKING_OVER else Goal.SHARE
        state = facts.phase or "not shared yet"
        return Refusal(f"the handover is {state}: run `{COMMANDS[request.direction, goal]}`")
    return None


_OUTCOMES = {
    Phase.TAKEN_OVER: "every member has an agent; disable etcd on the removed members' machines",
    Phase.HANDED_OVER: "no member has an agent, and none joins; the bucket gets no more snapshots; delete the group",
}


def _cluster(facts: Facts) -> _Cluster | Await:
    if isinstance(facts.membership, Unknown):
        return Await(f"no quorum answers: {facts.membership.detail}")
    if isinstance(facts.fleet, Unknown):
        return Await(f"EC2 did not list the fleet: {facts.fleet.detail}")
    leader = Candidates(facts.membership, facts.statuses, None).leader
    if leader is None:
        return Await("the leader does not answer, or an election is under way")
    return _Cluster(facts, replace(facts.membership, members=facts.members), facts.fleet, leader)


def _why_clashing(c: _Cluster, newcomer: UnmanagedMember) -> str | None:
    """Return why this member cannot be added. One that an earlier run has added is no clash."""
    (url,) = newcomer.peer_urls
    owner = next((each.id for each in c.fleet.up if urlsplit(url).hostname in (each.private_ip, each.ipv6)), None)
    if owner is not None or c.fleet.mentions(newcomer.name):
        return f"{newcomer} has the name or address of an instance of the fleet: give it a machine without an agent"
    for each in c.membership.members:
        same_url, same_name = url in each.peer_urls, each.name == newcomer.name
        if same_url != same_name and (each.started or not each.is_unmanaged):
            return f"{each} has the {'URL' if same_url else 'name'} of {newcomer} already: choose another"
    return None


def _wanted_entry(c: _Cluster, request: Request) -> Handover:
    """Return the entry that would follow the last one, in the goal's first phase."""
    entry, record = c.facts.entry, c.facts.record
    known, removed = named_members(record, entry), () if entry is None else entry.removed
    if request.newcomers:  # they replace those of an earlier run, which may have had a typo
        known = tuple(each for each in known if each.id is not None)
    members, gone = refreshed(known, request.newcomers, c.membership, c.fleet, c.facts.urls)
    if request.goal is not Goal.SHARE:
        members = tuple(each for each in members if each.id is not None)  # `release` never came to add the others
    number = 1 if c.facts.last is None else c.facts.last.number + 1
    phase = request.goal.value[0]
    return Handover(
        number, record.generation, request.direction, phase, members, request.by, c.facts.now, removed + gone
    )


def _begin(c: _Cluster, request: Request, entry: Handover) -> Step | Refusal:
    """Write the goal's first phase, unless the goal is out of reach."""
    if request.goal is Goal.SHARE:
        age = c.facts.snapshot_age
        if age is None or age > RECENT_SNAPSHOT:
            source = min(c.fit(c.membership.voters) or [c.leader], key=lambda each: (each == c.leader, each.id))
            return Step(StoreSnapshot(source.id), f"store a snapshot of {source}")
        verb = "undo the removal of the fleet's members" if c.facts.phase is Phase.HANDING_OVER else "open the handover"
        return Step(entry, f"{verb}; members without an agent: {_names(entry.members) or 'none yet'}")
    if request.goal is Goal.TAKE_OVER:
        loses_voters = c.membership.voters != c.membership.managed_voters
        why = _why_fleet_is_not_ready(c, request.one_zone) if loses_voters else None
        text = "record that the unmanaged members leave"
    else:
        why = _why_others_are_not_ready(c) or _why_release_is_incomplete(c, request)
        text = "record that the fleet's members leave: no agent joins now"
    return Step(entry, text) if why is None else Refusal(why)


def _names(members: Iterable[object]) -> str:
    return ", ".join(map(str, members))


# ---- sharing ---------------------------------------------------------------------------------------------------------


def _await_agents(c: _Cluster) -> Await | Done:
    why = _why_voters_are_missing(c)
    if why is None:
        voters = len(c.membership.managed_voters)
        return Done(f"{voters} of the fleet's members vote; move the clients, then run `adopt --finish`")
    return Await(why if c.facts.hold is None else f"the agents do not join while the cluster is {c.facts.hold}")


def _add_newcomers(c: _Cluster, request: Request, entry: Handover) -> Next:
    """Bring in one member after another. etcd allows one learner at a time."""
    learner = next(iter(c.membership.learners), None)
    if learner is not None and not learner.is_unmanaged:
        return _free_learner_slot(c, learner)
    if learner is not None:
        if request.newcomers and not learner.started and not any(each.matches(learner) for each in request.newcomers):
            return c.step(RemoveMember(learner.id), f"remove {entry.name_of(learner)}: it never ran, and is not named")
        return _promote(c, learner, entry.name_of(learner))
    pending = next((each for each in entry.members if each.id is None), None)
    if pending is not None:
        return c.step(AddLearner(pending.peer_urls[0]), f"add {pending} as a learner")
    voters = len(c.membership.voters) - len(c.membership.managed_voters)
    if not voters:
        return Done("the agents leave running members alone now; add yours, then run `release --finish`")
    return Done(f"{voters} members without an agent vote; move the clients, then run `release --finish`")


def _free_learner_slot(c: _Cluster, learner: Member) -> Step | Await:
    if not learner.started or _why_voters_are_missing(c) is not None:
        return Await(f"{learner} joins first: etcd allows one learner")
    return c.step(RemoveMember(learner.id), f"remove the standby learner {learner}: etcd allows one learner")


def _promote(c: _Cluster, learner: Member, name: str) -> Step | Await:
    status = c.facts.statuses.get(learner.id)
    if status is None:
        return Await(f"{learner} does not answer") if learner.started else Await(f"{name} is not running", learner)
    if c.facts.statuses[c.leader.id].committed_index - status.applied_index >= FAR_BEHIND:
        return Await(f"{learner} is catching up")
    if len(c.membership.voters) < MOST_VOTERS:
        return c.step(PromoteMember(learner.id), f"promote {learner}")
    if not c.membership.managed_voters:
        return Await(f"{learner} stays a learner: the cluster has {MOST_VOTERS} voters")
    return _remove_next(c, c.membership.managed_voters)


# ---- removing one side -----------------------------------------------------------------------------------------------


def _take_over(c: _Cluster, request: Request, entry: Handover) -> Step | Await:
    leaving = [each for each in c.membership.members if each.is_unmanaged]
    if not leaving:
        return _await_unlisted(c) or Step(
            replace(entry, phase=Phase.TAKEN_OVER), "record that every member has an agent"
        )
    # A silent voter adds nothing to the quorum, and etcd may let no agent join while it is listed.
    useless = [each for each in leaving if each.is_learner or not c.answers(each)]
    why = None if useless else _why_fleet_is_not_ready(c, request.one_zone)
    return _remove_next(c, useless or leaving) if why is None else Await(why)


def _hand_over(c: _Cluster, entry: Handover) -> Step | Await:
    leaving = [each for each in c.membership.members if not each.is_unmanaged]
    if not leaving:
        return Step(replace(entry, phase=Phase.HANDED_OVER), "record that no member has an agent")
    why = _why_others_are_not_ready(c)
    return Await(why) if why is not None else _await_unlisted(c) or _remove_next(c, leaving)


def _await_unlisted(c: _Cluster) -> Await | None:
    """Wait for a silent voter that the fleet lacks. It may be another tool's, or that of a terminated instance."""
    named = ((each, instance_of(each, c.facts.record, c.facts.formed)) for each in c.membership.managed_voters)
    unlisted = _names(each for each, name in named if not c.fleet.mentions(name))
    why = f"{unlisted} does not answer, and is not in the fleet: start it, or remove it with `etcdctl member remove`"
    return Await(why) if unlisted else None


def in_order(leaving: Iterable[Member], statuses: Mapping[MemberId, MemberStatus]) -> list[Member]:
    """Return the members in the order of their removal."""
    leaders = {member for member, status in statuses.items() if status.leads}
    return sorted(leaving, key=lambda each: (not each.is_learner, each.id in statuses, each.id in leaders, each.id))


def _remove_next(c: _Cluster, leaving: Sequence[Member]) -> Step | Await:
    member = in_order(leaving, c.facts.statuses)[0]
    if member.id == c.leader.id:
        staying = c.fit(each for each in c.membership.voters if each.is_unmanaged != member.is_unmanaged)
        if not staying:
            return Await(f"no voter that stays can take the leadership from {member}")
        best = max(staying, key=lambda each: (c.facts.statuses[each.id].applied_index, -each.id))
        return c.step(MoveLeader(best.id), f"transfer leadership from {member} to {best}")
    fit = Answers({each.id: c.facts.statuses[each.id] for each in c.fit(c.membership.voters)})
    if not quorum_survives_without(member, c.membership, fit):
        return Await(f"{member} stays for now: too few other voters are healthy to keep a quorum")
    return c.step(RemoveMember(member.id), f"remove {member}")


def _why_voters_are_missing(c: _Cluster) -> str | None:
    """Return None if the fleet has its voters, or as many as fit and, if one may join, a learner to be the next."""
    voters, wanted = c.membership.managed_voters, voters_wanted(c.membership, c.fleet)
    fit = c.fit(voters)
    waiting = any(c.answers(each) and not each.is_unmanaged for each in c.membership.learners)
    kept_out = c.facts.entry is not None and c.facts.entry.needs_learner_slot
    if len(fit) >= wanted or (has_no_room(c.membership) and (waiting or kept_out) and len(fit) == len(voters)):
        return None
    unfit = "".join(f"; {each} {c.why_unfit(each)}" for each in voters if each not in fit)
    blocking = (each for each in c.membership.learners if each.is_unmanaged)
    hint = "".join(f"; no agent joins until {each} runs, or `etcdctl member remove {each.id}`" for each in blocking)
    return f"the fleet has {len(fit)} healthy voters of the {wanted} that it needs{unfit}{hint}"


def _why_fleet_is_not_ready(c: _Cluster, one_zone: bool) -> str | None:
    missing = _why_voters_are_missing(c)
    if missing is not None or one_zone:
        return missing
    voters = {each.name for each in c.fit(c.membership.managed_voters)}
    more_join = len(voters) < voters_wanted(c.membership, c.fleet)
    zones = {each.zone for each in c.fleet.up_with_agent if more_join or each.id in voters}
    if len(zones) > 1:
        return None
    return "the fleet's voters are all in one zone: give the group another zone, or accept that with --one-zone"


def _why_release_is_incomplete(c: _Cluster, request: Request) -> str | None:
    entry = c.facts.entry
    if request.direction is Direction.ADOPT or entry is None:
        return None
    missing = _names(each for each in entry.members if not any(map(each.matches, c.membership.voters)))
    return f"not every new member votes yet ({missing}): run `release` again" if missing else None


def _why_others_are_not_ready(c: _Cluster) -> str | None:
    others = [each for each in c.membership.voters if each.is_unmanaged]
    fit = c.fit(others)
    if not others:
        return "every voter has an agent, so no member could take the cluster: add some with `release`"
    if len(fit) >= quorum_of(len(others)):
        return None
    unfit = "; ".join(f"{each} {c.why_unfit(each)}" for each in others if each not in fit)
    return f"the members without an agent would have no quorum of their own: {unfit}"
