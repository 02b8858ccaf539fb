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
from dataclasses import replace
from datetime import timedelta

from agent.cli.adopt.plan import readiness
from agent.cli.adopt.plan.unmanaged import refreshed
from agent.cli.adopt.plan.values import (
    COMMANDS,
    Await,
    Done,
    Facts,
    Goal,
    Next,
    Refusal,
    Request,
    Step,
    StoreSnapshot,
)
from agent.decide.membership.learner_health import why_not_serving
from agent.decide.shared.fitness import HAND_OVER
from agent.model.aws.standing import FAR_BEHIND
from agent.model.bucket.generation import Formed
from agent.model.bucket.handover import NEXT_PHASES, Direction, Handover, Phase, named_members
from agent.model.bucket.member_instance import instance_of
from agent.model.decision.actions import AddLearner, MoveLeader, PromoteMember, RemoveMember, WriteFormed
from agent.model.decision.reasons import Reason
from agent.model.etcd.cluster import MOST_VOTERS, Answers, Member, MemberStatus
from agent.model.ids import InstanceId, MemberId
from agent.model.settings.combinations import Feature, clash, of_members

RECENT_SNAPSHOT = timedelta(minutes=10)
"""A handover begins only after a snapshot. One of this age will do, so that a resumed command needs no second."""


def next_step(facts: Facts, request: Request) -> Next:
    """Return what the command does next. A hold pauses changes of members, and what cannot be undone."""
    chosen = _next_step(facts, request)
    is_paused = isinstance(chosen, Step) and (chosen.via is not None or request.goal is Goal.TAKE_OVER)
    return Await(f"the cluster is {facts.hold}") if is_paused and facts.hold is not None else chosen


def _next_step(facts: Facts, request: Request) -> Next:
    """Return the next step, ignoring a hold. The bucket's records are brought up to date before a member changes."""
    ended = _without_a_step(facts, request)
    if ended is not None:
        return ended

    cluster = readiness.cluster_of(facts)
    if isinstance(cluster, Await):
        return cluster
    if not cluster.fleet.groups:
        return Refusal(
            "EC2 lists no Auto Scaling group of this cluster: check discovery.tags, the region and the account"
        )

    clash = next(filter(None, (readiness.why_clashing(cluster, newcomer) for newcomer in request.newcomers)), None)
    if clash is not None:
        return Refusal(clash)
    if facts.formed is None:
        voters = {voter.id: InstanceId("") for voter in cluster.membership.voters}
        formed = Formed(cluster.membership.cluster_id, voters)
        return Step(WriteFormed(facts.record.generation, formed), f"record the cluster's ID, {formed.cluster_id}")

    entry = _wanted_entry(cluster, request)
    if facts.entry is None or facts.phase is not entry.phase:
        return _begin(cluster, request, entry)
    if (entry.members, entry.removed) != (facts.entry.members, facts.entry.removed):
        return Step(entry, f"record the unmanaged members: {readiness.names_of(entry.members) or 'none are left'}")
    if request.goal is Goal.SHARE:
        return (
            _await_agents(cluster) if request.direction is Direction.ADOPT else _add_newcomers(cluster, request, entry)
        )

    return _take_over(cluster, request, entry) if request.goal is Goal.TAKE_OVER else _hand_over(cluster, entry)


def _without_a_step(facts: Facts, request: Request) -> Done | Refusal | None:
    """Return the outcome if the bucket alone decides it."""
    first, last = request.goal.value
    under_way = facts.direction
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
        state, goal = _UNDER_WAY[facts.phase]
        return Refusal(f"{state}: go on with `{COMMANDS[request.direction, goal]}`")

    return None


_UNDER_WAY: Mapping[Phase | None, tuple[str, Goal]] = {
    None: ("no agent has joined yet", Goal.SHARE),
    Phase.TAKING_OVER: ("the members without an agent are leaving, which cannot be undone", Goal.TAKE_OVER),
    Phase.HANDING_OVER: ("the group's members are leaving", Goal.HAND_OVER),
}


_OUTCOMES = {
    Phase.TAKEN_OVER: "every member has an agent; disable etcd on the removed members' machines",
    Phase.HANDED_OVER: "no member has an agent, and none joins; the bucket gets no more snapshots; delete the group",
}


