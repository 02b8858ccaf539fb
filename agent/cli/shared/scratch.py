"""Temporary files, SQLite tables and folders for commands that work on a snapshot's data.

The files and the tables have no name on the disk, so even a killed command leaves none of etcd's data in them.
`scratch_directory` is the exception. It is for files that need a path, such as those that etcd and etcdutl open.
"""

import os
import sqlite3
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO

from agent.host.scratch import SCRATCH, create
from agent.model.known import UnknownReason
from agent.system import durable_files, temporary_folder
from agent.system.temporary_folder import HINT, NoRoom

CACHE_KIB = 16 << 10  # 16 MiB of memory for each SQLite database


def temporary_file(size_bytes: int) -> IO[bytes]:
    """Return a file for this many bytes. Raise Refused if there is no room."""
    # This is not the `refusing` below. It turns an OSError into a Refused that names the step that has failed.
    with durable_files.refusing(f"making a file in {temporary_folder.path()} (TMPDIR names another folder)"):
        temporary_folder.require_room(size_bytes)
        return tempfile.TemporaryFile(buffering=0, dir=temporary_folder.path())


def temporary_tables() -> sqlite3.Connection:
    """Return an empty database that stays on disk, apart from its cache. Threads may use it one at a time."""
    # With an empty name, SQLite makes a temporary file. A negative `cache_size` is in KiB.
    tables = sqlite3.connect("", check_same_thread=False)
    tables.executescript(f"PRAGMA temp_store=FILE; PRAGMA journal_mode=OFF; PRAGMA cache_size=-{CACHE_KIB}")
    return tables


@contextmanager
def refusing() -> Iterator[None]:
    """Turn a failure of a temporary file or table into `NoRoom`, whose message advises another TMPDIR."""
    try:
        yield
    except (OSError, sqlite3.OperationalError) as error:
        why = error.strerror if isinstance(error, OSError) else error
        raise NoRoom(
            f"using temporary files in {temporary_folder.path()}: {why}; {HINT}", UnknownReason.OURS
        ) from error


@contextmanager
def scratch_directory(data_root: Path | None) -> Iterator[Path]:
    """Provide a directory for large temporary files. The caller deletes what it creates there.

    `data_root` is the agent's folder on this machine, or None if this machine is not known to have one.

    - If this user may write to `data_root`, it is the agent's own scratch directory, which outlasts the block.
    - Otherwise it is a new directory, which is deleted afterwards. It is made in the temporary folder.
    """
    if data_root is not None and os.access(data_root, os.W_OK | os.X_OK):
        with durable_files.refusing(f"creating {data_root / SCRATCH}"):
            create(data_root / SCRATCH)
        yield data_root / SCRATCH
    else:
        with durable_files.refusing(f"making a folder in {temporary_folder.path()} (TMPDIR names another one)"):
            temporary = tempfile.TemporaryDirectory(prefix="etcd-asg-agent-", dir=temporary_folder.path())
        with temporary as name:
            yield Path(name)
