"""Gives a lab another version of etcd: by a new image, or in place."""

import http.client
import json
import os
import signal
from collections.abc import Callable
from pathlib import Path

from agent.host import version_note
from lab.client import Instance, Lab
from tests.kit.etcd.versions import LINES, of_line, pinned
from tests.kit.lab.harness import statuses, wait_until, wait_whole

IMAGES = {line: f"ami-{line.replace('.', ''):0>17}" for line in (*LINES, "3.6.2")}
Roll = Callable[[str], None]
"""Gives every member the etcd of this line."""


def images() -> dict[str, str]:
    return {IMAGES[line]: str(of_line(line).etcd) for line in LINES}


def roll_out(lab: Lab, image: str) -> None:
    """Create a version of the launch template with this image."""
    lab.aws("ec2").create_launch_template_version(
        LaunchTemplateName=lab.status()["cluster"], LaunchTemplateData={"ImageId": image, "InstanceType": "t3.micro"}
    )


def versions(lab: Lab) -> list[str]:
    return sorted(status.version for status in statuses(lab).values())


def cluster_version(instance: Instance) -> str:
    connection = http.client.HTTPConnection(instance.address, 2379, timeout=2)
    try:
        connection.request("GET", "/version")
        said = json.loads(connection.getresponse().read())
        return str(said["etcdcluster"])
    except OSError, http.client.HTTPException:
        return "no answer"
    finally:
        connection.close()


def install(folder: Path, line: str) -> Path:
    """Link an etcd and its tools into a folder that all machines of a lab share. Returns the etcd."""
    folder.mkdir(exist_ok=True)
    for tool in ("etcdctl", "etcdutl", "etcd"):
        (folder / "new").symlink_to(of_line(line).folder / tool)
        (folder / "new").replace(folder / tool)
    return folder / "etcd"


def stop_etcd(lab: Lab, instance: Instance) -> None:
    """As `systemctl stop etcd` does. Its agent starts the installed one."""
    (pid,) = wait_until(lambda: pids if len(pids := lab.instance(instance.id).etcd_pids) == 1 else None, 30, "one etcd")
    os.kill(pid, signal.SIGTERM)


def in_place(lab: Lab, folder: Path, line: str) -> None:
    install(folder, line)
    for done, each in enumerate(lab.instances(), start=1):
        assert versions(lab).count(pinned(line)) < done, "a running etcd is left alone"
        stop_etcd(lab, each)
        wait_until(lambda done=done: versions(lab).count(pinned(line)) == done, 60, f"etcd {line} on {each.id}")  # type: ignore[misc]
        wait_whole(lab, 3)


def step_forward(lab: Lab, roll: Roll, line: str) -> None:
    roll(line)
    wait_until(lambda: {cluster_version(each) for each in lab.instances()} == {f"{line}.0"}, 30, "the new version")
    wait_until(lambda: {version_note.read(each.disk) for each in lab.instances()} == {pinned(line)}, 30, "its note")
