"""Stores this instance's certificates and keys, and replaces them all at once.

A *set* is one folder with all TLS files, as `certificates.py` issues them. Each renewal writes a new set, and then
points one link to it. The sets are on the root volume, because the data volume may outlive the instance, and the keys
must not.

    DATA_ROOT/tls/current -> STATE/TIME-NONCE    the link to the set in use
    STATE/TIME-NONCE/                            a set

STATE is the unit's state directory `etcd-asg-agent-tls`. If the unit has none, STATE is DATA_ROOT/tls on the data
volume. A data volume of release 0.2.0 may still have its sets there.

- Every reader goes through the link, so a running etcd need not know where the set is.
- If the data volume moves to another instance, the link leads nowhere. That instance then has no certificates yet.
- etcd opens the certificate and the key separately for each handshake. If the link changes in between, that handshake
  fails and the client reconnects. The previous set is kept, for a process that has just resolved the link.
"""

import os
import re
import shutil
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path

from agent.model.limits import PEM_FILE
from agent.system import bounded_reads, durable_files

STATE_DIRECTORY = "etcd-asg-agent-tls"
SET_NAME = re.compile(r"\d{8}T\d{6}Z-.+")
"""TIME-NONCE. Only folders with such a name are ever deleted, so an operator's own folder stays."""


def current_set(root: Path) -> Path:
    """Return the link to the set in use, for this data root."""
    return root / "tls" / "current"


def state_directory(environment: Mapping[str, str]) -> Path | None:
    """Return the folder for the sets if it is among those of `StateDirectory=`, which systemd has created."""
    folders = map(Path, environment.get("STATE_DIRECTORY", "").split(":"))
    return next((path for path in folders if path.name == STATE_DIRECTORY and path.is_absolute()), None)


class CertificateSets:
    """The sets of one data root. The methods raise Refused or Unavailable, and can be repeated."""

    def __init__(self, root: Path, state: Path | None = None) -> None:
        self.current = current_set(root)
        self.state = state  # None: the sets stay on the data volume
        self._on_volume = self.current.parent  # DATA_ROOT/tls

    def put_in_place(self, name: str, files: Mapping[str, str]) -> None:
        """Write a set durably, point the link to it, and delete all other sets but the previous one.

        `name` is the set's TIME-NONCE, and `files` has each file's text by its name. With a state directory, no set
        stays on the data volume, not even the previous one.
        """
        folder = self.state or self._on_volume
        with durable_files.refusing(f"writing certificates below {folder}"):
            self._on_volume.mkdir(mode=0o700, exist_ok=True)
            (folder / name).mkdir(mode=0o700, exist_ok=True)
            durable_files.sync(folder)

        for file, text in files.items():
            durable_files.write(folder / name / file, text, mode=0o600)

        # A set beside the link gets a relative link. One in the state directory needs its absolute path.
        previous = self._point_to(Path(name) if self.state is None else folder / name)
        _erase_sets(folder, kept=(name, previous))
        if self.state is not None:
            _erase_sets(self._on_volume)

    def move_off_the_volume(self) -> None:
        """Move the set that an older agent has left on the data volume. That needs no CA, and no restart."""
        if self.state is None:
            return

        with durable_files.refusing(f"reading {self.current}"):
            target = Path(os.path.realpath(self.current))
            is_on_volume = target.is_dir() and target.parent == self._on_volume.resolve()
            files = {path.name: _text(path) for path in self.current.iterdir()} if is_on_volume else {}

        if is_on_volume:
            self.put_in_place(target.name, files)
        else:
            _erase_sets(self._on_volume)  # an earlier move may have crashed after it changed the link

    def _point_to(self, target: Path) -> str:
        """Replace the link atomically. Return the name of the set that it led to, or "" if there was no link."""
        new = self.current.with_name(".current.new")
        with durable_files.refusing(f"replacing {self.current}"):
            before = self.current.readlink().name if self.current.is_symlink() else ""
            new.unlink(missing_ok=True)
            new.symlink_to(target)
            new.rename(self.current)
        durable_files.sync_after(self._on_volume, f"replacing {self.current}")
        return before


def _text(path: Path) -> str:
    """Return the text of a set's file, after a check that its size is plausible for a PEM file."""
    bounded_reads.checked(path, PEM_FILE)
    return path.read_text("ascii", errors="replace")


def _erase_sets(folder: Path, kept: Collection[str] = ()) -> None:
    """Delete the sets in this folder, except those that are `kept`. Failures are ignored.

    Each key is overwritten first, because a deleted file stays readable on the device.
    """
    with suppress(OSError):
        for entry in list(os.scandir(folder)):
            if entry.is_dir(follow_symlinks=False) and SET_NAME.fullmatch(entry.name) and entry.name not in kept:
                # The pattern also matches the temporary file of an interrupted write, such as `.peer.key.new`.
                for key in Path(entry.path).glob("*.key*"):
                    _overwrite(key)
                shutil.rmtree(entry.path, ignore_errors=True)


def _overwrite(path: Path) -> None:
    """Fill the file with zeros. Follow no link, and do not block on a named pipe."""
    with suppress(OSError), os.fdopen(os.open(path, os.O_WRONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "wb", 0) as file:
        durable_files.write_fully(file, bytes(min(os.fstat(file.fileno()).st_size, PEM_FILE.most)))
        os.fsync(file.fileno())
