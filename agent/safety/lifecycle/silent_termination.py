"""The safety check for completing the terminating hook of another instance, which AWS then terminates.

An instance that is stopped or hangs cannot complete its own hook. Its member's vote would be missing until the hook
times out. So another agent may complete the hook. That loses no write if the group has already decided on the
termination, and the other voters are a quorum that works. Without a quorum this check always objects: a silent majority
may only be cut off, and its hooks then protect its writes.
"""

from agent.model.aws.fleet import Fleet, InstanceState
from agent.model.decision.actions import CompleteHookOf
from agent.model.etcd.cluster import Member, MemberStatus
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.handover import has_an_agent, has_open_handover, tag_holds
from agent.safety.shared import seen
from agent.safety.shared.members import applies_commits
from agent.safety.truth import exists, failing


def check_complete_hook_of(action: CompleteHookOf, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require that the group is ending this silent instance anyway, and that voters which stay are a quorum."""
    # The lifecycle states must be of this round. They come from the groups, which are not read in every round.
    fleet = observed.fleet
    if not isinstance(fleet, Fleet) or memory.ec2.groups_read_at != observed.now:
        return ("the fleet or its groups were not read in this round",)

    waiting = {
        (instance.id, instance.group) for instance in fleet.instances if instance.lifecycle == "Terminating:Wait"
    }
    # A group can be set to keep an instance whose hook times out. Completing the hook would defeat that.
    retaining = {group.name for group in fleet.groups if group.retains}
    has_only_managed_members = seen.every_member(observed, lambda member: has_an_agent(member, observed, memory))
    return failing(
        its_terminating_hook_waits=(action.instance, action.group) in waiting,
        the_instance_has_this_member=seen.member(action.member, observed, lambda entry: entry.name == action.instance),
        its_etcd_is_silent=not isinstance(observed.answers.of.get(action.member), MemberStatus),
        # An agent that answers may be saving data, and completes the hook itself.
        its_agent_is_silent=exists(observed.silent_agents, lambda silent: action.instance in silent),
        voters_that_stay_are_a_quorum=seen.voters(observed, lambda voters: _a_quorum_stays(voters, fleet, observed)),
        its_group_retains_no_instance=action.group not in retaining,
        # An operator may just have set a hold or begun a handover, so this round must have read both. `observed.hold`
        # is None only if it was read and there is none. A hold tag on any instance counts, because an operator may be
        # examining the silent instance's disk.
        this_round_has_read_no_hold=observed.hold is None and not isinstance(observed.handover, Unknown),
        no_instance_has_a_hold_tag=not any(tag_holds(instance.hold, observed, memory) for instance in fleet.live),
        no_handover_is_open=has_only_managed_members & (not has_open_handover(observed, memory)),
    )


def _a_quorum_stays(voters: list[Member], fleet: Fleet, observed: Observation) -> bool:
    """Return whether the voters that work and stay are a majority of all voters.

    A voter stays if its instance runs, and is neither terminating nor listed as unhealthy. The silent voter counts
    among all voters, because its instance ends before its member is removed.
    """
    running = (instance for instance in fleet.instances if instance.state is InstanceState.RUNNING)
    staying = {
        instance.id
        for instance in running
        if instance.healthy is not False and not instance.terminating_or_in_warm_pool
    }
    working = [voter for voter in voters if voter.name in staying and applies_commits(voter.id, observed).proven]
    return 2 * len(working) > len(voters)