def _wanted_entry(cluster: readiness.Cluster, request: Request) -> Handover:
    """Return the entry that would follow the last one, in the goal's first phase."""
    entry = cluster.facts.entry
    record = cluster.facts.record
    known = named_members(record, entry)
    removed = () if entry is None else entry.removed
    if request.newcomers:  # they replace those of an earlier run, which may have had a typo
        known = tuple(member for member in known if member.id is not None)

    members, gone = refreshed(known, request.newcomers, cluster.membership, cluster.fleet, cluster.facts.urls)
    if request.goal is not Goal.SHARE:
        members = tuple(member for member in members if member.id is not None)  # `release` never came to add the others

    number = 1 if cluster.facts.last is None else cluster.facts.last.number + 1
    phase = request.goal.value[0]
    return Handover(
        number, record.generation, request.direction, phase, members, request.by, cluster.facts.now, removed + gone
    )


def _begin(cluster: readiness.Cluster, request: Request, entry: Handover) -> Step | Refusal:
    """Write the goal's first phase, unless the goal is out of reach."""
    if request.goal is Goal.SHARE:
        if pair := clash({Feature.HANDOVER}, of_members(cluster.facts.statuses.values())):
            return Refusal(f"{pair} (`upgrade back --cancel`)")
        age = cluster.facts.snapshot_age
        if age is None or age > RECENT_SNAPSHOT:
            source = min(
                cluster.fit(cluster.membership.voters) or [cluster.leader],
                key=lambda each: (each == cluster.leader, each.id),
            )
            return Step(StoreSnapshot(source.id), f"store a snapshot of {source}")
        verb = (
            "undo the removal of the group's members"
            if cluster.facts.phase is Phase.HANDING_OVER
            else "open the handover"
        )
        return Step(entry, f"{verb}; members without an agent: {readiness.names_of(entry.members) or 'none yet'}")
    if request.goal is Goal.TAKE_OVER:
        loses_voters = cluster.membership.voters != cluster.membership.managed_voters
        why = (
            readiness.why_fleet_is_not_ready(cluster, request.one_zone)
            if loses_voters and not _made_room(cluster, request)
            else None
        )
        step = cluster.step(entry, "record that the unmanaged members leave")
    else:
        why = readiness.why_others_are_not_ready(cluster) or readiness.why_release_is_incomplete(cluster, request)
        step = Step(entry, "record that the group's members leave: no agent joins now")

    return step if why is None else Refusal(why)


def _made_room(cluster: readiness.Cluster, request: Request) -> bool:
    """Return whether a release may have removed a voter for its learner. No agent joins until that learner is gone."""
    own = cluster.membership.managed_voters
    blocked = (
        any(learner.is_unmanaged for learner in cluster.membership.learners) and len(cluster.fit(own)) == len(own) > 0
    )
    return request.direction is Direction.RELEASE and blocked


# ---- sharing ---------------------------------------------------------------------------------------------------------


def _await_agents(cluster: readiness.Cluster) -> Await | Done | Refusal:
    why = readiness.why_voters_are_missing(cluster)
    if why is None:
        voters = len(cluster.membership.managed_voters)
        return Done(f"voters of the group: {voters}; move the clients, then run `adopt --finish`")
    if cluster.facts.hold is not None:
        return Await(f"the agents do not join while the cluster is {cluster.facts.hold}")
    for name, alert in cluster.facts.alerts.items():
        if alert.reason == Reason.JOIN_FAILS:
            then = "Then run `adopt` again; `adopt --back` undoes the adoption"
            return Refusal(f"{name} cannot join: {alert.because}. On {name}: {alert.hint}. {then}")
    return Await("; ".join([why, *(f"{name} alerts: {each.because}" for name, each in cluster.facts.alerts.items())]))


def _add_newcomers(cluster: readiness.Cluster, request: Request, entry: Handover) -> Next:
    """Bring in one member after another. etcd allows one learner at a time."""
    if differing := [member for member in cluster.membership.members if member.id in cluster.fitness.differing]:
        return Await(f"{differing[0]} has other data than the majority, and a new member may copy it: see `status`")

    learner = next(iter(cluster.membership.learners), None)
    if learner is not None and not learner.is_unmanaged:
        return _free_learner_slot(cluster, learner)
    if learner is not None:
        if (
            request.newcomers
            and not learner.started
            and not any(newcomer.matches(learner) for newcomer in request.newcomers)
        ):
            return cluster.step(
                RemoveMember(learner.id),
                f"remove {entry.name_of(learner)}: it never ran, and this command names other URLs",
            )
        return _promote(cluster, learner, entry.name_of(learner))

    pending = next((member for member in entry.members if member.id is None), None)
    if pending is not None:
        return cluster.step(AddLearner(pending.peer_urls[0]), f"add {pending} as a learner")

    voters = len(cluster.membership.voters) - len(cluster.membership.managed_voters)
    if not voters:
        return Done("the agents leave running members alone now; add yours, then run `release --finish`")

    return Done(f"voters without an agent: {voters}; move the clients, then run `release --finish`")


