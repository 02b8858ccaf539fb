"""Lays out a status as the lines of the terminal."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import groupby
from typing import Any, NamedTuple

from agent.model.units import timestamp
from agent.summary import wording
from agent.summary.document import agent_facts, shown_summary, without_summary
from agent.summary.values import Summary
from agent.summary.wording import Text, Tone
from agent.system.layout import labelled, table

CHANGES_SHOWN = 3


class Shown(NamedTuple):
    """One status, as JSON and as lines."""

    document: Mapping[str, Any] | None  # None: nothing could be read
    lines: Iterable[Text] = ()
    trouble: str = ""  # why the command fails; "": it does not
    warning: str = ""


def screen(status: Mapping[str, Any]) -> Iterator[Text]:
    """Yield the lines of the screen. The first is the verdict, and the second says what to do."""
    summary = shown_summary(status)
    yield from [Text(without_summary(status), Tone.WARNING), Text("")] if summary is None else _cluster(summary)
    if status.get("agent_down"):
        yield Text("The agent here does not answer, so this command read etcd, EC2 and the bucket itself.", Tone.BAD)
    else:
        yield from map(Text, status_lines(status))
    if summary is not None:
        latest = reversed(summary.changes[-CHANGES_SHOWN:])
        yield from map(Text, labelled("last changes", (f"{timestamp(c.at, summary.at)}  {c.text}" for c in latest)))


def _cluster(s: Summary) -> Iterator[Text]:
    """Yield the summary's lines: the verdict and problems, the table of members, then the labelled facts."""
    yield from verdict_lines(s)
    if s.members:
        rows = [wording.cells(each, s) for each in s.members]
        head, *lines = table([wording.COLUMNS, *([cell.text for cell in row] for row in rows)])
        yield Text(head)
        for line, row in zip(lines, rows, strict=True):
            yield Text(line, max((cell.tone for cell in row), key=list(Tone).index))
        yield from map(Text, filter(None, [wording.table_note(s)]))
        yield Text("")
    yield from fact_lines(wording.facts(s))


def verdict_lines(s: Summary) -> Iterator[Text]:
    yield Text(s.verdict, wording.tone_of(s))
    yield Text(s.todo)
    yield Text(wording.impact(s))
    if s.problems and s.problems[0].entry is not None:
        yield Text(f"More: etcd-asg-agent runbook {s.problems[0].entry}")
    for each in s.problems[1:]:
        yield Text(f"Also: {wording.sentence(each, s)}", Tone.WARNING)
    yield Text("")


def fact_lines(facts: Iterable[tuple[str, Text]]) -> Iterator[Text]:
    """Yield the facts with their labels. Neighbours share one."""
    for label, same in groupby(facts, key=lambda each: each[0]):
        texts = [text for _, text in same]
        yield from map(Text, labelled(label, (each.text for each in texts)), (each.tone for each in texts))


def status_lines(status: Mapping[str, Any]) -> Iterator[str]:
    """Yield the lines about the agent whose status it is."""
    for label, lines in agent_facts(status):
        yield from labelled(label, lines)
