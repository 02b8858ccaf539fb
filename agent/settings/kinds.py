"""The kinds of value that a setting can have. Each kind parses, describes and prints its values.

`read` takes any TOML value, and `read_text` any string from an environment variable or a flag. Both return the value or
raise `InvalidValue`, and nothing else. `expected` is one phrase that serves both error messages and the documentation.

A kind accepts every spelling that has only one meaning. `toml` writes the normal form, which the agents of the last
release can read too.
"""

import ipaddress
import re
import reprlib
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import Protocol

from agent.model.limits import SETTING_ENTRIES, SETTING_TEXT
from agent.model.quantities import LacksAUnit, NotAQuantity, read_duration, read_size
from agent.model.units import one_of
from agent.model.window import NotAWindow, Window
from agent.settings import toml as settings_toml

_HUGE = 1 << 60
"""Above every valid size or duration. A larger number is not passed to `str`, which fails for thousands of digits."""


class InvalidValue(ValueError):
    """A value that is not of the expected kind. `str()` describes what was expected, and then the cause, if known."""

    def __init__(self, expected: str, cause: str = "") -> None:
        super().__init__(f"{expected}; {cause}" if cause else expected)
        self.cause = cause


class Kind(Protocol):
    """A kind of value. `expected` completes the sentence "expected ..."."""

    @property
    def expected(self) -> str: ...
    def read(self, raw: object) -> object: ...
    def read_text(self, text: str) -> object: ...
    def toml(self, value: object) -> str:
        """Return the value as it is written in a config file."""
        ...


@dataclass(frozen=True, slots=True)
class Address:
    """An IP address and a port to listen on."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def quoted(text: str) -> str:
    """Return the text as a TOML basic string."""
    escaped = text.replace("\\", "\\\\").replace('"', '\\"')
    printable = "".join(character if character.isprintable() else f"\\U{ord(character):08X}" for character in escaped)
    return f'"{printable}"'


def _cause(text: str, causes: tuple[tuple[str, str], ...]) -> str:
    """Return why the text is invalid, or "". Each of `causes` is a pattern, with the cause for a text that matches."""
    return next((match.expand(cause) for pattern, cause in causes if (match := re.fullmatch(pattern, text))), "")


@dataclass(frozen=True, slots=True)
class Text:
    """A one-line string that matches `pattern` in full and contains no match of `refuse`."""

    expected: str
    pattern: str = r".+"
    refuse: str | None = None
    max_length: int = SETTING_TEXT.most
    normal: Callable[[str], str] = str
    """Turns another spelling into the normal form, as the functions of `spellings.py` do."""
    causes: tuple[tuple[str, str], ...] = ()
    """Pairs of a pattern for a common mistake and its explanation, in which `\\1` stands for the pattern's group."""

    def read(self, raw: object) -> str:
        if not isinstance(raw, str) or not raw.isprintable():
            raise InvalidValue(self.expected)

        # Only an invalid text is normalised. So adding a spelling can never change what a valid text means.
        if self._is_valid(raw):
            return raw
        text = self.normal(raw)
        if not self._is_valid(text):
            raise InvalidValue(self.expected, _cause(text, self.causes))
        return text

    def _is_valid(self, text: str) -> bool:
        fits = len(text) <= self.max_length and re.fullmatch(self.pattern, text) is not None
        return fits and not (self.refuse and re.search(self.refuse, text))

    def read_text(self, text: str) -> str:
        return self.read(text)

    def toml(self, value: object) -> str:
        return quoted(str(value))


@dataclass(frozen=True, slots=True)
class Choice:
    """One of a few words, in any case. `aliases` lists other words, each with the word that it stands for."""

    words: tuple[str, ...]
    aliases: tuple[tuple[str, str], ...] = ()

    @property
    def expected(self) -> str:
        return one_of(f'"{word}"' for word in self.words)

    def read(self, raw: object) -> str:
        known = {word.lower(): word for word in self.words} | dict(self.aliases)
        if not isinstance(raw, str) or raw.lower() not in known:
            raise InvalidValue(self.expected)
        return known[raw.lower()]

    def read_text(self, text: str) -> str:
        return self.read(text)

    def toml(self, value: object) -> str:
        return quoted(str(value))


TRUE_WORDS = ("true", "yes", "on", "1")
"""packer/image/data_volume.py has a copy of these words, to read `volumes.kept` without this package. Change both."""
FALSE_WORDS = ("false", "no", "off", "0")


