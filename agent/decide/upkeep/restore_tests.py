"""Decides when this voter runs a restore test, which shows that the newest snapshot can really be restored.

Only the first voter in the order of `backup_turns` runs it. The result is stored in the bucket, so the schedule
outlasts a restart of the agent. `agent.tasks.restore_test` does the work.
"""

from datetime import datetime, timedelta

from agent.decide.recovery import archived_snapshot
from agent.decide.situation import Situation, do
from agent.decide.upkeep.backup_turns import backup_turn, may_make_backups
from agent.model.bucket.catalogue import best_snapshot
from agent.model.bucket.generation import GenerationRecord
from agent.model.decision.actions import BeginTask, Decision
from agent.model.decision.tasks import RestoreTest, TaskRunning
from agent.model.known import Unknown, UnknownReason
from agent.model.memory import Memory
from agent.model.policy import Policy
from agent.model.units import duration

RESTORE_TEST_RETRY = timedelta(hours=6)
"""The delay after a restore test that could not run. Each attempt downloads the whole database to etcd's disk."""


def run_restore_test(s: Situation) -> Decision | None:
    """Run a restore test when one is due: check that the newest snapshot restores and has a member's keys.

    The cached listing is used. The test is not urgent, and this saves a request.
    """
    record = s.record
    listed = s.memory.snapshots.listed
    every = s.policy.drill_interval  # zero turns restore tests off
    if record is None or listed is None or not every or not _may_test_restore(s, record):
        return None

    # This is the time of the last result in the bucket. If a later attempt of this agent has failed in a way that no
    # retry would mend, it is the time of that attempt.
    tested_at = s.memory.snapshots.restore_test_at
    if tested_at is not None and s.observed.now - tested_at < every:
        return None

    # Test the snapshot that a recovery would try first. One in an archive storage class cannot be downloaded.
    name = best_snapshot(record, listed)
    if name is None or archived_snapshot.find(name, listed) is not None:
        return None

    if tested_at is None:
        why = "no restore test has run yet"
    else:
        why = f"the last restore test ran {duration(s.observed.now - tested_at)} ago"

    # The test compares the restored keys with a member's. It must not pick a member that differs for that.
    return do(BeginTask(RestoreTest(name, differing=tuple(sorted(s.memory.cluster.differing)))), why)


def _may_test_restore(s: Situation, record: GenerationRecord) -> bool:
    """Return whether this member is first in turn, is free for a task, and knows when the last restore test ran."""
    # `task_is_due` is True even while a restore test runs, because that test blocks no other task. So `TaskRunning`
    # is tested too, or a second restore test would begin.
    if not may_make_backups(s, record) or not s.task_is_due or isinstance(s.observed.work, TaskRunning):
        return False
    if restore_test_pauses(s.memory, s.observed.now, s.policy):
        return False

    # This round must have read the last result (`last_drill`), or another voter's recent test could be repeated.
    # A malformed result counts as none: only the next restore test replaces it, so waiting would never end.
    unread = isinstance(s.observed.last_drill, Unknown) and s.observed.last_drill.why is not UnknownReason.MALFORMED
    return backup_turn(s.observed, s.memory) == 0 and not unread


def restore_test_pauses(memory: Memory, now: datetime, policy: Policy) -> bool:
    """Return whether this agent's last restore test could not run, and the pause before its next try still lasts.

    The pause is at most `drill_interval`. `agent.decide.polling` asks too, to skip reading the last result meanwhile.
    """
    failed_at = memory.snapshots.restore_test_failed_at
    return failed_at is not None and now - failed_at < min(RESTORE_TEST_RETRY, policy.drill_interval)
