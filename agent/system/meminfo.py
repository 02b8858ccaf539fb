"""Reads the machine's memory figures."""

import re
from pathlib import Path


def memory_bytes(field: str) -> int | None:
    """Return a field of /proc/meminfo, such as `MemAvailable`, or None if it cannot be read."""
    try:
        found = re.search(rf"^{field}: +(\d+) kB$", Path("/proc/meminfo").read_text(encoding="ascii"), re.MULTILINE)
    except OSError:
        return None
    return None if found is None else int(found[1]) * 1024
