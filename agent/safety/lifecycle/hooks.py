"""Safety checks for completing a lifecycle hook: of a launch, a termination or a root volume replacement."""

from __future__ import annotations

from agent.model.aws.fleet import Fleet, Transition
from agent.model.decision.actions import CompleteHook, LetRootBeReplaced
from agent.model.etcd.cluster import Membership
from agent.model.host.disk import Data, Disk, EtcdStopped, Stage
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.failing import failing
from agent.safety.shared.instances import is_replacing_root, is_terminating
from agent.safety.shared.local_data import is_failed_and_superfluous, is_saved
from agent.safety.shared.members import applies_commits
from agent.safety.volumes.termination import outlives_instance


def check_hook(action: CompleteHook | LetRootBeReplaced, o: Observation, memory: Memory) -> tuple[str, ...]:
    if not isinstance(action, CompleteHook):
        return _check_reboot(o, memory)
    if is_terminating(o) and is_failed_and_superfluous(o, memory):
        return ()  # such a disk cannot be fenced
    return _check_launch(o) if action.transition is Transition.LAUNCHING else _check_termination(o)


def _check_launch(o: Observation) -> tuple[str, ...]:
    """Complete a launching hook once the instance has joined or cannot join, or takes no needed data to a warm pool."""
    if not is_terminating(o):
        names = [each.name for each in o.membership.members] if isinstance(o.membership, Membership) else []
        return failing(this_instance_is_a_member_or_cannot_join=o.me.instance in names or _is_learner_slot_taken(o))
    empty = isinstance(o.disk, Disk) and o.disk.data is not Data.PRESENT
    return failing(no_needed_data_goes_into_the_warm_pool=empty or is_saved(o))


def _is_learner_slot_taken(o: Observation) -> bool:
    """Return whether this empty instance cannot join a healthy cluster because etcd allows only one learner."""
    members = o.membership.members if isinstance(o.membership, Membership) else ()
    all_work = all(applies_commits(each.id, o) for each in members)
    empty = isinstance(o.disk, Disk) and o.disk.data is not Data.PRESENT and isinstance(o.process, EtcdStopped)
    return all_work and empty and any(each.is_learner for each in members)


def _check_termination(o: Observation) -> tuple[str, ...]:
    """Complete a terminating hook only if the data on this disk is not needed, or outlives the instance."""
    empty = isinstance(o.disk, Disk) and o.disk.data is not Data.PRESENT
    identity = o.disk.identity if isinstance(o.disk, Disk) else None
    fenced = identity is not None and identity.stage is Stage.FENCED
    no_data = empty and isinstance(o.process, EtcdStopped)
    kept = outlives_instance(o) and isinstance(o.process, EtcdStopped)
    return failing(
        auto_scaling_is_terminating_this_instance=is_terminating(o),
        no_data_on_this_disk_is_needed=no_data or fenced or kept or is_saved(o),
    )


def _check_reboot(o: Observation, memory: Memory) -> tuple[str, ...]:
    """Require that the data is on another volume, and that all other voters are up for the reboot."""
    members = o.membership.members if isinstance(o.membership, Membership) else ()
    voters = {each.name: each.id for each in members if not each.is_learner}
    others = [each for name, each in voters.items() if name != o.me.instance] if o.me.instance in voters else []
    return failing(
        a_quorum_returned_the_member_list=bool(members),
        only_the_root_volume_is_replaced=isinstance(o.fleet, Fleet) and is_replacing_root(o, memory),
        the_data_is_not_on_the_root_volume=isinstance(o.disk, Disk) and o.disk.on_root is False,
        every_other_voter_works=all(applies_commits(each, o) for each in others),
    )
