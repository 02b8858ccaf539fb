"""Each read of the bucket's client, by name."""

from collections.abc import Callable

from agent.interfaces import Bucket
from tests.kit.aws.bucket_contents import NAME, ONE, A, record

READS: dict[str, Callable[[Bucket], object]] = {
    "head": lambda bucket: bucket.head(),
    "successor": lambda bucket: bucket.head(record()),
    "formed": lambda bucket: bucket.formed(ONE),
    "location": lambda bucket: bucket.location(ONE),
    "claim": lambda bucket: bucket.claim(ONE, A),
    "reports": lambda bucket: bucket.reports(ONE),
    "exclusions": lambda bucket: bucket.exclusions(ONE),
    "revivals": lambda bucket: bucket.revivals(ONE),
    "snapshots": lambda bucket: bucket.snapshots(),
    "manifest": lambda bucket: bucket.manifest(NAME),
    "restore test": lambda bucket: bucket.last_restore_test(),
    "verdict": lambda bucket: bucket.verdict(),
    "rules": lambda bucket: bucket.rules(),
}
