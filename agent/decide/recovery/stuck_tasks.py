"""The alert for a recovery task that fails for a cause that only an operator can fix."""

from __future__ import annotations

from agent.decide.situation import do
from agent.model.actions import AlertOperator, Decision
from agent.model.known import UnknownReason
from agent.model.reasons import Reason
from agent.model.work import RestoreTest, TaskEnded, TaskState

HINT = "fix the cause (free space in etcd.data_root, a permission, the KMS key): the agent retries automatically"


def alert_if_stuck(work: TaskState) -> Decision | None:
    """Alert between retries after a full disk or a denied request. Return None for an error that may be transient."""
    if not isinstance(work, TaskEnded) or work.trouble is None or isinstance(work.task, RestoreTest):
        return None
    if work.trouble.why not in (UnknownReason.OURS, UnknownReason.DENIED):
        return None
    return do(
        AlertOperator(HINT, Reason.RECOVERY_STUCK), f"the data cannot be saved or restored: {work.trouble.detail}"
    )
