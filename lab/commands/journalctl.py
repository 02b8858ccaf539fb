"""`journalctl` on an instance of the lab, which has no journald: shows the log files of its units."""

import argparse
import json
import logging
import re
import signal
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any

from agent.system.journal import field_name
from agent.telemetry.log import Text
from lab.commands.place import Place
from lab.machines import volume_units

AGENT = "etcd-asg-agent"
ETCD = "etcd"
LOGS = {AGENT: "agent.log", ETCD: "disk/etcd.log", "etcd-kept-volume": volume_units.LOG}
WITHOUT_A_LOG = ("etcd-data-volume",)
"""The image's units that have no work in the lab, which mounts no filesystem."""
PRIORITIES = ("emerg", "alert", "crit", "err", "warning", "notice", "info", "debug")
LEVELS = {"fatal": 2, "panic": 2, "critical": 2, "error": 3, "warn": 4, "warning": 4, "info": 6, "debug": 7}
SECONDS = {"s": 1, "sec": 1, "second": 1, "m": 60, "min": 60, "minute": 60, "h": 3600, "hour": 3600, "d": 86400}
NEVER = datetime.fromtimestamp(0, UTC)


@dataclass(frozen=True)
class Entry:
    """One line of a log, with the fields that journald would have."""

    at: datetime
    unit: str
    fields: dict[str, str]


class Log:
    """A unit's log file, read piece by piece."""

    def __init__(self, unit: str, path: Path) -> None:
        self._unit = unit
        self._path = path
        self._offset = 0
        self._at = NEVER

    def new_entries(self) -> Iterator[Entry]:
        """Yield the complete lines that were written since the last call."""
        if not self._path.exists():
            return
        with self._path.open("rb") as file:
            file.seek(self._offset if self._offset <= self._path.stat().st_size else 0)
            self._offset = file.tell()
            for line in file:
                if line.endswith(b"\n"):
                    self._offset += len(line)
                    yield self._entry(line.decode(errors="replace").rstrip())

    def _entry(self, line: str) -> Entry:
        """Parse a line of JSON. Any other line, such as an error in the settings, gets the file's time."""
        try:
            event: dict[str, Any] = json.loads(line)
            at = datetime.fromisoformat(event.pop("time" if self._unit == AGENT else "ts"))
        except ValueError, KeyError, TypeError, AttributeError:
            at = self._at if self._at != NEVER else datetime.fromtimestamp(self._path.stat().st_mtime, UTC)
            return Entry(at, self._unit, {"MESSAGE": line, "PRIORITY": "6"})

        self._at = at
        fields = {"MESSAGE": line, "PRIORITY": str(LEVELS.get(event.pop("level", ""), 6))}
        if self._unit == AGENT:
            fields["LOGGER"] = event.pop("logger", "")
            record = logging.makeLogRecord({"msg": event.pop("message", ""), "facts": event})
            fields["MESSAGE"] = Text(journal=True).sentence(record)
            facts = {
                field_name(name): each if isinstance(each, str) else json.dumps(each) for name, each in event.items()
            }
            fields |= {name: value for name, value in facts.items() if name not in fields}

        return Entry(at, self._unit, fields)


def main(place: Place, words: list[str]) -> int:
    """Print the entries that the arguments select, oldest first."""
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # end quietly under `| head`
    args = _parser().parse_intermixed_args(words)
    logs = [Log(name, place.folder / LOGS[name]) for name in dict.fromkeys(args.unit or LOGS) if name in LOGS]
    entries = _selected(logs, args)
    default_lines = 10 if args.follow else len(entries)
    lines = default_lines if args.lines is None else args.lines
    entries = entries[max(len(entries) - lines, 0) :]
    if not entries and not args.follow and args.output in ("short", "verbose"):
        print("-- No entries --")

    while True:
        for entry in entries:
            print(_format(entry, args.output, place.instance), flush=True)
        if not args.follow:
            return 0
        time.sleep(0.2)
        entries = _selected(logs, args)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser("journalctl", description="The lab's journalctl. It has no kernel log.")
    parser.add_argument("matches", nargs="*", type=_match, metavar="FIELD=VALUE")
    parser.add_argument("-u", "--unit", action="append", type=partial(unit, (*LOGS, *WITHOUT_A_LOG)))
    parser.add_argument("-p", "--priority", type=_priority, default=7)
    parser.add_argument("-S", "--since", type=_time, default=NEVER)
    parser.add_argument("-n", "--lines", type=int, nargs="?", const=10)
    parser.add_argument("-g", "--grep", default="", metavar="TEXT")
    parser.add_argument("-f", "--follow", action="store_true")
    parser.add_argument("-o", "--output", choices=("short", "cat", "verbose", "json"), default="short")
    parser.add_argument("--no-pager", "-e", "-x", "-b", "-a", "-q", action="store_true", help="ignored")
    parser._negative_number_matcher = re.compile(r"-\d")  # noqa: SLF001 - so that `--since -1h` is no option
    return parser


def unit(known: Sequence[str], text: str) -> str:
    """Return the name of one of these units."""
    if (name := text.removesuffix(".service")) not in known:
        raise argparse.ArgumentTypeError(f"the lab has no unit {text} for this command, only {', '.join(known)}")
    return name


def _match(text: str) -> tuple[str, str]:
    name, equals, value = text.partition("=")
    if not equals:
        raise argparse.ArgumentTypeError(f"{text} is not FIELD=VALUE")
    return name, value


def _priority(text: str) -> int:
    if text not in PRIORITIES and not text.isdecimal():
        raise argparse.ArgumentTypeError(f"{text} is not one of {', '.join(PRIORITIES)}")
    return int(text) if text.isdecimal() else PRIORITIES.index(text)


def _time(text: str) -> datetime:
    ago = re.fullmatch(r"-(\d+) ?([a-z]+?)s?", text) or re.fullmatch(r"(\d+) ?([a-z]+?)s? ago", text)
    if ago and ago[2] in SECONDS:
        return datetime.now(UTC) - timedelta(seconds=int(ago[1]) * SECONDS[ago[2]])
    try:
        return datetime.fromisoformat(text).astimezone()
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text} is not like -1h, '5 min ago' or '2030-01-31 12:00'") from None


def _selected(logs: list[Log], args: argparse.Namespace) -> list[Entry]:
    def is_wanted(entry: Entry) -> bool:
        return (
            entry.at >= args.since
            and int(entry.fields["PRIORITY"]) <= args.priority
            and args.grep in entry.fields["MESSAGE"]
            and all(entry.fields.get(name) == value for name, value in args.matches)
        )

    return sorted((entry for log in logs for entry in log.new_entries() if is_wanted(entry)), key=lambda each: each.at)


def _format(entry: Entry, style: str, host: str) -> str:
    at = entry.at.astimezone()
    match style:
        case "cat":
            return entry.fields["MESSAGE"]
        case "json":
            return json.dumps(entry.fields)
        case "verbose":
            return "\n    ".join([f"{at:%a %F %T.%f %Z}", *(f"{name}={value}" for name, value in entry.fields.items())])
        case _:
            return f"{at:%b %d %T} {host} {entry.unit}: {entry.fields['MESSAGE']}"
