"""Builds the Go program in cluster/, and talks to it. cluster/looks.go has the other side."""

import fcntl
import json
import os
import shutil
import subprocess
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from agent.model.etcd.members import LogEnd
from tests.kit.checkout import ROOT
from tests.raft_judge.truth import Truth

SOURCE = Path(__file__).resolve().with_name("cluster")
BINARY = ROOT / ".cache" / "raft-judge" / "cluster"
NO_DEBUG_INFORMATION = ("-ldflags=-s -w", "-gcflags=all=-dwarf=false")  # it would only slow the build
MEMORY = "/dev/shm"  # etcd's packages sync each write


@dataclass(frozen=True)
class Disk:
    """What is true of one member's data directory."""

    member: int
    path: Path
    runs: bool
    status: LogEnd  # its last applied entry, as etcd's Status gives it
    database: LogEnd
    ends: tuple[LogEnd, ...]  # of its log: one at rest; during a write, those before and after it
    last_snapshot: int


@dataclass(frozen=True)
class Look:
    """A moment at which the cluster stands still."""

    line: str
    max_learners: int
    moment: str
    disks: tuple[Disk, ...]  # of one member, or of all


@dataclass(frozen=True)
class Start:
    """What etcd's own packages load from a data directory."""

    error: str  # "": etcd starts
    snapshot: LogEnd
    database: LogEnd
    commit: int
    entries: tuple[LogEnd, ...]


class Simulator:
    """One seed's cluster."""

    def __init__(self, process: subprocess.Popen[str], folder: Path) -> None:
        self.truth = Truth()
        self.counts = Counter[str]()  # of what happened, once the seed has ended
        self.folder = folder
        self._process = process

    def looks(self) -> Iterator[Look]:
        while "counts" not in (said := self._read()):
            self.truth.extend(said["made"] or (), said["committed"] or ())
            yield Look(said["line"], said["max_learners"], said["moment"], tuple(map(_disk, said["disks"])))
            self._write("")
        self.counts.update(said["counts"])

    def start_on(self, data: Path) -> Start:
        """Return what etcd would load. It opens a copy."""
        self._write(str(data))
        said = self._read()
        entries = tuple(LogEnd(**entry) for entry in said["entries"] or ())
        return Start(said["error"], LogEnd(**said["snapshot"]), LogEnd(**said["database"]), said["commit"], entries)

    def _read(self) -> dict:
        line = self._process.stdout.readline()
        if not line:
            raise RuntimeError("the Go program has crashed: see its message above")
        return json.loads(line)

    def _write(self, line: str) -> None:
        self._process.stdin.write(f"{line}\n")
        self._process.stdin.flush()


def _disk(said: dict) -> Disk:
    return Disk(
        member=said["member"],
        path=Path(said["dir"]),
        runs=said["runs"],
        status=LogEnd(**said["status"]),
        database=LogEnd(**said["database"]),
        ends=tuple(LogEnd(**end) for end in said["ends"]),
        last_snapshot=said["last_snapshot"],
    )


@contextmanager
def simulator(seed: int) -> Iterator[Simulator]:
    with TemporaryDirectory(prefix="raft-judge-", dir=MEMORY if os.access(MEMORY, os.W_OK) else None) as folder:
        command = (str(binary()), "-dir", folder, "-seed", str(seed))
        one_thread = os.environ | {"GOMAXPROCS": "1"}  # more would only spin
        with subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=one_thread
        ) as process:
            try:
                yield Simulator(process, Path(folder))
            except Exception as error:
                error.add_note(f"in seed {seed} of the raft judge")
                raise
            finally:
                process.kill()


@cache
def binary() -> Path:
    """Return the program, built from the current source. Go does not rewrite a binary that is up to date."""
    if not shutil.which("go"):
        raise RuntimeError("the raft judge needs Go: run `make tools`, or put `go` on PATH")
    BINARY.parent.mkdir(parents=True, exist_ok=True)
    build = ("go", "build", "-C", SOURCE, "-mod=readonly", "-buildvcs=false", *NO_DEBUG_INFORMATION, "-o", BINARY)
    with BINARY.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # parallel test processes share the binary
        subprocess.run(build, env=os.environ | {"CGO_ENABLED": "0"}, check=True)
    return BINARY
