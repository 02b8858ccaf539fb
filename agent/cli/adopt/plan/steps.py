"""Chooses the next step of `adopt` and `release`, from the bucket, the fleet and the members as they are now.

No step depends on an earlier run, so a command can stop anywhere, and go on from any machine. The bucket has a series
of "entries" (`Handover`). The last one names the unmanaged members and the handover's phase:

    shared -> taking over -> taken over      only the fleet's members are left; this cannot be undone
    shared -> handing over -> handed over    only the unmanaged members are left; `shared` may follow either phase

Each goal first writes an entry with its first phase, and then changes the members:

    goal         command                           steps
    share        adopt                             store a snapshot; wait until the agents have joined
    share        release NAME=URL...               store a snapshot; add each as a learner, and promote it
    take over    adopt --finish, release --back    remove the unmanaged members, once the fleet has its voters
    hand over    adopt --back, release --finish    remove the fleet's members, while the others have their own quorum

Members leave one at a time: learners, silent voters, followers, and the leader after it has transferred leadership.
No voter is removed unless the voters that answer are a quorum without it.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import timedelta

from agent.cli.adopt.plan import readiness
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
from agent.cli.shared.unmanaged_members import refreshed
from agent.decide.membership.learner_health import why_not_serving
from agent.decide.shared.fitness import HAND_OVER
from agent.model.aws.standing import FAR_BEHIND
from agent.model.bucket.generation import Formed
from agent.model.bucket.handover import NEXT_PHASES, Direction, Handover, Phase, named_members
from agent.model.bucket.member_instance import instance_of
from agent.model.commands import advised
from agent.model.decision.actions import AddLearner, MoveLeader, PromoteMember, RemoveMember, WriteFormed
from agent.model.decision.reasons import Reason
from agent.model.etcd.cluster import MOST_VOTERS, Answers, Member, MemberStatus
from agent.model.ids import InstanceId, MemberId
from agent.model.settings.combinations import Feature, clash, of_members

RECENT_SNAPSHOT = timedelta(minutes=10)
"""A handover begins only after a snapshot. One of this age will do, so that a resumed command needs no second."""


def next_step(facts: Facts, request: Request) -> Next:
    """Return what the command does next."""
    chosen = _next_step(facts, request)

    # A hold pauses each step that is sent to the leader (`via`), which includes every change of the members. It also
    # pauses all of a take-over, which cannot be undone.
    is_paused = isinstance(chosen, Step) and (chosen.via is not None or request.goal is Goal.TAKE_OVER)
    return Await(f"the cluster is {facts.hold}") if is_paused and facts.hold is not None else chosen


def _next_step(facts: Facts, request: Request) -> Next:
    """Return the next step, ignoring a hold."""
    # 1. The bucket may show that the goal is reached, or cannot be reached from this phase.
    outcome = _without_a_step(facts, request)
    if outcome is not None:
        return outcome

    # 2. Every step needs a quorum, its leader and the fleet. A listing without a group may be that of wrong tags, or
    # of a wrong account or region. The agents' members would then look unmanaged.
    cluster = readiness.cluster_of(facts)
    if isinstance(cluster, Await):
        return cluster
    if not cluster.fleet.groups:
        return Refusal(
            "EC2 lists no Auto Scaling group of this cluster: check discovery.tags, the region and the account"
        )

    why_clashing = next(
        filter(None, (readiness.why_clashing(cluster, newcomer) for newcomer in request.newcomers)), None
    )
    if why_clashing is not None:
        return Refusal(why_clashing)

    # 3. Bring the bucket up to date before a member changes, so that the agents and later runs know of the change.
    if facts.formed is None:
        # No agent joins before `formed.json` exists. So its voters are the old members, which have no instance ID.
        voters = {voter.id: InstanceId("") for voter in cluster.membership.voters}
        formed = Formed(cluster.membership.cluster_id, voters)
        return Step(WriteFormed(facts.record.generation, formed), f"record the cluster's ID, {formed.cluster_id}")

    # `entry` is what the bucket should say, and `facts.entry` is what it says.
    entry = _wanted_entry(cluster, request)
    if facts.entry is None or facts.phase is not entry.phase:
        return _begin(cluster, request, entry)
    if (entry.members, entry.removed) != (facts.entry.members, facts.entry.removed):
        return Step(entry, f"record the unmanaged members: {readiness.names_of(entry.members) or 'none are left'}")

    # 4. Change the members.
    if request.goal is Goal.SHARE:
        if request.direction is Direction.ADOPT:
            return _await_agents(cluster)
        return _add_newcomers(cluster, request, entry)

    return _take_over(cluster, request, entry) if request.goal is Goal.TAKE_OVER else _hand_over(cluster, entry)


def _without_a_step(facts: Facts, request: Request) -> Done | Refusal | None:
    """Return Done or a Refusal if the bucket alone decides the outcome, and None if the command has steps to take."""
    first_phase, last_phase = request.goal.value  # such as TAKING_OVER and TAKEN_OVER; both are SHARED for SHARE
    last_direction = facts.direction  # of this generation's last handover, even if that has ended
    begins_release = (request.direction, request.goal) == (Direction.RELEASE, Goal.SHARE)

    # 1. A new handover. `release` begins in a cluster in which every member has an agent. If the cluster is handed
    # over, `release` has nothing left to do, and `adopt` begins to take it back.
    if begins_release and (last_direction is None or facts.phase is Phase.TAKEN_OVER):
        return None if facts.formed is not None else Refusal("the cluster has not formed yet: see `status`")
    if facts.phase is Phase.HANDED_OVER and request.goal is Goal.SHARE:
        return Done(_OUTCOMES[Phase.HANDED_OVER]) if begins_release else None

    # 2. Any other command continues the last handover, so that must have the command's direction.
    if last_direction is None:
        return Refusal(f"generation {facts.record.generation} was formed by agents, and no handover has begun")
    if last_direction is not request.direction:
        return Refusal(f"the last handover is that of `{last_direction}`: see `{last_direction} status`")

    # 3. That handover has ended. The command is done if it asks for that same end, or is a plain `adopt` after a
    # finished adoption. Otherwise it comes too late.
    if facts.phase is last_phase and request.goal is not Goal.SHARE:
        return Done(_OUTCOMES[last_phase])
    if facts.phase is Phase.TAKEN_OVER:
        finished = Done("the adoption is finished: every member has an agent")
        return finished if request.goal is Goal.SHARE else Refusal("no unmanaged member is left: see `release --help`")
    if facts.phase is Phase.HANDED_OVER:
        return Refusal("the cluster is handed over: `adopt URL` takes it back")

    # 4. The handover is under way, and its phase may rule this goal out, as `adopt --finish` rules out `adopt --back`.
    if first_phase not in NEXT_PHASES[facts.phase]:
        state, goal = _UNDER_WAY[facts.phase]
        return Refusal(f"{state}: go on with `{COMMANDS[request.direction, goal]}`")

    return None


_UNDER_WAY: Mapping[Phase | None, tuple[str, Goal]] = {
    None: ("no agent has joined yet", Goal.SHARE),
    Phase.TAKING_OVER: ("the members without an agent are leaving, which cannot be undone", Goal.TAKE_OVER),
    Phase.HANDING_OVER: ("the group's members are leaving", Goal.HAND_OVER),
}
"""For each phase that step 4 can refuse in: the state in words, and the goal to go on with.

