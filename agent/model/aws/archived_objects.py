"""Objects that S3 has archived. GetObject fails until the operator requests a restore and S3 completes it.

In the storage classes GLACIER and DEEP_ARCHIVE, a restore makes a temporary copy that expires after some days. In the
archive tiers of S3 Intelligent-Tiering, it moves the object itself back, and the request has no number of days.
"""

import json
from collections.abc import Iterable
from dataclasses import dataclass

from agent.model.commands import command_line

ARCHIVE_CLASSES = frozenset({"GLACIER", "DEEP_ARCHIVE"})
TIERED = "INTELLIGENT_TIERING"
DEEP_TIERS = frozenset({"DEEP_ARCHIVE", "DEEP_ARCHIVE_ACCESS"})
"""The tiers without expedited retrieval."""

COPY_FOR_DAYS = 7
"""The lifetime of a restored copy. Every initial member of the next generation must fetch it in that time."""


@dataclass(frozen=True, slots=True)
class Archived:
    """An archived object."""

    bucket: str
    key: str  # the full key, with the cluster's prefix
    tier: str  # its storage class, or its access tier in Intelligent-Tiering
    restoring: bool = False  # a restore was requested and has not finished

    @property
    def restore_command(self) -> str:
        return command_line(*self.restore_words(self.key))

    @property
    def restore_folder_command(self) -> str:
        """The command that restores every object in its folder that has its storage class.

        It selects by class, because S3 refuses the restore of an object that can already be read.
        """
        kind = self.tier if self.tier in ARCHIVE_CLASSES else TIERED
        where = ("--bucket", self.bucket, "--prefix", self.key.rpartition("/")[0] + "/")
        listing = command_line("aws", "s3api", "list-objects-v2", *where)
        keys = f"""--query "Contents[?StorageClass=='{kind}'].[Key]" --output text"""
        restore = command_line(*self.restore_words("{}"))
        return rf"{listing} {keys} | tr '\n' '\0' | xargs -0 -P 8 -I {{}} {restore}"  # plain xargs reads quotes

    def restore_words(self, key: str) -> tuple[str, ...]:
        """Return the AWS CLI command that requests the fastest restore of a key that is available for this tier."""
        request: dict[str, object] = {"Days": COPY_FOR_DAYS} if self.tier in ARCHIVE_CLASSES else {}
        request["GlacierJobParameters"] = {"Tier": "Standard" if self.tier in DEEP_TIERS else "Expedited"}
        wanted = json.dumps(request, separators=(",", ":"))
        return ("aws", "s3api", "restore-object", "--bucket", self.bucket, "--key", key, "--restore-request", wanted)


def restore_commands(archived: Iterable[Archived]) -> str:
    """Return one shell line that requests a restore of each object that is not being restored yet."""
    return " && ".join(stored.restore_command for stored in archived if not stored.restoring)
