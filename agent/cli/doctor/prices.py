"""Estimates the monthly costs that grow with a cluster's data. Pure.

`costs.py` measures how much a cluster uploads (`Uploads`), and this module applies AWS's prices (`Costs`).

A test checks that docs/reference/costs.md has the figures of this module, so change both together.
"""

from dataclasses import dataclass
from math import ceil

from agent.bucket.snapshot_store import Transfers

BASIS = "list prices of us-east-1, December 2026"
# In US dollars.
STORED_GB = 0.023  # to keep 1 GB in S3 Standard for a month
PUT = 0.005 / 1000  # for one PUT request
NAT_GB = 0.045  # to send 1 GB through a NAT gateway

GB = 1 << 30  # as AWS bills it
MONTH_DAYS = 730 / 24  # an average month has 730 hours

PUTS_PER_CHUNK = 1.19
"""The price of all requests for one chunk, counted in PUTs.

The upload itself is 1. The agent that ships the chunks also checks that none has been deleted, which adds 0.11. In a
cluster of three, the two other agents read the archive to see whether they must take over, and each adds 0.04.
"""

PUTS_BESIDE_PARTS = 3
"""A snapshot takes a PUT for each part, and three more: to begin the upload, to complete it, and for the manifest."""


@dataclass(frozen=True, slots=True)
class Uploads:
    """How many snapshots, or how many chunks, a cluster uploads, and how large they are."""

    per_day: float = 0
    each_bytes: float = 0  # the size of one upload
    kept_bytes: float = 0  # the total size of the uploads that are not deleted yet
    version_days: float = 0  # for how long a deleted upload is still billed, as an old version in a versioned bucket

    @property
    def bytes_per_day(self) -> float:
        return self.per_day * self.each_bytes


@dataclass(frozen=True, slots=True)
class Costs:
    """US dollars a month."""

    kept: float  # the storage of the objects that are not deleted
    old_versions: float  # the storage of the deleted objects that a versioned bucket still has
    requests: float
    nat: float  # only if the uploads pass a NAT gateway

    @property
    def in_s3(self) -> float:
        return self.kept + self.old_versions + self.requests


def monthly(snapshots: Uploads, chunks: Uploads) -> tuple[Costs, Costs]:
    """Return the costs of the snapshots, and those of the log archive."""
    # A snapshot is a multipart upload. `Transfers()` has the size of a part with which the agent uploads.
    parts = ceil(snapshots.each_bytes / Transfers().part_bytes)
    return _costs(snapshots, parts + PUTS_BESIDE_PARTS), _costs(chunks, PUTS_PER_CHUNK)


def _costs(uploads: Uploads, puts_each: float) -> Costs:
    """Return the monthly costs of these uploads. `puts_each` is the price of one upload's requests, counted in PUTs."""
    # In the long run, as much is deleted each day as is uploaded. Each deleted byte stays for `version_days`. So with
    # 2 GB a day and 14 days, the bucket always has 28 GB of old versions.
    return Costs(
        kept=uploads.kept_bytes / GB * STORED_GB,
        old_versions=uploads.bytes_per_day * uploads.version_days / GB * STORED_GB,
        requests=uploads.per_day * MONTH_DAYS * puts_each * PUT,
        nat=uploads.bytes_per_day * MONTH_DAYS / GB * NAT_GB,
    )
