"""Auto Scaling groups whose instances pass through lifecycle states and wait for hooks, as on AWS.

moto stores the definitions (launch template, tags, hooks, sizes) and implements the protocol. This module replaces its
launching and terminating. `settle` runs after every API call and ten times a second. It advances each instance by at
most one state, so that every state can be observed.

The caller holds the cloud's lock. `now` is in monotonic seconds. No function here blocks.
"""

from collections import Counter
from collections.abc import Callable

from moto.autoscaling import models

from lab.aws.autoscaling import refresh, warm_pool
from lab.aws.autoscaling.group import Activity, Group, Member
from lab.aws.ec2 import launch_volumes
from lab.spec import Pace

GONE = frozenset({"shutting-down", "terminated"})
POWERED = frozenset({"pending", "running"})
TAKEN_OUT = "an instance was taken out of service in response to"
REFRESH = f"{TAKEN_OUT} an instance refresh."
SCALE_IN = f"{TAKEN_OUT} a difference between desired and actual capacity, shrinking the capacity."
NO_CAPACITY = "We currently do not have sufficient capacity in the Availability Zone you requested."
HOOKS_OF = {
    "Pending": "LAUNCHING",
    "Terminating": "TERMINATING",
    "ReplacingRootVolume": "TERMINATING",
    "Warmed:Pending": "LAUNCHING",
    "Warmed:Terminating": "TERMINATING",
}
"""The states that wait for hooks (as `:Wait`, followed by `:Proceed`), and the transition of those hooks."""
AssignAddress = Callable[[str], str | None]
"""Maps a subnet ID to the private address of its next instance, or to None to let moto choose."""


def settle(group: Group, now: float, pace: Pace, assign_address: AssignAddress) -> None:
    """Advance every instance by one state, and move the group towards its desired capacity."""
    for member in group.members:
        _step(group, member, now, pace)

    spare = refresh.settle(group, now, pace, lambda each: begin_terminating(group, each, REFRESH))
    staying = group.staying
    impaired = [member for member in staying if member.is_impaired] if group.spare_room else []
    if impaired and sum(member.lifecycle_state == "InService" for member in staying) > group.wanted:
        begin_terminating(group, impaired[0], _failed_check(impaired[0]))
        return

    missing = group.wanted + max(spare, min(len(impaired), group.spare_room)) - len(staying)
    if missing > 0 and now >= group.launch_after and not group.suspended("Launch"):
        for _ in range(missing - len(warm_pool.take(group, missing))):
            _launch(group, assign_address)
    if missing < 0 and not group.suspended("Terminate") and not impaired:
        for member in _scale_in_candidates(staying, -missing):
            begin_terminating(group, member, SCALE_IN)

    warm_pool.settle(
        group,
        lambda: _launch(group, assign_address, "Warmed:Pending"),
        lambda member: begin_terminating(group, member, "an instance was taken out of the warm pool to shrink it."),
    )


def _step(group: Group, member: Member, now: float, pace: Pace) -> None:
    """Advance an instance by at most one lifecycle step, then begin to terminate it if it is unhealthy."""
    if member.power in POWERED:
        member.may_stay_stopped = False
    # An instance that its group starts from the warm pool does get a target state.
    if member.power in ("stopping", "stopped") and not member.in_warm_pool:
        member.lacks_target = True

    match member.lifecycle_state:
        case "Pending" | "Warmed:Pending" | "ReplacingRootVolume" if member.power == "running":
            _await_hooks(group, member, now)
        case state if state.endswith(":Wait"):
            _expire_hooks(group, member, now)
        case "Pending:Proceed":
            member.lifecycle_state, member.in_service_since = "InService", now
            member.activity.end()
        case "Warmed:Pending:Proceed":
            warm_pool.prepare(group, member)
            member.activity.end()
        case "ReplacingRootVolume:Proceed":
            member.replace_root()
            member.lifecycle_state = "RootVolumeReplaced"
        case "RootVolumeReplaced":
            member.lifecycle_state, member.target = "Pending", ""
        case "Terminating" | "Warmed:Terminating" if not member.is_target:
            _await_hooks(group, member, now)  # also if EC2 has terminated it: its hook then times out
        case "Terminating:Proceed" | "Warmed:Terminating:Proceed":
            _power_off(group, member)
        case _:
            pass  # InService, Standby, ready in the warm pool, or Pending and not yet running
    _check_health(group, member, now, pace)


