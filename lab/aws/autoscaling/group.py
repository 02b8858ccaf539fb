"""A group, its instances, its activities and its refreshes, as moto stores them for the lab."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any
from uuid import uuid4

from moto.autoscaling import models
from moto.autoscaling.exceptions import ValidationError
from moto.core.types import Base64EncodedString
from moto.ec2.exceptions import InvalidLaunchTemplateVersionNotFound
from moto.ec2.utils import parse_user_data

from lab.capacity_units import INSTANCES, Unit

ACTIVITIES_KEPT = 200


@dataclass(eq=False)
class Activity:
    """One entry of DescribeScalingActivities."""

    description: str
    cause: str
    auto_scaling_group_name: str
    auto_scaling_group_arn: str
    status_code: str = "InProgress"
    status_message: str | None = None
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
        self.lacks_target = False
        """Whether IMDS has no `target-lifecycle-state`, as after a stop and a start. AWS does not document whether a
        later termination sets it again, so the lab assumes that it does not."""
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
    """A group that only stores its desired capacity. `lifecycle` launches and terminates the instances."""

    launch_after: float = 0.0
    unit: Unit = INSTANCES
    """The unit of the desired capacity."""
    subnets_down: frozenset[str] = frozenset()
    """The subnets in which no instance can be launched."""
    instance_maintenance_policy: dict[str, int] | None = None
    default_instance_warmup: int | None = None
    """Both are set by `hazards`."""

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
        except InvalidLaunchTemplateVersionNotFound, ValueError:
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
    def refreshes(self) -> list[Refresh]:
        """The instance refreshes, newest first as AWS lists them."""
        kept: list[Refresh] = self.__dict__.setdefault("_refreshes", [])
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


@dataclass(eq=False)
class Refresh:
    """One refresh. moto reads its attributes for DescribeInstanceRefreshes."""

    auto_scaling_group_name: str
    preferences: dict[str, Any]
    desired_configuration: Mapping[str, Any] | None
    former_template: Mapping[str, Any] | None
    """The group's launch template before a desired configuration replaced it."""
    old: list[Member]
    """The instances that it is to replace, also those that are gone."""
    started_at: float
    progress_at: float
    """When it chose its last batch. Both are monotonic seconds."""
    warmup_s: float = 0.0
    batch: list[Member] = field(default_factory=list)
    status: str = "Pending"
    status_reason: str | None = None
    instances_to_update: int = 0
    percentage_complete: int = 0
    strategy: str = "Rolling"
    instance_refresh_id: str = field(default_factory=lambda: str(uuid4()))
    start_time: datetime = field(default_factory=lambda: datetime.now(UTC))
    end_time: datetime | None = None
