"""The file into which an agent downloads a replay's base, while another agent replays on that snapshot.

The replay's result differs little from its base. So the result's download takes this file over, and writes only the
difference (`DataRoot.reuse_for_download`). The file may be incomplete or wrong, and never counts as a snapshot.

No task waits for the base's download, which may hang in S3. That download ends when its file loses its name:

1. For each piece, the download opens and locks the file, and writes only if the file still has its name.
2. Another task renames the file, and then takes the lock once (`await_last_write`). No write can follow that.
"""

import fcntl
import os
from contextlib import suppress
from pathlib import Path
from typing import IO

from agent.system.overwriting import Overwriter

SYNC_BYTES = 64 << 20
"""The file is synced after so many bytes. Otherwise the kernel would leave much of the writing to the restore."""


class BaseFile:
    """One download into the file at `path`, which is created unless an earlier download has left it. Raises OSError."""

    def __init__(self, path: Path) -> None:
        os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o600))
        self._path = path
        self._overwriter = Overwriter()
        self._synced_bytes = 0

    def write(self, piece: bytes) -> None:
        """Write the next piece. Raise FileNotFoundError if the file was taken over or deleted."""
        with self._path.open("r+b", buffering=0) as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            if not os.path.samestat(os.fstat(file.fileno()), self._path.stat()):
                raise FileNotFoundError(self._path)

            try:
                self._overwriter.write(file, piece)
                self._sync_if_due(file)
            except OSError:
                # Linux reports a failed sync only once, and may still show the lost bytes in memory. So no later
                # download may keep any of them. This also frees a full disk.
                with suppress(OSError):
                    self._path.unlink()
                file.truncate(0)
                raise

    def _sync_if_due(self, file: IO[bytes]) -> None:
        if self._overwriter.size_bytes - self._synced_bytes >= SYNC_BYTES:
            os.fsync(file)
            self._synced_bytes = self._overwriter.size_bytes


def await_last_write(renamed: Path) -> None:
    """Wait until a base's download no longer writes to this file, which has just lost its name. Raise OSError."""
    with renamed.open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
