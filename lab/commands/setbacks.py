"""Finds out why a lab's cluster does not get on: an agent that exited or alerts, and the last lines of the logs."""

import json
from collections import deque
from collections.abc import Iterator
from contextlib import suppress

from agent.system.terminal import one_line
from lab.client import Lab
from lab.routing import page
from lab.spec import LabError

LINES = 8
LONGEST_LINE = 400


def exit_of_an_agent(lab: Lab) -> str | None:
    """Return which agent has exited on a machine that runs, or None."""
    exited = next(
        (instance for instance in lab.instances() if instance.powered and instance.agent_exit is not None), None
    )
    return None if exited is None else f"the agent on {exited.id} exited with code {exited.agent_exit}"


def alert(lab: Lab) -> str | None:
    """Return the first alert that an agent raises, or None."""
    for instance in lab.instances():
        answer = page.ask(page.Agent(instance.address, tls=False), "/status", {"Accept": "application/json"})
        decision = (json.loads(answer.body).get("decision") if answer and answer.status == 200 else None) or {}
        if decision.get("action") == "CallHuman":
            return f"the agent on {instance.id} alerts: {decision['because']}; {decision['details']['hint']}"
    return None


def last_lines(lab: Lab) -> Iterator[str]:
    """Yield the end of each agent's log under a heading. Yield nothing if the lab does not answer."""
    with suppress(LabError):
        for instance in lab.instances():
            with suppress(OSError), instance.log.open(errors="replace") as log:
                yield f"\nThe last lines of the agent on {instance.id}:"
                yield from (f"  {one_line(each.rstrip())[:LONGEST_LINE]}" for each in deque(log, LINES))
