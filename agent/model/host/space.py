"""How much room a member has left on its disk and below its quota.

`status` warns of a member that is short of room, and such a member is defragmented without a wait for the maintenance
window. Both use these limits, so a member about which `status` warns never waits.
"""

from dataclasses import dataclass

from agent.model.etcd.installation import Installation
from agent.model.host.disk import MIN_FREE_BYTES

FILLING = 0.8
"""The share of its quota above which a database is a problem, as in the alert EtcdDatabaseNearlyFull."""

LOG_BYTES = 256 << 20
"""Room for four more segments of the raft log."""


@dataclass(frozen=True, slots=True)
class Space:
    """One member's quota, and the disk of its `etcd.data_root`. None: unknown."""

    quota_bytes: int
    free_bytes: int | None = None
    disk_bytes: int | None = None
    scratch_bytes: int = 0  # the temporary files of running tasks

    @classmethod
    def of(cls, installation: Installation, quota_bytes: int) -> Space:
        return cls(quota_bytes, installation.free_bytes, installation.disk_bytes, installation.scratch_bytes)

    def disk_is_low(self, db_bytes: int) -> bool:
        """Return whether the disk is known to be getting full. `db_bytes` is the size of the member's database."""
        if self.free_bytes is None:
            return False

        # A tenth of the disk should be free, but a large disk is not low while a whole quota fits.
        reserve = min((self.disk_bytes or 0) // 10, self.quota_bytes)
        # A defragmentation writes a second database.
        to_defragment = db_bytes + LOG_BYTES
        # A running restore test gives back the space of its temporary files. That space counts as free for the two
        # limits above, but not for `MIN_FREE_BYTES`, which etcd needs at every moment.
        free_after_test = self.free_bytes + self.scratch_bytes
        return self.free_bytes < MIN_FREE_BYTES or free_after_test < max(reserve, to_defragment)
