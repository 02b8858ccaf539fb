"""Names the characters that look right in an editor, and that a parser refuses. Web pages and chats bring them in."""

import re
import unicodedata

from agent.model.units import all_of

_LOOKALIKE = re.compile(
    "[\u00a0\u00ab\u00ad\u00b4\u00bb\u2000-\u201f\u2028-\u202f\u2032\u2033\u205f-\u2064\u2066-\u2069\u2212\u3000\ufeff]"
)
"""Typographic spaces, dashes and quotes, and invisible characters."""


def lookalikes(text: str) -> str:
    """Return a request to replace the typographic spaces, quotes and dashes in the text, or "" if it has none."""
    names = [
        f"the {unicodedata.name(character).lower()} (U+{ord(character):04X})"
        for character in sorted({*_LOOKALIKE.findall(text)})
    ]
    return f"retype {all_of(names)} in plain ASCII" if names else ""


def lookalikes_at(document: str, position: int) -> str:
    """Return that request for the line of a syntax error, or "". One that follows the error cannot have caused it."""
    line_up_to_error = document[document.rfind("\n", 0, position) + 1 : position + 1]
    return lookalikes(line_at(document, position)) if _LOOKALIKE.search(line_up_to_error) else ""


def line_at(document: str, position: int) -> str:
    """Return the line that has this position. Its line break belongs to it, but is left out."""
    return document[document.rfind("\n", 0, position) + 1 :].partition("\n")[0]
