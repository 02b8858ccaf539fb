"""Formats log events as JSON, text or journald fields.

    log = logging.getLogger(__name__)
    log.info("member removed", extra=facts(member=member.id, because=decision.because))

`set_up` chooses one of three formats: `JsonLines`, `Text` or `JournalFields`. A *record* here is a `logging.LogRecord`,
and its *facts* are the fields that were passed to `facts`. The rules for an event:
- A message is constant, so that operators can count it. Everything that varies is a field.
- Log changes, not states.
- Secrets are never logged, in fields or inside error texts.
- One event is one line. Only the text format spreads a traceback over several lines.
"""

import json
import logging
import os
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, TextIO

from agent.system.journal import SOCKET, Journal, field_name
from agent.telemetry.json_values import plain, without_secrets

_PRIORITIES = {logging.CRITICAL: 2, logging.ERROR: 3, logging.WARNING: 4, logging.INFO: 6, logging.DEBUG: 7}
"""The priorities that journald reads from a `<N>` line prefix: sd-daemon(3)."""


def facts(**fields: object) -> dict[str, Any]:
    """Return the fields of one event, as the `extra` of a logging call."""
    return {"facts": fields}


def set_up(
    level: str,
    style: str,
    stream: TextIO,
    environment: Mapping[str, str] | None = None,
    always: Mapping[str, object] | None = None,
    journal: Path = SOCKET,
) -> None:
    """Send this process's logs to `stream`, in place of any earlier handlers. `level` applies to the agent's loggers.

    `style` is text, json or auto. Auto means native events if the stream is connected to journald, text on a terminal,
    and else JSON. Under journald, text and JSON lines begin with their priority.

    Every native event also gets the fields in `always`. That mapping is read anew for each event, so the daemon can add
    the instance's ID once it is known. `journal` is the path of journald's socket.
    """
    environment = os.environ if environment is None else environment
    is_journal = _is_journal(stream, environment)
    readable = style == "text" or (style == "auto" and stream.isatty())
    handler: logging.Handler = logging.StreamHandler(stream)
    if is_journal and style == "auto":
        handler = JournalFields(Journal(journal), stream, {} if always is None else always)
    else:
        handler.setFormatter(Text(journal=is_journal) if readable else JsonLines(journal=is_journal))

    root = logging.getLogger()
    for old in root.handlers[:]:
        root.removeHandler(old)

    root.addHandler(handler)
    root.setLevel(logging.WARNING)  # for libraries
    logging.getLogger("agent").setLevel(level.upper())
    logging.captureWarnings(capture=True)


def _is_journal(stream: TextIO, environment: Mapping[str, str]) -> bool:
    """Return whether the stream has the device and inode that systemd names in JOURNAL_STREAM (systemd.exec(5))."""
    try:
        file_status = os.fstat(stream.fileno())
    except OSError, ValueError:
        return False
    return environment.get("JOURNAL_STREAM") == f"{file_status.st_dev}:{file_status.st_ino}"


class _Lines(logging.Formatter):
    """The base of both line formats: redacts secrets, and adds journald's priority prefix."""

    def __init__(self, *, journal: bool) -> None:
        super().__init__()
        self._journal = journal

    def format(self, record: logging.LogRecord) -> str:
        text = self.event(record)
        if not self._journal:
            return text
        # journald makes an entry of each line, so each line of a traceback needs the prefix. 6 is "info".
        priority = f"<{_PRIORITIES.get(record.levelno, 6)}>"
        return "\n".join(priority + line for line in text.splitlines())

    def event(self, record: logging.LogRecord) -> str:
        """Return the record in the subclass's format, without the priority prefix."""
        raise NotImplementedError

    def facts(self, record: logging.LogRecord) -> dict[str, object]:
        """Return the record's fields as JSON values, with secrets hidden."""
        fields = plain(getattr(record, "facts", {}))
        return fields if isinstance(fields, dict) else {"facts": fields}

    def message(self, record: logging.LogRecord) -> str:
        """Return the record's message. If its arguments do not fit its format, return the bare format."""
        try:
            return without_secrets(record.getMessage())
        except TypeError, ValueError, KeyError:
            return without_secrets(str(record.msg))

    def traceback(self, record: logging.LogRecord) -> str:
        return without_secrets(self.formatException(record.exc_info)) if record.exc_info else ""


