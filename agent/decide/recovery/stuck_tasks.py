"""Messages about a recovery's task, such as a rescue or a fetch: its progress, and the alert if it keeps failing.

A failed task is retried after a backoff. The rules call `alert_if_stuck` during that backoff, in place of a plain wait,
so an alert does not end the retries.
"""

from agent.decide.situation import Situation, do
from agent.model.decision import plain_names
from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.advice import Step, repair
from agent.model.decision.names import external_name
from agent.model.decision.reasons import Reason
from agent.model.decision.tasks import RestoreTest, TaskEnded, TaskRunning
from agent.model.faults import NEEDS_REPAIR

FAILURES_BEFORE_ALERT = 3
"""Failures in a row, for a cause that may pass by itself, such as a timeout."""

FIX_CAUSE = repair(
    "fix the cause (memory, free space in etcd.data_root, a permission, the KMS key): the agent retries automatically"
)


def describe_progress(work: TaskRunning) -> str:
    return plain_names.progress(external_name(work.task), work.bytes_done, work.entries_done, work.entries_known)


def alert_if_stuck(s: Situation, *way_out: Step) -> Decision | None:
    """Return an alert if the last task failed and an operator is needed, and else None.

    `way_out` has the steps by which the operator can give up the data that the task needs.
    """
    # `trouble` is the cause of the task's failure. A restore test does not count, because it is no step of a recovery.
    work = s.observed.work
    if not isinstance(work, TaskEnded) or work.trouble is None or isinstance(work.task, RestoreTest):
        return None

    # The first failure of a kind of task (`awaits_retry`) never alerts, whatever its cause. For example, a temporary
    # etcd that was killed looks like a lack of memory, and yet the retry may succeed seconds later.
    tasks = s.memory.tasks
    if tasks.awaits_retry:
        return None

    may_pass_by_itself = work.trouble.why not in NEEDS_REPAIR
    if may_pass_by_itself and tasks.failures < FAILURES_BEFORE_ALERT:
        return None
    return stuck(f"the data cannot be saved or restored: {work.trouble.detail}", *way_out)


def stuck(why: str, *way_out: Step) -> Decision:
    """Return the alert that the recovery cannot go on until an operator fixes the cause."""
    return do(AlertOperator.advising(Reason.RECOVERY_STUCK, FIX_CAUSE, *way_out), why)