def _check_health(group: Group, member: Member, now: float, pace: Pace) -> None:
    is_checked = member.lifecycle_state == "InService" and not group.suspended("HealthCheck")
    if is_checked and member.hung_since is not None and now - member.hung_since >= pace.impaired_s:
        member.health_status = "Unhealthy"
    if not member.terminating and _is_unhealthy(group, member):
        if member.power in ("stopping", "stopped"):
            member.health_status = "Unhealthy"  # also after a start in its hook
        group.launch_after = now + pace.replacement_s
        begin_terminating(group, member, _failed_check(member))


def _failed_check(member: Member) -> str:
    """Return the cause of an unhealthy instance's termination, in AWS's words."""
    if member.power not in POWERED:
        return f"{TAKEN_OUT} an EC2 health check indicating it has been terminated or stopped."
    if member.hung_since is not None:
        return f"{TAKEN_OUT} an EC2 instance status checks failure."
    return f"{TAKEN_OUT} a user health-check."


def _await_hooks(group: Group, member: Member, now: float) -> None:
    hooks = group.hooks(HOOKS_OF[member.lifecycle_state])
    member.hooks = {hook.name: now + hook.heartbeat_timeout for hook in hooks}
    member.lifecycle_state += ":Wait" if hooks else ":Proceed"
    if hooks:
        member.activity.status_code = "MidLifecycleAction"


def _expire_hooks(group: Group, member: Member, now: float) -> None:
    state = member.lifecycle_state.removesuffix(":Wait")
    existing = group.autoscaling_backend.describe_lifecycle_hooks(group.name)
    results = {hook.name: hook.default_result for hook in existing}
    if_deleted = "ABANDON" if HOOKS_OF[state] == "LAUNCHING" else "CONTINUE"
    for name, deadline in list(member.hooks.items()):
        has_ended = now >= deadline or name not in results
        if has_ended and name in member.hooks:  # an abandoned one ends the others
            complete(group, member, name, results.get(name, if_deleted))
    _proceed_when_free(member)


def complete(group: Group, member: Member, hook: str, result: str) -> None:
    """Complete a lifecycle action. ABANDON cancels a launch. A termination proceeds with either result."""
    member.hooks.pop(hook, None)
    if result == "ABANDON" and HOOKS_OF[member.lifecycle_state.removesuffix(":Wait")] == "LAUNCHING":
        member.activity.end("Cancelled")
        begin_terminating(group, member, "an instance failed to complete its lifecycle action.")
        return
    if result == "ABANDON":
        member.hooks.clear()
    _proceed_when_free(member)


def _proceed_when_free(member: Member) -> None:
    if not member.hooks and member.lifecycle_state.endswith(":Wait"):
        member.lifecycle_state = member.lifecycle_state.replace(":Wait", ":Proceed")


def _power_off(group: Group, member: Member) -> None:
    if member.power not in GONE:
        group.ec2_backend.terminate_instances([member.instance.id])
    elif member.power == "terminated":
        member.activity.end()
        group.instance_states = [state for state in group.instance_states if state is not member]


def _is_unhealthy(group: Group, member: Member) -> bool:
    """Return whether the instance is down in EC2 or marked unhealthy, and is terminated before its replacement.

    An instance in Standby is never replaced.
    """
    if group.suspended("ReplaceUnhealthy") or member.lifecycle_state == "Standby":
        return False
    if member.in_warm_pool:
        return member.power in GONE
    is_down = member.power in GONE if member.may_stay_stopped else member.power not in POWERED
    dead = is_down and not group.suspended("HealthCheck")
    is_marked = member.health_status == "Unhealthy" and member.lifecycle_state == "InService"
    return dead or (is_marked and not (member.is_impaired and group.spare_room))


