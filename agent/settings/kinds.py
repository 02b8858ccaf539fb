"""The kinds of value that a setting can have. Each kind parses, describes and prints its values.

`read` takes any TOML value, and `read_text` any string from an environment variable or a flag. Both return the value or
raise `InvalidValue`, and nothing else. `expected` is one phrase that serves both error messages and the documentation.
"""

import ipaddress
import re
import reprlib
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import Protocol

from agent.model.quantities import NotAQuantity, read_duration, read_size
from agent.settings import toml as settings_toml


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
    return '"' + "".join(c if c.isprintable() else f"\\U{ord(c):08X}" for c in escaped) + '"'


@dataclass(frozen=True, slots=True)
class Text:
    """A one-line string that matches `pattern` in full and contains no match of `refuse`."""

    expected: str
    pattern: str = r".+"
    refuse: str | None = None
    max_length: int = 1024

    def read(self, raw: object) -> str:
        if not isinstance(raw, str) or len(raw) > self.max_length or not raw.isprintable():
            raise InvalidValue(self.expected)
        if not re.fullmatch(self.pattern, raw) or (self.refuse and re.search(self.refuse, raw)):
            raise InvalidValue(self.expected)
        return raw

    def read_text(self, text: str) -> str:
        return self.read(text)

    def toml(self, value: object) -> str:
        return quoted(str(value))


@dataclass(frozen=True, slots=True)
class Choice:
    """One of a few words. `refused` lists words that are known but not allowed, each with the reason."""

    words: tuple[str, ...]
    refused: tuple[tuple[str, str], ...] = ()

    @property
    def expected(self) -> str:
        return " or ".join(f'"{word}"' for word in self.words)

    def read(self, raw: object) -> str:
        for word, reason in self.refused:
            if raw == word:
                raise InvalidValue(f"{self.expected} ({reason})")
        if not isinstance(raw, str) or raw not in self.words:
            raise InvalidValue(self.expected)
        return raw

    def read_text(self, text: str) -> str:
        return self.read(text)

    def toml(self, value: object) -> str:
        return quoted(str(value))


@dataclass(frozen=True, slots=True)
class Boolean:
    """`true` or `false`."""

    expected: str = "true or false"

    def read(self, raw: object) -> bool:
        if not isinstance(raw, bool):
            raise InvalidValue(self.expected)
        return raw

    def read_text(self, text: str) -> bool:
        if text not in ("true", "false"):
            raise InvalidValue(self.expected)
        return text == "true"

    def toml(self, value: object) -> str:
        return "true" if value else "false"


@dataclass(frozen=True, slots=True)
class Integer:
    """An integer from `minimum` to `maximum`, counted in `unit`."""

    minimum: int
    maximum: int
    unit: str = ""

    @property
    def expected(self) -> str:
        return " ".join(f"a whole number from {self.minimum} to {self.maximum} {self.unit}".split())

    def read(self, raw: object) -> int:
        if not isinstance(raw, int) or isinstance(raw, bool) or not self.minimum <= raw <= self.maximum:
            raise InvalidValue(self.expected)
        return raw

    def read_text(self, text: str) -> int:
        if not re.fullmatch(r"-?[0-9]{1,18}", text, re.ASCII):
            raise InvalidValue(self.expected)
        return self.read(int(text))

    def toml(self, value: object) -> str:
        return str(value)


PORT = Integer(1, 65535, "(a port)")

