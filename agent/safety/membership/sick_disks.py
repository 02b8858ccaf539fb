"""Safety checks for moving the leadership, and for marking the instance of a hung member unhealthy."""

from __future__ import annotations

from datetime import timedelta

from agent.model.aws.spot import SpotNotice
from agent.model.decision.actions import MarkUnhealthy, MoveLeader
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.ids import MemberId
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.failing import failing
from agent.safety.handover import has_an_agent
from agent.safety.shared.instances import is_terminating
from agent.safety.shared.members import applies_commits, listed_member


def check_move_leader(action: MoveLeader, o: Observation, memory: Memory) -> tuple[str, ...]:
    entry = listed_member(action.to, o)
    leader = o.local.leader if isinstance(o.local, MemberStatus) else None
    stops = action.leader is None and (is_terminating(o) or isinstance(o.spot, SpotNotice))
    return failing(
        the_leader_is_about_to_stop_or_has_a_sick_disk=stops or has_sick_disk(leader, memory),
        the_new_leader_is_another_voter_that_works=entry is not None
        and not entry.is_learner
        and entry.id != leader
        and applies_commits(entry.id, o),
    )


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
