"""Runs the clients' programs. Each sees the lab's name server, and ends with all its children when the test does."""

import os
import shutil
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from agent.system.child_process import attached
from tests.kit.checkout import ROOT

TOOLS = ROOT / ".cache" / "tools"
CONTAINED = ("unshare", "--mount", "--ipc", "--pid", "--kill-child", "--mount-proc")
WITH_RESOLVER = ("sh", "-ec", 'mount --bind "$0" /etc/resolv.conf; exec "$@"')
AS_NOBODY = (
    "setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "--pdeathsig=keep",
    "--securebits=+no_setuid_fixup", "--inh-caps=+dac_override", "--ambient-caps=+dac_override",
)  # fmt: skip
"""PostgreSQL refuses root. It keeps root's access to files, because the clone and the test's folder may be private."""


def installed(package: str, name: str) -> Path:
    """Return a program that tools/prerequisites has fetched, or else the one on PATH."""
    found = shutil.which(name, path=TOOLS / package / "bin") or shutil.which(name)
    if found is None:
        pytest.fail(f"there is no {name}: run `make clients`", pytrace=False)
    return Path(found)


@dataclass
class Program:
    """A command that runs in a folder, and logs to NAME.log there."""

    name: str
    command: Sequence[object]
    folder: Path
    resolver: Path
    environment: Mapping[str, str]
    _process: subprocess.Popen[bytes] | None = None

    @property
    def log(self) -> Path:
        return self.folder / f"{self.name}.log"

    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def start(self) -> None:
        """Start it, unless it runs. It ends with the calling thread."""
        if self.is_running():
            return
        command = attached([*CONTAINED, *WITH_RESOLVER, *map(str, (self.resolver, *self.command))])
        environment = {"PATH": os.defpath, "HOME": str(self.folder), **self.environment}
        with self.log.open("ab") as log:
            self._process = subprocess.Popen(
                command, cwd=self.folder, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                start_new_session=True,
            )  # fmt: skip

    def stop(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    @contextmanager
    def running(self) -> Iterator[Program]:
        self.start()
        try:
            yield self
        finally:
            self.stop()
