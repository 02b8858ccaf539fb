"""The client with which an operator terminates one instance through its Auto Scaling group. No agent uses it."""

from collections.abc import Collection
from itertools import islice

from agent.aws.ec2 import Ec2Cloud
from agent.aws.errors import ApiCall
from agent.aws.hazards import refreshes_of
from agent.aws.pages import items
from agent.aws.session import Aws
from agent.model.aws.fleet import Transition
from agent.model.aws.hazards import Refresh
from agent.model.aws.scaling_activity import ScalingActivity
from agent.model.ids import InstanceId

ACTIVITIES = 100
"""How many of a group's newest activities are read: one page."""


class Termination:
    """The calls about one instance and its group. `hooks` is the setting `autoscaling.hooks`."""

    def __init__(self, aws: Aws, instance: InstanceId, group: str, hooks: Collection[str]) -> None:
        self._aws = aws
        self._instance = instance
        self._group = group
        self._as_its_agent = Ec2Cloud(aws, instance, hooks=hooks)

    def has_hook(self) -> bool:
        """Return whether a terminating hook would wait for the instance's agent."""
        return self._as_its_agent.has_hook(Transition.TERMINATING)

    def refreshes(self) -> tuple[Refresh, ...]:
        return refreshes_of(self._aws, self._group)

    def activities(self) -> tuple[ScalingActivity, ...]:
        """Return the group's newest activities."""
        request = ApiCall("autoscaling", "DescribeScalingActivities", f"group {self._group}")
        newest = items(self._aws, request, "Activities", AutoScalingGroupName=self._group, MaxRecords=ACTIVITIES)
        return tuple(
            ScalingActivity(
                activity["StartTime"],
                activity.get("Description", ""),
                activity["StatusCode"],
                activity.get("StatusMessage", ""),
            )
            for activity in islice(newest, ACTIVITIES)
        )

    def begin(self) -> None:
        """Have the group terminate the instance, and launch another. The request is sent once."""
        request = ApiCall("autoscaling", "TerminateInstanceInAutoScalingGroup", f"group {self._group}")
        self._aws.call(request, InstanceId=self._instance, ShouldDecrementDesiredCapacity=False)

    def complete_hook(self) -> bool:
        """Complete the hooks that the instance's agent would complete, and no others. Return whether one waited."""
        return self._as_its_agent.complete_waiting_hooks(Transition.TERMINATING)
