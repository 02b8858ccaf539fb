"""Reads the settings that map names to texts: `discovery.tags`, and etcd's flags in `etcd.extra`.

A value is *doubtful* if it parses, but was probably meant otherwise. `Key=a,Value=b` is the AWS CLI's way to write the
tag a=b, but is read here as two tags, named Key and Value. `Table.doubt` finds such values. Whether a doubtful value is
refused depends on its form, because an upgrade of the agent must not refuse the settings of a running cluster:

- A cluster may run with a doubtful value in a TOML table, or in `a=1,b=2` in a variable or a flag, because the last
  release accepts those. So they are accepted here. The loader calls `Table.doubt` afterwards, and only warns.
- A doubtful value is refused in JSON, in a string in the file, or with a name that needs normalising.
"""

import json
import math
import re
import reprlib
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from agent.model.documents import within_nesting_limit
from agent.model.limits import SETTING_ENTRIES
from agent.settings import toml as settings_toml
from agent.settings.kinds import InvalidValue, Text, quoted

Entries = tuple[tuple[str, str], ...]
"""A table's names and values, sorted by name."""


class InvalidEntries(InvalidValue):
    """The error for a table of which some entries are invalid.

    `invalid` has each such entry with its error, and is never empty. `valid` has the other entries, so that
    `config check` can go on to test them.
    """

    def __init__(self, invalid: Sequence[tuple[object, InvalidValue]], valid: Entries) -> None:
        super().__init__(str(invalid[0][1]))
        self.invalid = invalid
        self.valid = valid


