"""Parses TOML settings within limits on size, nesting and number of keys.

`read` is for a settings file, and applies all three limits. `parse` is also used for a single value or line, and limits
only the nesting. `NESTING`, `SETTINGS_FILE` and `SETTINGS_KEYS` are those limits, and `.most` is a limit's number.
"""

from __future__ import annotations

import re
import tomllib
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from typing import Any

from agent.model.documents import within_nesting_limit
from agent.model.limits import NESTING, SETTINGS_FILE, SETTINGS_KEYS
from agent.settings.pasted import fix_for_line
from agent.system import bounded_reads
from agent.system.encoding import encoding_of

# One part of a dotted key, with its dot: a bare word, or a text in double or single quotes.
KEY_PART = r"""[ \t]*+(?:[\w-]++|"(?:[^"\\\n]|\\.)*+"|'[^'\n]*+')[ \t]*+\."""
DEEP_KEY = re.compile(rf"(?:^|[\[{{,])(?:{KEY_PART}){{{NESTING.most}}}", re.MULTILINE)
"""Matches a key such as `a.b.c.…` with too many parts: at the start of a line, or after `[`, `{` or a comma.

It is checked before parsing, because tomllib's cost is quadratic in the number of a key's parts.
"""


def read(path: Path) -> dict[str, Any]:
    """Return the tables of a file, which may start with a byte order mark. Raise OSError or ValueError.

    A syntax error gets a note (`add_note`) for each known mistake in the file, which says how to correct it.
    """
    content = bounded_reads.file(path, SETTINGS_FILE)
    text = content.decode(encoding_of(content))
    try:
        tables = parse(text)
    except tomllib.TOMLDecodeError as error:
        for fix in _fixes(text):
            error.add_note(fix)
        raise

    setting_count = sum(len(table) for table in tables.values() if isinstance(table, dict))
    SETTINGS_KEYS.check(len(tables) + setting_count)  # the sections count too
    return tables


def parse(text: str) -> dict[str, Any]:
    """Return the tables of a TOML text. Raise only ValueError."""
    if DEEP_KEY.search(text):
        raise NESTING.exceeded()
    return within_nesting_limit(lambda: tomllib.loads(text))


def _fixes(text: str) -> Iterator[str]:
    """Return a text such as "lines 3, 7: FIX" for each known mistake in a file that does not parse.

    No line is quoted, because it may hold a secret.
    """
    # tomllib stops at the first error, so parse each line alone. A line of a value that spans several lines fails too,
    # but is reported only if it looks like a known mistake. To bound the work, try only as many lines as a file may
    # have keys.
    lines_by_fix: dict[str, list[str]] = {}
    for number, line in enumerate(islice(text.split("\n"), SETTINGS_KEYS.most), start=1):
        try:
            parse(f"{line}\n")
        except ValueError:
            lines_by_fix.setdefault(fix_for_line(line), []).append(str(number))

    # `fix_for_line` returns "" for a line in which it recognises no mistake. Those lines are left out.
    return (f"line{'s' * (len(lines) > 1)} {', '.join(lines)}: {fix}" for fix, lines in lines_by_fix.items() if fix)
