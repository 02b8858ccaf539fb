"""Reads the files that users keep and may edit. An error names the file and the cause."""

import json
import unicodedata
from dataclasses import MISSING, fields
from pathlib import Path
from typing import Any, get_origin

from deploy.programs import Failed

KINDS = {str: "text in quotes", bool: "true or false", int: "a whole number", list: "a list", dict: "an object"}


class Damaged(Exception):
    """A file is text, but has the wrong content. The message is the cause; the caller knows what to do."""


def text_of(file: Path) -> str:
    """Return a file's text, without the byte order mark that editors on Windows write."""
    try:
        return file.read_text(encoding="utf-8-sig")
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise Failed(f"{file} is not UTF-8 text (line {line}). Save it as UTF-8, and repeat your command.") from None
    except OSError as error:
        raise Failed(f"{file} cannot be read ({error.strerror}). Fix that, and repeat your command.") from None


def not_ascii(text: str) -> str:
    """Return a remark that names the text's first character beyond ASCII, or "". It may look right, or be invisible."""
    odd = next((character for character in text if not character.isascii()), None)
    return "" if odd is None else f" (it has the {unicodedata.name(odd, 'character').lower()}, U+{ord(odd):04X})"


def record_in(file: Path, kind: type) -> dict[str, Any]:
    """Return the JSON object in a file, which has the fields of that dataclass. Raise Damaged if it does not."""
    try:
        record = json.loads(text_of(file), object_pairs_hook=_without_repeats)
    except json.JSONDecodeError as error:
        character = error.doc[error.pos : error.pos + 1]
        raise Damaged(f"line {error.lineno}, column {error.colno}: {error.msg}{not_ascii(character)}") from None
    if not isinstance(record, dict):
        raise Damaged("it is no JSON object")

    known = {field.name: field for field in fields(kind)}
    for name, value in record.items():
        if name not in known:
            raise Damaged(f'"{name}" is none of {", ".join(known)}')
        wanted: Any = get_origin(known[name].type) or known[name].type
        if type(value) is not wanted:
            raise Damaged(f'"{name}" must be {KINDS[wanted]}')
    for name, field in known.items():
        if name not in record and field.default is MISSING and field.default_factory is MISSING:
            raise Damaged(f'"{name}" is missing')
    return record


def _without_repeats(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Return an object. A merge can leave two values for a name, and JSON would silently take the last."""
    names = [name for name, _ in pairs]
    for name in names:
        if names.count(name) > 1:
            raise Damaged(f'"{name}" appears twice')
    return dict(pairs)
