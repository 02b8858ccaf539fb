"""A task that a recovery depends on has failed for a cause that only an operator can remove."""

from __future__ import annotations

from agent.decide.situation import do
from agent.model.actions import CallHuman, Decision, Reason
from agent.model.known import Ignorance
from agent.model.work import Drill, Ended, Work

HINT = "remove that cause (room below etcd.data_root, a permission, the KMS key): the agent tries again by itself"


def alert_if_stuck(work: Work) -> Decision | None:
    """Alert between two attempts after a full disk or a denied request. None after an error that may pass."""
    if not isinstance(work, Ended) or work.trouble is None or isinstance(work.task, Drill):
        return None
    if work.trouble.why not in (Ignorance.OURS, Ignorance.DENIED):
        return None
    return do(CallHuman(HINT, Reason.RECOVERY_STUCK), f"the data cannot be saved or restored: {work.trouble.detail}")
