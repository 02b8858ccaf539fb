"""Messages about a recovery task: its progress, and the alert for a cause that only an operator can fix."""

from __future__ import annotations

from agent.decide.situation import do
from agent.model.actions import AlertOperator, Decision
from agent.model.known import UnknownReason
from agent.model.names import external_name
from agent.model.reasons import Reason
from agent.model.work import RestoreTest, TaskEnded, TaskRunning, TaskState

HINT = "fix the cause (free space in etcd.data_root, a permission, the KMS key): the agent retries automatically"


def describe_progress(work: TaskRunning) -> str:
    return f"{external_name(work.task)}, {work.bytes_done / 1e6:.0f} MB so far"


def alert_if_stuck(work: TaskState) -> Decision | None:
    """Alert between retries after a full disk or a denied request. Return None for an error that may be transient."""
    if not isinstance(work, TaskEnded) or work.trouble is None or isinstance(work.task, RestoreTest):
        return None
    if work.trouble.why not in (UnknownReason.OURS, UnknownReason.DENIED):
        return None
    return do(
        AlertOperator(HINT, Reason.RECOVERY_STUCK), f"the data cannot be saved or restored: {work.trouble.detail}"
    )
