"""Whether the agents would follow a record that `recover` writes: read it, fence their members, and start again. Pure.

A record cannot be taken back. So a generation that still has a leader is not replaced if too many of its members would
go on serving, or too few of the next would start. An agent that cannot be asked is assumed to follow, except under a
CORRUPT alarm, with which released agents do nothing.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from agent.cli.recover.plan.report import AgentCondition, Liveness, Obstacle, RecoveryReport, liveness_of
from agent.cli.shared.holds import cluster_holds
from agent.model.bucket.generation import Formed
from agent.model.decision.advice import stop_excluded
from agent.model.etcd.cluster import quorum_of
from agent.model.etcd.versions import CORRUPTING_VERSIONS, what_to_install
from agent.model.hold import in_force
from agent.model.ids import InstanceId
from agent.model.known import Unknown
from agent.summary.intake.last_known_members import last_known_members

DISARM = "cut the clients off, and run `etcd-asg-agent etcdctl alarm disarm`"


def has_a_leader(facts: RecoveryReport) -> bool:
    """Return whether a member of the newest generation sees a leader. If its cluster ID is unknown, any one counts."""
    formed = facts.observed.formed
    leading = {status.cluster_id for status in facts.answers.values() if status.sees_a_leader}
    if isinstance(formed, Formed) and not facts.has_unrecorded_generation:
        return formed.cluster_id in leading
    return bool(leading)


def why_agents_would_not_follow(facts: RecoveryReport, members: Collection[InstanceId]) -> str | None:
    """Return why a living generation must not be replaced by one with these initial members, or None."""
    if not has_a_leader(facts):
        return None

    found = obstacles(facts, members)
    voters = [name for name, each in facts.answers.items() if not each.is_learner]
    listed = voters if isinstance(facts.observed.membership, Unknown) else facts.observed.membership.voters
    unfenced = [name for name in voters if name in found and not found[name].fences]
    if len(unfenced) >= quorum_of(len(listed)):
        harm = "the agents would not stop the old cluster"
    elif len(set(members) - set(found)) < quorum_of(len(members)):
        harm = "the agents would not start the next generation"
    else:
        return None

    return f"nothing was changed, because {harm}: {'; '.join(described(found))}; then run this command again"


def following_warnings(facts: RecoveryReport, members: Collection[InstanceId]) -> Iterator[str]:
    """Warn of agents that would not follow or cannot be asked, of tags that hold them, and of corrupt data."""
    yield from (f"these do not follow the record yet: {each}" for each in described(obstacles(facts, members)))
    unasked = ", ".join(sorted(name for name in members if isinstance(facts.agents.get(name), Unknown)))
    if unasked:
        yield f"the agents of {unasked} cannot be asked from here: check in `status` that they run and do not alert"
    if facts.unreachable and set(members) - {report.instance for report in facts.fresh}:
        yield "no agent can be asked from here, so it is unchecked whether they stop the old cluster and start the new"

    yield from _two_quorums(living_voters(facts), members)
    of_members = in_force(
        *(instance.hold for instance in facts.fleet.up if instance.id in members), has_generation=True
    )
    for hold in (*cluster_holds(facts.fleet, has_generation=True), *of_members):
        yield f"initial members start only once this tag is removed: {hold}"
    if _is_corrupt(facts):
        yield "a CORRUPT alarm can come late: choose a source from before the members' data diverged"


def living_voters(facts: RecoveryReport) -> frozenset[str]:
    """Return the voters of a cluster that serves, or its last known ones if this machine cannot ask it."""
    if not isinstance(facts.observed.membership, Unknown):
        return frozenset(voter.name for voter in facts.observed.membership.voters)
    state = liveness_of(facts)[0]
    last = last_known_members(facts.observed)
    if last is not None and (state is Liveness.SERVES or (state is Liveness.UNKNOWN and facts.unreachable)):
        return frozenset(member.name for member in last.members if not member.is_learner)
    return frozenset()


def _two_quorums(voters: frozenset[str], members: Collection[InstanceId]) -> Iterator[str]:
    """An initial member fences its old data before it starts. Warn if a new quorum need not end the old one by that."""
    fenced = max(0, quorum_of(len(members)) - len(set(members) - voters))
    if len(voters) - fenced >= quorum_of(len(voters)):
        names = ", ".join(sorted(voters.difference(members) or voters))
        yield f"both generations may serve until the agents of {names} read the record: stop the clients first"


def reachable_agents(facts: RecoveryReport) -> list[str]:
    """Return the addresses of the agents to tell of a new record. Without a route, they may be other machines'."""
    return [] if facts.unreachable else [instance.private_ip for instance in facts.fleet.up if instance.private_ip]


def advice_on_excluded(facts: RecoveryReport, exclude: Collection[InstanceId]) -> tuple[str, ...]:
    """Return what to do about excluded instances that may run, unless their agents are known to read the bucket."""
    following = {name for name, each in facts.agents.items() if isinstance(each, AgentCondition) and not each.obstacle}
    following |= {report.instance for report in facts.fresh}
    up = {*(instance.id for instance in facts.fleet.up), *facts.unlisted}
    names = sorted((up & {*exclude, *facts.excluded_ids}) - following)
    return (stop_excluded(*names).what,) if names else ()


def _is_corrupt(facts: RecoveryReport) -> bool:
    return any(status.is_corrupt for status in facts.answers.values())


def obstacles(facts: RecoveryReport, members: Collection[InstanceId]) -> dict[InstanceId, Obstacle]:
    found = ((name, _obstacle(facts, name)) for name in sorted({*members, *facts.answers}))
    return {name: each for name, each in found if each is not None}


def _obstacle(facts: RecoveryReport, name: InstanceId) -> Obstacle | None:
    agent = facts.agents.get(name)
    version = facts.etcd_versions.get(name)
    known = None if isinstance(agent, Unknown) else agent
    always_fences = known is not None and known.always_fences
    if known is not None and known.obstacle is not None and not known.obstacle.fences:
        return known.obstacle
    if _is_corrupt(facts) and name in facts.answers and not always_fences:
        which = "an older agent does" if known else "the agent cannot be asked, and older ones do"
        return Obstacle(f"{which} nothing under a CORRUPT alarm", DISARM)
    if version is not None and version in CORRUPTING_VERSIONS:
        return Obstacle(f"the agent does not start etcd {version}", what_to_install(version), fences=always_fences)

    return None if known is None else known.obstacle


def described(found: Mapping[InstanceId, Obstacle]) -> Iterator[str]:
    for obstacle in dict.fromkeys(found.values()):
        names = ", ".join(name for name, each in found.items() if each == obstacle)
        yield f"on {names}, {obstacle.what} ({obstacle.fix})"