def _free_learner_slot(cluster: readiness.Cluster, learner: Member) -> Step | Await:
    if not learner.started or readiness.why_voters_are_missing(cluster) is not None:
        return Await(f"{learner} joins first: etcd allows one learner")
    return cluster.step(RemoveMember(learner.id), f"remove the standby learner {learner}: etcd allows one learner")


def _promote(cluster: readiness.Cluster, learner: Member, name: str) -> Step | Await:
    if not learner.started and not cluster.answers(learner):
        return Await(f"{name} is not running", learner)
    if (why := why_not_serving(learner.id, Answers(cluster.facts.statuses), cluster.facts.tracks)) is not None:
        return Await(f"{learner} {why}")
    if (
        cluster.facts.statuses[cluster.leader.id].committed_index - cluster.facts.statuses[learner.id].applied_index
        >= FAR_BEHIND
    ):
        return Await(f"{learner} is catching up")
    if len(cluster.membership.voters) < MOST_VOTERS:
        return cluster.step(PromoteMember(learner.id), f"promote {learner}")
    if not cluster.membership.managed_voters:
        return Await(f"{learner} stays a learner: the cluster has {MOST_VOTERS} voters")
    return _remove_next(cluster, cluster.membership.managed_voters)


# ---- removing one side -----------------------------------------------------------------------------------------------


def _take_over(cluster: readiness.Cluster, request: Request, entry: Handover) -> Step | Await:
    to_remove = [member for member in cluster.membership.members if member.is_unmanaged]
    if not to_remove:
        return _await_unlisted(cluster) or Step(
            replace(entry, phase=Phase.TAKEN_OVER), "record that every member has an agent"
        )
    # A silent or stalled voter adds nothing to the quorum, and etcd may let no agent join while it is listed.
    useless = [member for member in to_remove if member.is_learner or not cluster.works(member)]
    why = None if useless else readiness.why_fleet_is_not_ready(cluster, request.one_zone)
    return _remove_next(cluster, useless or to_remove) if why is None else Await(why)


def _hand_over(cluster: readiness.Cluster, entry: Handover) -> Step | Await:
    to_remove = [member for member in cluster.membership.members if not member.is_unmanaged]
    if not to_remove:
        return Step(replace(entry, phase=Phase.HANDED_OVER), "record that no member has an agent")
    why = readiness.why_others_are_not_ready(cluster)
    return Await(why) if why is not None else _await_unlisted(cluster) or _remove_next(cluster, to_remove)


def _await_unlisted(cluster: readiness.Cluster) -> Await | None:
    """Wait for a silent voter that the fleet lacks. It may be another tool's, or that of a terminated instance."""
    named = (
        (voter, instance_of(voter, cluster.facts.record, cluster.facts.formed))
        for voter in cluster.membership.managed_voters
    )
    unlisted = readiness.names_of(each for each, name in named if not cluster.fleet.mentions(name))
    fix = "start it, or remove it with `etcd-asg-agent etcdctl member remove`"
    why = f"{unlisted} does not answer, and is not in the group: {fix}"
    return Await(why) if unlisted else None


def in_order(to_remove: Iterable[Member], statuses: Mapping[MemberId, MemberStatus]) -> list[Member]:
    """Return the members in the order of their removal."""
    leaders = {member for member, status in statuses.items() if status.leads}
    working = {member for member, status in statuses.items() if status.works}
    return sorted(to_remove, key=lambda each: (not each.is_learner, each.id in working, each.id in leaders, each.id))


def _remove_next(cluster: readiness.Cluster, to_remove: Sequence[Member]) -> Step | Await:
    member = in_order(to_remove, cluster.facts.statuses)[0]
    if member.id == cluster.leader.id:
        best = cluster.fitness.next_leader(
            voter for voter in cluster.membership.voters if voter.is_unmanaged != member.is_unmanaged
        )
        if best is None:
            return Await(f"no voter that stays can take the leadership from {member}")
        return cluster.step(MoveLeader(best.id), f"transfer leadership from {member} to {best}")
    if cluster.fitness.why_needed(member, HAND_OVER):
        return Await(f"{member} stays for now: too few other voters are healthy to keep a quorum")
    return cluster.step(RemoveMember(member.id), f"remove {member}")
