"""Divides a recovery into phases: the agents' by their logs, and the one by hand in the same way.

The phases follow each other and add up to the whole. After the record they are those of the second member that starts
etcd, because it makes the quorum. Work that is done ahead, such as a download before the proof, leaves its phase empty.
Moments are seconds of the wall clock, which the whole lab shares.
"""

import json
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import accumulate, pairwise, takewhile
from typing import Any

from agent.model.decision import actions, tasks
from agent.model.decision.names import external_name
from lab.client import Instance

BOOT, LOAD, WAIT, SOURCE, DOWNLOAD, RESTORE, START, ELECTION = PHASES = (
    "the replacements boot",
    "their agents load",
    "wait for the proof",
    "save or prepare the data, write the record",
    "download",
    "restore",
    "launch etcd",
    "etcd starts and elects a leader",
)
WORK = (SOURCE, DOWNLOAD, RESTORE, START, ELECTION)

Seconds = Mapping[str, float]
"""The seconds of each phase."""


@dataclass(frozen=True)
class Event:
    """A line of an agent's log."""

    at: float
    instance: str
    fields: Mapping[str, Any]

    def did(self, action: type) -> bool:
        return self.fields.get("action") == external_name(action) and self.fields.get("outcome") == "done"

    def ended(self, task: type | None = None) -> bool:
        return self.fields["message"] == "task ended" and (task is None or self.fields["task"] == external_name(task))


def events(instances: Iterable[Instance], since: float) -> list[Event]:
    """Return what these agents logged since then, oldest first."""
    found = (
        Event(datetime.fromisoformat(fields["time"]).timestamp(), each.id, fields)
        for each in instances
        for fields in (json.loads(line) for line in each.log.read_text().splitlines() if line.endswith("}"))
    )
    return sorted((each for each in found if each.at >= since), key=lambda each: each.at)


def between(began: float, ends: Mapping[str, float]) -> Seconds:
    """Return the seconds of phases that end at these moments. One that ends before it begins is empty."""
    last = list(ends.values())[-1]
    moments = accumulate((min(each, last) for each in ends.values()), max, initial=began)
    return {name: end - begin for name, (begin, end) in zip(ends, pairwise(moments), strict=True)}


def of_agents(log: Sequence[Event], began: float, booted: float, written: float) -> Seconds:
    """Return the phases from `began` to the first write. `booted` is the start of the last agent."""
    record = next(each for each in log if each.did(actions.CreateGeneration))
    proofs = [each.at for each in log if each.fields["message"] == "the generation is proven lost"]
    starts: dict[str, Event] = {}
    for each in log:
        if each.at >= record.at and each.did(actions.StartEtcd):
            starts.setdefault(each.instance, each)
    second = list(starts.values())[1]

    def end_of(task: type) -> float:
        own = (each for each in log if each.instance == second.instance and each.at <= second.at)
        return max((each.at for each in own if each.ended(task)), default=began)

    ends = {
        BOOT: booted,
        LOAD: max((each.at for each in log if each.fields["message"] == "agent started"), default=began),
        WAIT: min([*proofs, record.at]),  # a round logs its proof after its action
        SOURCE: record.at,
        DOWNLOAD: end_of(tasks.FetchSource),
        RESTORE: end_of(tasks.RestoreSource),
        START: second.at,
        ELECTION: written,
    }
    return between(began, ends)


def tasks_run(log: Iterable[Event], written: float) -> str:
    """Return how often each task began before the first write, which shows work that was done twice."""
    begun = (each for each in log if each.ended() and each.at - each.fields["seconds"] < written)
    return ", ".join(f"{count} {task}" for task, count in Counter(each.fields["task"] for each in begun).items())


def story(log: Iterable[Event], began: float, written: float) -> Iterator[str]:
    """Yield the events up to the first write as lines, with their seconds since `began`."""
    for each in takewhile(lambda each: each.at <= written, log):
        shown = ("task", "seconds", "outcome") if each.ended() else ("message", "action", "because", "blockers")
        words = (str(each.fields[name]) for name in shown if each.fields.get(name))
        yield f"{each.at - began:7.2f} {each.instance[-4:]} {' | '.join(words)}"[:240]
