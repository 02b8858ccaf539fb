"""The file beside etcd's data that names the version which last ran on it.

etcd itself stores only the cluster's minor version. The version is taken from a running member's status, not at its
start. It therefore covers an etcd that an earlier agent started, and never names one that failed to start.
"""

from contextlib import suppress
from pathlib import Path

from agent.model.etcd.versions import number_of
from agent.model.faults import CallError
from agent.model.limits import DOCUMENT, OverLimit
from agent.system import bounded_reads, durable_files

NAME = "etcd-version"


def read(root: Path) -> str | None:
    """Return the recorded version, or None if the file is missing or invalid."""
    path = root / NAME
    noted = ""
    with durable_files.refusing(f"reading {path}"), suppress(OverLimit):
        noted = bounded_reads.file(path, DOCUMENT).decode(errors="replace").strip() if path.is_file() else ""
    return noted if number_of(noted) else None


def keep(root: Path, version: str) -> None:
    """Record the version if it has changed. A failure is ignored: the next round tries again."""
    with suppress(CallError):
        if number_of(version) and read(root) != version:
            durable_files.write(root / NAME, f"{version}\n")
