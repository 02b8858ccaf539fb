"""Reads and writes JSON documents. A missing, mistyped or out-of-range field raises a `ValueError` that names it.

Readers ignore unknown fields, so that a newer agent may add some. Every accessor requires its field, so test an
optional field first:

- with `has` or `lacks`, if older agents do not write it;
- with `is_null`, if every agent writes it, but possibly as null. A missing field is then still an error.

    the field is   has     lacks   is_null
    missing        False   True    False
    null           True    True    True
    a value        True    False   False
"""

import json
import re
import reprlib
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from enum import StrEnum
from typing import Any

from agent.model.ids import PeerUrl
from agent.model.limits import DOCUMENT, NESTING, Limit

MAX_UINT64 = (1 << 64) - 1
YEARS = range(1970, 9000)
"""The accepted years. Time zones and durations can be applied to them without an overflow."""

NAME = re.compile(r"\w[\w.:@+-]{0,254}", re.ASCII)
"""A name that is safe in a file name, in an S3 key and in etcd's --initial-cluster."""
HEXADECIMAL = re.compile(r"[0-9a-fA-F]{1,16}")
SHA256 = re.compile(r"[0-9a-f]{64}")
PEER_URL = re.compile(r"https?://(?:[\w.-]{1,253}|\[[0-9a-fA-F:.]{2,45}\]):(\d{1,5})", re.ASCII)


def dump(**fields: object) -> str:
    """Return the fields as JSON.

    Equal fields in the same order give equal bytes, so a writer can recognise its own write later.
    """
    return json.dumps(fields, indent=1) + "\n"


def load(text: str | bytes, limit: Limit = DOCUMENT) -> Any:
    """Parse JSON within the limits of size and nesting. Every kind of invalid input raises ValueError."""
    limit.check(len(text.encode(errors="replace") if isinstance(text, str) else text))
    return within_nesting_limit(lambda: json.loads(text, object_pairs_hook=_without_duplicates))


def within_nesting_limit[T](parse: Callable[[], T]) -> T:
    """Call `parse`, and return its result. Raise OverLimit, a ValueError, if its lists and dicts nest too deeply."""
    try:
        value = parse()
    except RecursionError:
        raise NESTING.exceeded() from None

    # The parser only fails at Python's recursion limit, which is far above `NESTING`. So measure the depth too, one
    # level at a time. `containers` has one level's lists and dicts, at first a list around `value`.
    containers: list[Any] = [[value]]
    for _ in range(NESTING.most + 1):
        contents = (parent.values() if isinstance(parent, dict) else parent for parent in containers)
        containers = [child for children in contents for child in children if isinstance(child, (dict, list))]
        if not containers:
            return value

    raise NESTING.exceeded()