@dataclass(frozen=True, slots=True)
class Boolean:
    """`true` or `false`, or another word for them in any case."""

    expected: str = "true or false"

    def read(self, raw: object) -> bool:
        # Of the integers, only 0 and 1 are accepted. That includes True and False, which are equal to them in Python.
        if not isinstance(raw, str | int) or (isinstance(raw, int) and raw not in (0, 1)):
            raise InvalidValue(self.expected)
        return self.read_text(str(raw))

    def read_text(self, text: str) -> bool:
        if text.lower() not in (*TRUE_WORDS, *FALSE_WORDS):
            raise InvalidValue(self.expected)
        return text.lower() in TRUE_WORDS

    def toml(self, value: object) -> str:
        return "true" if value else "false"


@dataclass(frozen=True, slots=True)
class Integer:
    """An integer from `minimum` to `maximum`, counted in `unit`. Text may name the unit: "50%", "14 days", "2w"."""

    minimum: int
    maximum: int
    unit: str = ""  # such as "days". It is printed at the end of `expected`, so it may also be a remark: "(a port)"

    @property
    def expected(self) -> str:
        return " ".join(f"a whole number from {self.minimum} to {self.maximum} {self.unit}".split())

    def read(self, raw: object) -> int:
        if isinstance(raw, str):
            return self.read_text(raw)
        if not isinstance(raw, int) or isinstance(raw, bool) or not self.minimum <= raw <= self.maximum:
            raise InvalidValue(self.expected)
        return raw

    def read_text(self, text: str) -> int:
        # A number, such as "50" or "1_000", which the setting's own unit may follow. "%" stands for the unit "percent".
        parts = re.fullmatch(r"(-?[0-9]{1,18}(?:_[0-9]{3}){0,5}) ?(.*)", text)
        if parts and parts[2].replace("%", "percent") in ("", self.unit):
            return self.read(int(parts[1]))

        # Another unit of time, if it gives a whole number: for a setting in days, "2w" is 14, and "36h" is invalid.
        with suppress(NotAQuantity):  # also raised if `unit` is not a unit of time
            count, rest = divmod(read_duration(text), read_duration(f"1 {self.unit}"))
            if not rest:
                return self.read(count)
        raise InvalidValue(self.expected)

    def toml(self, value: object) -> str:
        return str(value)


PORT = Integer(1, 65535, "(a port)")

