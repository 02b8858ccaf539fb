"""What an agent remembers of the background tasks that have ended.

`observed.work` shows an ended task in every round until the next task starts. This memory counts each end once, and
keeps what the rules need for longer. A task has failed if it has a `trouble`.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime

from agent.model.copying import replace
from agent.model.decision.actions import Compact
from agent.model.decision.names import external_name
from agent.model.decision.tasks import Defragment, FetchSource, RestoreSource, TaskEnded
from agent.model.ids import MemberId
from agent.model.memory.attempts import Attempt
from agent.model.observation import Observation

RESTORE = external_name(RestoreSource)


@dataclass(frozen=True)
class TaskMemory:
    """The outcomes of this agent's tasks."""

    failures: int = 0  # how many tasks in a row have failed, of any kind; the pause before the next try grows with it
    failed_kinds: frozenset[str] = frozenset()  # the external names of those tasks
    awaits_retry: bool = False
    """Whether the last failure was the first of its kind of task in this series. Its cause may be transient, so a
    recovery retries once before it alerts."""
    refusal: TaskEnded | None = None
    """The last task that ended, if it proved its data unusable (`final`). It keeps the alert raised while the next try
    runs."""
    ended_at: datetime | None = None  # when the last task ended
    defragmented: Mapping[MemberId, datetime] = frozendict()
    """When this agent last tried to defragment each member, successfully or not. A compaction by this agent clears it,
    because that frees more pages, and so makes another try worthwhile."""

    def newly_ended(self, observed: Observation) -> TaskEnded | None:
        """Return the task whose end this round is the first to see."""
        return observed.work if isinstance(observed.work, TaskEnded) and observed.work.at != self.ended_at else None

    def after(self, ended: TaskEnded | None) -> TaskMemory:
        """Return the memory after a task has ended. A success ends the series of failures, with one exception."""
        if ended is None:
            return self

        defragmented = {ended.task.member: ended.at} if isinstance(ended.task, Defragment) else {}
        updated = TaskMemory(ended_at=ended.at, defragmented={**self.defragmented, **defragmented})
        if ended.trouble is None:
            # A failed restore may have used up its snapshot, so its next try begins with a download. If that ended the
            # series, a restore that always fails would never alert.
            is_part_of_retry = isinstance(ended.task, FetchSource) and RESTORE in self.failed_kinds
            if is_part_of_retry:
                return replace(updated, failures=self.failures, failed_kinds=self.failed_kinds)
            return updated

        kind = external_name(ended.task)
        return replace(
            updated,
            failures=self.failures + 1,
            failed_kinds=self.failed_kinds | {kind},
            awaits_retry=kind not in self.failed_kinds,
            refusal=ended if ended.final else None,
        )

    def after_attempt(self, attempt: Attempt) -> TaskMemory:
        return replace(self, defragmented={}) if isinstance(attempt.action, Compact) and attempt.done else self