_SIZES = {"KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30}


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
            raise InvalidValue(self.expected, f"that is {raw:,} bytes" if 0 < raw < 1 << 60 else "")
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
    """The unit of a number that has none, if only one is usual."""
    whole_milliseconds: bool = False
    """Whether to refuse what `toml` could not write."""

    @property
    def expected(self) -> str:
        low, high = duration_text(self.minimum), duration_text(self.maximum)
        return f'a duration from {low} to {high}, such as "500ms", "5s" or "2m"'

    def read(self, raw: object) -> timedelta:
        if not isinstance(raw, str) and not (isinstance(raw, int | float) and abs(raw) < 1 << 60):
            raise InvalidValue(self.expected)
        return self.read_text(str(raw))

    def read_text(self, text: str) -> timedelta:
        try:
            duration = read_duration(text, self.bare_unit)
        except NotAQuantity as cause:
            raise InvalidValue(self.expected, str(cause)) from None
        if not self.minimum <= duration <= self.maximum:
            raise InvalidValue(self.expected)
        if self.whole_milliseconds and duration.microseconds % 1000:
            raise InvalidValue(self.expected, "that is no whole number of milliseconds")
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
            return None if raw == "auto" else self.duration.read(raw)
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
class AbsolutePath:
    """An absolute path without `..`. With `optional`, the empty string is read as None."""

    optional: bool = False

    @property
    def expected(self) -> str:
        return 'an absolute path without ".."'

    def read(self, raw: object) -> Path | None:
        if raw == "" and self.optional:
            return None
        if not isinstance(raw, str) or not raw.isprintable() or len(raw) > 1024:
            raise InvalidValue(self.expected)
        path = Path(raw)
        if not path.is_absolute() or ".." in path.parts or path == Path("/"):
            raise InvalidValue(self.expected)
        return path

    def read_text(self, text: str) -> Path | None:
        return self.read(text)

    def toml(self, value: object) -> str:
        return quoted("" if value is None else str(value))


@dataclass(frozen=True, slots=True)
class ListenAddress:
    """An IP address and a port."""

    expected: str = 'an IP address and a port, such as "0.0.0.0:9379" or "[::1]:9379"'

    def read(self, raw: object) -> Address:
        parts = re.fullmatch(r"(\[[^\]]+\]|[^:]+):([0-9]{1,5})", raw, re.ASCII) if isinstance(raw, str) else None
        if not parts or not 1 <= int(parts[2]) <= 65535:
            raise InvalidValue(self.expected)
        try:
            host = ipaddress.ip_address(parts[1].strip("[]"))
        except ValueError:
            raise InvalidValue(self.expected) from None
        if (host.version == 6) != parts[1].startswith("["):
            raise InvalidValue(self.expected)
        return Address(str(host), int(parts[2]))

    def read_text(self, text: str) -> Address:
        return self.read(text)

    def toml(self, value: object) -> str:
        return quoted(str(value))


@dataclass(frozen=True, slots=True)
class TextList:
    """An ordered list of strings, with duplicates dropped. As plain text: `a,b`, or a TOML array."""

    expected: str
    each: Text
    max_entries: int = 50

    def read(self, raw: object) -> tuple[str, ...]:
        if not isinstance(raw, list) or len(raw) > self.max_entries:
            raise InvalidValue(self.expected)
        for text in raw:
            try:
                self.each.read(text)
            except InvalidValue as error:
                raise InvalidValue(f"{self.expected}; for {reprlib.repr(text)}: {error}") from None
        return tuple(dict.fromkeys(raw))

    def read_text(self, text: str) -> tuple[str, ...]:
        if text.lstrip().startswith("["):
            try:
                return self.read(settings_toml.parse(f"texts = {text}")["texts"])
            except InvalidValue:
                raise
            except ValueError:
                raise InvalidValue(self.expected) from None
        return self.read([part.strip() for part in text.split(",") if part.strip()])

    def toml(self, value: object) -> str:
        assert isinstance(value, tuple)
        return f"[{', '.join(map(quoted, value))}]"


@dataclass(frozen=True, slots=True)
class Table:
    """A mapping of strings to strings. As plain text: `a=1,b=2`, or a TOML inline table."""

    expected: str
    key: Text
    value: Text
    refused_keys: str | None = None
    max_entries: int = 50

    def read(self, raw: object) -> tuple[tuple[str, str], ...]:
        if not isinstance(raw, dict) or len(raw) > self.max_entries:
            raise InvalidValue(self.expected)
        for key, value in raw.items():
            try:
                self.key.read(key)
                self.value.read(value)
            except InvalidValue as error:
                raise InvalidValue(f"{self.expected}; for {reprlib.repr(key)}: {error}") from None
            if self.refused_keys and re.fullmatch(self.refused_keys, key):
                raise InvalidValue(f"{self.expected}; the agent sets {key} itself")
        return tuple(sorted(raw.items()))

    def read_text(self, text: str) -> tuple[tuple[str, str], ...]:
        if text.lstrip().startswith("{"):
            try:
                return self.read(settings_toml.parse(f"table = {text}")["table"])
            except InvalidValue:
                raise
            except ValueError:
                raise InvalidValue(self.expected) from None
        pairs = [part.split("=", 1) for part in text.split(",") if part.strip()]
        if any(len(pair) != 2 for pair in pairs):
            raise InvalidValue(self.expected)
        return self.read({key.strip(): value.strip() for key, value in pairs})

    def toml(self, value: object) -> str:
        assert isinstance(value, tuple)
        inside = ", ".join(f"{quoted(k)} = {quoted(v)}" for k, v in value)
        return f"{{ {inside} }}" if inside else "{}"
