"""Warm pools: instances that a group prepares in advance, in their own lifecycle states (`Warmed:…`).

A pool is created, resized and deleted through the AWS API. Instances do not return to it on scale-in.
"""

from collections.abc import Callable, Sequence

from lab.aws.autoscaling.group import Group, Member

STOPPED = "Warmed:Stopped"
READY = frozenset({STOPPED, "Warmed:Running"})
BEING_DELETED = "PendingDelete"


def size(group: Group) -> int:
    """Return the pool's target size: the prepared capacity that the group does not use, at least the pool's minimum."""
    pool = group.warm_pool
    if pool is None or _is_being_deleted(group):
        return 0
    prepared = pool.max_group_prepared_capacity or group.max_size or 0
    return max(pool.min_size, prepared - (group.desired_capacity or 0))


def settle(group: Group, launch: Callable[[], object], terminate: Callable[[Member], object]) -> None:
    """Launch or terminate instances to bring the pool to its target size."""
    staying = [member for member in group.warm_pool_members if not member.terminating]
    missing = size(group) - len(staying)
    for _ in range(missing):
        launch()
    for member in staying[: max(0, -missing)]:
        terminate(member)
    if _is_being_deleted(group) and not group.warm_pool_members:
        group.warm_pool = None


def delete(group: Group) -> None:
    """Mark the pool for deletion. `settle` terminates its instances and then removes the configuration."""
    if group.warm_pool is not None:
        vars(group.warm_pool)["status"] = BEING_DELETED


def prepare(group: Group, member: Member) -> None:
    """Put an instance whose launching hooks are complete into the pool's configured state."""
    assert group.warm_pool is not None
    member.lifecycle_state = f"Warmed:{group.warm_pool.pool_state}"
    if member.lifecycle_state == STOPPED:
        group.ec2_backend.stop_instances([member.instance.id])


def take(group: Group, count: int) -> Sequence[Member]:
    """Move up to `count` ready instances into the group and return them. They start as `Pending`, like new ones."""
    taken = [member for member in group.warm_pool_members if member.lifecycle_state in READY][: max(0, count)]
    for member in taken:
        if member.lifecycle_state == STOPPED:
            group.ec2_backend.start_instances([member.instance.id])
        member.lifecycle_state, member.target = "Pending", ""
    return taken


def _is_being_deleted(group: Group) -> bool:
    return getattr(group.warm_pool, "status", None) == BEING_DELETED
