"""The search for a machine's processes."""

import os
import subprocess
import sys
import uuid
from pathlib import Path

from lab.machines import processes
from lab.machines.processes import MARK, marked


def test_a_process_is_found_while_its_exec_is_still_under_way():
    """Popen returns before Linux has laid out the new environment. A large one makes that take long enough."""
    instance = f"i-{uuid.uuid4().hex}"
    environment = {processes.MARK: instance, **{f"V{number}": "x" for number in range(20_000)}}
    for _ in range(20):
        with subprocess.Popen(["/bin/cat"], env=environment, stdin=subprocess.PIPE) as child:
            assert [each.pid for each in processes.marked([instance])] == [child.pid]


def test_etcd_version_is_not_counted_as_the_machines_etcd(tmp_path: Path) -> None:
    binary = tmp_path / "etcd"
    binary.symlink_to(sys.executable)
    instance = f"i-{os.getpid()}"
    waiting = [str(binary), "-c", "import sys; print(flush=True); sys.stdin.read()"]
    for arguments, name in (([], "etcd"), (["--version"], "etcd --version")):
        process = subprocess.Popen(
            [*waiting, *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE, env={MARK: instance}
        )
        with process:
            assert process.stdout is not None
            process.stdout.readline()
            assert [(each.pid, each.name) for each in marked([instance])] == [(process.pid, name)]
            process.kill()