None means that there is no entry yet. `SHARED` is missing because it allows every goal.
"""


_OUTCOMES = {
    Phase.TAKEN_OVER: "every member has an agent; disable etcd on the removed members' machines",
    Phase.HANDED_OVER: "no member has an agent, and none joins; the bucket gets no more snapshots; delete the group",
}
"""What the operator is told in each final phase."""


def _wanted_entry(cluster: readiness.Cluster, request: Request) -> Handover:
    """Return the entry that the bucket should have next: the goal's first phase, with the present unmanaged members."""
    entry = cluster.facts.entry
    record = cluster.facts.record
    known = named_members(record, entry)
    removed = () if entry is None else entry.removed

    # A member without an ID is one that `release` has named, but not added yet. If this command names members, they
    # replace those of an earlier run, which may have had a typo.
    if request.newcomers:
        known = tuple(member for member in known if member.id is not None)

    # `gone` are the IDs that the quorum no longer lists. The entries keep all such IDs, so that a later recovery does
    # not wait for a removed member that an old snapshot still lists.
    members, gone = refreshed(known, request.newcomers, cluster.membership, cluster.fleet, cluster.facts.urls)
    if request.goal is not Goal.SHARE:
        # `--finish` and `--back` add no member, so one that is still to be added never will be.
        members = tuple(member for member in members if member.id is not None)

    first_phase, _ = request.goal.value
    return Handover(
        number=1 if cluster.facts.last is None else cluster.facts.last.number + 1,
        generation=record.generation,
        direction=request.direction,
        phase=first_phase,
        members=members,
        by=request.by,
        at=cluster.facts.now,
        removed=removed + gone,
    )


