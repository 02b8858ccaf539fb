"""A systemd unit with its drop-ins. Parses only as much of systemd.syntax(7) as the checks need. Pure."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from agent.model.known import Unknown


@dataclass(frozen=True, slots=True)
class Unit:
    """A unit file. `text` includes its drop-ins, in systemd's order."""

    path: Path
    text: str
    wanted: bool = False
    """Whether the unit is enabled, that is, a target wants it."""
    masked: bool = False
    complaints: tuple[str, ...] | Unknown = ()
    """The messages of `systemd-analyze verify` about this unit."""


def values(unit: Unit, key: str) -> list[str]:
    """Return the values assigned to `key`, in order. An empty assignment resets the list."""
    found: list[str] = []
    for line in unit.text.replace("\\\n", " ").splitlines():
        name, equals, value = line.partition("=")
        if not equals or name.strip() != key or line.lstrip().startswith(("#", ";")):
            continue
        found = [*found, value.strip()] if value.strip() else []
    return found
