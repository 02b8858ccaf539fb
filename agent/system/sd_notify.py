"""Reports this process's state to systemd (sd_notify(3)), one datagram per event. Does nothing without systemd.

- Nothing here raises, because managing etcd must not depend on systemd receiving an event.
- systemd's watchdog kills the agent if it reports no progress for too long. Call `progress` only from the code that
  makes that progress. A timer would go on reporting while the loop is stuck.
"""

import os
import socket
from collections.abc import Mapping
from contextlib import suppress
from datetime import timedelta

TIMEOUT_SECONDS = 1.0
"""The send timeout. systemd normally reads at once, and the next event replaces a lost one."""

LONGEST_STATUS = 300  # characters; a longer status is cut off


class Notifier:
    """A sender to the socket that systemd names in NOTIFY_SOCKET. `status` is the line of `systemctl status`."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        address = environment.get("NOTIFY_SOCKET", "")
        # A leading @ stands for Linux's abstract socket namespace, whose addresses begin with a null byte.
        self._address = "\0" + address[1:] if address.startswith("@") else address
        self.watchdog = _watchdog(environment)
        """The time without progress after which systemd kills this process. None if there is no watchdog."""

    def ready(self, status: str) -> None:
        """Report that startup is complete. From now on the watchdog expects progress."""
        self._send("READY=1", _status(status))

    def progress(self, status: str) -> None:
        """Restart the watchdog's timer, and update the status line."""
        self._send("WATCHDOG=1", _status(status))

    def stopping(self) -> None:
        self._send("STOPPING=1", _status("stopping; etcd is left as it is"))

    def _send(self, *lines: str) -> None:
        if not self._address:
            return
        with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as out:
            out.settimeout(TIMEOUT_SECONDS)
            out.sendto("\n".join(lines).encode(errors="replace"), self._address)


def _status(text: str) -> str:
    """Format the status as one line, because systemd would read a second line as another variable."""
    words = " ".join(text.split())
    return f"STATUS={words if len(words) <= LONGEST_STATUS else words[: LONGEST_STATUS - 1] + '…'}"


def _watchdog(environment: Mapping[str, str]) -> timedelta | None:
    """Return the watchdog interval, or None if there is none or it is meant for another process.

    Without WATCHDOG_PID, it is meant for this process (sd_watchdog_enabled(3)).
    """
    microseconds = environment.get("WATCHDOG_USEC", "")
    pid = environment.get("WATCHDOG_PID", "")
    if not microseconds.isdecimal() or pid not in ("", str(os.getpid())):
        return None
    return timedelta(microseconds=int(microseconds))