def _begin(cluster: readiness.Cluster, request: Request, entry: Handover) -> Step | Refusal:
    """Return the step that writes the goal's first phase, a snapshot that must precede it, or why it is refused."""
    if request.goal is Goal.SHARE:
        # etcd lets no member join during a downgrade. `clash` returns that reason if a member reports one.
        if downgrade := clash({Feature.HANDOVER}, of_members(cluster.facts.statuses.values())):
            return Refusal(f"{downgrade} (`upgrade back --cancel`)")

        # The bucket must have something to go back to before the members change. Prefer a follower as the source.
        age = cluster.facts.snapshot_age
        if age is None or age > RECENT_SNAPSHOT:
            sources = cluster.fit(cluster.membership.voters) or [cluster.leader]
            source = min(sources, key=lambda voter: (voter == cluster.leader, voter.id))
            return Step(StoreSnapshot(source.id), f"store a snapshot of {source}")

        turns_back = cluster.facts.phase is Phase.HANDING_OVER
        verb = "undo the removal of the group's members" if turns_back else "open the handover"
        return Step(entry, f"{verb}; members without an agent: {readiness.names_of(entry.members) or 'none yet'}")

    if request.goal is Goal.TAKE_OVER:
        # The fleet must be ready to carry the cluster alone. That is not checked if it has all the voters already.
        why = None
        has_unmanaged_voters = cluster.membership.voters != cluster.membership.managed_voters
        if has_unmanaged_voters and not _new_learner_blocks_joins(cluster, request):
            why = readiness.why_fleet_is_not_ready(cluster, request.one_zone)
        # This phase cannot be undone. `cluster.step` makes the runner probe the members first, which finds a hung disk.
        step = cluster.step(entry, "record that the unmanaged members leave")
    else:
        why = readiness.why_others_are_not_ready(cluster) or readiness.why_release_is_incomplete(cluster, request)
        step = Step(entry, "record that the group's members leave: no agent joins now")

    return step if why is None else Refusal(why)


def _new_learner_blocks_joins(cluster: readiness.Cluster, request: Request) -> bool:
    """Return whether `release --back` may begin although the fleet lacks voters, because it cannot get them yet.

    That is so if an unmanaged learner is listed, and all voters that the fleet has are fit. `_promote` may have removed
    one of the fleet's voters to make room for that learner, and no agent can join while the learner is listed.
    Beginning is safe: `_take_over` removes the learner first, and waits for the fleet's voters before it removes a
    voter that works.
    """
    own_voters = cluster.membership.managed_voters
    has_unmanaged_learner = any(learner.is_unmanaged for learner in cluster.membership.learners)
    blocked = has_unmanaged_learner and len(cluster.fit(own_voters)) == len(own_voters) > 0
    return request.direction is Direction.RELEASE and blocked


# ---- sharing ---------------------------------------------------------------------------------------------------------


