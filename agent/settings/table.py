"""The kind of value that maps names to texts: tags, and etcd's flags.

Some forms were probably meant otherwise than they are read, such as `Key=a,Value=b`. If a release ran with such a form,
it keeps its meaning and `doubt` says what is wrong. Any other doubtful form is refused.
"""

import json
import math
import re
import reprlib
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from agent.model.documents import within_nesting_limit
from agent.settings import toml as settings_toml
from agent.settings.kinds import InvalidValue, Text, quoted

Entries = tuple[tuple[str, str], ...]


class InvalidEntries(InvalidValue):
    """All invalid entries of a table, each with what was expected, and the valid rest."""

    def __init__(self, invalid: Sequence[tuple[object, InvalidValue]], valid: Entries) -> None:
        super().__init__(str(invalid[0][1]))
        self.invalid = invalid
        self.valid = valid


@dataclass(frozen=True, slots=True)
class Table:
    """A mapping of strings to strings: a TOML table, `a=1,b=2`, a JSON object, or AWS's list of Key and Value."""

    expected: str
    key: Text
    value: Text
    why_refused: Callable[[str], str] | None = None
    """Returns why a valid name is refused, or nothing."""
    max_entries: int = 50
    exact_values: bool = True
    """Whether values are compared as text. A fraction is then refused, because TOML reads 1.10 as 1.1."""

    def read(self, raw: object) -> Entries:
        if isinstance(raw, str):
            return self._undoubted(self.read_text(raw), raw)
        if isinstance(raw, dict):
            return self._entries(list(raw.items()))
        if isinstance(raw, list) and all(isinstance(each, dict) and each.keys() == {"Key", "Value"} for each in raw):
            return self._entries([(each["Key"], each["Value"]) for each in raw])
        raise InvalidValue(self.expected)

    def read_text(self, text: str) -> Entries:
        if pairs := _pairs(text):
            entries = self.read(dict(pairs))
            return entries if dict(entries) == dict(pairs) else self._undoubted(entries, text)
        if not text.lstrip().startswith(("{", "[")):
            if pairs is None:
                raise InvalidValue(self.expected, "each part between commas must be NAME=VALUE")
            return ()
        try:
            table = settings_toml.parse(f"table = {text}")["table"]
        except ValueError:
            return self._json(text)
        return self.read(table)

    def doubt(self, entries: Entries, raw: object) -> str:
        """Return why `raw`, which was read as `entries`, was probably meant otherwise, or ""."""
        names = {name.strip("[{\"' ").lower() for name, _ in entries}
        if names & {"key", "name"} and names & {"value", "values"}:
            return "the AWS CLI's words for a name and its value are taken as two names"

        pairs = (_pairs(raw) if isinstance(raw, str) else None) or []
        if len(dict(pairs)) < len(pairs):
            return "a name is given twice, and only its last value counts"
        if any(re.search(r"""^[\["']""", name) or re.fullmatch(r"""(["']).*\1""", value) for name, value in pairs):
            return "quotes and brackets are taken as part of a name or a value"
        if any(re.search(r"[ ;][\w.:/-]+=", value) for _, value in pairs):
            return "only a comma separates entries, not a space or a semicolon"

        return ""

    def toml(self, value: object) -> str:
        assert isinstance(value, tuple)
        inside = ", ".join(f"{quoted(k)} = {quoted(v)}" for k, v in value)
        return f"{{ {inside} }}" if inside else "{}"

    def _json(self, text: str) -> Entries:
        try:
            document = within_nesting_limit(lambda: json.loads(text, object_pairs_hook=self._without_repeats))
        except InvalidValue:
            raise
        except ValueError:
            raise InvalidValue(self.expected, "that is neither TOML nor JSON") from None
        return self._undoubted(self.read(document), document)

    def _undoubted(self, entries: Entries, raw: object) -> Entries:
        if cause := self.doubt(entries, raw):
            raise InvalidValue(self.expected, cause)
        return entries

    def _entries(self, given: Sequence[tuple[object, object]]) -> Entries:
        if len(given) > self.max_entries:
            raise InvalidValue(self.expected, f"that is more than {self.max_entries} entries")

        valid = []
        invalid = []
        for key, value in given:
            try:
                valid.append(self._entry(key, value))
            except InvalidValue as error:
                invalid.append(({key: value} if isinstance(key, str) else key, error))

        entries = tuple(sorted(self._without_repeats(valid).items()))
        if invalid:
            raise InvalidEntries(invalid, entries)

        return entries

    def _entry(self, key: object, value: object) -> tuple[str, str]:
        if isinstance(value, dict) and value:
            raise InvalidValue(self.expected, f"{reprlib.repr(key)} is read as a table: a name with a dot needs quotes")
        try:
            name, text = self.key.read(key), self.value.read(self._as_text(value))
        except InvalidValue as error:
            which = f"for {reprlib.repr(key)}: " if isinstance(key, str) else ""
            raise InvalidValue(self.expected, f"{which}{error}") from None
        if self.why_refused and (why := self.why_refused(name)):
            raise InvalidValue(f"no such entry: {why}")
        return name, text

    def _as_text(self, value: object) -> object:
        """Return a boolean, a number or a list as a command line has it. Return any other value as it is."""
        if isinstance(value, int) and abs(value) < 1 << 64:
            return str(value).lower()
        if isinstance(value, float) and math.isfinite(value):
            if self.exact_values:
                raise InvalidValue(self.value.expected, "put the number in quotes, or 1.10 would be read as 1.1")
            return str(int(value) if value.is_integer() else value)
        if isinstance(value, list) and not self.exact_values:
            with suppress(TypeError):
                return ",".join(value)
        return value

    def _without_repeats(self, pairs: Iterable[tuple[str, str]]) -> dict[str, str]:
        found: dict[str, str] = {}
        for name, value in pairs:
            if name in found:
                raise InvalidValue(self.expected, f"{reprlib.repr(name)} is given twice")
            found[name] = value
        return found


def _pairs(text: str) -> list[tuple[str, str]] | None:
    """Return the names and values of a text such as `a=1,b=2`, or None if it has another form."""
    parts = [part.partition("=") for part in text.split(",") if part.strip()]
    if text.lstrip().startswith("{") or not all(equals for _, equals, _ in parts):
        return None
    return [(name.strip(), value.strip()) for name, _, value in parts]
