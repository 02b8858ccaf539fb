"""Writes the agent's settings as TOML. Supports only the value types that the configuration uses.

`tomllib` reads the output back as the same value, which a test checks.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any


def render(sections: Mapping[str, Mapping[str, Any]]) -> str:
    """Return TOML for sections of strings, numbers, booleans, lists and tables."""
    return "\n".join(_section(name, values) for name, values in sections.items())


def _section(name: str, values: Mapping[str, Any]) -> str:
    lines = [f"[{name}]", *(f"{_text(key)} = {_value(value)}" for key, value in values.items())]
    return "\n".join(lines) + "\n"


def _value(value: Any) -> str:
    if isinstance(value, Mapping):
        return "{ " + ", ".join(f"{_text(key)} = {_value(entry)}" for key, entry in value.items()) + " }"
    if isinstance(value, list | tuple):
        return "[" + ", ".join(_value(entry) for entry in value) + "]"
    if isinstance(value, str):
        return _text(value)
    if isinstance(value, bool | int | float):
        return json.dumps(value)
    raise TypeError(f"cannot write {value!r} as TOML")


def _text(text: str) -> str:
    """Return a TOML string. It is a JSON string, except that TOML has no surrogate pairs and needs DEL escaped."""
    return json.dumps(text, ensure_ascii=False).replace("\x7f", "\\u007f")