class JsonLines(_Lines):
    """One JSON object per line: time, level, logger, message, then the fields.

    A field with one of those four names gets an underscore appended, so that it overwrites nothing.
    """

    def event(self, record: logging.LogRecord) -> str:
        event: dict[str, object] = {
            "time": datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds"),
            "level": record.levelname.lower(),
            "logger": record.name,
            "message": self.message(record),
        }
        for name, value in self.facts(record).items():
            event[name if name not in event else f"{name}_"] = value
        if traceback := self.traceback(record):
            event["exception"] = traceback
        return json.dumps(event)


class Text(_Lines):
    """Readable text: time, level, message, then the fields as name=value. Under journald the time is left out."""

    def event(self, record: logging.LogRecord) -> str:
        line = f"{self._when(record)}{record.levelname:<7} {self.sentence(record)}"
        traceback = self.traceback(record)
        return f"{line}\n{traceback}" if traceback else line

    def _when(self, record: logging.LogRecord) -> str:
        return "" if self._journal else datetime.fromtimestamp(record.created, UTC).strftime("%H:%M:%S.%f")[:-3] + "Z "

    def sentence(self, record: logging.LogRecord) -> str:
        """Return the message and its fields as one line."""
        pairs = " ".join(f"{_quoted(name)}={_quoted(value)}" for name, value in self.facts(record).items())
        return f"{_one_line(self.message(record))}{'  ' if pairs else ''}{pairs}"


class JournalFields(logging.Handler):
    """A handler that sends native journald events: a readable MESSAGE, and fields for `journalctl FIELD=value`.

    An event that journald does not accept is written to the stream as text.
    """

    def __init__(self, journal: Journal, stream: TextIO, always: Mapping[str, object]) -> None:
        super().__init__()
        self._sink = journal
        self._always = always
        self._text = Text(journal=True)
        self._fallback = logging.StreamHandler(stream)
        self._fallback.setFormatter(self._text)

    def emit(self, record: logging.LogRecord) -> None:
        try:
            if not self._sink.send(self.fields(record)):
                self._fallback.emit(record)
        except Exception:  # noqa: BLE001 - like the standard handlers: a logging error must not abort a round
            self.handleError(record)

    def fields(self, record: logging.LogRecord) -> dict[str, str]:
        """Return the journal fields (systemd.journal-fields(7)). A name that is already taken gets an underscore."""
        traceback = self._text.traceback(record)
        fields = {
            "MESSAGE": self._text.sentence(record) + (f"\n{traceback}" if traceback else ""),
            "PRIORITY": str(_PRIORITIES.get(record.levelno, 6)),
            "SYSLOG_IDENTIFIER": "etcd-asg-agent",
            "LOGGER": record.name,
        }
        always = {name: plain(value) for name, value in self._always.items()}
        for name, value in {**always, **self._text.facts(record)}.items():
            key = field_name(name)
            fields[key if key not in fields else f"{key}_"] = value if isinstance(value, str) else json.dumps(value)
        return fields


def _quoted(value: object) -> str:
    """Return a name or value for `name=value`: unchanged if it is one printable word, otherwise quoted and escaped."""
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    # `json.dumps` escapes all that is not ASCII, unless `ensure_ascii` is off. An unprintable text needs those escapes.
    if not text.isprintable():
        return json.dumps(text)
    return json.dumps(text, ensure_ascii=False) if not text or " " in text or '"' in text else text


def _one_line(text: str) -> str:
    """Return the text with its whitespace collapsed. If it still has unprintable characters, quote and escape it."""
    words = " ".join(text.split())
    return words if words.isprintable() else json.dumps(words)
