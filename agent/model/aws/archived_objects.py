"""Objects that S3 has archived. GetObject fails until the operator requests a restore and S3 completes it.

In the storage classes GLACIER and DEEP_ARCHIVE, a restore makes a temporary copy that expires after some days. In the
archive tiers of S3 Intelligent-Tiering, it moves the object itself back, and the request has no number of days.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterable
from dataclasses import dataclass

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
        """The AWS CLI command that requests the fastest restore available for this tier."""
        return self._command(shlex.quote(self.key))

    @property
    def restore_folder_command(self) -> str:
        """The command that restores every object in its folder that has its storage class.

        It selects by class, because S3 refuses the restore of an object that can already be read.
        """
        kind = self.tier if self.tier in ARCHIVE_CLASSES else TIERED
        where = f"--bucket {shlex.quote(self.bucket)} --prefix {shlex.quote(self.key.rpartition('/')[0] + '/')}"
        keys = f"""--query "Contents[?StorageClass=='{kind}'].[Key]" --output text"""
        return f"aws s3api list-objects-v2 {where} {keys} | xargs -P 8 -I {{}} {self._command('{}')}"

    def _command(self, key: str) -> str:
        """Return the command for one key, which is already quoted for the shell."""
        request: dict[str, object] = {"Days": COPY_FOR_DAYS} if self.tier in ARCHIVE_CLASSES else {}
        request["GlacierJobParameters"] = {"Tier": "Standard" if self.tier in DEEP_TIERS else "Expedited"}
        wanted = shlex.quote(json.dumps(request, separators=(",", ":")))
        return f"aws s3api restore-object --bucket {shlex.quote(self.bucket)} --key {key} --restore-request {wanted}"


def restore_commands(archived: Iterable[Archived]) -> str:
    """Return one shell line that requests a restore of each object that is not being restored yet."""
    return " && ".join(stored.restore_command for stored in archived if not stored.restoring)
