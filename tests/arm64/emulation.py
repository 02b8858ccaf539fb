"""Runs the arm64 builds of etcd and the agent under qemu-user, and tells which processor a process was built for.

The kernel cannot start an arm64 program without a binfmt setting, which would change the whole machine. So each program
gets a shell script that starts it under qemu.

The pages have 4 KiB. With `-p 65536`, qemu maps only the present length of a file, so etcd crashes when its database
grows.
"""

import re
import shlex
import shutil
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.kit.checkout import ROOT

UNPACKED = ROOT / ".cache/arm64"
TREE = UNPACKED / "root"
PACKAGE = TREE / "opt/etcd-asg-agent"

ELF_MACHINES = {62: "amd64", 183: "arm64"}


@dataclass(frozen=True)
class Programs:
    """A folder of scripts, one for each arm64 program."""

    folder: Path

    @classmethod
    def write(cls, folder: Path) -> Programs:
        """Write the scripts. Fails the test if the programs are missing."""
        if not (TREE / "opt/etcd/etcd").exists():
            pytest.fail(f"no arm64 programs in {UNPACKED}: run `make arm64`", pytrace=False)
        programs = cls(folder)
        (folder / "qemu").mkdir(parents=True)

        for tool in ("etcd", "etcdctl", "etcdutl"):
            programs._emulate(tool, TREE / "opt/etcd" / tool)
        programs._emulate("python", PACKAGE / "python/bin/python3")

        # The package's own launcher, with its libraries' new place. The agent starts children through `sys.executable`.
        launcher = (PACKAGE / "bin/etcd-asg-agent").read_text().replace("/opt/etcd-asg-agent", str(PACKAGE))
        (folder / "launcher.py").write_text(f"import sys\nsys.executable = {str(folder / 'python')!r}\n{launcher}")
        programs._script("etcd-asg-agent", folder / "python", "-IS", folder / "launcher.py")
        return programs

    def _emulate(self, name: str, *words: object) -> None:
        # The lab finds etcd by its process's name, so qemu gets the name of the program.
        qemu = shutil.copy(UNPACKED / "qemu", self.folder / "qemu" / name)
        self._script(name, qemu, "-cpu", "neoverse-n1", "-L", TREE, *words)  # the core of Graviton2

    def _script(self, name: str, *command: object) -> None:
        note = f'echo {name} "$@" >>{shlex.quote(str(self.folder / "runs"))}'
        (self.folder / name).write_text(f'#!/bin/sh\n{note}\nexec {shlex.join(map(str, command))} "$@"\n')
        (self.folder / name).chmod(0o755)

    @property
    def etcd(self) -> Path:
        return self.folder / "etcd"

    @property
    def python(self) -> Path:
        return self.folder / "python"

    @property
    def agent(self) -> Path:
        return self.folder / "etcd-asg-agent"

    def runs(self) -> list[str]:
        """Return the command line of each start of a program."""
        return (self.folder / "runs").read_text().splitlines()

    def agent_command(self) -> tuple[str, ...]:
        """Return a lab's command for the agent: the arm64 one if the instance's image has this etcd."""
        script = (
            'if grep -qF "$1" "$0"; then set -- "$2"; else set -- "$3" -m agent.cli; fi; exec "$@" run --config "$0"'
        )
        return "sh", "-c", script, "{config}", str(self.etcd), str(self.agent), sys.executable


def processors_of_libraries(pid: int) -> set[str]:
    """Return the processors of the shared libraries that a process has loaded. qemu is static, and adds none."""
    libraries = re.findall(r" (/.*\.so[.\d]*)$", Path(f"/proc/{pid}/maps").read_text(), re.MULTILINE)
    return {_built_for(Path(library)) for library in libraries}


def _built_for(library: Path) -> str:
    with library.open("rb") as file:
        header = file.read(20)
    return ELF_MACHINES[int.from_bytes(header[18:], "little")]  # the ELF header's field e_machine
