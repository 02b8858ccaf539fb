"""Runs `recover` on an instance of a lab."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from lab.client import Instance, Lab
from tests.kit.lab import commands
from tests.kit.lab.recovery import environment_of

SURE = ("--yes", "--replace-living-cluster")


@contextmanager
def recovering(lab: Lab, instance: Instance, *words: str, **more: Any) -> Iterator[subprocess.Popen[str]]:
    command = ("recover", *words, "--config", instance.folder / "config.toml")
    environment = environment_of(lab.instance(instance.id))
    more |= {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with commands.start(*command, env=environment, text=True, **more) as run:
        try:
            yield run
        finally:
            run.kill()


def recover(lab: Lab, *words: str, on: Instance | None = None) -> Any:
    with recovering(lab, on or lab.instances()[0], *words, *SURE, "--json") as run:
        out, err = run.communicate(timeout=240)
    assert run.returncode == 0, err
    return json.loads(out)
