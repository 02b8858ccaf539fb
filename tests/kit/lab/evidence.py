"""Readers of the bucket, the disks, the logs and the processes of a lab. None of them changes anything or waits."""

import hashlib
import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from lab.client import Instance, Lab
from lab.etcd import members
from lab.machines.processes import marked
from tests.kit.lab.harness import cluster_ids, member_list

Document = dict[str, Any]
RECORD = "generations/000001.json"
FORMED = "generations/000001/formed.json"


# ---- the bucket -----------------------------------------------------------------------------------------------------


def objects(lab: Lab, under: str = "", prefix: str | None = None) -> dict[str, Document]:
    """Return the cluster's documents by key below `PREFIX/CLUSTER/`. `prefix` defaults to the lab's."""
    state = lab.status()
    root = f"{state['prefix'] if prefix is None else prefix}/{state['cluster']}/"
    listed = lab.aws("s3").list_objects_v2(Bucket=state["bucket"], Prefix=root + under)
    keys = [each["Key"] for each in listed.get("Contents", ())]
    found = {key: lab.aws("s3").get_object(Bucket=state["bucket"], Key=key)["Body"].read() for key in keys}
    return {key.removeprefix(root): json.loads(body) for key, body in found.items()}


def claim_of(instance_id: str) -> str:
    """Return the key of an initial member's claim to generation 1."""
    return f"generations/000001/claims/{instance_id}.json"


def assert_one_cluster(lab: Lab, prefix: str | None = None) -> Document:
    """Assert that there is one record and that every member belongs to its cluster. Return the documents."""
    held = objects(lab, "generations/", prefix)
    assert [key for key in held if key.count("/") == 1] == [RECORD], f"not one generation: {sorted(held)}"
    listed = member_list(lab)
    assert listed is not None
    assert cluster_ids(lab) == {int(held[FORMED]["cluster_id"], 16)}
    assert len({member.name for member in listed}) == len(listed), f"an instance is two members: {listed}"
    return held


# ---- disks ----------------------------------------------------------------------------------------------------------


def identity(instance: Instance) -> Document | None:
    """Return the identity file, or None if there is none."""
    try:
        found: Document = json.loads((instance.disk / "identity.json").read_text())
    except FileNotFoundError:
        return None
    return found


def contents(folder: Path) -> Mapping[str, str]:
    """Return the SHA-256 of every file below a folder, by relative path."""
    return {
        path.relative_to(folder).as_posix(): hashlib.sha256(path.read_bytes()).hexdigest()
        for path in sorted(folder.rglob("*"))
        if path.is_file()
    }


def quarantined(instance: Instance) -> list[Path]:
    """Return the folders of the quarantine, oldest first."""
    return sorted((instance.disk / "quarantine").glob("*"))


# ---- logs and processes ---------------------------------------------------------------------------------------------


def events(instance: Instance, since: int = 0) -> list[Document]:
    """Return the agent's log lines from a byte offset on, without lines that a kill cut off."""
    found: list[Document] = []
    if not instance.log.exists():
        return found
    with instance.log.open("rb") as log:
        log.seek(since)
        for line in log:
            try:
                found.append(json.loads(line))
            except ValueError:
                continue
    return found


def actions(instance: Instance, since: int = 0) -> list[Document]:
    """Return the log lines of actions, in order."""
    return [event for event in events(instance, since) if event["message"] == "acted"]


def log_size(instance: Instance) -> int:
    """Return the offset for `events` that skips what is already logged."""
    return instance.log.stat().st_size if instance.log.exists() else 0


def starts_as_new(instance: Instance, since: int = 0) -> list[Document]:
    """Return the starts of etcd as an initial member."""
    return [each for each in actions(instance, since) if each.get("launch", {}).get("state") == "new"]


def etcd_pids(instance_id: str) -> tuple[int, ...]:
    """Return the serving etcd processes. Reads /proc directly, which is fast enough to catch a start.

    An `etcd --version` has no data directory and is left out.
    """
    return tuple(process.pid for process in marked([instance_id]) if process.name == "etcd" and _has_data(process.pid))


def _has_data(pid: int) -> bool:
    try:
        return b"\0ETCD_DATA_DIR=" in Path(f"/proc/{pid}/environ").read_bytes()
    except OSError:
        return False


def member_id(instance: Instance, tls: members.ClientTls | None = None) -> int | None:
    """Return the ID under which the instance's etcd answers, or None."""
    status = members.status(instance.address, tls=tls)
    return None if status is None else status.member_id
