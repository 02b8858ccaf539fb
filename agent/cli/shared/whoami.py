"""Names the operator in the records that commands write."""

from __future__ import annotations

import getpass
import os
import socket


def whoami() -> str:
    """Return `user@host`. A user without a name, as in some containers, is given by its UID."""
    try:
        user = getpass.getuser()
    except (KeyError, OSError):
        user = str(os.getuid())
    return f"{user}@{socket.gethostname()}"
