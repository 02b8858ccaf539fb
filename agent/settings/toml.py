"""Parses TOML settings within limits on size, nesting and number of keys.

`read` is for a settings file, and applies all three limits. `parse` is also used for a single value, and limits only
the nesting. `NESTING`, `SETTINGS_FILE` and `SETTINGS_KEYS` are those limits, and `.most` is a limit's number.
"""

import re
import tomllib
from pathlib import Path
from typing import Any

from agent.model.documents import within_nesting_limit
from agent.model.limits import NESTING, SETTINGS_FILE, SETTINGS_KEYS
from agent.model.lookalikes import line_at, lookalikes_at
from agent.system import bounded_reads

# One part of a dotted key, with its dot: a bare word, or a text in double or single quotes.
KEY_PART = r"""[ \t]*+(?:[\w-]++|"(?:[^"\\\n]|\\.)*+"|'[^'\n]*+')[ \t]*+\."""
DEEP_KEY = re.compile(rf"(?:^|[\[{{,])(?:{KEY_PART}){{{NESTING.most}}}", re.MULTILINE)
"""Matches a key such as `a.b.c.…` with too many parts: at the start of a line, or after `[`, `{` or a comma.

It is checked before parsing, because tomllib's cost is quadratic in the number of a key's parts.
"""

BARE_VALUE = re.compile(r"""[ \t]*[\w.-]+[ \t]*=[ \t]*(?P<value>[^\s"'\[{#].*)""")
"""Matches a line whose value is in neither quotes nor brackets."""


def read(path: Path) -> dict[str, Any]:
    """Return the tables of a file. Raise OSError, UnicodeError if it is not in UTF-8, or another ValueError."""
    text = bounded_reads.file(path, SETTINGS_FILE).decode("utf-8-sig")
    if "\0" in text:  # UTF-16 without a byte order mark decodes too, with a NUL beside each letter
        raise UnicodeError
    tables = parse(text)

    setting_count = sum(len(table) for table in tables.values() if isinstance(table, dict))
    SETTINGS_KEYS.check(len(tables) + setting_count)  # the sections count too
    return tables


def parse(text: str) -> dict[str, Any]:
    """Return the tables of a TOML text. Raise only ValueError."""
    if DEEP_KEY.search(text):
        raise NESTING.exceeded()
    return within_nesting_limit(lambda: tomllib.loads(text))


def remedy(error: ValueError) -> str:
    """Return what to change in the line of a syntax error, or "" if that is unknown. It quotes no value."""
    if not isinstance(error, tomllib.TOMLDecodeError):
        return ""
    if retype := lookalikes_at(error.doc, error.pos):
        return retype

    # The line's mistake may be another, such as a repeated key, so its value is tried alone.
    bare = BARE_VALUE.match(line_at(error.doc, error.pos))
    try:
        parse(f"value = {bare['value']}" if bare else "")
    except ValueError:
        return "put the value in quotes, unless it is a number, true or false"
    return ""
