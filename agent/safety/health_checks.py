"""Safety checks about members that run, and may not work. They share no code with the rules."""

from __future__ import annotations

from datetime import timedelta

from agent.model.decision.actions import MarkUnhealthy
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.ids import MemberId
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.failing import failing
from agent.safety.handover_checks import has_an_agent


def applies_commits(member: MemberId, o: Observation) -> bool:
    """Return whether the member has a leader, and has applied the highest index that is due of any member."""
    statuses = {id_: each for id_, each in o.answers.of.items() if isinstance(each, MemberStatus)}
    due = max((each.due_index for each in statuses.values()), default=0)
    return member in statuses and statuses[member].leader is not None and statuses[member].applied_index >= due


def has_sick_disk(member: MemberId | None, memory: Memory) -> bool:
    """Return whether the member has stopped applying, or its last syncs took at least 50 ms."""
    means = [mean for id_, each in memory.health.syncs.items() if id_ == member for mean in each.means[-1:]]
    return member in memory.health.standstills or any(each >= timedelta(milliseconds=50) for each in means)


def check_mark_unhealthy(action: MarkUnhealthy, o: Observation, memory: Memory) -> tuple[str, ...]:
    """Require a quorum of the whole list without this member: the group may end its instance before it is removed."""
    members = o.membership.members if isinstance(o.membership, Membership) else ()
    voters = [each.id for each in members if not each.is_learner]
    entry = next((each for each in members if each.id == action.member), None)
    others = sum(applies_commits(each, o) for each in voters if each != action.member)
    return failing(
        the_instance_has_this_member=entry is not None and entry.name == action.instance,
        every_member_has_an_agent=all(has_an_agent(each, o, memory) for each in members),
        the_member_applies_nothing=action.member in memory.health.standstills and not applies_commits(action.member, o),
        the_other_voters_commit_without_it=2 * others > len(voters),
    )
