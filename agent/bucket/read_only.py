"""A cluster's objects for reading only, as when they are the source of a restore."""

from agent.aws.errors import ApiCall
from agent.aws.objects import Objects
from agent.model.faults import Refused
from agent.model.known import UnknownReason

READS = ("GetObject", "HeadObject")


class ReadOnlyObjects(Objects):
    """The same objects as `writable`. Thread-safe."""

    def __init__(self, writable: Objects) -> None:
        super().__init__(writable.aws, writable.bucket, writable.prefix, writable.cluster)

    def request(self, operation: str, key: str) -> ApiCall:
        """Every call on an object is described here first, so this refuses all writes."""
        if operation not in READS:
            raise Refused(f"{self.root}{key} was not changed: {self} can only be read", UnknownReason.OURS)
        return super().request(operation, key)