_SIZES = {"KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30}  # the units that are written; `read_size` reads more


@dataclass(frozen=True, slots=True)
class Size:
    """A size in bytes, written as an integer or as text such as "8GiB", "8Gi" or "8 GB"."""

    minimum: int
    maximum: int

    @property
    def expected(self) -> str:
        return (
            f'a size from {size_text(self.minimum)} to {size_text(self.maximum)}, such as "2GiB" or a number of bytes'
        )

    def read(self, raw: object) -> int:
        if isinstance(raw, str):
            return self.read_text(raw)
        if not isinstance(raw, int) or isinstance(raw, bool):
            raise InvalidValue(self.expected)
        if not self.minimum <= raw <= self.maximum:
            raise InvalidValue(self.expected, f"that is {raw:,} bytes" if 0 < raw < _HUGE else "")
        return raw

    def read_text(self, text: str) -> int:
        try:
            return self.read(read_size(text))
        except NotAQuantity as cause:
            raise InvalidValue(self.expected, str(cause)) from None

    def toml(self, value: object) -> str:
        assert isinstance(value, int)
        text = size_text(value)
        return text if text.isdigit() else quoted(text)


def size_text(size_bytes: int) -> str:
    """Return the size in the largest unit that divides it, such as "2GiB", or else in bytes."""
    for unit, factor in reversed(_SIZES.items()):
        if size_bytes and size_bytes % factor == 0:
            return f"{size_bytes // factor}{unit}"
    return str(size_bytes)


_MILLISECONDS = {"d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1_000, "ms": 1}


@dataclass(frozen=True, slots=True)
class Duration:
    """A duration from `minimum` to `maximum`, written like "500ms", "1h30m", "1.5h" or "2 min"."""

    minimum: timedelta
    maximum: timedelta
    bare_unit: str = ""
    """The unit of a number that has none, such as "s" for a TTL. If it is empty, only 0 may lack a unit."""
    whole_milliseconds: bool = False
    """Whether to refuse a fraction of a millisecond, which `toml` could not write."""

    @property
    def expected(self) -> str:
        low = duration_text(self.minimum)
        high = duration_text(self.maximum)
        examples = self._allowed_of(("500ms", "5s", "2m", "1h", "30d"))[:3] or [low]
        return f"a duration from {low} to {high}, such as {one_of(map(quoted, examples))}"

    def _allowed_of(self, texts: Iterable[str]) -> list[str]:
        """Return the texts that are durations within the limits, so that no advice names one that is refused."""
        allowed = []
        for text in texts:
            with suppress(NotAQuantity):
                if self.minimum <= read_duration(text) <= self.maximum:
                    allowed.append(text)
        return allowed

    def read(self, raw: object) -> timedelta:
        # A number, such as 0 or a TTL of 30, is read like its text. `read_duration` decides whether it may lack a unit.
        if not isinstance(raw, str) and not (isinstance(raw, int | float) and abs(raw) < _HUGE):
            raise InvalidValue(self.expected)
        return self.read_text(str(raw))

    def read_text(self, text: str) -> timedelta:
        try:
            duration = read_duration(text, self.bare_unit)
        except LacksAUnit as cause:
            with_a_unit = self._allowed_of(text.strip() + unit for unit in ("ms", "s", "m", "h", "d"))
            raise InvalidValue(self.expected, cause.advising(with_a_unit)) from None
        except NotAQuantity as cause:
            raise InvalidValue(self.expected, str(cause)) from None
        if not self.minimum <= duration <= self.maximum:
            raise InvalidValue(self.expected)
        if self.whole_milliseconds and duration.microseconds % 1000:
            raise InvalidValue(self.expected, "that is not a whole number of milliseconds")
        return duration

    def toml(self, value: object) -> str:
        assert isinstance(value, timedelta)
        return quoted(duration_text(value))


@dataclass(frozen=True, slots=True)
class DurationOrAuto:
    """A duration, or "auto", which is read as None."""

    duration: Duration

    @property
    def expected(self) -> str:
        return f'"auto" or {self.duration.expected}'

    def read(self, raw: object) -> timedelta | None:
        try:
            return None if isinstance(raw, str) and raw.lower() == "auto" else self.duration.read(raw)
        except InvalidValue as error:
            raise InvalidValue(self.expected, error.cause) from None

    def read_text(self, text: str) -> timedelta | None:
        return self.read(text)

    def toml(self, value: object) -> str:
        return quoted("auto") if value is None else self.duration.toml(value)


def duration_text(duration: timedelta) -> str:
    """Return the duration as text, such as "1m30s" or "0s"."""
    rest = round(duration / timedelta(milliseconds=1))
    text = ""
    for unit, factor in _MILLISECONDS.items():
        count, rest = divmod(rest, factor)
        text += f"{count}{unit}" if count else ""
    return text or "0s"


@dataclass(frozen=True, slots=True)
class OptionalWindow:
    """A daily or weekly window. The empty string is read as None."""

    expected: str = 'a window in UTC, such as "03:00-04:00" (daily) or "sun:03:00-sun:04:00" (weekly), or ""'

    def read(self, raw: object) -> Window | None:
        if not isinstance(raw, str):
            raise InvalidValue(self.expected)
        try:
            return Window.read(raw) if raw else None
        except NotAWindow as cause:
            raise InvalidValue(self.expected, str(cause)) from None

    def read_text(self, text: str) -> Window | None:
        return self.read(text)

    def toml(self, value: object) -> str:
        return quoted("" if value is None else str(value))


@dataclass(frozen=True, slots=True)
class AbsolutePath:
    """An absolute path without `..`. With `optional`, the empty string is read as None."""

    optional: bool = False

    @property
    def expected(self) -> str:
        return 'an absolute path without ".."'

    def read(self, raw: object) -> Path | None:
        if raw == "" and self.optional:
            return None
        if not isinstance(raw, str) or not raw.isprintable() or len(raw) > SETTING_TEXT.most:
            raise InvalidValue(self.expected)
        path = Path(raw)
        if not path.is_absolute() or ".." in path.parts or path == Path("/"):
            raise InvalidValue(self.expected)
        return path

    def read_text(self, text: str) -> Path | None:
        return self.read(text)

    def toml(self, value: object) -> str:
        return quoted("" if value is None else str(value))


_NO_LISTEN_ADDRESS = (
    (r"([0-9]{1,5})", r'a port alone does not say who may connect: write ":\1" for all, or "127.0.0.1:\1"'),
    (r"localhost:([0-9]{1,5})", r'localhost has two addresses: write "127.0.0.1:\1" or "[::1]:\1"'),
    (r"https?://.*", "leave out the scheme: http.tls selects it"),
    (r"[0-9a-fA-F]*:[0-9a-fA-F]*:[0-9a-fA-F:]*", "an IPv6 address needs brackets, or the port could be part of it"),
)
"""Common mistakes in an address to listen on, each with its cause, as in `Text.causes`."""


@dataclass(frozen=True, slots=True)
class ListenAddress:
    """An IP address and a port. ":9379" and "*:9379" mean the default address, which is all of them."""

    expected: str = 'an IP address and a port, such as "0.0.0.0:9379" or "[::1]:9379"'

    def read(self, raw: object) -> Address:
        # A port alone is invalid too. It passes here, so that it gets its own cause below.
        if not isinstance(raw, str) and not (isinstance(raw, int) and 1 <= raw <= 65535):
            raise InvalidValue(self.expected)

        text = re.sub(r"^\*?:(?=[0-9]+$)", "0.0.0.0:", str(raw))  # ":9379" and "*:9379" become "0.0.0.0:9379"
        invalid = InvalidValue(self.expected, _cause(text, _NO_LISTEN_ADDRESS))
        parts = re.fullmatch(r"(\[[^\]]+\]|[^:]+):([0-9]{1,5})", text, re.ASCII)
        if not parts or not 1 <= int(parts[2]) <= 65535:
            raise invalid

        try:
            host = ipaddress.ip_address(parts[1].strip("[]"))
        except ValueError:
            raise invalid from None
        if (host.version == 6) != parts[1].startswith("["):  # brackets belong to IPv6, and only to that
            raise invalid

        return Address(str(host), int(parts[2]))

    def read_text(self, text: str) -> Address:
        return self.read(text)

    def toml(self, value: object) -> str:
        return quoted(str(value))


@dataclass(frozen=True, slots=True)
class TextList:
    """An ordered list of strings, with duplicates dropped. As plain text: `a,b`, or a TOML array."""

    expected: str
    each: Text  # validates an entry. The entry is kept as it was given, so its `normal` has no effect
    max_entries: int = SETTING_ENTRIES.most

    def read(self, raw: object) -> tuple[str, ...]:
        if isinstance(raw, str):
            return self.read_text(raw)
        if not isinstance(raw, list) or len(raw) > self.max_entries:
            raise InvalidValue(self.expected)
        for text in raw:
            try:
                self.each.read(text)
            except InvalidValue as error:
                which = f"for {reprlib.repr(text)}: " if isinstance(text, str) else ""
                raise InvalidValue(self.expected, f"{which}{error}") from None
        return tuple(dict.fromkeys(raw))

    def read_text(self, text: str) -> tuple[str, ...]:
        if text.lstrip().startswith("["):
            try:
                # The parser takes only whole documents, so the array is given a key.
                return self.read(settings_toml.parse(f"texts = {text}")["texts"])
            except InvalidValue:  # a ValueError too, but one whose cause must not be lost
                raise
            except ValueError:
                raise InvalidValue(self.expected) from None
        return self.read([part.strip() for part in text.split(",") if part.strip()])

    def toml(self, value: object) -> str:
        assert isinstance(value, tuple)
        return f"[{', '.join(map(quoted, value))}]"


@dataclass(frozen=True, slots=True)
class CommaSeparated:
    """One string with commas between its parts. The parts may also be given as an array."""

    joined: Text

    @property
    def expected(self) -> str:
        return self.joined.expected

    def read(self, raw: object) -> str:
        if isinstance(raw, list) or (isinstance(raw, str) and raw.lstrip().startswith("[")):
            # `TextList` only takes the array apart. The joined text is what gets validated.
            raw = ",".join(TextList(self.expected, Text("a text")).read(raw))
        return self.joined.read(raw)

    def read_text(self, text: str) -> str:
        return self.read(text)

    def toml(self, value: object) -> str:
        return self.joined.toml(value)
