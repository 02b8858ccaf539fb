"""Creates a file that an operator has named. It appears whole or not at all, and only its owner may read it.

Call `NewFile.check` before slow work, such as a download, so that a wrong path is refused early. Then write the file
within `NewFile.writing`.
"""

import errno
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from agent.model.faults import Refused
from agent.model.known import UnknownReason
from agent.model.units import size
from agent.system import durable_files
from agent.system.signals import interrupted_by_signals
from agent.system.temporary_folder import SPARE_BYTES

NO_HARD_LINKS = (errno.EPERM, errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOSYS)
"""The errors of `link` on a filesystem without hard links, such as exFAT."""


@dataclass(frozen=True, slots=True)
class NewFile:
    """A file to create. A method that fails raises Refused, and leaves the folder as it was.

    The exception is a failure of the folder's last sync: the file is then in place, and the message says so.
    """

    path: Path
    overwrite: bool = False

    def check(self, size_bytes: int = 0) -> None:
        """Raise Refused if the path cannot be written, or if a file of this size would nearly fill its disk.

        Some room must remain, because etcd may use the same disk.
        """
        path = self.path
        folder = self.path.parent
        with durable_files.refusing(f"cannot write {path}"):
            if os.path.lexists(path) and (path.is_symlink() or not path.is_file()):
                raise _refused(f"{path} is not a regular file: name a file to create")
            self._refuse_existing()
            free = shutil.disk_usage(folder).free

        if not os.access(folder, os.W_OK | os.X_OK):
            raise _refused(f"cannot write {path}: {folder} is not a folder that this user may write to")
        if free < size_bytes + SPARE_BYTES:
            needs = f"the file needs {size(size_bytes)}, with {size(SPARE_BYTES)} to spare"
            raise _refused(f"cannot write {path}: {size(free)} are free there, and {needs}; name another folder")

    @contextmanager
    def writing(self) -> Iterator[IO[bytes]]:
        """Provide a file in a hidden folder beside the path, and move it to the path if the block succeeds."""
        # A link or a rename works only within one filesystem, so the hidden folder is beside the path. It is deleted on
        # every exit, also on SIGTERM, which `interrupted_by_signals` treats like Ctrl-C.
        with (
            interrupted_by_signals(),
            durable_files.refusing(f"{self.path} was not written"),
            tempfile.TemporaryDirectory(prefix=".etcd-asg-agent-", dir=self.path.parent) as folder,
        ):
            partial = Path(folder) / "partial"
            with os.fdopen(os.open(partial, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600), "r+b", buffering=0) as file:
                yield file
                os.fsync(file.fileno())
            self._put_in_place(partial)
        durable_files.sync_after(self.path.parent, f"{self.path} is written, but may not survive a power loss")

    def _put_in_place(self, partial: Path) -> None:
        """Give the finished file its name."""
        # Unlike a rename, a link fails if another process has created the file meanwhile, so nothing is overwritten.
        # A filesystem without hard links needs the rename, and only `_refuse_existing` then protects such a file.
        if not self.overwrite:
            try:
                os.link(partial, self.path)
            except OSError as error:
                self._refuse_existing()
                if error.errno not in NO_HARD_LINKS:
                    raise
            else:
                return  # the name `partial` is deleted with its folder
        partial.replace(self.path)

    def _refuse_existing(self) -> None:
        if not self.overwrite and os.path.lexists(self.path):
            raise _refused(f"{self.path} exists, and is unchanged: name another file, or pass --overwrite")


def _refused(why: str) -> Refused:
    """Return a refusal whose cause is on this machine, and not in AWS or etcd."""
    return Refused(why, UnknownReason.OURS)