def _without_duplicates(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Return the pairs of a JSON object as a dict. `json.loads` alone would keep the last of two equal keys."""
    fields: dict[str, Any] = {}
    for key, value in pairs:
        if key in fields:
            raise ValueError(f"field {reprlib.repr(key)} appears twice")
        fields[key] = value
    return fields


class Document:
    """A JSON object with typed, validating accessors for its fields."""

    def __init__(self, text: str | Mapping[str, Any], limit: Limit = DOCUMENT) -> None:
        value = load(text, limit) if isinstance(text, str) else text
        if not isinstance(value, Mapping):
            message = f"expected a JSON object, got {type(value).__name__}"
            raise ValueError(message)
        self.value = value

    def wrong(self, key: str, expected: str) -> ValueError:
        """Return the error for an invalid field. It quotes only a short part of the value."""
        quoted = reprlib.repr(self.value[key]) if self.has(key) else "nothing"
        return ValueError(f"field {key!r}: expected {expected}, got {quoted}")

    def _get[T](self, key: str, kind: type[T]) -> T:
        """Return a field of this type. Python counts a bool as an int, but `true` must not pass for a number."""
        value = self.value.get(key)
        if not isinstance(value, kind) or (isinstance(value, bool) and kind is not bool):
            raise self.wrong(key, kind.__name__)
        return value

    def _matching(self, key: str, pattern: re.Pattern[str], expected: str) -> re.Match[str]:
        """Return the match of a text field that fits the pattern as a whole. `expected` describes it in the error."""
        match = pattern.fullmatch(self.text(key))
        if match is None:
            raise self.wrong(key, expected)
        return match

    # Whether a field is there

    def has(self, key: str) -> bool:
        """Return whether the field is present, with any value."""
        return key in self.value

    def lacks(self, key: str) -> bool:
        """Return whether the field is missing or null."""
        return self.value.get(key) is None

    def is_null(self, key: str) -> bool:
        """Return whether the field is present and null. For a missing field this is False, so reading it fails."""
        return self.has(key) and self.lacks(key)

    # Fields with one value

    def text(self, key: str) -> str:
        return self._get(key, str)

    def name(self, key: str) -> str:
        """Return a field that holds an instance ID, a cluster name, a nonce or a token."""
        return self._matching(key, NAME, "a name")[0]

    def sha256(self, key: str) -> str:
        return self._matching(key, SHA256, "a SHA-256 digest in hex")[0]

    def peer_url(self, key: str) -> PeerUrl:
        match = self._matching(key, PEER_URL, "a URL such as https://10.0.1.5:2380")
        if not 0 < int(match[1]) < 1 << 16:
            raise self.wrong(key, "a port from 1 to 65535")
        return PeerUrl(match[0])

    def choice[Choice: StrEnum](self, key: str, kind: type[Choice]) -> Choice:
        """Return the member of the enum `kind` whose value the field has."""
        with suppress(ValueError):
            return kind(self.text(key))
        raise self.wrong(key, f"one of {', '.join(kind)}")

    def integer(self, key: str, least: int = 0) -> int:
        number = self._get(key, int)
        if not least <= number <= MAX_UINT64:
            raise self.wrong(key, f"a 64-bit number of at least {least}")
        return number

    def flag(self, key: str) -> bool:
        return self._get(key, bool)

    def hexadecimal(self, key: str) -> int:
        """Return a field that holds an ID in hex, as etcdctl prints it."""
        return int(self._matching(key, HEXADECIMAL, "a 64-bit ID in hex")[0], 16)

    def time(self, key: str) -> datetime:
        """Return a field that holds a time with its zone, converted to UTC."""
        with suppress(ValueError):
            moment = datetime.fromisoformat(self.text(key))
            if moment.tzinfo is not None and moment.year in YEARS:
                return moment.astimezone(UTC)
        raise self.wrong(key, "a time with its zone")

    # Objects and lists

    def mapping(self, key: str) -> dict[str, Any]:
        """Return a nested object without checking its content."""
        return self._get(key, dict)

    def within(self, key: str) -> Document:
        """Return a nested object as a Document."""
        return Document(self.mapping(key))

    def sequence[T](self, key: str, read: Callable[[Document, str], T]) -> tuple[T, ...]:
        """Return a list, reading each element with an accessor: `doc.sequence("names", Document.text)`."""
        # An accessor reads a field of a document, so each element is wrapped in one. Its errors then name the list.
        return tuple(read(Document({key: element}), key) for element in self._get(key, list))

    def table[Key, T](
        self, key: str, read_key: Callable[[Document, str], Key], read: Callable[[Document, str], T]
    ) -> dict[Key, T]:
        """Return an object as a dict, reading its keys with `read_key` and its values with `read`.

        An empty object is an error. Where that is allowed, the caller must test `mapping(key)` first.
        """
        pairs = self.mapping(key).items()
        entries = {read_key(Document({key: name}), key): read(Document({key: value}), key) for name, value in pairs}
        has_duplicates = len(entries) < len(pairs)  # two keys may be read as one, such as the IDs `0a` and `a`
        if not entries or has_duplicates:
            raise self.wrong(key, "at least one entry, and no duplicates")
        return entries