def _await_agents(cluster: readiness.Cluster) -> Await | Done | Refusal:
    """Return Done once the fleet has its voters. The agents join by themselves, so `adopt` only waits for them."""
    why = readiness.why_voters_are_missing(cluster)
    if why is None:
        voters = len(cluster.membership.managed_voters)
        return Done(f"voters of the group: {voters}; move the clients, then run `adopt --finish`")
    if cluster.facts.hold is not None:
        return Await(f"the agents do not join while the cluster is {cluster.facts.hold}")

    # Waiting does not help an agent whose joins keep failing. Other alerts are only shown.
    for name, alert in cluster.facts.alerts.items():
        if alert.reason == Reason.JOIN_FAILS:
            then = "Then run `adopt` again; `adopt --back` undoes the adoption"
            return Refusal(f"{name} cannot join: {alert.because}. On {name}: {alert.hint}. {then}")
    alerts = (f"{name} alerts: {alert.because}" for name, alert in cluster.facts.alerts.items())
    reasons = {name: alert.reason for name, alert in cluster.facts.alerts.items()}
    return Await("; ".join([why, *alerts]), gist=(why, reasons))


def _add_newcomers(cluster: readiness.Cluster, request: Request, entry: Handover) -> Next:
    """Return the next step that brings in the members of `release`, one after another: etcd allows one learner."""
    # A new member copies the leader's data, so none is added while any member's data is in doubt.
    if differing := [member for member in cluster.membership.members if member.id in cluster.fitness.differing]:
        return Await(f"{differing[0]} has other data than the majority, and a new member may copy it: see `status`")

    # Deal with the present learner first. If it never ran and this command names other URLs, an earlier run has added
    # it with a wrong URL.
    learner = next(iter(cluster.membership.learners), None)
    if learner is not None and not learner.is_unmanaged:
        return _free_learner_slot(cluster, learner)
    if learner is not None:
        was_misnamed = (
            bool(request.newcomers)
            and not learner.started
            and not any(newcomer.matches(learner) for newcomer in request.newcomers)
        )
        if was_misnamed:
            text = f"remove {entry.name_of(learner)}: it never ran, and this command names other URLs"
            return cluster.step(RemoveMember(learner.id), text)
        return _promote(cluster, learner, entry.name_of(learner))

    # The learner slot is free. A member of the entry has no ID until etcd has added it.
    pending = next((member for member in entry.members if member.id is None), None)
    if pending is not None:
        return cluster.step(AddLearner(pending.peer_urls[0]), f"add {pending} as a learner")

    unmanaged_voters = len(cluster.membership.voters) - len(cluster.membership.managed_voters)
    if not unmanaged_voters:
        return Done("the agents leave running members alone now; add yours, then run `release --finish`")

    return Done(f"voters without an agent: {unmanaged_voters}; move the clients, then run `release --finish`")


def _free_learner_slot(cluster: readiness.Cluster, learner: Member) -> Step | Await:
    """Remove the fleet's learner if it is only a standby. Wait for one that is joining, or is needed as a voter."""
    if not learner.started or readiness.why_voters_are_missing(cluster) is not None:
        return Await(f"{learner} joins first: etcd allows one learner")
    return cluster.step(RemoveMember(learner.id), f"remove the standby learner {learner}: etcd allows one learner")


def _promote(cluster: readiness.Cluster, learner: Member, name: str) -> Step | Await:
    """Return the next step towards an unmanaged learner's vote. `name` is for messages: etcd may list none yet."""
    if not learner.started and not cluster.answers(learner):
        return Await(f"{name} is not running", to_start=learner)
    if (why := why_not_serving(learner.id, Answers(cluster.facts.statuses), cluster.facts.tracks)) is not None:
        return Await(f"{learner} {why}")

    # Both statuses exist: `why_not_serving` has found that the learner answers, and `cluster_of` that the leader does.
    statuses = cluster.facts.statuses
    entries_behind = statuses[cluster.leader.id].committed_index - statuses[learner.id].applied_index
    if entries_behind >= FAR_BEHIND:
        return Await(f"{learner} is catching up")
    if len(cluster.membership.voters) < MOST_VOTERS:
        return cluster.step(PromoteMember(learner.id), f"promote {learner}")

    # The cluster has all the voters that it may have. One of the fleet's leaves to make room, if any is left.
    if not cluster.membership.managed_voters:
        return Await(f"{learner} stays a learner: the cluster has {MOST_VOTERS} voters")
    return _remove_next(cluster, cluster.membership.managed_voters)


