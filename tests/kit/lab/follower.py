"""A script that ends an outage by reading `status --json` and taking the steps of its advice.

It knows nothing of the outage, the lab or the agent's code. It fails if a wait outlasts its `until`, if a command
fails, or if status still gives the same advice long after its steps were taken.
"""

import sys
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any, Protocol

Json = Mapping[str, Any]

STANDS_FOR = timedelta(seconds=3)
"""How long advice must stand before it is followed. It must also have outlasted a new read of EC2."""
NEXT_STEP_AFTER = timedelta(seconds=45)
"""How long a step has to take effect before other advice is followed: an instance that was started must boot."""
GIVES_UP_AFTER = timedelta(seconds=120)
"""How long status may repeat advice whose steps were taken, or give none."""
ROUNDING = timedelta(seconds=1)
ENDS_IN = timedelta(minutes=7)


class Means(Protocol):
    """What an operator can do to any fleet."""

    def status(self) -> Json | None:
        """Return what `status --json` prints on a running instance a moment later, or None if there is none."""

    def start(self, instances: Sequence[str]) -> None: ...

    def terminate(self, instances: Sequence[str]) -> None: ...

    def launch(self, zone: str) -> None: ...

    def run(self, command: Sequence[str], instance: str) -> None:
        """Run a command there. Fail if it does."""


@dataclass
class Follower:
    means: Means
    repairs: Mapping[str, Callable[[Sequence[str]], None]] = field(default_factory=dict)
    """By runbook entry: repairs that subject on the named instances."""
    facts: Mapping[str, Collection[str]] = field(default_factory=dict)
    """What only an operator can know: words of a step's condition, and the instances of which they are true."""
    taken: list[Json] = field(default_factory=list)
    """The steps, in order, each once."""

    @property
    def kinds(self) -> set[str]:
        return {step["do"] for step in self.taken}

    @property
    def was_warned_of_loss(self) -> bool:
        return any(step["may_lose_writes"] for step in self.taken)

    def follow(self) -> Json:
        """Follow the advice until the cluster is healthy, and return that summary."""
        began, last, since, followed, rests_until = time.monotonic(), None, None, [], None
        while time.monotonic() - began < ENDS_IN.total_seconds():
            status = self.means.status()
            if not status or not (summary := status.get("summary")):
                continue
            now, steps = datetime.fromisoformat(summary["at"]), self._choose(summary["advice"])
            said = f"{summary['instance']} at {now:%X}: {summary['verdict']} {summary['todo']}"
            if (orders := [_order(step) for step in steps]) != last or since is None:
                last, since = orders, now
                sys.stdout.write(f"status on {said}\n")
            if summary["health"] == "healthy" and not status.get("agent_down"):
                return summary
            if steps and steps[0]["do"] == "wait":
                self._wait(steps[0], now, said)
            elif steps and orders not in followed and _has_stood(since, summary) and now >= (rests_until or now):
                followed.append(orders)
                for step in steps:
                    self._take(step, summary)
                since, rests_until = None, now + NEXT_STEP_AFTER
            else:
                assert now - since < GIVES_UP_AFTER, f"the advice does not help. Status on {said}"
        raise AssertionError(f"the outage has not ended in {ENDS_IN}, after the steps {self.taken}")

    def _choose(self, advice: Sequence[Json]) -> list[Json]:
        return [*filter(self._holds, advice)][:1] or [step for step in advice if not step["only_if"]]

    def _holds(self, step: Json) -> bool:
        return any(words in step["only_if"] and {*step["instances"]} <= {*of} for words, of in self.facts.items())

    def _wait(self, step: Json, now: datetime, said: str) -> None:
        assert step["what"], f"the wait names nothing. Status on {said}"
        assert step["who"], f"the wait names no component. Status on {said}"
        assert step["until"], f"the wait has no end. Status on {said}"
        ends = [each["until"] for each in (step, *self.taken[-1:]) if _order(each) == _order(step)]
        assert now <= min(map(datetime.fromisoformat, ends)) + ROUNDING, (
            f"the wait has not ended by {ends}. Status on {said}"
        )
        if len(ends) == 1:
            self.taken.append(step)

    def _take(self, step: Json, summary: Json) -> None:
        if step["do"] == "wait":
            return  # the next status says whether that is still needed
        sys.stdout.write(f"takes the step {_order(step)}\n")
        self.taken.append(step)
        match step["do"]:
            case "start":
                self.means.start(step["instances"])
            case "terminate":
                assert not step["by_group"], "no outage here needs the terminating hook"
                self.means.terminate(step["instances"])
            case "launch":
                self.means.launch(step["zone"])
            case "run":
                for instance in step["instances"] or [summary["instance"]]:
                    self.means.run(step["command"], instance)
            case _:
                entry = summary["problems"][0]["entry"]
                assert entry in self.repairs, f"there is nothing to repair for {entry}: {summary['todo']}"
                self.repairs[entry](step["instances"])


def _has_stood(since: datetime, summary: Json) -> bool:
    """Status shows the age of its facts, and a stopped instance looks like a hung one until EC2 is read again."""
    now, read_at = (datetime.fromisoformat(each or summary["at"]) for each in (summary["at"], summary["ec2_read_at"]))
    return now - since >= STANDS_FOR and read_at >= since


def _order(step: Json) -> tuple[object, ...]:
    """Return what makes two steps the same."""
    awaited = (step["who"], step["what"]) if step["do"] in ("wait", "repair") else ()
    return (step["do"], *step["instances"], *filter(None, [step["zone"]]), *step["command"], *awaited)
