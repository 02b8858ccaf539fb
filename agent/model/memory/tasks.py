"""What an agent remembers of the background tasks that have ended."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime

from agent.model.copying import replace
from agent.model.decision.actions import Compact
from agent.model.decision.names import external_name
from agent.model.decision.tasks import Defragment, TaskEnded
from agent.model.ids import MemberId
from agent.model.memory.attempts import Attempt
from agent.model.observation import Observation


@dataclass(frozen=True)
class TaskMemory:
    """The outcomes of this agent's tasks."""

    failures: int = 0  # consecutive failed tasks
    failed_kinds: frozenset[str] = frozenset()  # of those tasks
    awaits_retry: bool = False  # the last of them was the first of its kind, so nothing shows that its cause lasts
    refusal: TaskEnded | None = None  # the last task that ended, if it failed permanently
    ended_at: datetime | None = None  # when the last task ended
    defragmented: Mapping[MemberId, datetime] = field(default_factory=dict)
    """When this agent last tried to defragment each member. Cleared when it compacts."""

    def newly_ended(self, observed: Observation) -> TaskEnded | None:
        """Return the task whose end this round is the first to see."""
        return observed.work if isinstance(observed.work, TaskEnded) and observed.work.at != self.ended_at else None

    def after(self, ended: TaskEnded | None) -> TaskMemory:
        if ended is None:
            return self
        defragmented = {ended.task.member: ended.at} if isinstance(ended.task, Defragment) else {}
        updated = TaskMemory(ended_at=ended.at, defragmented={**self.defragmented, **defragmented})
        if ended.trouble is None:
            return updated
        updated = replace(updated, refusal=ended if ended.final else None)
        kind = external_name(ended.task)
        kinds = self.failed_kinds
        return replace(updated, failures=self.failures + 1, failed_kinds=kinds | {kind}, awaits_retry=kind not in kinds)

    def after_attempt(self, attempt: Attempt) -> TaskMemory:
        return replace(self, defragmented={}) if isinstance(attempt.action, Compact) and attempt.done else self
