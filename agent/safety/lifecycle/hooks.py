"""Safety checks for completing a lifecycle hook: of a launch, a termination or a root volume replacement."""

from __future__ import annotations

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
    if not isinstance(action, CompleteHook):
        return _check_reboot(observed, memory)
    if (seen.auto_scaling_terminates(observed) & is_failed_and_superfluous(observed, memory)).proven:
        return ()  # such a disk cannot be fenced
    return (
        _check_launch(observed, memory) if action.transition is Transition.LAUNCHING else _check_termination(observed)
    )


def _check_launch(observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Complete a launching hook once the instance has joined or cannot join, or takes no needed data to a warm pool."""
    leaves = seen.auto_scaling_terminates(observed)
    stays = ~leaves if leaves.is_known else _is_listed_as_entering_service(observed, memory)
    is_member = seen.some_member(observed, lambda each: each.name == observed.me.instance)
    return failing(
        no_needed_data_goes_into_the_warm_pool=stays | ~seen.has_data(observed) | is_saved(observed),
        this_instance_is_a_member_or_cannot_join=leaves | is_member | _is_learner_slot_taken(observed),
    )


def _is_listed_as_entering_service(observed: Observation, memory: Memory) -> bool:
    listing, _ = memory.ec2.last_described
    return listing is not None and listing.lifecycle_of(observed.me.instance) == "Pending:Wait"


def _is_learner_slot_taken(observed: Observation) -> Truth:
    """Return whether this empty instance cannot join a healthy cluster because etcd allows only one learner."""
    all_work = seen.every_member(observed, lambda each: applies_commits(each.id, observed))
    empty = ~seen.has_data(observed) & seen.etcd_has_stopped(observed)
    return all_work & empty & seen.some_member(observed, lambda each: each.is_learner)


def _check_termination(observed: Observation) -> tuple[str, ...]:
    """Complete a terminating hook only if the data on this disk is not needed, or outlives the instance."""
    empty_or_kept = (~seen.has_data(observed) | outlives_instance(observed)) & seen.etcd_has_stopped(observed)
    return failing(
        auto_scaling_is_terminating_this_instance=seen.auto_scaling_terminates(observed),
        no_data_on_this_disk_is_needed=empty_or_kept | seen.is_fenced(observed) | is_saved(observed),
    )


def _check_reboot(observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require that the data is on another volume, and that all other voters are up for the reboot."""
    votes = seen.some_member(observed, lambda each: is_own_voter(each, observed, memory))

    def others(condition: Condition[Member]) -> Truth:
        """An instance without a vote needs no voter. The first condition rejects an unknown member list."""
        met = seen.voters(
            observed, lambda voters: every(is_own_voter(voter, observed, memory) | condition(voter) for voter in voters)
        )
        return met | (not votes.proven)

    return failing(
        a_quorum_returned_the_member_list=seen.members(observed, bool),
        only_the_root_volume_is_replaced=exists(observed.fleet) & is_replacing_root(observed, memory),
        the_data_is_not_on_the_root_volume=given(observed.disk, lambda disk: disk.on_root is False),
        every_other_voter_works=others(lambda each: applies_commits(each.id, observed)),
        no_other_voter_is_about_to_stop=others(lambda each: stays_up(each, observed)),
    )
