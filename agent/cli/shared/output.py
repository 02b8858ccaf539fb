"""Formats what several commands print."""

from __future__ import annotations

import json
from typing import Any


def print_json(**fields: Any) -> None:
    print(json.dumps(fields, indent=2))
