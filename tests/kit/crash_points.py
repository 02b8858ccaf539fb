"""Runs a script in a process that is killed just before its Nth effect, for every N.

Effects are Python's audit events: files opened, renamed and created, locks taken, processes started. No step of the
code is named here, so a step that is added later is tested too.
"""

import itertools
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from tests.kit.checkout import ROOT

EVENTS = "('open', 'os.rename', 'os.mkdir', 'os.chmod', 'os.chown', 'os.remove', 'os.truncate', 'fcntl.flock', 'subprocess.Popen')"  # noqa: E501

PRELUDE = """
import os, signal, sys
left, root = int(sys.argv[1]), sys.argv[2]
below = root

def before(event, arguments):
    global left
    if event not in EVENTS or (event == "open" and not str(arguments[0]).startswith(below)):
        return
    left -= 1
    if left < 0:
        os.kill(os.getpid(), signal.SIGKILL)
"""


def deaths(body: str, root: Path) -> Iterator[int]:
    """Run `body` once per crash point, and last without a crash. Yield after each run.

    In `body`, `root` is the folder as a string, and effects count from the line `GO:`.
    """
    script = PRELUDE.replace("EVENTS", EVENTS) + body.replace("GO:", "sys.addaudithook(before)")
    for effects in itertools.count():
        done = subprocess.run(
            [sys.executable, "-c", script, str(effects), str(root)],
            cwd=ROOT,
            env={**os.environ, "PYTHONPATH": "."},
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
        assert done.returncode in (0, -9), done.stderr
        yield effects
        if done.returncode == 0:
            return
        assert effects < 100
