"""Completes, abandons and extends the lifecycle hooks at which Auto Scaling waits for an instance's agent.

A hook pauses an instance's launch or termination (the `Transition`) until it gets a result or times out. A heartbeat
restarts that timeout. A group may also have hooks of other software, so the setting `autoscaling.hooks` can name those
that the agent handles.

A call about a hook needs the names of the group and of the hook. Both can change while the agent runs, so they are
looked up again for each action. The one exception is a heartbeat whose predecessor was accepted.

The agent does not ask whether a hook waits right now. It calls each hook that it handles, and ignores the error that
AWS returns for a hook that does not wait.
"""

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


def is_own_hook(name: str, own_names: Collection[str]) -> bool:
    """Return whether the agent handles the hook. `own_names` is the setting `autoscaling.hooks`; empty means all."""
    return not own_names or name in own_names


class LifecycleHooks:
    """The hooks of the instance `me`. `current_group` returns the name of its group, or None if it has none.

    `me` is None for a caller outside the fleet, which must not call the methods about its own instance.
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
        """Let this instance's launch or termination go on. Return whether any hook still waited.

        Without a hook nothing holds the instance up, so that is no error.
        """
        self._accepted_last_heartbeat.pop(transition, None)  # this wait ends, so a later one looks the hooks up again
        return self._end(self._own_hooks(transition), "CONTINUE")

    def complete_termination_of(self, instance: InstanceId, group: str) -> None:
        """Complete the terminating hooks of another instance, whose own agent is silent."""
        self._end(self._hooks_of(instance, group, Transition.TERMINATING), "CONTINUE")

    def delay_termination_of(self, instance: InstanceId, group: str) -> None:
        """Restart the timeout of the terminating hooks of another instance, whose own agent does not run."""
        for hook in self._hooks_of(instance, group, Transition.TERMINATING):
            with _ignoring_finished_action():
                self._aws.call(ApiCall("autoscaling", "RecordLifecycleActionHeartbeat"), **hook)

    def abandon_launch(self) -> None:
        """Fail this instance's launch, so that the group terminates it and launches another.

        Only a hook can fail a launch. So raise `Refused` if the agent handles no launching hook.
        """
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

        accepted = []  # a hook that does not wait raises inside the `with`, and so is not added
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
        """Return this instance's hooks for the transition that the agent handles. Without a group it has none."""
        group = self._current_group()
        return [] if group is None else self._hooks_of(str(self._me), group, transition)

    def _hooks_of(self, instance: str, group: str, transition: Transition) -> list[Hook]:
        """Return the group's hooks for this transition that the agent handles, whether or not they wait right now."""
        request = ApiCall("autoscaling", "DescribeLifecycleHooks", f"group {group}")
        described = self._aws.call(request, AutoScalingGroupName=group).get("LifecycleHooks")
        if not isinstance(described, list):
            raise Unavailable(UnknownReason.MALFORMED, f"the answer to {request} has no LifecycleHooks: is this AWS?")

        names = {hook["LifecycleHookName"] for hook in described if hook.get("LifecycleTransition") == transition}
        handled = {name for name in names if is_own_hook(name, self._own_names)}

        # Catch a typo in `autoscaling.hooks`: the group has hooks for this transition, the setting names none of them,
        # and it names a hook that the group lacks. The agent would ignore its own hook, which would then time out
        # without an explanation. If every name in the setting exists, the other hooks belong to other software.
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
