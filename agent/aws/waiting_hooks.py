"""Finds when the terminating hook of a stopped or unhealthy instance times out. Only advice depends on it.

It takes two calls, once for each such instance. If they fail, the listing goes without, and they are tried again later.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta

from agent.aws.errors import ApiCall
from agent.aws.pages import listed
from agent.aws.session import Aws
from agent.model.aws.fleet import Instance, TerminatingHook, Transition
from agent.model.faults import CallError
from agent.model.ids import InstanceId

TERMINATION_ACTIVITY = re.compile(r"Terminating EC2 instance: (i-[0-9a-f]+)\b")

MAX_INSTANCES = 7
"""The largest cluster's voters. In a larger fleet, many instances may end at once."""

MAX_TRIES = 3
"""For each instance. A role may lack the right, and a group may have no hook."""


class WaitingHooks:
    """`own_hooks` names the hooks that the agent handles. If it is empty, that is all."""

    def __init__(self, aws: Aws, own_hooks: Collection[str]) -> None:
        self._aws = aws
        self._own_hooks = own_hooks
        self._found = dict[InstanceId, TerminatingHook | None]()
        self._tries = dict[InstanceId, int]()

    def added_to(self, instances: Sequence[Instance]) -> tuple[Instance, ...]:
        ending = [each for each in instances if each.awaits_its_end and (each.is_stopped or each.healthy is False)]
        ending = ending[:MAX_INSTANCES]
        self._found = {each.id: self._found.get(each.id) for each in ending}
        self._tries = {each.id: self._tries.get(each.id, 0) + 1 for each in ending}
        for instance in ending:
            if self._found[instance.id] is None and self._tries[instance.id] <= MAX_TRIES:
                with suppress(CallError):
                    self._found[instance.id] = self._read(instance)
        return tuple(replace(each, hook=self._found[each.id]) if each.id in self._found else each for each in instances)

    def _read(self, instance: Instance) -> TerminatingHook | None:
        """Of several hooks, the first to time out may end the instance."""
        timeouts = self._timeouts(str(instance.group))
        began_at = self._began_at(instance) if timeouts else None
        if began_at is None:
            return None
        seconds, name = min(timeouts)
        return TerminatingHook(name, seconds, began_at + timedelta(seconds=seconds))

    def _timeouts(self, group: str) -> list[tuple[int, str]]:
        request = ApiCall("autoscaling", "DescribeLifecycleHooks", f"group {group}")
        hooks = listed(self._aws.call(request, AutoScalingGroupName=group), request, "LifecycleHooks")
        terminating = (hook for hook in hooks if hook.get("LifecycleTransition") == Transition.TERMINATING)
        timed = ((each.get("HeartbeatTimeout"), each["LifecycleHookName"]) for each in terminating)
        return [(seconds, name) for seconds, name in timed if seconds and name in (self._own_hooks or (name,))]

    def _began_at(self, instance: Instance) -> datetime | None:
        """AWS lists the newest activities first."""
        request = ApiCall("autoscaling", "DescribeScalingActivities", f"group {instance.group}")
        page = self._aws.call(request, AutoScalingGroupName=instance.group, MaxRecords=100)
        for activity in listed(page, request, "Activities"):
            match = TERMINATION_ACTIVITY.match(activity.get("Description") or "")
            began_at = activity.get("StartTime")
            if match is not None and match[1] == instance.id and isinstance(began_at, datetime):
                return began_at.astimezone(UTC)
        return None
