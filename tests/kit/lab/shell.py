"""Types a page's block on an instance of the lab, as a reader would.

`lab on` gives its `etcdctl`, `curl` and `aws` endpoints and credentials that no real instance has. So `type_on` has
the real programs, and only the instance's role.
"""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from lab.client import Lab
from lab.spec import OPERATOR_KEY
from tests.kit.checkout import ROOT
from tests.kit.manual.pages import AWS_CLI, Block, aws_cli

AS_OPERATOR = f"export AWS_ACCESS_KEY_ID={OPERATOR_KEY} AWS_SECRET_ACCESS_KEY=lab"
"""For `first`: credentials that may do everything. For the operator's policy, use `Production.type_on` with `by`."""


def calls_aws(script: str) -> bool:
    return bool(re.search(r"(?<![\w.-])aws [a-z]", script))


@contextmanager
def real_tools(lab: Lab, script: str) -> Iterator[str]:
    """Yield a folder for PATH with the real programs. Skips the test if the script needs the AWS CLI, and has none."""
    aws = aws_cli() if calls_aws(script) else AWS_CLI
    beside_etcd = os.pathsep.join([str(Path(lab.status()["etcd"]).parent), os.environ["PATH"]])
    programs = {"etcdctl": shutil.which("etcdctl", path=beside_etcd), "curl": shutil.which("curl"), "aws": aws}
    with TemporaryDirectory(prefix="real-tools-") as folder:
        for name, program in programs.items():
            if program:
                Path(folder, name).symlink_to(program)
        yield folder


def type_on(lab: Lab, name: str, block: Block, *, first: str = "", answers: Sequence[str] = (), code: int = 0) -> str:
    """Run a block until a command fails, check its exit code, and return its output.

    It runs in the instance's folder, after the commands in `first`. Questions get the `answers` from a terminal.
    """
    with real_tools(lab, block.script) as folder:
        return _type(lab, name, block, f'PATH="{folder}:$PATH"\n{first}', answers=answers, code=code)


def type_with_lab_tools(lab: Lab, name: str, block: Block, *, code: int = 0) -> str:
    """Like `type_on`, with the programs of `lab on`. It is never for a page's block."""
    folders = [str(aws_cli().parent)] if calls_aws(block.script) else []
    return _type(lab, name, block, folders=folders, code=code)


def _type(
    lab: Lab,
    name: str,
    block: Block,
    first: str = "",
    *,
    folders: Sequence[str] = (),
    answers: Sequence[str] = (),
    code: int,
) -> str:
    """`folders` come on PATH after the programs of `lab on`, which call those in them."""
    instance = lab.instance(name)
    keyboard, terminal = os.openpty()
    try:
        os.write(keyboard, "".join(f"{each}\n" for each in answers).encode())
        reads = os.ttyname(terminal) if answers else os.devnull
        done = subprocess.run(
            [sys.executable, "-m", "agent.cli", "lab", "on", "--state-dir", lab.folder, instance.id],
            input=f"set -euo pipefail\nexec <{reads}\n{first}\n{block.script}",
            env=os.environ | {"PATH": os.pathsep.join([*folders, os.environ["PATH"]]), "PYTHONPATH": str(ROOT)},
            cwd=instance.folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False, timeout=300,
        )  # fmt: skip
    finally:
        os.close(keyboard)
        os.close(terminal)
    assert "Traceback" not in done.stdout, done.stdout
    assert done.returncode == code, f"{block.section}:\n{block.script}\n{done.stdout}"
    return done.stdout