def begin_terminating(group: Group, member: Member, cause: str) -> Activity:
    """Start terminating an instance: its hooks run, EC2 terminates it, and then it leaves the group."""
    if not member.terminating:
        member.hooks.clear()
        pool = "Warmed:" if member.in_warm_pool else ""
        member.lifecycle_state, member.target = f"{pool}Terminating", f"{pool}Terminated"
        member.activity = group.begin(f"Terminating EC2 instance: {member.instance.id}", cause)
    return member.activity


def begin_replacing_root(group: Group, member: Member, target: str, replace: Callable[[], object]) -> None:
    """Start replacing the root volume, as the refresh strategy ReplaceRootVolume does. The launching hook follows."""
    member.lifecycle_state, member.target, member.replace_root = "ReplacingRootVolume", target, replace
    member.activity = group.begin(
        f"Replacing the root volume of EC2 instance: {member.instance.id}", "an instance refresh was started."
    )


def _scale_in_candidates(staying: list[Member], count: int) -> list[Member]:
    """Return the instances that a scale-in terminates: unprotected ones, from the fullest zone, oldest first."""
    left = [member for member in staying if not member.protected_from_scale_in]
    chosen: list[Member] = []
    while left and len(chosen) < count:
        zones = Counter(member.availability_zone for member in left)
        fullest = max(zones.values())
        candidate = next(member for member in left if zones[member.availability_zone] == fullest)
        left.remove(candidate)
        chosen.append(candidate)
    return chosen


def _launch(group: Group, assign_address: AssignAddress, state: str = "Pending") -> None:
    """Launch one instance into the group's emptiest subnet. That fails if it is down, or the image deregistered."""
    subnet = _emptiest_subnet(group)
    if subnet in group.subnets_down:
        _fail_launch(group, NO_CAPACITY)
        return
    if group.image_id in group.ec2_backend.deleted_amis:
        _fail_launch(group, f"The image id '[{group.image_id}]' does not exist. Launching EC2 instance failed.")
        return

    tags = {**group.get_propagated_tags(), **group.instance_tags, models.ASG_NAME_TAG: group.name}
    template = group.ec2_launch_template
    version = template and template.get_version(group.launch_template_version)
    reservation = group.ec2_backend.run_instances(
        group.image_id,
        1,
        group.user_data,
        group.security_groups,
        instance_type=group.instance_type,
        is_instance_type_default=False,
        tags={"instance": tags, "volume": launch_volumes.tags(version)},
        launch_config=group.launch_config,
        launch_template=template and {"LaunchTemplateId": template.id, "Version": group.launch_template_version},
        block_device_mappings=launch_volumes.wanted(version),
        associate_public_ip=None,  # the subnet decides
        subnet_id=subnet,
        private_ip=assign_address(subnet) if subnet else None,
        region_name=group.region,
    )
    instance = reservation.instances[0]
    vars(instance)["autoscaling_group"] = group
    activity = group.begin(
        f"Launching a new EC2 instance: {instance.id}",
        f"an instance was started in response to a difference between desired and actual capacity, "
        f"increasing the capacity to {group.desired_capacity}.",
    )
    group.instance_states.append(Member(group, instance, activity, state))


def _fail_launch(group: Group, why: str) -> None:
    """Record one failure for a series of attempts, of which the lab makes ten a second."""
    if not group.activities or group.activities[0].status_code != "Failed":
        activity = group.begin(f"Launching a new EC2 instance.  Status Reason: {why}", "an instance is missing.")
        activity.status_message = why
        activity.end("Failed")


def _emptiest_subnet(group: Group) -> str | None:
    subnets = [subnet for subnet in (group.vpc_zone_identifier or "").split(",") if subnet]
    kept = [member for member in group.members if member not in refresh.leaving(group)]
    filled = Counter(member.instance.subnet_id for member in kept if not (member.terminating or member.is_impaired))
    return min(subnets, key=lambda subnet: (subnet in group.subnets_down, filled[subnet]), default=None)
