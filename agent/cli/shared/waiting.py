"""Waits for a change of the cluster, and shows on standard error what it waits for."""

from collections.abc import Callable, Sequence
from datetime import timedelta

from agent.cli.shared import console
from agent.interfaces import Clock
from agent.model.faults import Unavailable, try_read
from agent.model.known import Unknown, UnknownReason
from agent.model.units import duration

PAUSE = timedelta(seconds=2)


def wait_for(awaited: Callable[[], Sequence[str]], clock: Clock, timeout: timedelta, afterwards: str) -> None:
    """Poll `awaited`, which returns a line for each thing that is not done, until it returns none. Print new lines.

    A failed read is shown and repeated. After `timeout`, raise Unavailable with the last lines and `afterwards`.
    """
    began = clock.now()
    shown: Sequence[str] = ()
    while True:
        pending = try_read(awaited)
        lines = [f"cannot tell: {pending.detail}"] if isinstance(pending, Unknown) else pending
        if not lines:
            return

        waited = clock.now() - began
        for line in (each for each in lines if each not in shown):
            console.note(f"{duration(waited):>7}  {line}")
        if waited >= timeout:
            raise Unavailable(
                UnknownReason.TIMEOUT, f"not done after {duration(waited)}: {'; '.join(lines)}. {afterwards}"
            )
        shown = lines
        clock.sleep(PAUSE)
