"""Sends structured events to journald's socket, using systemd's "Native Journal Protocol".

An event is either delivered whole, or `send` returns False. A slow or restarting journald blocks the sender only
briefly. No library is used, because the protocol is this small and the maintained libraries need libsystemd.
"""

import errno
import os
import re
import socket
import struct
from collections.abc import Mapping
from pathlib import Path

from agent.system import linux
from agent.system.terminal import escaped

SOCKET = Path("/run/systemd/journal/socket")
TIMEOUT_SECONDS = 1.0

# journald's rules for the name of a field.
MAX_NAME_LENGTH = 64
NOT_IN_NAMES = re.compile(r"[^A-Z0-9_]")


class Journal:
    """A sender of events. Thread-safe, because each event is one datagram on its own socket."""

    def __init__(self, path: Path = SOCKET) -> None:
        self._path = str(path)

    def send(self, fields: Mapping[str, str]) -> bool:
        """Send one event, and return whether journald's socket accepted it.

        The names are not checked here. Pass any name that is not a constant through `field_name` first.
        """
        event = b"".join(_field(name, value) for name, value in fields.items())
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as out:
                out.settimeout(TIMEOUT_SECONDS)
                out.connect(self._path)
                _send(out, event)
        except OSError:
            return False
        return True


def _send(out: socket.socket, event: bytes) -> None:
    """Send the event as a datagram, or as a sealed memfd if it is too large for one."""
    try:
        out.send(event)
    except OSError as error:
        if error.errno not in (errno.EMSGSIZE, errno.ENOBUFS):
            raise
        # The protocol's form for a large event: an empty datagram that carries the descriptor of a sealed file.
        memory = linux.memory_file("event")
        try:
            os.write(memory, event)
            linux.seal(memory)
            socket.send_fds(out, [b""], [memory])
        finally:
            os.close(memory)


def _field(name: str, value: str) -> bytes:
    """Encode a field as `NAME=value`, or in the length-prefixed form if the value has several lines."""
    # Escape control characters, because `journalctl -o cat` and `--all` would pass them to the operator's terminal.
    encoded = escaped(value).encode()
    if b"\n" not in encoded:
        return b"%s=%s\n" % (name.encode(), encoded)
    return b"%s\n%s%s\n" % (name.encode(), struct.pack("<Q", len(encoded)), encoded)


def field_name(name: str) -> str:
    """Return a name that journald accepts: capitals, digits and underscores, starting with a capital."""
    return NOT_IN_NAMES.sub("_", name.upper()).lstrip("_0123456789")[:MAX_NAME_LENGTH] or "FIELD"
