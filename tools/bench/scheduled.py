"""A large cluster in the lab, in which a benchmark makes one agent's scheduled work due by a setting."""

import json
import os
import re
import sys
import time
from collections.abc import Callable
from datetime import datetime
from pathlib import Path
from typing import Any

from lab.client import Instance, Lab
from lab.spec import LabSpec
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.lab.harness import agent_status, stop_agent, wait_until, wait_whole
from tools.bench import bare

PATIENCE_S = 900.0
FLAGS = "flags"

Period = tuple[float, float]


def spec(etcd: EtcdVersion, s3_url: str, folder: Path, **settings: dict[str, Any]) -> LabSpec:
    """Return a lab in which no work is due. Its own folder must be directly below this one."""
    (folder / FLAGS).touch()
    command = f"exec {sys.executable} -m agent.cli run --config $0 $(cat {folder / FLAGS})"
    return LabSpec(
        etcd=str(etcd.etcd),
        environment={"AWS_ENDPOINT_URL_S3": s3_url},
        settings={"snapshots": {"interval": "1d", "drill_interval": "0s"}, **settings},
        agent_command=("sh", "-c", command, "{config}"),
    )


def start_agents(lab: Lab) -> None:
    for each in lab.instances():
        lab.start_agent(each.id)
    lab.wait_agents(3, PATIENCE_S)


def key(number: int) -> bytes:
    return b"/registry/leases/%012d" % number


def fill(lab: Lab, keys: int, value: Callable[[], bytes]) -> None:
    """Form the cluster, stop its agents, and write the keys."""
    wait_whole(lab, 3, PATIENCE_S)
    for each in lab.instances():
        stop_agent(lab, each)
    puts = (bare.put(key(number), value()) for number in range(keys))
    bare.transact(lab.instance("leader").address, puts, bare.PUTS_PER_TXN, in_flight=4)
    for address in lab.addresses():
        bare.first_write([address], PATIENCE_S)
    os.sync()


def restart(lab: Lab, member: Instance, setting: str) -> float:
    """Restart this agent with one other setting, and return the time."""
    stop_agent(lab, member)
    (lab.folder.parent / FLAGS).write_text(f"--set {setting}")
    lab.start_agent(member.id)
    return time.time()


def ended(member: Instance, task: str, after: float) -> tuple[Period, int]:
    """Wait for the end of such a task that began after this time. Return its period, and its snapshot's size."""

    def ended() -> tuple[Period, int] | None:
        work = ((agent_status(member) or {}).get("observation") or {}).get("work", {})
        if (work.get("state"), work.get("task")) != ("ended", task):
            return None
        assert work["trouble"] is None, work
        since, at = (datetime.fromisoformat(work[each]).timestamp() for each in ("since", "at"))
        return ((since, at), work["manifest"]["size_bytes"]) if since > after else None

    return wait_until(ended, PATIENCE_S, task, every_s=2.0)


def written_bytes(member: Instance) -> int:
    """Return the bytes that the agent and its ended children have written to files, even if deleted before a sync."""
    return int(re.findall(r"\bwrite_bytes: (\d+)", Path(f"/proc/{member.agent_pid}/io").read_text())[0])


def passed_test(s3: Any, spec: LabSpec) -> str:
    (found,) = s3.list_objects_v2(Bucket=spec.bucket, Prefix=f"{spec.prefix}/{spec.cluster}/drills/")["Contents"]
    record = json.load(s3.get_object(Bucket=spec.bucket, Key=found["Key"])["Body"])
    assert (record["result"], record["detail"].count(" are as on ")) == ("passed", 2), record
    return record["detail"]
