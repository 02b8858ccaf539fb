"""Runs the agent's commands beside a lab, each in a session of its own.

Linux can divide the CPU among sessions first, and each agent and etcd of a lab has one. In pytest's session, a command
would share one part with the writers of all running tests, and could wait longer than its time limit.
"""

import subprocess
import sys

from agent.system.child_process import attached
from tests.kit.checkout import ROOT


def start(*words, env=None, stdin=subprocess.DEVNULL, **options):
    """Start a command. It ends with the calling thread, because no signal to pytest's group reaches it."""
    command = attached([sys.executable, "-m", "agent.cli", *map(str, words)])
    return subprocess.Popen(command, env=env, cwd=ROOT, stdin=stdin, start_new_session=True, **options)


def run(*words, env=None, timeout=60, **options):
    """Run a command to its end, and keep its output."""
    with start(*words, env=env, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, **options) as process:
        try:
            out, err = process.communicate(timeout=timeout)
        finally:
            process.kill()
    return subprocess.CompletedProcess(process.args, process.returncode, out, err)
