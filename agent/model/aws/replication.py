"""What the source bucket says about the replication of an object to the bucket copy."""

from dataclasses import dataclass
from enum import StrEnum


class Arrival(StrEnum):
    """An object's `x-amz-replication-status`. With several destinations, it has arrived once all have it."""

    ARRIVED = "arrived"
    PENDING = "pending"
    FAILED = "failed"  # S3 does not try again
    SKIPPED = "skipped"  # it is older than the rule, or the rule does not cover it


@dataclass(frozen=True, slots=True)
class SourceObject:
    """An object in the source bucket."""

    arrival: Arrival
    age_seconds: float  # by S3's clock
