"""In whose name an operator's command writes."""

from __future__ import annotations

import getpass
import os
import socket


def whoami() -> str:
    """`user@host`; in a container the user may have a number and no name."""
    try:
        user = getpass.getuser()
    except (KeyError, OSError):
        user = str(os.getuid())
    return f"{user}@{socket.gethostname()}"
