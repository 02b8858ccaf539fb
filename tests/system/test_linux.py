"""The agent works on a build of Python that lacks newer system calls, as conda-forge's do."""

import os
import subprocess
import sys

import pytest

from tests.kit.checkout import ROOT

POOR = """
import fcntl, os, signal
for module in (fcntl, os, signal):
    for name in dir(module):
        if name.startswith(("F_SEAL_", "F_ADD_SEALS", "MFD_", "pidfd_", "memfd_", "copy_file_range")):
            delattr(module, name)
"""

CALLS = """
import select, subprocess, sys, tempfile
import agent.daemon.run
from agent.system import linux

def error_of(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        return type(error).__name__

with subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE) as child:
    process = linux.open_process(child.pid)
    print("running:", not select.select([process], [], [], 0)[0])
    linux.send_signal(process, 15)
    print("exited:", bool(select.select([process], [], [], 60)[0]), child.wait())
print("gone:", error_of(linux.send_signal, process, 15), error_of(linux.open_process, child.pid))

memory = linux.memory_file("event")
os.write(memory, b"0123456789")
linux.seal(memory)
print("sealed:", error_of(os.write, memory, b"more"), os.get_inheritable(memory))

os.lseek(memory, 2, os.SEEK_SET)
with tempfile.TemporaryFile() as target:
    counts = [linux.copy_bytes(memory, target.fileno(), 5) for _ in range(3)]
    print("copied:", counts, os.pread(target.fileno(), 20, 0))
"""


@pytest.mark.parametrize("build", ["import os", POOR], ids=["this build", "a poor build"])
def test_the_daemon_imports_and_each_call_has_its_effect(build: str) -> None:
    environment = os.environ | {"PYTHONPATH": str(ROOT)}
    said = subprocess.check_output([sys.executable, "-c", build + CALLS], env=environment, text=True, timeout=120)
    assert said.splitlines() == [
        "running: True",
        "exited: True -15",
        "gone: ProcessLookupError ProcessLookupError",
        "sealed: PermissionError False",
        "copied: [5, 3, 0] b'23456789'",
    ]
