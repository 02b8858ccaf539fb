"""A lab with every feature on, an application that writes to it, and an operator's means there.

The features: the agents' own authority, authentication, kept volumes, the log archive, both lifecycle hooks with the
module's maintenance policy, and enforced IAM. Clients use etcdctl: etcd's JSON gateway takes no user
from a certificate.
"""

import itertools
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from lab.client import Instance, Lab
from tests.kit.lab import commands
from tests.kit.lab.evidence import identity
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.follower import Json
from tests.kit.lab.harness import summary_of, wait_until
from tests.kit.lab.kept_volumes import GROUP, WITHIN_S
from tests.kit.lab.own_authority import Client, issue
from tests.kit.lab.recovery import PACE, TIMING_UNDER_LOAD, on_machine
from tests.kit.load import Writer
from tests.kit.manual.pages import aws_cli

SETTINGS: dict[str, dict[str, Any]] = {
    "timing": {**TIMING_UNDER_LOAD, "loop_interval": "1s", "groups_interval": "10s"},
    "snapshots": {"drill_interval": "0s"},
    "tls": {"mode": "ca"},
}
PATIENT = ("--dial-timeout=20s", "--command-timeout=20s")
APP = (
    "role add app",
    "role grant-permission app --prefix readwrite app/",
    "user add app --no-password",
    "user grant-role app app",
)


@dataclass
class Cluster:
    lab: Lab
    root: Client
    app: Client
    _single_writes: list[str] = field(default_factory=list)
    _writers: list[Writer] = field(default_factory=list)
    _numbers: Iterator[int] = field(default_factory=itertools.count)

    def write(self, *flags: str) -> bool:
        """Write a new key as the application, on a new connection. Return whether that was acknowledged."""
        key = f"app/{next(self._numbers):06d}"
        if done := self.app.etcdctl("put", key, "x", *flags).returncode == 0:
            self._single_writes.append(key)
        return done

    @contextmanager
    def under_load(self) -> Iterator[None]:
        """Write during the block, which begins after some acknowledged writes."""
        with Writer(self.lab, prefix="app/", pause_s=0.3, put=self.app.put) as writer:
            self._writers.append(writer)
            wait_until(lambda: len(writer.acknowledged) >= 3, WITHIN_S, "acknowledged writes")
            yield

    @property
    def acknowledged(self) -> list[str]:
        return [*self._single_writes, *(write.key for each in self._writers for write in each.acknowledged)]

    def missing(self) -> set[str]:
        return set(self.acknowledged) - set(succeeds(self.app, "get", "app/", "--prefix", "--keys-only").split())

    def wait_protected(self) -> None:
        """Wait until the members are in service on their volumes, and every agent says that all is well."""

        def is_well(instance: Instance) -> bool:
            file = identity(instance) or {}
            if (instance.lifecycle, file.get("volume"), file.get("stage")) != ("InService", instance.volume, "member"):
                return False
            summary = summary_of(instance)
            backups = summary.get("backups", {})
            return summary.get("health") == "healthy" and backups["protected"] and bool(backups["snapshots"]["newest"])

        wait_until(lambda: [*map(is_well, self.lab.instances())] == [True] * 3, WITHIN_S, "a healthy cluster", 0.5)


def succeeds(client: Client, *words: str) -> str:
    done = client.etcdctl(*words, *PATIENT)
    assert done.returncode == 0, done.stderr
    return done.stdout


def everything_on(make_lab: MakeLab, folder: Path, **settings: dict[str, Any]) -> Cluster:
    lab = make_lab(
        settings={**SETTINGS, **settings},
        kept_volumes=True,
        keeps_versions=True,
        enforces_iam=True,
        launches_first=True,
        launch_hook_s=600,
        terminate_hook_s=600,
        pace=PACE,
    )
    cluster = Cluster(lab, Client(lab, folder / "root", "root"), Client(lab, folder / "app"))
    cluster.wait_protected()
    for client in (cluster.root, cluster.app):
        issue(lab, client.folder, client.name)
    for words in APP:
        succeeds(cluster.root, *words.split())
    done = on_machine(lab, lab.instances()[0], "auth", "enable", "--yes")
    assert done.returncode == 0, done.stdout + done.stderr
    assert cluster.write(*PATIENT)
    cluster.wait_protected()
    return cluster


@dataclass(frozen=True)
class LabMeans:
    """The `Means` of the follower."""

    lab: Lab

    def status(self) -> Json | None:
        """Ask the oldest instance that has booted and answers, whether its agent still runs or not."""
        time.sleep(1)
        asked = next((each for each in self.lab.instances() if each.reachable and each.agent_starts), None)
        printed = asked and self._on(asked.id, "status", "--json").stdout
        return json.loads(printed) if printed else None

    def start(self, instances: Sequence[str]) -> None:
        self.lab.aws("ec2").start_instances(InstanceIds=list(instances))

    def terminate(self, instances: Sequence[str]) -> None:
        self.lab.aws("ec2").terminate_instances(InstanceIds=list(instances))

    def launch(self, zone: str) -> None:
        """Let the group launch in every zone again, and raise its capacity if that gives the zone no new instance."""
        lab = self.lab

        def has_a_new_one() -> bool:
            return any(each.zone == zone and each.lifecycle.startswith("Pending") for each in lab.instances())

        lab.change(refusals=[])
        desired = lab.status()["groups"][GROUP]
        wait_until(lambda: len(lab.instances()) >= desired, WITHIN_S, "the group to be full")
        if not has_a_new_one():
            lab.scale(desired + 1)
            wait_until(has_a_new_one, WITHIN_S, f"an instance in {zone}")

    def run(self, command: Sequence[str], instance: str) -> None:
        """Run it at a terminal, and type yes if it asks."""
        keyboard, terminal = os.openpty()
        try:
            os.write(keyboard, b"yes\n")
            done = self._on(instance, *command, stdin=terminal)
        finally:
            os.close(keyboard)
            os.close(terminal)
        sys.stdout.write(done.stdout + done.stderr)
        assert done.returncode == 0, f"{command} failed on {instance}: {done.stderr}"

    def _on(self, instance: str, *words: str, **options: Any) -> subprocess.CompletedProcess[str]:
        folders = [str(aws_cli().parent)] if words[0] == "aws" else []
        env = os.environ | {"PATH": os.pathsep.join([*folders, os.environ["PATH"]])}
        on = ("lab", "on", "--state-dir", self.lab.folder, instance)
        done = commands.run(*on, *words, env=env, timeout=300, **options)
        assert "Traceback" not in done.stderr, done.stderr
        return done
