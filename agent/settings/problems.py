"""What can be wrong with the settings: problems, which are refused, and doubts, which get a warning."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, order=True)
class Problem:
    """One mistake in the settings: its key and source, the value found, and what was expected."""

    key: str  # "" if it concerns no single setting, as with an unreadable file
    source: str  # such as a file's path or "flag"
    got: str
    expected: str
    is_missing: bool = False  # no source has given this required setting

    def __str__(self) -> str:
        where = " ".join(filter(None, (self.key, f"({self.source})")))
        return f"{where}: got {self.got}; expected {self.expected}"


@dataclass(frozen=True, slots=True)
class Doubt:
    """A setting that is ignored or was probably meant otherwise: what was found, what it means, and what to do."""

    key: str  # "" if no known setting is meant
    found: str
    consequence: str
    fix: str

    def __str__(self) -> str:
        return f"{self.found}: {self.consequence}; {self.fix}"


class SettingsError(Exception):
    """All problems with the settings. The command line prints them and exits with code 2."""

    def __init__(self, problems: tuple[Problem, ...]) -> None:
        assert problems
        super().__init__("\n".join(map(str, problems)))
        self.problems = problems
