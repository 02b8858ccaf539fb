"""Examples of a member whose generation has been replaced."""

from agent.model.host.disk import Data, Disk, Stage
from tests.kit.examples.cluster import TIMEOUT, A, D, E, Example, a_healthy_three, a_stopped_member, identity, record

NEWER = record(D, E, generation=2)


def superseded(*, running: bool) -> Example:
    example = a_healthy_three() if running else a_stopped_member(A).seeing(membership=TIMEOUT)
    return example.seeing(head=NEWER).remembering(head=NEWER, formed=None)


def fenced(*, running: bool) -> Example:
    return superseded(running=running).seeing(disk=Disk(identity(A, Stage.FENCED), Data.PRESENT))
