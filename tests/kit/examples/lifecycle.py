"""Examples of an instance that Auto Scaling is launching or terminating."""

from datetime import timedelta

from agent.model.ids import InstanceId
from tests.kit.examples.cluster import NOW, A, B, C, Example, a_healthy_three, fleet, instance


def terminating(example: Example, seconds_ago: float = 1) -> Example:
    """Auto Scaling has been terminating the instance for `seconds_ago`. The last heartbeat was at that time."""
    since = NOW - timedelta(seconds=seconds_ago)
    return example.seeing(lifecycle_target="Terminated").remembering(group_terminates_since=since, heartbeat_at=since)


def one_terminating(name: InstanceId = B) -> Example:
    """One of three healthy voters is terminating."""
    return terminating(a_healthy_three(name))


def at_the_hook(example: Example, lifecycle: str = "Pending:Wait") -> Example:
    here = example.observed.me.instance
    listed = fleet(*(instance(each) for each in (A, B, C) if each != here), instance(here, lifecycle=lifecycle))
    return example.seeing(lifecycle_target="InService").remembering(fleet=listed)