# ---- removing one side -----------------------------------------------------------------------------------------------


def _take_over(cluster: readiness.Cluster, request: Request, entry: Handover) -> Step | Await:
    """Return the next step that removes the unmanaged members, or records that none is left."""
    to_remove = [member for member in cluster.membership.members if member.is_unmanaged]
    if not to_remove:
        last_step = Step(replace(entry, phase=Phase.TAKEN_OVER), "record that every member has an agent")
        return _await_unlisted(cluster) or last_step

    # Learners and silent or stalled voters leave first, even if the fleet is not ready. They add nothing to the quorum,
    # and etcd may let no agent join while they are listed, so the fleet might never become ready.
    useless = [member for member in to_remove if member.is_learner or not cluster.works(member)]
    why = None if useless else readiness.why_fleet_is_not_ready(cluster, request.one_zone)

    # A voter that works leaves only while the fleet is ready, which is checked again before each removal.
    return _remove_next(cluster, useless or to_remove) if why is None else Await(why)


def _hand_over(cluster: readiness.Cluster, entry: Handover) -> Step | Await:
    """Return the next step that removes the fleet's members, or records that none is left."""
    to_remove = [member for member in cluster.membership.members if not member.is_unmanaged]
    if not to_remove:
        return Step(replace(entry, phase=Phase.HANDED_OVER), "record that no member has an agent")

    # The unmanaged voters must have a quorum of their own before each removal, not only when the phase began.
    why = readiness.why_others_are_not_ready(cluster)
    if why is not None:
        return Await(why)
    return _await_unlisted(cluster) or _remove_next(cluster, to_remove)


def _await_unlisted(cluster: readiness.Cluster) -> Await | None:
    """Return a wait if some voter belongs to neither side for certain, or else None.

    Such a voter is not marked as unmanaged, but the fleet lacks its instance. It is silent, because it would be marked
    if it answered. It may be another tool's member, or that of a terminated instance. So a take-over must not end while
    it is listed, and a hand-over must not remove it as one of the fleet's.
    """
    with_instances = (
        (voter, instance_of(voter, cluster.facts.record, cluster.facts.formed))
        for voter in cluster.membership.managed_voters
    )
    unlisted = readiness.names_of(voter for voter, instance in with_instances if not cluster.fleet.mentions(instance))
    fix = f"start it, or remove it with {advised('etcdctl', 'member', 'remove')}"
    why = f"{unlisted} does not answer, and is not in the group: {fix}"
    return Await(why) if unlisted else None


def in_order(to_remove: Iterable[Member], statuses: Mapping[MemberId, MemberStatus]) -> list[Member]:
    """Return the members in the order of their removal: learners, voters that do not work, followers, the leader."""
    leaders = {member for member, status in statuses.items() if status.leads}
    working = {member for member, status in statuses.items() if status.works}
    # False sorts before True.
    return sorted(to_remove, key=lambda one: (not one.is_learner, one.id in working, one.id in leaders, one.id))


def _remove_next(cluster: readiness.Cluster, to_remove: Sequence[Member]) -> Step | Await:
    """Return the step that removes the first of these members, or what must happen before."""
    member = in_order(to_remove, cluster.facts.statuses)[0]

    # Removing the leader would make clients wait for an election. Its successor must be of the side that stays.
    if member.id == cluster.leader.id:
        best = cluster.fitness.next_leader(
            voter for voter in cluster.membership.voters if voter.is_unmanaged != member.is_unmanaged
        )
        if best is None:
            return Await(f"no voter that stays can take the leadership from {member}")
        return cluster.step(MoveLeader(best.id), f"transfer leadership from {member} to {best}")

    # The fit voters must be a quorum without this member. `HAND_OVER` is that condition for any removal in a handover,
    # and is not `Goal.HAND_OVER`.
    if cluster.fitness.why_needed(member, HAND_OVER):
        return Await(f"{member} stays for now: too few other voters are healthy to keep a quorum")
    return cluster.step(RemoveMember(member.id), f"remove {member}")
