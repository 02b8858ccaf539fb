"""`etcd-asg-agent status`: prints the cluster's summary, and the latest round of the agent on this instance.

It needs only one HTTP request. To start quickly, it imports the rules and the clients only if the agent is down.
"""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Iterator, Mapping
from datetime import timedelta
from itertools import groupby
from typing import Any

from agent.cli.shared.exit_codes import EXIT_FAILED
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.model.faults import CallError, Unavailable
from agent.model.units import timestamp
from agent.settings.schema import Settings
from agent.summary import wording
from agent.summary.document import agent_facts, summary_in, without_summary
from agent.summary.values import Health, Summary
from agent.summary.wording import Text, Tone
from agent.system.clock import SystemClock
from agent.system.layout import labelled, table
from agent.system.terminal import Colour, clear_screen, one_line, print_in
from agent.wiring.status_client import read_agent_status, state_after

DESCRIPTION = """Shows whether the cluster is healthy, what is wrong and what to do; then its members and backups, what
the agent on this instance does, and the last changes. If that agent is down, this command reads etcd, EC2 and the
bucket itself, and exits with 1."""

CHECK_EXITS = {Health.HEALTHY: 0, Health.DEGRADED: 3, Health.NO_QUORUM: 4, Health.UNKNOWN: EXIT_FAILED}
WATCH_INTERVAL = timedelta(seconds=2)
CHANGES_SHOWN = 3
COLOURS = {Tone.PLAIN: None, Tone.GOOD: Colour.GREEN, Tone.WARNING: Colour.YELLOW, Tone.BAD: Colour.RED}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    add_settings_arguments(parser)
    parser.add_argument("--json", action="store_true", help="print JSON; with --watch, one line each time")
    mode = parser.add_mutually_exclusive_group()
    codes = "exit with 0 if healthy, 3 if degraded, 4 without a quorum, 1 if unknown or the agent is down"
    mode.add_argument("--check", action="store_true", help=codes)
    mode.add_argument("--watch", action="store_true", help="refresh every two seconds, until Ctrl-C")
    parser.set_defaults(command=show_status)


def show_status(args: argparse.Namespace) -> int:
    settings = load_settings(args)
    while args.watch:
        _show(settings, args)
        sys.stdout.flush()
        SystemClock().sleep(WATCH_INTERVAL)
    return _show(settings, args)


def _show(settings: Settings, args: argparse.Namespace) -> int:
    """Print the status once, and return the exit code."""
    status, trouble = _read(settings)
    if args.watch and not args.json:
        clear_screen()
    if status is not None and args.json:
        print(json.dumps(status, indent=None if args.watch else 2))
    elif status is not None:
        for line in screen(status):
            print_in(COLOURS[line.tone], line.text)
    if status is None or trouble is not None:
        sys.stdout.flush()
        print(one_line(f"etcd-asg-agent: {trouble}"), file=sys.stderr)
        return EXIT_FAILED
    summary = summary_in(status)
    return CHECK_EXITS[Health.UNKNOWN if summary is None else summary.health] if args.check else 0


def _read(settings: Settings) -> tuple[dict[str, Any] | None, Unavailable | None]:
    """Return the agent's status. If it does not answer, return why, with a summary made here if that is possible."""
    try:
        return read_agent_status(settings, fresh=True), None
    except Unavailable as trouble:
        from agent.cli.status.fallback import status_without_agent

        try:
            return status_without_agent(settings, state_after(trouble)), trouble
        except CallError:
            return None, trouble


def screen(status: Mapping[str, Any]) -> Iterator[Text]:
    """Yield the lines of the screen. The first is the verdict, and the second says what to do."""
    summary = summary_in(status)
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
    yield Text(s.verdict, wording.tone_of(s))
    yield Text(s.todo)
    yield Text(wording.impact(s))
    if s.problems and s.problems[0].entry is not None:
        yield Text(f"More: etcd-asg-agent runbook {s.problems[0].entry}")
    for each in s.problems[1:]:
        yield Text(f"Also: {wording.sentence(each, s)}", Tone.WARNING)
    yield Text("")
    if s.members:
        rows = [wording.cells(each, s) for each in s.members]
        head, *lines = table([wording.COLUMNS, *([cell.text for cell in row] for row in rows)])
        yield Text(head)
        for line, row in zip(lines, rows, strict=True):
            yield Text(line, max((cell.tone for cell in row), key=list(Tone).index))
        yield from map(Text, filter(None, [wording.table_note(s)]))
        yield Text("")
    for label, facts in groupby(wording.facts(s), key=lambda each: each[0]):
        texts = [text for _, text in facts]
        yield from map(Text, labelled(label, (each.text for each in texts)), (each.tone for each in texts))


def status_lines(status: Mapping[str, Any]) -> Iterator[str]:
    """Yield the lines about the local agent."""
    for label, lines in agent_facts(status):
        yield from labelled(label, lines)
