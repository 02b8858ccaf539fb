"""Runs tasks on threads and tracks their progress and outcome (see `agent.model.decision.tasks`).

One task runs at a time, but another may begin beside a restore test or the download of a replay's base, because neither
is urgent. Threads are daemons, so an exiting agent does not wait for them. The next agent reuses or redoes their work.
"""

import logging
import os
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from datetime import datetime
from functools import partial
from typing import Any

from agent.archive.replay import Watch
from agent.bucket.snapshot_damage import DamagedSnapshot
from agent.interfaces import Clock
from agent.model.bucket.snapshot import Manifest
from agent.model.decision import plain_names
from agent.model.decision.names import external_name
from agent.model.decision.tasks import NoTask, RestoreTest, Task, TaskEnded, TaskRunning, TaskState, blocking_task
from agent.model.faults import Refused, Unavailable, Unusable
from agent.model.known import Unknown, UnknownReason

log = logging.getLogger(__name__)

OnBytes = Callable[[int], None]
"""A function that a task calls with the number of bytes that it has processed so far."""

TaskFunction = Callable[[Task, OnBytes, Watch], Manifest | None]
"""A function that runs a task, reports its bytes and entries, and returns the snapshot's manifest if there is one."""

BACKGROUND_NICE = 19
"""The nice value of a restore test: Linux's lowest priority."""


class ThreadTaskRunner:
    """`agent.interfaces.TaskRunner` on threads.

    The rounds see the state of only one task. If another task begins while a restore test runs, the state shows the
    new task, and the test goes on *unseen*. When the rules next ask for a restore test:

    - If the unseen test still runs, the state shows it again, and no second test starts.
    - If it has ended with an error, the state shows that error, and no test starts. The rules must see the error in
      order to back off, because each test downloads the whole database.
    - If it has stored a result in the bucket, even FAILED, the new test starts as usual.
    """

    def __init__(self, run_task: TaskFunction, clock: Clock) -> None:
        self._run_task = run_task
        self._clock = clock
        self._lock = threading.Lock()  # guards the three fields below
        self._state: TaskState = NoTask()  # what the rounds see
        self._running_test: TaskRunning | None = None  # the restore test that runs, whether or not `_state` shows it
        self._unseen_failure: TaskEnded | None = None  # a restore test that failed unseen, until `_state` shows it

    def state(self) -> TaskState:
        """Return the state of the task that is shown: running or ended. It is `NoTask` before the first one."""
        with self._lock:
            return self._state

    def begin(self, task: Task) -> None:
        """Start the task on a thread, or raise Refused if another task is in its way.

        A restore test does not start if an unseen one still runs or has failed, even one of another snapshot.
        """
        with self._lock:
            # Any task that the state shows as running blocks a restore test. `blocking_task` says what blocks others.
            is_test = isinstance(task, RestoreTest)
            in_the_way = self._state if is_test else blocking_task(self._state)
            if isinstance(in_the_way, TaskRunning):
                doing = plain_names.activity(external_name(in_the_way.task))
                raise Refused(f"the agent is still {doing}", UnknownReason.FAILED)

            # Show an unseen restore test in place of a new one.
            if is_test and self._running_test is not None:
                self._state = self._running_test
                return
            if is_test and self._unseen_failure is not None:
                self._state = self._unseen_failure
                self._unseen_failure = None
                return

            self._state = TaskRunning(task, self._clock.now())
            if is_test:
                self._running_test = self._state

        name = external_name(task).lower()
        threading.Thread(target=self._run, args=(task, self._clock.now()), name=name, daemon=True).start()

    def _run(self, task: Task, since: datetime) -> None:
        """Run the task on this thread, and record its outcome."""
        if isinstance(task, RestoreTest):
            _lower_priority()
        ended = self._outcome(task, since)

        with self._lock:
            if isinstance(task, RestoreTest):
                self._running_test = None
            if self._is_current(task):
                self._state = ended
            elif isinstance(task, RestoreTest) and ended.trouble is not None:
                # The state shows another task, so this test is unseen. Keep its error for `begin` to show.
                # A test without an error needs nothing, because its result is in the bucket.
                self._unseen_failure = ended

    def _outcome(self, task: Task, since: datetime) -> TaskEnded:
        """Run the task and return how it ended.

        A failure is `final` only if it is `Unusable`, a proof against the data. A recovery may then skip that source.
        """
        try:
            manifest = self._run_task(task, partial(self._record_bytes, task), partial(self._watch_replay, task))
        except (Unavailable, Refused) as trouble:
            return TaskEnded(
                task,
                since,
                self._clock.now(),
                trouble.unknown,
                final=isinstance(trouble, Unusable),
                damaged_before_upload=isinstance(trouble, DamagedSnapshot),
            )
        except Exception as bug:  # record every outcome, or the agent would wait for the task for ever
            log.exception("a task failed with an unexpected error")
            return TaskEnded(
                task, since, self._clock.now(), Unknown(UnknownReason.MALFORMED, f"{type(bug).__name__}: {bug}")
            )
        return TaskEnded(task, since, self._clock.now(), manifest=manifest)

    def _record_bytes(self, task: Task, done: int) -> None:
        self._record_progress(task, bytes_done=done)

    @contextmanager
    def _watch_replay(self, task: Task, known: int) -> Iterator[Callable[[int], None]]:
        """Count the entries of a replay. The count stays afterwards, until the task ends or begins another replay."""
        self._record_progress(task, entries_done=0, entries_known=known)
        yield lambda done: self._record_progress(task, entries_done=done)

    def _record_progress(self, task: Task, **counts: Any) -> None:
        """Update the progress that the rounds see. That of an unseen restore test is dropped."""
        with self._lock:
            if isinstance(self._state, TaskRunning) and self._is_current(task):
                moving = self._clock.now() - self._state.since
                self._state = replace(self._state, moving_seconds=moving.total_seconds(), **counts)

    def _is_current(self, task: Task) -> bool:
        """Return whether the state describes this task, and not one that began beside a restore test."""
        return isinstance(self._state, TaskRunning) and self._state.task is task


def _lower_priority() -> None:
    """Lower the CPU and I/O priority of this thread and its children. Linux keeps both per thread."""
    thread = threading.get_native_id()
    with suppress(OSError):
        os.setpriority(os.PRIO_PROCESS, thread, BACKGROUND_NICE)
    with suppress(OSError, subprocess.SubprocessError):  # without ionice, I/O priority follows the nice value
        subprocess.run(["ionice", "-c3", "-p", str(thread)], capture_output=True, timeout=5, check=False)
