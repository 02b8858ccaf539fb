"""The calls of Auto Scaling's API that the lab answers differently from moto, or that moto lacks."""

import time
from types import SimpleNamespace
from typing import Any

from moto.autoscaling import models
from moto.autoscaling import urls as moto_urls
from moto.autoscaling.exceptions import ValidationError
from moto.autoscaling.responses import AutoScalingResponse
from moto.core.responses import ActionResult, EmptyResult

from lab.aws.autoscaling import refresh, warm_pool
from lab.aws.autoscaling.group import Group, Member
from lab.aws.autoscaling.lifecycle import begin_terminating, complete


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

    def exit_standby_instances(self, group_name: str, instance_ids: list[str]) -> Any:
        """Handle ExitStandby. moto would put the instances in service at once, without their launching hooks."""
        activities = super().exit_standby_instances(group_name, instance_ids)
        for instance_id in instance_ids:
            _, member = self.require(instance_id)
            member.lifecycle_state = "Pending"
        return activities

    def enter_standby_instances(self, group_name: str, instance_ids: list[str], should_decrement: bool) -> Any:
        """Handle EnterStandby, and record its activities, which moto only returns."""
        for name in instance_ids:
            group, _ = self.require(name)
            cause = f"instance {name} was moved to standby in response to a user request."
            group.begin(f"Moving EC2 instance to Standby: {name}", cause).end()
        return super().enter_standby_instances(group_name, instance_ids, should_decrement)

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
