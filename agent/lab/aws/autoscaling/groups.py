"""Auto Scaling groups whose instances pass through lifecycle states and wait for hooks, as on AWS.

moto stores the definitions (launch template, tags, hooks, sizes) and implements the protocol. This module replaces its
launching and terminating. `settle` runs after every API call and ten times a second. It advances each instance by at
most one state, so that every state can be observed.

The caller holds the cloud's lock. `now` is in monotonic seconds. No function here blocks.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any
from uuid import uuid4

from moto.autoscaling import models
from moto.autoscaling import urls as moto_urls
from moto.autoscaling.exceptions import ValidationError
from moto.autoscaling.responses import AutoScalingResponse
from moto.core.responses import ActionResult, EmptyResult
from moto.core.types import Base64EncodedString
from moto.ec2.exceptions import InvalidLaunchTemplateVersionNotFound
from moto.ec2.utils import parse_user_data

from agent.lab.aws.autoscaling import refresh, warm_pool
from agent.lab.aws.ec2 import launch_volumes
from agent.lab.aws.refusals.capacity import INSTANCES, Unit
from agent.lab.spec import Pace

GONE = frozenset({"shutting-down", "terminated"})
POWERED = frozenset({"pending", "running"})
ACTIVITIES_KEPT = 200
HEALTH_CHECK = "an instance was taken out of service in response to a health check."
REFRESH = "an instance was taken out of service in response to an instance refresh."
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


@dataclass(eq=False)
class Activity:
    """One entry of DescribeScalingActivities."""

    description: str
    cause: str
    auto_scaling_group_name: str
    auto_scaling_group_arn: str
    status_code: str = "InProgress"
    progress: int = 0
    start_time: datetime = field(default_factory=lambda: datetime.now(UTC))
    end_time: datetime | None = None
    activity_id: str = field(default_factory=lambda: str(uuid4()))

    def end(self, status: str = "Successful") -> None:
        self.status_code, self.progress, self.end_time = status, 100, datetime.now(UTC)


class Member(models.InstanceState):
    """An instance in a group or its warm pool, with its lifecycle state."""

    def __init__(self, group: Group, instance: Any, activity: Activity, state: str) -> None:
        super().__init__(instance, state, "Healthy", group.new_instances_protected_from_scale_in, group)
        self.hooks: dict[str, float] = {}
        """The deadlines of open lifecycle actions, by hook name."""
        self.activity = activity
        self.launched_from = group.template
        self.in_service_since = 0.0
        self.target = ""
        """The `target-lifecycle-state` in IMDS. Empty: derived from the lifecycle state."""
        self.may_stay_stopped = False
        """Whether `lab stop` stopped it. AWS would replace it; the lab leaves it for the user to start or terminate."""
        self.hung_since: float | None = None
        """Since when it has failed EC2's status checks, while its state is `running`."""
        self.replace_root: Callable[[], object] = lambda: None
        """The callback that replaces the machine's root volume."""
        self.target_groups: frozenset[str] = frozenset()
        """The target groups in which its group has registered it."""
        self.is_target = False
        """Whether it is registered or draining in an attached target group. Its termination waits for that."""

    @property
    def launch_template(self) -> dict[str, Any] | None:
        """The launch template at the version that this instance was launched from, not the group's current one."""
        template = super().launch_template
        return template and {**template, "Version": self.launched_from[1]}

    @property
    def weighted_capacity(self) -> str | None:
        """The instance's weight, for DescribeAutoScalingGroups."""
        weight: str | None = self.auto_scaling_group.unit.weighted_capacity
        return weight

    @property
    def terminating(self) -> bool:
        """Whether the instance is terminating. It then no longer counts towards the desired capacity."""
        return self.lifecycle_state.removeprefix("Warmed:").startswith("Terminating")

    @property
    def is_impaired(self) -> bool:
        """Whether the instance runs and is in service, but is marked as unhealthy."""
        return self.health_status == "Unhealthy" and self.lifecycle_state == "InService" and self.power == "running"

    @property
    def in_warm_pool(self) -> bool:
        """Whether the instance is in the warm pool. The group then neither lists nor counts it."""
        return self.lifecycle_state.startswith("Warmed:")

    @property
    def power(self) -> str:
        """The EC2 state."""
        return str(self.instance.state)


