"""Loads the settings again when their files change, to tell what the agent's next start would find.

The running agent never applies the result. Only the summary learns it.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from agent.settings.loading import optional_file
from agent.settings.problems import Problem, SettingsError
from agent.settings.schema import DECLARED, Settings
from agent.summary.views import SettingsFile


@dataclass
class SettingsCheck:
    loaded: Settings
    path: Path
    load: Callable[[], Settings]
    """Loads the settings as at the start, with the same environment and flags."""
    _stamps: object = field(default=None, init=False)
    _found: SettingsFile = field(default=SettingsFile(), init=False)

    def look(self) -> SettingsFile:
        """Return how the files differ from the loaded settings. While they are unchanged, this reads no file."""
        stamps = (_stamp(self.path), _stamp(optional_file(self.path)))
        if stamps != self._stamps or self._found.fault:  # an error of the disk may pass
            self._stamps = stamps
            self._found = self._compare()
        return self._found

    def _compare(self) -> SettingsFile:
        if _is_stream(self.path):
            return SettingsFile()
        try:
            now = self.load()
        except SettingsError as error:
            return SettingsFile(fault=_without_value(error.problems[0]))
        return SettingsFile(changed=tuple(key for key in DECLARED if now.value(key) != self.loaded.value(key)))


def _stamp(path: Path) -> object:
    """Return a value that changes with the file's content, owner and mode."""
    try:
        found = path.stat()
    except OSError as error:
        return error.errno
    return found.st_ino, found.st_size, found.st_ctime_ns


def _is_stream(path: Path) -> bool:
    """A pipe or a terminal can be read only once, and would block the caller."""
    try:
        return path.is_fifo() or path.is_char_device()
    except OSError:
        return False


def _without_value(problem: Problem) -> str:
    """The agent's port needs no login, and a misplaced value may be a secret."""
    return f"{problem.key}: expected {problem.expected}" if problem.key else f"{problem.source}: {problem.got}"
