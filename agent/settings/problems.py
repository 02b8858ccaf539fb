"""The error that invalid settings raise."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, order=True)
class Problem:
    """One mistake in the settings: its key and source, the value found, and what was expected."""

    key: str
    source: str
    got: str
    expected: str

    def __str__(self) -> str:
        where = " ".join(filter(None, (self.key, f"({self.source})")))
        return f"{where}: got {self.got}; expected {self.expected}"


class SettingsError(Exception):
    """All problems with the settings. The command line prints them and exits with code 2."""

    def __init__(self, problems: tuple[Problem, ...]) -> None:
        assert problems
        super().__init__("\n".join(map(str, problems)))
        self.problems = problems