class Group(models.FakeAutoScalingGroup):
    """A group that only stores its desired capacity. `settle` launches and terminates the instances."""

    launch_after: float = 0.0
    unit: Unit = INSTANCES
    """The unit of the desired capacity."""
    subnets_down: frozenset[str] = frozenset()
    """The subnets in which no instance can be launched."""
    instance_maintenance_policy: dict[str, int] | None = None
    default_instance_warmup: int | None = None
    """Both are set by `agent.lab.aws.autoscaling.hazards`."""

    @property
    def template(self) -> tuple[str, str]:
        """The ID and the version number of the launch template that the next instance is launched from."""
        template = self.ec2_launch_template
        return (template.id, str(template.get_version(self.launch_template_version).number)) if template else ("", "")

    def use_template(self, specification: Mapping[str, Any]) -> dict[str, Any]:
        """Launch from this LaunchTemplateSpecification from now on. Return the former one."""
        former = {"LaunchTemplateId": self.template[0], "Version": self.launch_template_version}
        self._set_launch_configuration("", dict(specification), None)
        try:
            _ = self.template
        except (InvalidLaunchTemplateVersionNotFound, ValueError):
            self._set_launch_configuration("", former, None)
            raise ValidationError("The specified launch template version does not exist.") from None
        return former

    @property
    def spare_room(self) -> int:
        """How many replacements are launched before impaired instances are terminated. 0: it terminates first."""
        policy = self.instance_maintenance_policy or {}
        if policy.get("MinHealthyPercentage", 0) < 100 or self.suspended("ReplaceUnhealthy"):
            return 0
        return max(1, self.wanted * policy.get("MaxHealthyPercentage", 100) // 100 - self.wanted)

    @property
    def desired_capacity_type(self) -> str | None:
        """The unit's name, for DescribeAutoScalingGroups."""
        return self.unit.desired_capacity_type

    @property
    def user_data(self) -> Base64EncodedString | None:
        """The user data of the launch template's current version. moto reads only the first version."""
        if self.ec2_launch_template is None:
            return super().user_data
        sent = self.ec2_launch_template.get_version(self.launch_template_version).data.get("UserData")
        return parse_user_data(sent and str(sent))

    @property
    def wanted(self) -> int:
        """The number of instances that the desired capacity needs."""
        return self.unit.instances(self.desired_capacity or 0)

    def set_desired_capacity(self, new_capacity: int | None) -> None:
        """Store the desired capacity. Like AWS, refuse a value outside the group's minimum and maximum."""
        wanted = (self.min_size or 0) if new_capacity is None else new_capacity
        if self.max_size is not None and wanted > self.max_size:
            raise ValidationError(
                f"New SetDesiredCapacity value {wanted} is above max value {self.max_size} for the AutoScalingGroup."
            )
        if self.min_size is not None and wanted < self.min_size:
            raise ValidationError(
                f"New SetDesiredCapacity value {wanted} is below min value {self.min_size} for the AutoScalingGroup."
            )
        self.desired_capacity = wanted

    def replace_autoscaling_group_instances(self, count_needed: int, propagated_tags: dict[str, str]) -> None:
        """Do nothing. moto would launch instances here; the lab launches them in `settle`."""

    @property
    def members(self) -> list[Member]:
        """The instances of the group and its warm pool, oldest first."""
        return [state for state in self.instance_states if isinstance(state, Member)]

    @property
    def staying(self) -> list[Member]:
        """The instances that count towards the desired capacity."""
        listed = [member for member in self.members if not member.in_warm_pool]
        return [member for member in listed if not member.terminating and member.lifecycle_state != "Standby"]

    @property
    def warm_pool_members(self) -> list[Member]:
        """The instances in the warm pool."""
        return [member for member in self.members if member.in_warm_pool]

    @property
    def instances(self) -> list[models.InstanceState]:
        """The instances that DescribeAutoScalingGroups lists."""
        return [member for member in self.members if not member.in_warm_pool]

    @property
    def activities(self) -> list[Activity]:
        """The scaling activities, newest first as AWS lists them."""
        kept: list[Activity] = self.__dict__.setdefault("_activities", [])
        return kept

    @property
    def refreshes(self) -> list[refresh.Refresh]:
        """The instance refreshes, newest first as AWS lists them."""
        kept: list[refresh.Refresh] = self.__dict__.setdefault("_refreshes", [])
        return kept

    def suspended(self, process: str) -> bool:
        return any(entry["ProcessName"] == process for entry in self.suspended_processes)

    def hooks(self, transition: str) -> list[models.LifecycleHook]:
        """Return the hooks on EC2_INSTANCE_LAUNCHING or EC2_INSTANCE_TERMINATING."""
        every = self.autoscaling_backend.describe_lifecycle_hooks(self.name)
        return [hook for hook in every if (hook.lifecycle_transition or "").endswith(transition)]

    def begin(self, description: str, cause: str) -> Activity:
        """Record and return a new scaling activity."""
        activity = Activity(description, f"At {datetime.now(UTC):%FT%TZ} {cause}", self.name, self.arn)
        self.activities.insert(0, activity)
        del self.activities[ACTIVITIES_KEPT:]
        return activity


# ---- lifecycle transitions ----------------------------------------------------------------------------------------


def settle(group: Group, now: float, pace: Pace, assign_address: AssignAddress) -> None:
    """Advance every instance by one state, and move the group towards its desired capacity."""
    for member in group.members:
        _step(group, member, now, pace)
    spare = refresh.settle(group, now, pace.refresh_stuck_s, lambda each: begin_terminating(group, each, REFRESH))
    staying = group.staying
    impaired = [member for member in staying if member.is_impaired] if group.spare_room else []
    if impaired and sum(member.lifecycle_state == "InService" for member in staying) > group.wanted:
        begin_terminating(group, impaired[0], HEALTH_CHECK)
        return
    missing = group.wanted + max(spare, min(len(impaired), group.spare_room)) - len(staying)
    if missing > 0 and now >= group.launch_after and not group.suspended("Launch"):
        for _ in range(missing - len(warm_pool.take(group, missing))):
            _launch(group, assign_address)
    if missing < 0 and not group.suspended("Terminate") and not impaired:
        for member in _scale_in_candidates(staying, -missing):
            begin_terminating(group, member, "an instance was taken out of service to shrink the capacity.")
    warm_pool.settle(
        group,
        lambda: _launch(group, assign_address, "Warmed:Pending"),
        lambda member: begin_terminating(group, member, "an instance was taken out of the warm pool to shrink it."),
    )


def _step(group: Group, member: Member, now: float, pace: Pace) -> None:
    """Advance an instance by at most one lifecycle step, then begin to terminate it if it is unhealthy."""
    if member.power in POWERED:
        member.may_stay_stopped = False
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
        case ("Terminating" | "Warmed:Terminating") as state if member.power in GONE:
            member.lifecycle_state = f"{state}:Proceed"
        case "Terminating" | "Warmed:Terminating" if not member.is_target:
            _await_hooks(group, member, now)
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
        group.launch_after = now + pace.replacement_s
        begin_terminating(group, member, HEALTH_CHECK)


def _await_hooks(group: Group, member: Member, now: float) -> None:
    hooks = group.hooks(HOOKS_OF[member.lifecycle_state])
    member.hooks = {hook.name: now + hook.heartbeat_timeout for hook in hooks}
    member.lifecycle_state += ":Wait" if hooks else ":Proceed"
    if hooks:
        member.activity.status_code = "MidLifecycleAction"


def _expire_hooks(group: Group, member: Member, now: float) -> None:
    state = member.lifecycle_state.removesuffix(":Wait")
    if member.terminating and member.power in GONE:
        member.lifecycle_state = f"{state}:Proceed"
        return
    results = {hook.name: hook.default_result for hook in group.hooks(HOOKS_OF[state])}
    for name, deadline in list(member.hooks.items()):
        if now >= deadline:
            complete(group, member, name, results.get(name, "ABANDON"))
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
    """Launch one instance into the group's emptiest subnet. Do nothing if that subnet is down."""
    subnet = _emptiest_subnet(group)
    if subnet in group.subnets_down:
        return
    tags = {**group.get_propagated_tags(), **group.instance_tags, models.ASG_NAME_TAG: group.name}
    template = group.ec2_launch_template
    reservation = group.ec2_backend.run_instances(
        group.image_id,
        1,
        group.user_data,
        group.security_groups,
        instance_type=group.instance_type,
        is_instance_type_default=False,
        tags={"instance": tags},
        launch_config=group.launch_config,
        launch_template=template and {"LaunchTemplateId": template.id, "Version": group.launch_template_version},
        block_device_mappings=launch_volumes.wanted(template and template.get_version(group.launch_template_version)),
        associate_public_ip=False,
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


def _emptiest_subnet(group: Group) -> str | None:
    subnets = [subnet for subnet in (group.vpc_zone_identifier or "").split(",") if subnet]
    kept = [each for each in group.members if each not in refresh.leaving(group)]
    filled = Counter(each.instance.subnet_id for each in kept if not (each.terminating or each.is_impaired))
    return min(subnets, key=lambda subnet: (subnet in group.subnets_down, filled[subnet]), default=None)


# ---- the protocol -------------------------------------------------------------------------------------------------


class Backend(models.AutoScalingBackend):
    """moto's backend, extended for `Group`."""

    @property
    def _url_module(self) -> Any:
        return SimpleNamespace(url_bases=moto_urls.url_bases, url_paths={"{0}/$": Response.dispatch})

    @property
    def groups(self) -> list[Group]:
        """All groups, in order of creation."""
        return [group for group in self.autoscaling_groups.values() if isinstance(group, Group)]

    def find(self, instance_id: str) -> tuple[Group, Member] | None:
        """Return an instance's group and its entry there, or None."""
        for group in self.groups:
            for member in group.members:
                if member.instance.id == instance_id:
                    return group, member
        return None

    def require(self, instance_id: str) -> tuple[Group, Member]:
        """Like `find`, but raise AWS's ValidationError if the instance is in no group."""
        found = self.find(instance_id)
        if found is None:
            raise ValidationError(f"Instance Id not found - No managed instance found for instance ID: {instance_id}")
        return found

    def notify_terminate_instances(self, instance_ids: list[str]) -> None:
        """Do nothing. moto would replace the instances at once; `settle` notices them later."""

    def update_attached_target_groups(self, group_name: str) -> None:
        """Do nothing. moto would register instances in any state; `attached_targets` follows their lifecycle."""

    def terminate_instance(self, instance_id: str, should_decrement: bool) -> Any:
        """Handle TerminateInstanceInAutoScalingGroup. The hooks run before the instance is terminated."""
        group, member = self.require(instance_id)
        if should_decrement:
            group.set_desired_capacity((group.desired_capacity or 0) - 1)
        return begin_terminating(group, member, "an instance was taken out of service in response to a user request.")

    def delete_auto_scaling_group(self, group_name: str) -> None:
        """Delete a group and terminate its remaining instances."""
        group = self.autoscaling_groups.get(group_name)
        leftover = [member.instance.id for member in group.members] if isinstance(group, Group) else []
        if isinstance(group, Group):
            group.min_size = 0
        super().delete_auto_scaling_group(group_name)
        if leftover:
            self.ec2_backend.terminate_instances(leftover)

    def delete_warm_pool(self, group_name: str) -> None:
        """Delete a warm pool. Its instances are terminated first, and their hooks run."""
        group = self.autoscaling_groups.get(group_name)
        if isinstance(group, Group):
            warm_pool.delete(group)

    def open_action(self, group_name: str, hook: str, instance_id: str) -> tuple[Group, Member]:
        """Return the group and instance that wait for this hook. Like AWS, raise ValidationError if none does."""
        found = self.find(instance_id)
        if found is None or found[0].name != group_name or hook not in found[1].hooks:
            raise ValidationError(f"No active Lifecycle Action found with instance ID {instance_id}")
        return found


class Response(AutoScalingResponse):
    """Handlers for the calls that moto lacks or answers with empty data."""

    @property
    def _backend(self) -> Backend:
        backend = self.autoscaling_backend
        assert isinstance(backend, Backend)
        return backend

    def create_auto_scaling_group(self) -> ActionResult:
        """Create the group, and also the hooks in the request."""
        result = super().create_auto_scaling_group()
        name = self._get_param("AutoScalingGroupName")
        for hook in self._get_param("LifecycleHookSpecificationList", []):
            self._backend.create_lifecycle_hook(
                name=hook["LifecycleHookName"],
                as_name=name,
                transition=hook["LifecycleTransition"],
                timeout=int(hook.get("HeartbeatTimeout", 3600)),
                result=hook.get("DefaultResult", "ABANDON"),
            )
        return result

    def complete_lifecycle_action(self) -> ActionResult:
        """Complete an open lifecycle action with CONTINUE or ABANDON."""
        hook = self._get_param("LifecycleHookName")
        group, member = self._backend.open_action(
            self._get_param("AutoScalingGroupName"), hook, self._get_param("InstanceId")
        )
        complete(group, member, hook, self._get_param("LifecycleActionResult"))
        return EmptyResult()

    def record_lifecycle_action_heartbeat(self) -> ActionResult:
        """Restart the timeout of an open lifecycle action."""
        name = self._get_param("LifecycleHookName")
        group, member = self._backend.open_action(
            self._get_param("AutoScalingGroupName"), name, self._get_param("InstanceId")
        )
        hook = next(hook for hook in self._backend.describe_lifecycle_hooks(group.name) if hook.name == name)
        member.hooks[name] = time.monotonic() + hook.heartbeat_timeout
        return EmptyResult()

    def describe_warm_pool(self) -> ActionResult:
        """Describe the warm pool with its instances, which moto does not track."""
        name = self._get_param("AutoScalingGroupName")
        pool = self._backend.describe_warm_pool(name)
        members = next((group.warm_pool_members for group in self._backend.groups if group.name == name), [])
        return ActionResult({"WarmPoolConfiguration": pool, "Instances": members})

    def describe_scaling_activities(self) -> ActionResult:
        """List the activities of one group or of all groups, newest first, in pages."""
        name = self._get_param("AutoScalingGroupName")
        wanted = self._get_param("ActivityIds", [])
        listed = [
            activity
            for group in self._backend.groups
            if not name or group.name == name
            for activity in group.activities
            if not wanted or activity.activity_id in wanted
        ]
        return self._page("Activities", listed)

    def start_instance_refresh(self) -> ActionResult:
        """Start to replace the group's instances."""
        started = refresh.start(self._group(), self._get_params(), time.monotonic())
        return ActionResult({"InstanceRefreshId": started.instance_refresh_id})

    def cancel_instance_refresh(self) -> ActionResult:
        """Cancel the group's refresh. The instances that it has replaced stay."""
        cancelled = refresh.cancel(self._group(), waits=self._get_param("WaitForTransitioningInstances", True))
        return ActionResult({"InstanceRefreshId": cancelled.instance_refresh_id})

    def describe_instance_refreshes(self) -> ActionResult:
        """List the group's refreshes, newest first, in pages."""
        wanted = self._get_param("InstanceRefreshIds", [])
        listed = [each for each in self._group().refreshes if not wanted or each.instance_refresh_id in wanted]
        return self._page("InstanceRefreshes", listed)

    def _group(self) -> Group:
        name = self._get_param("AutoScalingGroupName")
        for group in self._backend.groups:
            if group.name == name:
                return group
        raise ValidationError(f"AutoScalingGroup name not found - AutoScalingGroup {name} not found")

    def _page(self, name: str, listed: list[Any]) -> ActionResult:
        start = int(self._get_param("NextToken") or 0)
        size = self._get_int_param("MaxRecords") or 100
        following = str(start + size) if start + size < len(listed) else None
        return ActionResult({name: listed[start : start + size], "NextToken": following})


def install() -> None:
    """Replace moto's backend and group classes. Call this before the first request; it affects the whole process."""
    models.autoscaling_backends.backend = Backend
    vars(models)["FakeAutoScalingGroup"] = Group
