"""Safety checks for moving the leadership, and for marking the instance of a hung member unhealthy.

Either action may be taken by another member's agent, because the agent beside a hung disk may hang too.
The mark is the more dangerous one, because the group then terminates that instance.
"""

from datetime import timedelta

from agent.model.decision.actions import MarkUnhealthy, MoveLeader
from agent.model.ids import MemberId
from agent.model.known import known_or
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.handover import has_an_agent, tag_holds
from agent.safety.shared import seen
from agent.safety.shared.members import applies_commits, is_named_as_differing, others_commit
from agent.safety.truth import exists, failing, given

SLOW_SYNC = timedelta(milliseconds=50)
"""A mean sync of the raft log that takes this long is slow. etcd's FAQ asks for a 99th percentile below 10 ms."""


def check_move_leader(action: MoveLeader, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require a reason why the leader must go, and a successor that works and has the right data."""
    # 1. The leader must go if it is about to stop, has a sick disk, or has other data than the majority.
    #    The signs of a stop are facts about this instance, so they count only if the local etcd leads. The action says
    #    so by `leader=None`. A follower's agent sets that field to the leader's client URL.
    stops = (action.leader is None) & (
        seen.auto_scaling_terminates(observed) | exists(observed.spot) | seen.restart_is_requested(observed)
    )
    is_sick = given(observed.local, lambda local: has_sick_disk(local.leader, memory))
    differs = given(observed.local, lambda local: local.leader in memory.cluster.differing)

    # 2. The successor must not be the present leader. Such a move changes nothing, and writes would wait for an
    #    election when that leader stops. `leads` is unknown if the local etcd does not answer, which passes.
    is_voter = seen.member(action.to, observed, lambda entry: not entry.is_learner)
    leads = given(observed.local, lambda local: local.leader == action.to)
    return failing(
        the_leader_is_about_to_stop_or_is_faulty=stops | is_sick | differs,
        the_new_leader_does_not_differ=not is_named_as_differing(action.to, observed, memory),
        the_new_leader_is_another_voter_that_works=is_voter & (not leads.proven) & applies_commits(action.to, observed),
    )


def has_sick_disk(member: MemberId | None, memory: Memory) -> bool:
    """Return whether the member has stopped applying, or its syncs were slow at the last read of its metrics.

    This is more lenient than the rules, which also require that the fault has lasted. `member` is None if the local
    etcd sees no leader, and the result is then False.
    """
    syncs = None if member is None else memory.health.syncs.get(member)
    is_slow = syncs is not None and bool(syncs.means) and syncs.means[-1] >= SLOW_SYNC

    # `standstills` has the members that are behind, and whose applied index has not moved.
    return member in memory.health.standstills or is_slow


def check_mark_unhealthy(action: MarkUnhealthy, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require that the member hangs, that no operator is at work, and that the other voters do without it.

    The others must be a majority of all voters, the hung one included: the group may terminate the instance before its
    member is removed.
    """
    # An unknown member list passes `every_member_has_an_agent`. That is safe, because `the_instance_has_this_member`
    # rejects it, and the operator is spared a misleading message about agents.
    list_is_unknown = not seen.has_quorum(observed).proven
    all_have_agents = seen.every_member(observed, lambda member: has_an_agent(member, observed, memory))

    applies = applies_commits(action.member, observed)  # unknown if the member hangs so badly that it does not answer
    # The hold tag comes from the last listing. An instance that this listing lacks may have one, and is not marked.
    fleet = known_or(observed.fleet, memory.ec2.fleet)
    instance = None if fleet is None else fleet.find(action.instance)
    return failing(
        the_instance_has_no_hold_tag=instance is not None and not tag_holds(instance.hold, observed, memory),
        the_instance_has_this_member=seen.member(action.member, observed, lambda entry: entry.name == action.instance),
        every_member_has_an_agent=list_is_unknown | all_have_agents,
        the_member_applies_nothing=action.member in memory.health.standstills and not applies.proven,
        the_other_voters_commit_without_it=others_commit(observed, lambda member: member == action.member),
    )
