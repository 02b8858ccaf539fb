"""Formats what several commands print."""

from __future__ import annotations

import json
from typing import Any


def age(seconds: float) -> str:
    """Return the age in the largest unit that gives a value of at least 2."""
    for unit, length in (("d", 86400), ("h", 3600), ("min", 60)):
        if seconds >= 2 * length:
            return f"{seconds / length:.0f} {unit}"
    return f"{seconds:.0f} s"


def print_json(**fields: Any) -> None:
    print(json.dumps(fields, indent=2))