@dataclass(frozen=True, slots=True)
class Table:
    """A mapping of strings to strings: a TOML table, `a=1,b=2`, a JSON object, or AWS's list of Key and Value."""

    expected: str  # what an error message says that the whole table should be
    key: Text  # the kind of each name
    value: Text  # the kind of each value
    why_refused: Callable[[str], str] | None = None
    """Returns why a valid name is refused, or ""."""
    max_entries: int = SETTING_ENTRIES.most
    exact_values: bool = True
    """Whether a value must keep its exact spelling, as a tag's must.

    If so, a number with a fraction is refused, because TOML reads 1.10 as 1.1. Otherwise such a number is accepted, and
    so is a list, which is joined with commas.
    """

    def read(self, raw: object) -> Entries:
        """Return the entries of a parsed TOML or JSON value: a string, a table or AWS's list. Raise InvalidValue."""
        if isinstance(raw, str):
            return self._refuse_if_doubtful(self.read_text(raw), raw)
        if isinstance(raw, dict):
            return self._entries(list(raw.items()))
        if isinstance(raw, list) and all(isinstance(tag, dict) and tag.keys() == {"Key", "Value"} for tag in raw):
            return self._entries([(tag["Key"], tag["Value"]) for tag in raw])
        raise InvalidValue(self.expected)

    def read_text(self, text: str) -> Entries:
        """Return the entries of a text, as a variable or a flag gives it. Raise InvalidValue.

        Each form is parsed into a dictionary or a list, which `read` then checks.
        """

        # 1. `a=1,b=2`. If no name had to be normalised, a cluster may run with the text, so it is not refused even
        # if it is doubtful. That includes a repeated name, of which `dict` keeps the last value.
        if pairs := _pairs(text):
            entries = self.read(dict(pairs))
            is_as_given = dict(entries) == dict(pairs)
            return entries if is_as_given else self._refuse_if_doubtful(entries, text)

        # 2. Any other text without brackets is invalid, unless it is blank, which means an empty table.
        if not text.lstrip().startswith(("{", "[")):
            if text.replace(",", "").strip():
                raise InvalidValue(self.expected, "each part between commas must be NAME=VALUE")
            return ()

        # 3. TOML, or else JSON.
        try:
            table = settings_toml.parse(f"table = {text}")["table"]
        except ValueError:
            return self._json(text)
        return self.read(table)

    def doubt(self, entries: Entries, raw: object) -> str:
        """Return why the given value `raw`, which was read as `entries`, was probably meant otherwise, or ""."""
        # The strip removes what sticks to a name if a text such as `[{Key=a,Value=b}]` is split at its commas.
        names = {name.strip("[{\"' ").lower() for name, _ in entries}
        if names & {"key", "name"} and names & {"value", "values"}:  # Key=a,Value=b
            return "the AWS CLI's words for a name and its value are taken as two names"

        # The other mistakes occur only in the form `a=1,b=2`.
        pairs = _pairs(raw) if isinstance(raw, str) else []
        if len(dict(pairs)) < len(pairs):  # a=1,a=2
            return "a name is given twice, and only its last value counts"
        if any(re.search(r"""^[\["']""", name) or re.fullmatch(r"""(["']).*\1""", value) for name, value in pairs):
            return "quotes and brackets are taken as part of a name or a value"  # a="1"
        if any(re.search(r"[ ;][\w.:/-]+=", value) for _, value in pairs):  # a=1;b=2
            return "only a comma separates entries, not a space or a semicolon"

        return ""

    def toml(self, value: object) -> str:
        """Return the entries as an inline TOML table."""
        assert isinstance(value, tuple)
        inside = ", ".join(f"{quoted(name)} = {quoted(text)}" for name, text in value)
        return f"{{ {inside} }}" if inside else "{}"

    def _json(self, text: str) -> Entries:
        """Return the entries of a JSON text. Raise InvalidValue if it is invalid or doubtful, or repeats a name."""
        try:
            document = within_nesting_limit(lambda: json.loads(text, object_pairs_hook=self._without_repeats))
        except InvalidValue:  # from `_without_repeats`. The next clause would catch it too, and replace its message
            raise
        except ValueError:
            raise InvalidValue(self.expected, "that is neither TOML nor JSON") from None
        return self._refuse_if_doubtful(self.read(document), document)

    def _refuse_if_doubtful(self, entries: Entries, raw: object) -> Entries:
        """Return the entries, or raise InvalidValue if `raw` was probably meant otherwise."""
        if cause := self.doubt(entries, raw):
            raise InvalidValue(self.expected, cause)
        return entries

    def _entries(self, given: Sequence[tuple[object, object]]) -> Entries:
        """Check each name and value, and return them sorted. Raise InvalidEntries with all that are invalid."""
        if len(given) > self.max_entries:
            raise InvalidValue(self.expected, f"that is more than {self.max_entries} entries")

        valid = []
        invalid = []
        for key, value in given:
            try:
                valid.append(self._entry(key, value))
            except InvalidValue as error:
                shown = {key: value} if isinstance(key, str) else key  # what the problem quotes
                invalid.append((shown, error))

        # Two different spellings may have become the same name when they were normalised.
        entries = tuple(sorted(self._without_repeats(valid).items()))
        if invalid:
            raise InvalidEntries(invalid, entries)

        return entries

    def _entry(self, key: object, value: object) -> tuple[str, str]:
        """Return one entry in its normal form. Raise InvalidValue."""
        # TOML reads the unquoted `a.b = "c"` as the table `a = { b = "c" }`.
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
        # A boolean is an int too, and becomes "true" or "false". A huge number stays as it is, and is refused later,
        # because Python cannot turn thousands of digits into text.
        if isinstance(value, int) and abs(value) < 1 << 64:
            return str(value).lower()
        if isinstance(value, float) and math.isfinite(value):
            if self.exact_values:
                raise InvalidValue(self.value.expected, "put the number in quotes, or 1.10 would be read as 1.1")
            return str(int(value) if value.is_integer() else value)
        if isinstance(value, list) and not self.exact_values:
            with suppress(TypeError):  # a list of other things than texts stays as it is, and is refused later
                return ",".join(value)
        return value

    def _without_repeats(self, pairs: Iterable[tuple[str, str]]) -> dict[str, str]:
        """Return the pairs as a dictionary. Raise InvalidValue if a name is given twice."""
        table: dict[str, str] = {}
        for name, value in pairs:
            if name in table:
                raise InvalidValue(self.expected, f"{reprlib.repr(name)} is given twice")
            table[name] = value
        return table


def _pairs(text: str) -> list[tuple[str, str]]:
    """Return the names and values of a text such as `a=1,b=2`. The list is empty for a text of any other form."""
    parts = [part.partition("=") for part in text.split(",") if part.strip()]
    if text.lstrip().startswith("{") or not all(equals for _, equals, _ in parts):
        return []
    return [(name.strip(), value.strip()) for name, _, value in parts]
