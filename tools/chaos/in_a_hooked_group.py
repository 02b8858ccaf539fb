"""Cases in a group with lifecycle hooks: refreshes in both orders, and scaling to zero and back.

A terminating member has time to hand over, so no case may lose a write. At zero, the last voter's log reaches the
bucket before its instance is terminated.
"""

from collections.abc import Callable

from lab.client import Instance
from tools.chaos.case import Case, Next
from tools.chaos.scene import Scene

HEARTBEAT_S = 120
"""How long either hook waits for an agent that says nothing: longer than any of these steps takes."""

TERMINATION_S, LAUNCH_S = 60.0, 60.0


def terminate_first(scene: Scene) -> None:
    """An instance refresh that ends an instance and then replaces it, the leader last."""
    leader = scene.leader()
    for each in sorted(scene.instances(), key=lambda each: each.id == leader.id):
        _terminate(scene, each, and_replace=True)
        _wait_in_service(scene, scene.size)


def launch_first(scene: Scene) -> None:
    """An instance refresh that launches each replacement before it terminates an instance, the leader first."""
    leader = scene.leader()
    for each in sorted(scene.instances(), key=lambda each: each.id != leader.id):
        scene.note("launch one more")
        scene.lab.scale(scene.size + 1)
        _wait_in_service(scene, scene.size + 1)
        _terminate(scene, each, and_replace=False)
        scene.whole(LAUNCH_S)


def up_down_to_zero_and_up(scene: Scene) -> None:
    for size in (5, 3):
        scene.scale(size)
        scene.until(lambda: len(scene.instances()) == scene.size, TERMINATION_S, f"{size} instances")
        scene.whole(LAUNCH_S)
        scene.wait(3)
    scene.scale(0)
    scene.until(lambda: not scene.instances(), TERMINATION_S, "no instance is left")
    scene.scale(3)


def _terminate(scene: Scene, target: Instance, *, and_replace: bool) -> None:
    scene.note(f"terminate {target.id}")
    scene.lab.aws("autoscaling").terminate_instance_in_auto_scaling_group(
        InstanceId=target.id, ShouldDecrementDesiredCapacity=not and_replace
    )
    scene.until(lambda: target.id not in scene.ids(), TERMINATION_S, f"{target.id} is terminated")


def _wait_in_service(scene: Scene, size: int) -> None:
    def all_are_in() -> bool:
        found = scene.instances()
        return len(found) == size and all(each.lifecycle == "InService" for each in found)

    scene.until(all_are_in, LAUNCH_S, f"{size} instances in service")


def hooked(name: str, what: str, do: Callable[[Scene], None], generation: Next = Next.NEVER) -> Case:
    """Launching and terminating hooks on the group."""
    return Case(name, what, do, generation=generation, within_s=90, hook_s=HEARTBEAT_S)


CASES = (
    hooked("refresh-terminate-first", "with hooks: each instance is terminated, then replaced", terminate_first),
    hooked("refresh-launch-first", "with hooks: each replacement joins before a termination", launch_first),
    hooked(
        "hooked-3-5-3-0-3",
        "with hooks: the group is scaled from 3 to 5, to 3, to none, and to 3",
        up_down_to_zero_and_up,
        Next.MUST,
    ),
)
