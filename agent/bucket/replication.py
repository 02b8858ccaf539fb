"""Finds out which of the cluster's objects S3 has replicated to the bucket copy.

It asks only the source bucket, which has a replication status for each object. The instance role has no rights on the
copy.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from agent.aws.errors import NotFound, NotSupported
from agent.aws.objects import Objects
from agent.bucket import publications
from agent.bucket.client import record_key
from agent.model.aws.replication import Arrival, SourceObject
from agent.model.bucket.generation import GenerationRecord
from agent.model.faults import Unavailable
from agent.model.known import UnknownReason

ARRIVALS = {
    "COMPLETED": Arrival.ARRIVED,  # the user guide's word
    "COMPLETE": Arrival.ARRIVED,  # the API reference's
    "PENDING": Arrival.PENDING,
    "FAILED": Arrival.FAILED,
}
"""By S3's `ReplicationStatus`. Any other status, or none, means `SKIPPED`.

That includes REPLICA, which marks an object that is itself a copy: S3 does not replicate it again.
"""


class S3Replication:
    """`agent.interfaces.Replication` on S3. Thread-safe."""

    def __init__(self, objects: Objects) -> None:
        self._objects = objects

    def destinations(self) -> Sequence[str]:
        """Return the names of the buckets to which a rule copies the cluster's objects. Empty if there is no copy."""
        objects = self._objects
        try:
            answer = objects.aws.call(objects.bucket_request("GetBucketReplication"), Bucket=objects.bucket)
        except NotFound, NotSupported:  # the bucket has no replication rules, or the store has no replication
            return ()
        rules = answer.get("ReplicationConfiguration", {}).get("Rules", ())
        arns = (rule.get("Destination", {}).get("Bucket", "") for rule in rules if applies(rule, objects.root))
        return sorted({arn.rpartition(":")[2] for arn in arns})

    def documents(self, head: GenerationRecord) -> Sequence[str]:
        """Return the keys that a restore from the copy needs besides the backups.

        They are those of the newest record, `head`, and of the newest published settings, if any were published.
        """
        published = filter(publications.ENTRY.fullmatch, self._objects.keys(publications.FOLDER))
        by_number = sorted(published, key=lambda key: (len(key), key))  # a number may have more than six digits
        return [record_key(head.number), *by_number[-1:]]

    def state(self, key: str) -> SourceObject | None:
        """Return whether the object has reached the copy, and its age. Return None if the object does not exist."""
        objects = self._objects
        try:
            answer = objects.aws.call(objects.request("HeadObject", key), **objects.address(key))
        except Unavailable as error:
            # An answer to HEAD has no body. So a 404 lacks S3's error code, and arrives as MALFORMED. A GET then tells
            # whether the object is really gone.
            if error.unknown.why is UnknownReason.MALFORMED and objects.get(key, first_bytes=1) is None:
                return None
            raise
        except NotFound:
            return None
        arrival = ARRIVALS.get(answer.get("ReplicationStatus", ""), Arrival.SKIPPED)
        return SourceObject(arrival, objects.age_seconds(key, answer, answer.get("LastModified")))


def applies(rule: Mapping[str, Any], root: str) -> bool:
    """Return whether the replication rule copies any of the cluster's objects, whose keys begin with `root`."""
    # S3 has three places for a rule's prefix: `Filter.And` with several conditions, `Filter` with one, and the rule
    # itself in the older format.
    conditions = rule.get("Filter") or {}
    conditions = conditions.get("And") or conditions
    prefix = conditions.get("Prefix") or rule.get("Prefix") or ""
    overlaps = root.startswith(prefix) or prefix.startswith(root)
    # The cluster's objects have no tags, so a rule that asks for a tag matches none.
    return rule.get("Status") == "Enabled" and overlaps and not (conditions.get("Tag") or conditions.get("Tags"))
