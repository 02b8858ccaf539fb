"""Loads the settings again when their files change, to tell what the agent's next start would find.

The running agent never applies the result. Only the summary learns it.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from agent.settings.loading import optional_file
from agent.settings.problems import Problem, SettingsError
from agent.settings.schema import DECLARED, Settings
from agent.summary.views import SettingsFile


@dataclass
class SettingsCheck:
    """Compares the settings on the disk with those that the agent has `loaded`. The loop calls it after each round."""

    loaded: Settings
    path: Path
    load: Callable[[], Settings]
    """Loads the settings as at the start, with the same environment and flags."""
    edited_at: datetime | None = field(init=False)  # when the loaded files were last written; None: unknown
    _stamps: object = field(default=None, init=False)  # the files' `_stamp`s at the last comparison
    _found: SettingsFile = field(default=SettingsFile(), init=False)  # the result of that comparison

    def __post_init__(self) -> None:
        self.edited_at = max(filter(None, map(_written_at, (self.path, optional_file(self.path)))), default=None)

    def look(self) -> SettingsFile:
        """Return how the files differ from the loaded settings. While they are unchanged, this reads no file."""
        # The settings come from the main file, and from an optional one beside it.
        stamps = (_stamp(self.path), _stamp(optional_file(self.path)))
        if stamps != self._stamps or self._found.fault:  # a fault is checked again, because a disk error may pass
            self._stamps = stamps
            self._found = self._compare()
        return self._found

    def _compare(self) -> SettingsFile:
        """Load the settings, and return the keys that have changed, or else the first mistake that fails the load."""
        if _is_stream(self.path):
            return SettingsFile()  # it cannot be read again, so no difference is reported
        try:
            on_disk = self.load()
        except SettingsError as error:
            return SettingsFile(fault=_without_value(error.problems[0]))
        return SettingsFile(changed=tuple(key for key in DECLARED if on_disk.value(key) != self.loaded.value(key)))


def _stamp(path: Path) -> object:
    """Return a value that changes with the file's content, owner and mode, and when the file appears or vanishes."""
    try:
        found = path.stat()
    except OSError as error:
        return error.errno
    return found.st_ino, found.st_size, found.st_ctime_ns


def _written_at(path: Path) -> datetime | None:
    # Unlike the time of the last modification, this one is not carried over by a copy or a rename of an older file.
    with suppress(OSError):
        return datetime.fromtimestamp(path.stat().st_ctime, UTC)
    return None


def _is_stream(path: Path) -> bool:
    """Return whether this is a pipe or a terminal. Those can be read only once, and would block the loop."""
    try:
        return path.is_fifo() or path.is_char_device()
    except OSError:
        return False


def _without_value(problem: Problem) -> str:
    """Describe a mistake without the setting's value. That may be a secret, and the agent's port needs no login.

    A problem without a key is about a whole source, such as a file that cannot be read. Its `got` says what is wrong
    with that source, and is no setting's value.
    """
    return f"{problem.key}: expected {problem.expected}" if problem.key else f"{problem.source}: {problem.got}"
