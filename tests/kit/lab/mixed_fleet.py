"""A lab in which some instances run the agent of a release, and others that of this checkout."""

import subprocess
import sys
from pathlib import Path

from lab.client import Instance, Lab
from tests.kit.etcd import versions
from tests.kit.lab.harness import decision_of, stop_agent, wait_until
from tests.kit.lab.recovery import environment_of
from tests.kit.releases import CHECKOUT, Release

AGENT = """
import agent, os, runpy
with open("imported", "w") as file:
    file.write(os.path.realpath(agent.__path__[0]))
runpy.run_module("agent.cli", run_name="__main__")
"""
"""Runs the agent, and notes where Python found it."""


class Versions:
    """Chooses the agent that each instance runs, by a link `code` in its folder. New instances run the release."""

    def __init__(self, release: Release, folder: Path) -> None:
        self.released, self._default = folder / "versions" / "released", folder / "versions" / "default"
        release.check_out(self.released, "agent")
        self.set_default(self.released)
        script = '[ -e code ] || cp -P "$1" code; PYTHONPATH="$PWD/code" exec "$2" -c "$3" run --config "$4"'
        self.lab = {
            "agent_command": ("sh", "-c", script, "sh", str(self._default), sys.executable, AGENT, "{config}"),
            "etcd": str(versions.of_line(release.etcd_line).etcd),
        }
        """The fields of `LabSpec`."""

    def set_default(self, code: Path) -> None:
        """Make new instances run that code."""
        _link(self._default, code)

    def switch(self, lab: Lab, instance: Instance, code: Path) -> None:
        """Restart this instance's agent on that code."""
        stop_agent(lab, instance)
        self.start(lab, instance, code)

    def start(self, lab: Lab, instance: Instance, code: Path) -> None:
        """Start this instance's stopped agent on that code."""
        _link(instance.folder / "code", code)
        lab.start_agent(instance.id)
        assert runs_this_checkout(instance) == (code == CHECKOUT)

    def command(self, instance: Instance, *words: str) -> None:
        """Run a command of the release on this instance. It must succeed."""
        command = [sys.executable, "-m", "agent.cli", *words, "--config", instance.folder / "config.toml"]
        env = environment_of(instance) | {"PYTHONPATH": str(self.released)}
        done = subprocess.run(command, cwd=self.released, env=env, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr


def runs_this_checkout(instance: Instance) -> bool:
    """Wait until the agent needs no action, and return whether it was imported from this checkout."""
    wait_until(lambda: decision_of(instance).get("action") == "Rest", 120, "an agent that needs no action")
    return Path((instance.folder / "imported").read_text()) == CHECKOUT / "agent"


def _link(link: Path, target: Path) -> None:
    link.unlink(missing_ok=True)
    link.symlink_to(target)
