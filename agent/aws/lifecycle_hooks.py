"""Completes, abandons and extends the lifecycle hooks at which Auto Scaling waits for an instance's agent.

A call about a hook needs the names of the group and of the hook. Both can change while the agent runs, so they are
looked up again for each action, except for a heartbeat that follows an accepted one.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager

from agent.aws.errors import ApiCall
from agent.aws.session import Aws
from agent.model.aws.fleet import Transition
from agent.model.faults import Refused, Unavailable
from agent.model.ids import InstanceId
from agent.model.known import UnknownReason

Hook = dict[str, str]
"""The request parameters that identify one hook of one instance: the group, the instance and the hook's name."""


class LifecycleHooks:
    """The hooks of the instance `me`. `current_group` returns the name of its group, or None if it has none.

    `own_names` is the setting `autoscaling.hooks`. If it is empty, the agent handles every hook of the group.
    """

    def __init__(
        self, aws: Aws, me: InstanceId | None, own_names: Collection[str], current_group: Callable[[], str | None]
    ) -> None:
        self._aws = aws
        self._me = me
        self._own_names = frozenset(own_names)
        self._current_group = current_group
        # The hooks of each transition whose last heartbeats were all accepted. The next heartbeat reuses them.
        self._accepted_last_heartbeat = dict[Transition, list[Hook]]()

    def has_one(self, transition: Transition) -> bool:
        """Return whether the group has a hook for this transition that the agent handles."""
        return bool(self._own_hooks(transition))

    def complete(self, transition: Transition) -> bool:
        """Let the launch or the termination go on. Return whether any hook still waited."""
        self._accepted_last_heartbeat.pop(transition, None)
        return self._end(self._own_hooks(transition), "CONTINUE")

    def complete_termination_of(self, instance: InstanceId, group: str) -> None:
        """Complete the terminating hooks of another instance, in place of that instance's agent."""
        self._end(self._hooks_of(instance, group, Transition.TERMINATING), "CONTINUE")

    def abandon_launch(self) -> None:
        """Fail this instance's launch, so that the group terminates it and launches another."""
        hooks = self._own_hooks(Transition.LAUNCHING)
        if not hooks:
            raise Refused("the group has no launching hook that waits for the agent", UnknownReason.OURS)
        self._end(hooks, "ABANDON")

    def heartbeat(self, transition: Transition) -> None:
        """Restart the timeout of each of the agent's hooks. Raise `Refused` if there is none for this transition."""
        # `pop`: if a call below fails, the next heartbeat looks the hooks up again.
        hooks = self._accepted_last_heartbeat.pop(transition, None) or self._own_hooks(transition)
        if not hooks:
            raise Refused(
                f"the group has no {transition.name.lower()} hook that waits for the agent", UnknownReason.OURS
            )

        accepted = []
        for hook in hooks:
            with _ignoring_finished_action():
                self._aws.call(ApiCall("autoscaling", "RecordLifecycleActionHeartbeat"), **hook)
                accepted.append(hook)

        # Hundreds of instances may wait in a hook at once. While all heartbeats are accepted, the next one skips the
        # two calls that look up the group and its hooks.
        if accepted == hooks:
            self._accepted_last_heartbeat[transition] = hooks

    def _end(self, hooks: Sequence[Hook], result: str) -> bool:
        """Send the result to each hook. Return whether any of them still waited."""
        has_ended_one = False
        for hook in hooks:
            with _ignoring_finished_action():
                self._aws.call(ApiCall("autoscaling", "CompleteLifecycleAction"), **hook, LifecycleActionResult=result)
                has_ended_one = True
        return has_ended_one

    def _own_hooks(self, transition: Transition) -> list[Hook]:
        group = self._current_group()
        return [] if group is None else self._hooks_of(str(self._me), group, transition)

    def _hooks_of(self, instance: str, group: str, transition: Transition) -> list[Hook]:
        """Return the group's hooks for this transition that the agent handles, whether or not they wait right now."""
        request = ApiCall("autoscaling", "DescribeLifecycleHooks", f"group {group}")
        described = self._aws.call(request, AutoScalingGroupName=group).get("LifecycleHooks")
        if not isinstance(described, list):
            raise Unavailable(UnknownReason.MALFORMED, f"the answer to {request} has no LifecycleHooks: is this AWS?")

        names = {hook["LifecycleHookName"] for hook in described if hook.get("LifecycleTransition") == transition}
        handled = names & self._own_names if self._own_names else names

        # Refuse if the group has hooks for this transition, the settings name none of them, and they name one that does
        # not exist. That is probably a typo. The agent would ignore its hook, which would time out unexplained.
        absent = self._own_names - {hook["LifecycleHookName"] for hook in described}
        if names and not handled and absent:
            message = f"group {group} waits for {', '.join(sorted(names))}, and has no {', '.join(sorted(absent))}"
            raise Refused(f"{message}: correct autoscaling.hooks", UnknownReason.OURS)

        return [
            {"AutoScalingGroupName": group, "InstanceId": instance, "LifecycleHookName": name}
            for name in sorted(handled)
        ]


@contextmanager
def _ignoring_finished_action() -> Iterator[None]:
    """Ignore the error for a lifecycle action that has already been completed or has timed out."""
    try:
        yield
    except Refused as refused:
        if "No active Lifecycle Action" not in str(refused):
            raise
