"""Converts values to JSON types for the log and the status pages, and hides secrets.

Secrets are hidden in two ways: a field with a secret's name loses its whole value, and any text loses the parts that
look like a credential.

Nothing here raises: logging an error must not cause another.
"""

import dataclasses
import math
import re
from collections.abc import Mapping
from collections.abc import Set as AbstractSet
from datetime import datetime, timedelta
from enum import Enum

from agent.model.limits import LOG_TEXT, clipped

HIDDEN = "[hidden]"

_SECRET_NAMES = re.compile(
    r"password|secret|credential|authorization|private_?key|access_?key|session_?token", re.IGNORECASE
)
_SECRET_TEXTS = re.compile(
    r"\b(?:AKIA|ASIA)[A-Z0-9]{16}\b"  # AWS access key IDs; botocore repeats them in some errors
    # The signature, token and credential of a presigned URL, and the signature in an Authorization header.
    r"|(?<=X-Amz-Signature=)[^&\s]+|(?<=X-Amz-Security-Token=)[^&\s]+|(?<=X-Amz-Credential=)[^&\s]+"
    r"|(?<=Signature=)[0-9a-f]{64}"
    # A PEM private key, up to the end of the text if that was cut off.
    r"|-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*PRIVATE KEY-----|$)",
    re.DOTALL,
)
_MAX_DEPTH = 12
"""How deep values are nested at most. It also ends the conversion of a value that contains itself."""


def without_secrets(text: str) -> str:
    """Return the text with everything that looks like a credential hidden."""
    return _SECRET_TEXTS.sub(HIDDEN, text)


def plain(value: object, depth: int = 0) -> object:
    """Convert a value to dict, list, str, int, float, bool and None. Durations become seconds, times ISO 8601.

    A subclass of int becomes its string. So a member ID is shown in hex, and stays exact: JSON readers lose digits
    above 2**53. Long texts are cut off. `depth` is the nesting so far.
    """
    # The order matters: a bool is also an int, and a member of a StrEnum or an IntEnum is also a str or an int.
    if value is None or isinstance(value, bool):
        return value
    if isinstance(value, str):
        return _text(value)
    if depth > _MAX_DEPTH:
        return "…"
    if isinstance(value, int | float):
        return _number(value)
    if isinstance(value, Enum):
        return plain(value.value, depth)
    if isinstance(value, datetime):
        return value.isoformat()
    if isinstance(value, timedelta):
        return value.total_seconds()

    return _container(value, depth + 1)


def _text(value: object) -> str:
    """Return the value's text, with secrets hidden and then cut off. Cutting first could leave half a secret."""
    return clipped(without_secrets(str(value)), LOG_TEXT.most)


def _number(value: float) -> object:
    """Return a number that JSON can hold as it is. A subclass, NaN and infinity become text."""
    if type(value) not in (int, float):
        return str(value)
    return value if isinstance(value, int) or math.isfinite(value) else str(value)


def _container(value: object, depth: int) -> object:
    """Convert a dataclass or a collection, and hide values under secret names. Anything else becomes text."""
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        value = {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    if isinstance(value, Mapping):
        return {
            str(key): HIDDEN if _SECRET_NAMES.search(str(key)) else plain(inner, depth) for key, inner in value.items()
        }
    if isinstance(value, AbstractSet):
        return sorted((plain(inner, depth) for inner in value), key=str)
    if isinstance(value, list | tuple):
        return [plain(inner, depth) for inner in value]
    if isinstance(value, bytes | bytearray):
        return f"{len(value)} bytes"

    try:
        return _text(value)
    except Exception:  # noqa: BLE001 - a broken __str__ must not crash the agent
        return f"<{type(value).__name__}>"
