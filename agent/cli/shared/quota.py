"""Finds the database quota that is in force. That may not be the setting, whose change applies only after a restart."""

from agent.settings.declaration import Layer
from agent.settings.schema import Settings
from agent.summary.values import Summary

QUOTA = "etcd.quota_backend_bytes"


def quota_in_force(summary: Summary | None, settings: Settings) -> int:
    """Return the lowest quota that a member's agent reports, in bytes: one member's alarm stops all writes.

    Return the setting instead if no agent reports a quota, or if the operator has given it with `--set`.
    """
    if summary is None or settings.given.get(QUOTA) is Layer.FLAG:
        return settings.etcd.quota_backend_bytes

    # The summary also has rows for instances without a member.
    reported = (row.quota_bytes for row in summary.members if row.member is not None and row.quota_bytes)
    return min(reported, default=settings.etcd.quota_backend_bytes)
