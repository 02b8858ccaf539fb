"""A task that a recovery depends on has failed for a cause that only an operator can remove."""

from __future__ import annotations

from agent.decide.situation import do
from agent.model.actions import AlertOperator, Decision, Reason
from agent.model.known import UnknownReason
from agent.model.work import Ended, RestoreTest, Work

HINT = "remove that cause (room below etcd.data_root, a permission, the KMS key): the agent tries again by itself"


def alert_if_stuck(work: Work) -> Decision | None:
    """Alert between two attempts after a full disk or a denied request. None after an error that may pass."""
    if not isinstance(work, Ended) or work.trouble is None or isinstance(work.task, RestoreTest):
        return None
    if work.trouble.why not in (UnknownReason.OURS, UnknownReason.DENIED):
        return None
    return do(
        AlertOperator(HINT, Reason.RECOVERY_STUCK), f"the data cannot be saved or restored: {work.trouble.detail}"
    )
