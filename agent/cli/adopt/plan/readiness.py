"""Judges whether the side that stays after a handover can carry the cluster, and whether a new member fits in.

The two sides are the fleet's members, also called "managed", and the unmanaged ones, also called "the others".
`steps.py` asks before it writes a phase to the bucket or removes a member. A `why_…` function returns what stands in
the way, or None if nothing does.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from agent.cli.adopt.plan import values
from agent.decide.shared.fitness import Fitness
from agent.decide.shared.voters import has_no_room, voters_wanted
from agent.model.aws.fleet import Fleet
from agent.model.aws.standing import Grade
from agent.model.bucket.handover import Direction
from agent.model.etcd.cluster import Member, Membership, quorum_of
from agent.model.etcd.comparison import at_a_glance
from agent.model.etcd.members import UnmanagedMember
from agent.model.known import Unknown
from agent.model.units import counted


@dataclass(frozen=True, slots=True)
class Cluster:
    """The facts, once a quorum, the leader and EC2 have answered. Unlike in `facts`, no field here can be Unknown.

    A member's health has three levels. It `answers`; it `works` if it also applies what is committed; and it is `fit`
    if it is also a voter without any other fault, such as a lag or an instance that is terminating.
    """

    facts: values.Facts
    membership: Membership  # unlike `facts.membership`, with `is_unmanaged` set for every unmanaged member
    fleet: Fleet
    leader: Member

    def answers(self, member: Member) -> bool:
        return member.id in self.facts.statuses

    def works(self, member: Member) -> bool:
        return self.answers(member) and self.facts.statuses[member.id].works

    @property
    def fitness(self) -> Fitness:
        """The standing of each member, as the rules judge it."""
        # One answer from each member cannot prove that its data differs. A suspicion is enough here, because a wrong
        # one only delays a step until the next read.
        suspected = at_a_glance(self.membership.members, self.facts.statuses.values()).differing()
        return Fitness(self.membership, self.facts.statuses, self.fleet, differing=frozenset(suspected))

    def fit(self, members: Iterable[Member]) -> list[Member]:
        return [member for member in members if not self.fitness.why_unfit(member)]

    def step(self, change: values.Change, text: str) -> values.Step:
        """Return a step that is sent to the leader. A hold pauses such a step."""
        return values.Step(change, text, self.facts.urls[self.leader.id])


def cluster_of(facts: values.Facts) -> Cluster | values.Await:
    """Return the cluster, or what to wait for if a fact that every step needs is missing."""
    if isinstance(facts.membership, Unknown):
        return values.Await(f"no quorum answers: {facts.membership.detail}", gist=("quorum", facts.membership.why))
    if isinstance(facts.fleet, Unknown):
        return values.Await(f"EC2 did not list the group: {facts.fleet.detail}", gist=("EC2", facts.fleet.why))
    leader = Fitness(facts.membership, facts.statuses, fleet=None).leader  # the statuses alone show the leader
    if leader is None:
        return values.Await("the leader does not answer, or an election is under way")
    return Cluster(facts, replace(facts.membership, members=facts.members), facts.fleet, leader)


def names_of(members: Iterable[object]) -> str:
    return ", ".join(map(str, members))


def why_clashing(cluster: Cluster, newcomer: UnmanagedMember) -> str | None:
    """Return why `release` cannot add this member: its name or its URL is taken."""
    (url,) = newcomer.peer_urls  # the command line takes one URL for each member
    has_fleet_address = any(
        urlsplit(url).hostname in (instance.private_ip, instance.ipv6) for instance in cluster.fleet.up
    )
    if has_fleet_address or cluster.fleet.mentions(newcomer.name):
        return f"{newcomer} has the name or address of an instance of the group: give it a machine without an agent"

    # A member clashes if it has just one of the two, the URL or the name. With both, it is this newcomer, which an
    # earlier run has added. etcd lists no name for a member before its first start. So an unmanaged member that has
    # not started can match only by its URL, and is taken for this newcomer too.
    for member in cluster.membership.members:
        same_url = url in member.peer_urls
        same_name = member.name == newcomer.name
        awaits_first_start = member.is_unmanaged and not member.started
        if same_url != same_name and not awaits_first_start:
            return f"{member} has the {'URL' if same_url else 'name'} of {newcomer} already: choose another"
    return None


def why_voters_are_missing(cluster: Cluster) -> str | None:
    """Return why the fleet has fewer fit voters than its size calls for, and than the cluster has room for."""
    voters = cluster.membership.managed_voters
    wanted = voters_wanted(cluster.membership, cluster.fleet)
    fit = cluster.fit(voters)
    if len(fit) >= wanted:
        return None

    # A cluster has at most 7 voters. With 5 unmanaged ones, only 2 of the fleet's 3 can vote before one of those
    # leaves. Fewer voters are then enough, if all are fit and a learner of the fleet is ready to be the next.
    # No such learner is demanded while `release` adds members: etcd allows only one learner, and the agents leave that
    # slot to the new members.
    has_next_voter = any(cluster.works(learner) and not learner.is_unmanaged for learner in cluster.membership.learners)
    slot_is_reserved = cluster.facts.entry is not None and cluster.facts.entry.needs_learner_slot
    if has_no_room(cluster.membership) and (has_next_voter or slot_is_reserved) and len(fit) == len(voters):
        return None

    # Explain the shortage. An unmanaged learner takes the only learner slot, and etcd may refuse every join while a
    # voter is down. No agent removes an unmanaged member, so the operator has to.
    unfit = "".join(f"; {voter} {_why_unfit(cluster, voter)}" for voter in voters if voter not in fit)
    blocking = (
        member
        for member in cluster.membership.members
        if member.is_unmanaged and (member.is_learner or not cluster.answers(member))
    )
    hint = "".join(
        f"; {member} can block joins: start it, or `etcdctl member remove {member.id}`" for member in blocking
    )
    return f"the group has {counted(len(fit), 'healthy voter')} of the {wanted} that it needs{unfit}{hint}"


def why_fleet_is_not_ready(cluster: Cluster, one_zone: bool) -> str | None:
    """Return why the fleet could not carry the cluster alone. `one_zone`: the operator accepts a single zone."""
    missing = why_voters_are_missing(cluster)
    if missing is not None or one_zone:
        return missing

    # The fleet's voters must be in two zones or more. If voters are still missing here, that is only for lack of room.
    # Any instance may then get a vote when an unmanaged member leaves, so the zones of all instances count.
    voters = {member.name for member in cluster.fit(cluster.membership.managed_voters)}
    more_join = len(voters) < voters_wanted(cluster.membership, cluster.fleet)
    zones = {instance.zone for instance in cluster.fleet.up_with_agent if more_join or instance.id in voters}
    if len(zones) > 1:
        return None
    return "the group's voters are all in one zone: give the group another zone, or accept that with --one-zone"


def why_release_is_incomplete(cluster: Cluster, request: values.Request) -> str | None:
    """Return why `release --finish` must wait: a member that `release` was to add has no vote yet."""
    entry = cluster.facts.entry  # the handover's state in the bucket; it also names the members that are still to come
    if request.direction is Direction.ADOPT or entry is None:
        return None
    missing = names_of(member for member in entry.members if not any(map(member.matches, cluster.membership.voters)))
    return f"not every new member votes yet ({missing}): run `release` again" if missing else None


def why_others_are_not_ready(cluster: Cluster) -> str | None:
    """Return why the unmanaged voters could not carry the cluster alone."""
    unmanaged = [voter for voter in cluster.membership.voters if voter.is_unmanaged]
    fit = cluster.fit(unmanaged)
    if not unmanaged:
        return "every voter has an agent, so no member could take the cluster: add some with `release`"
    if len(fit) >= quorum_of(len(unmanaged)):
        return None
    unfit = "; ".join(f"{member} {_why_unfit(cluster, member)}" for member in unmanaged if member not in fit)
    return f"the members without an agent would have no quorum of their own: {unfit}"


def _why_unfit(cluster: Cluster, voter: Member) -> str:
    """Return why the voter is not fit. The phrase has no number of raft entries, which would make each wait new."""
    without_figures = {
        Grade.LAGS: "does not keep up with the leader",
        Grade.STALLED: "does not apply what the leader commits",
    }
    standing = cluster.fitness.standing(voter)
    return without_figures.get(standing.grade, standing.why)
