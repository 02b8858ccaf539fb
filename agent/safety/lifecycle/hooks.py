"""Safety checks for completing a lifecycle hook: of a launch, a termination or a root volume replacement.

While a hook waits, Auto Scaling leaves the instance alone. Each kind of hook guards against another loss:

- After a launching hook, the group may terminate the next voter, or stop this instance in a warm pool.
- After a terminating hook, the instance ends, and its disk with it, unless that is a kept volume.
- After the hook of a root volume replacement, the instance reboots, so its vote is missing for a while.

`is_saved` means that no quorum answers and a snapshot has the whole local raft log. Beside a quorum, a member leaves by
its removal instead, after which its data is fenced.
"""

from agent.model.aws.fleet import Transition
from agent.model.decision.actions import CompleteHook, LetRootBeReplaced
from agent.model.etcd.cluster import Member
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.shared import seen
from agent.safety.shared.instances import is_replacing_root
from agent.safety.shared.local_data import is_failed_and_superfluous, is_saved
from agent.safety.shared.members import applies_commits, is_own_voter, stays_up
from agent.safety.truth import Condition, Truth, every, exists, failing, given
from agent.safety.volumes.departure import outlives_instance


def check_hook(action: CompleteHook | LetRootBeReplaced, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Check the completion of one of this instance's own hooks. Auto Scaling then goes on, which cannot be undone."""
    # `LetRootBeReplaced` keeps the member. The rest of this function is about `CompleteHook`.
    if not isinstance(action, CompleteHook):
        return _check_reboot(observed, memory)

    # The checks below want data to be fenced or saved first. A disk that refuses writes allows neither, and its
    # instance could never leave. So it may leave without that, once its generation was replaced or its member removed.
    if (seen.auto_scaling_terminates(observed) & is_failed_and_superfluous(observed, memory)).proven:
        return ()

    if action.transition is Transition.LAUNCHING:
        return _check_launch(observed, memory)
    return _check_termination(observed)


def _check_launch(observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Check a launching hook, after which the instance either enters service or is stopped in a warm pool.

    An instance that enters service must be a member, because an instance refresh terminates the next voter afterwards.
    The exception is an instance that cannot join, because another learner has the only slot.
    An instance that goes to the warm pool need not be a member, but must have no data that is still needed.
    """
    # IMDS says where the instance goes. If IMDS does not answer, the group's last listing can show that it stays.
    # Each condition below passes at once for the destination that it is not about.
    leaves = seen.auto_scaling_terminates(observed)  # also true on the way to a warm pool
    stays = ~leaves if leaves.is_known else _is_listed_as_entering_service(observed, memory)
    is_member = seen.some_member(observed, lambda member: member.name == observed.me.instance)
    return failing(
        no_needed_data_goes_into_the_warm_pool=stays | ~seen.has_data(observed) | is_saved(observed),
        this_instance_is_a_member_or_cannot_join=leaves | is_member | _is_learner_slot_taken(observed),
    )


def _is_listed_as_entering_service(observed: Observation, memory: Memory) -> bool:
    """Return whether the last listing shows a launch into service. A launch into a warm pool has another state."""
    listing, _ = memory.ec2.last_described  # the listing counts however old it is, so its time is dropped
    return listing is not None and listing.lifecycle_of(observed.me.instance) == "Pending:Wait"


def _is_learner_slot_taken(observed: Observation) -> Truth:
    """Return whether this empty instance cannot join a healthy cluster because etcd allows only one learner."""
    all_work = seen.every_member(observed, lambda member: applies_commits(member.id, observed))
    empty = ~seen.has_data(observed) & seen.etcd_has_stopped(observed)
    return all_work & empty & seen.some_member(observed, lambda member: member.is_learner)


def _check_termination(observed: Observation) -> tuple[str, ...]:
    """Complete a terminating hook only if the data on this disk is not needed, or outlives the instance."""
    # A kept volume outlives the instance. etcd must have stopped in both cases: on an empty disk, it may be starting.
    empty_or_kept = (~seen.has_data(observed) | outlives_instance(observed)) & seen.etcd_has_stopped(observed)
    return failing(
        auto_scaling_is_terminating_this_instance=seen.auto_scaling_terminates(observed),
        no_data_on_this_disk_is_needed=empty_or_kept | seen.is_fenced(observed) | is_saved(observed),
    )


def _check_reboot(observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Check the hook before a root volume replacement, in which the member stays and its instance reboots.

    Its data must be on another volume than the root volume, and all other voters must be up during the reboot.
    """
    has_own_voter = seen.some_member(observed, lambda member: is_own_voter(member, observed, memory))

    def other_voters(condition: Condition[Member]) -> Truth:
        """Return whether every other voter meets the condition. An instance without a voter may reboot regardless."""
        met = seen.voters(
            observed, lambda voters: every(is_own_voter(voter, observed, memory) | condition(voter) for voter in voters)
        )
        # An unknown member list passes here. It fails `a_quorum_returned_the_member_list` instead.
        return met | (not has_own_voter.proven)

    return failing(
        a_quorum_returned_the_member_list=seen.members(observed, lambda members: len(members) > 0),
        only_the_root_volume_is_replaced=exists(observed.fleet) & is_replacing_root(observed, memory),
        the_data_is_not_on_the_root_volume=given(observed.disk, lambda disk: disk.on_root is False),
        every_other_voter_works=other_voters(lambda voter: applies_commits(voter.id, observed)),
        no_other_voter_is_about_to_stop=other_voters(lambda voter: stays_up(voter, observed)),
    )
