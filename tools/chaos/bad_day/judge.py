"""Judges the figures of a bad day: log lines for each trouble, and growth of what an agent process holds."""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, fields
from statistics import median_high

MOST_LINES = 10
VETERANS = 2
"""Agent processes that must live through the whole run: a restart hides a leak."""
LAST = 3
"""Growth counts if it shows after each of so many troubles at the end."""


@dataclass(frozen=True)
class Usage:
    """What an idle agent process holds. `disk_files` leaves out etcd's data directory."""

    memory_mb: float
    open_files: int
    threads: int
    disk_files: int


NOISE = Usage(memory_mb=5.0, open_files=2, threads=2, disk_files=2)
"""What is not growth: the heap, kept-alive connections and gRPC's thread pool vary this much; the scratch
folder and a rotated etcd.log appear once."""


@dataclass(frozen=True)
class Figures:
    """What one trouble left: log lines by instance ID, and usage by the agent's process ID."""

    trouble: str
    lines: Mapping[str, int]
    usage: Mapping[int, Usage]


def counted(lines: Iterable[str]) -> list[str]:
    """The log lines that count against a trouble: all except successful backups and the hourly hazard check."""
    return [line for line in lines if not _is_routine(line)]


def _is_routine(line: str) -> bool:
    try:
        event = json.loads(line)
    except ValueError:
        return False
    if not isinstance(event, dict):
        return False
    if event.get("outcome") != "done":
        return "hazard" in event
    if event["message"] == "task ended":
        return event["task"] in ("TakeSnapshot", "Drill")
    return event.get("rule") in ("take-first-snapshot", "take-snapshot", "expire-snapshots", "drill")


def floods(figures: Figures) -> Iterator[str]:
    """One sentence for each agent that logged too much."""
    for instance, lines in figures.lines.items():
        if lines > MOST_LINES:
            yield f"{figures.trouble}: the agent of {instance} logged {lines} lines (at most {MOST_LINES})"


def violations(day: Sequence[Figures]) -> Iterator[str]:
    """Every reason why the run fails."""
    for figures in day:
        yield from floods(figures)
    if len(day) < 2 * LAST:
        yield f"growth cannot be judged after {len(day)} troubles: run at least {2 * LAST}"
        return
    if len(veterans(day)) < VETERANS:
        yield f"{len(veterans(day))} agent processes lived through the run ({VETERANS} are needed)"
    for pid in veterans(day):
        for name, early, late in levels(day, pid):
            if late > early + getattr(NOISE, name):
                yield f"process {pid}: {name} grew from {early:g} to {late:g}"


def veterans(day: Sequence[Figures]) -> list[int]:
    """The processes that were measured after every trouble."""
    return [pid for pid in day[0].usage if all(pid in each.usage for each in day)] if day else []


def levels(day: Sequence[Figures], pid: int) -> Iterator[tuple[str, float, float]]:
    """Each resource, its median in the first third of the run, and its lowest value at the end."""
    for each in fields(Usage):
        values = [getattr(figures.usage[pid], each.name) for figures in day]
        yield each.name, median_high(values[: max(LAST, len(day) // 3)]), min(values[-LAST:])
