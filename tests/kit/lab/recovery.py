"""Tools for recovery tests: short timings, the bucket's records, and an account of lost writes.

What a surviving member held is read from its files without the agent's code. A member stores a write's key there before
it acknowledges the write.
"""

import http.client
import json
import math
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from pathlib import Path
from typing import Any

from agent.model.policy import Policy
from lab.client import Instance, Lab
from lab.etcd import members
from lab.etcd.ledger import Write
from lab.machines.processes import ETCD_IN_SCRATCH, marked
from lab.spec import Pace
from tests.kit.lab import commands
from tests.kit.lab.evidence import Document, events, identity, quarantined
from tests.kit.lab.harness import cluster_ids, member_list, statuses, stays, the_leader, wait_until, wait_whole
from tests.kit.load import Writer

GRACE_S = 4.0
INTERVAL_S = 10.0
RAISED_BY = Policy("").bump_revision
PACE = Pace(pending_s=0.1, boot_s=0.2, replacement_s=0.2, agent_restart_s=0.3)
QUICK: dict[str, dict[str, Any]] = {
    "timing": {
        "leaderless_grace": f"{GRACE_S:.0f}s",
        "report_interval": "500ms",
        "report_max_age": "4s",
        "loop_interval": "500ms",
        "patient_interval": "1s",
        "fleet_interval": "2s",
        "trouble_fleet_interval": "500ms",
        "patient_trouble_fleet_interval": "1s",
        "head_interval": "10s",
        "etcd_status_timeout": "1s",
    },
    "snapshots": {"interval": f"{INTERVAL_S:.0f}s", "drill_interval": "0s"},
    "etcd": {"election_ms": 600},
}
"""The shortest timings that the settings allow: without a roll call, a loss is proven after 4 s, not 30 s."""

TIMING_UNDER_LOAD: dict[str, Any] = {
    **QUICK["timing"],
    "leaderless_grace": "12s",
    "report_max_age": "12s",
    "etcd_status_timeout": "3s",
    "report_interval": "4s",
    "fleet_interval": "10s",
    "trouble_fleet_interval": "2s",
    "patient_trouble_fleet_interval": "3s",
}
"""For recoveries on a busy machine, where a round takes seconds and the emulated AWS is the bottleneck.

Use it where more than three agents must prove a loss, or where `recover` must find every report fresh.

A loss is proven by reports that are all fresh at one moment, and an agent files one in every second round at most.
"""
UNDER_LOAD: dict[str, dict[str, Any]] = {**QUICK, "timing": TIMING_UNDER_LOAD}

KEY = re.compile(rb"ledger/\d+/\d{8}")


# ---- the bucket ------------------------------------------------------------------------------------------------------


@lru_cache(maxsize=4)  # it never changes, and a status makes the lab read all of /proc
def root(lab: Lab) -> tuple[str, str]:
    """Return the bucket and the cluster's prefix."""
    state = lab.status()
    return state["bucket"], f"{state['prefix']}/{state['cluster']}/"


def keys(lab: Lab, under: str = "") -> list[str]:
    """Return the names of the cluster's objects, oldest first."""
    bucket, prefix = root(lab)
    pages = lab.aws("s3").get_paginator("list_objects_v2").paginate(Bucket=bucket, Prefix=prefix + under)
    found = [each for page in pages for each in page.get("Contents", ())]
    return [each["Key"].removeprefix(prefix) for each in sorted(found, key=lambda each: each["LastModified"])]


def document(lab: Lab, key: str) -> Document:
    bucket, prefix = root(lab)
    found: Document = json.loads(lab.aws("s3").get_object(Bucket=bucket, Key=prefix + key)["Body"].read())
    return found


def record_key(generation: int) -> str:
    return f"generations/{generation:06d}.json"


def formed_key(generation: int) -> str:
    return f"generations/{generation:06d}/formed.json"


def generations(lab: Lab) -> list[int]:
    """Return the numbers of all records."""
    names = (re.fullmatch(r"generations/(\d{6})\.json", key) for key in keys(lab, "generations/"))
    return sorted(int(name[1]) for name in names if name)


def head(lab: Lab) -> int:
    return max(generations(lab))


def manifests(lab: Lab, generation: int) -> list[Document]:
    """Return the manifests of a generation's snapshots, oldest first."""
    return [document(lab, key) for key in keys(lab, f"snapshots/{generation:06d}/") if key.endswith(".json")]


def wait_snapshot(lab: Lab, generation: int, *, after: int = 0) -> Document:
    """Return the newest manifest of a generation, once there are more than `after`."""
    what = f"snapshot {after + 1} of generation {generation}"
    wait_until(lambda: len(manifests(lab, generation)) > after, 60, what, every_s=0.25)
    return manifests(lab, generation)[-1]


def wait_all_writes_saved(lab: Lab, generation: int) -> Document:
    """Return the newest manifest, once it has the present revision. Call it after the last write."""
    revision = max(each.revision for each in wait_until(lambda: statuses(lab), 30, "a member's status").values())
    wait_until(lambda: wait_snapshot(lab, generation)["revision"] >= revision, 60, f"a snapshot of revision {revision}")
    return manifests(lab, generation)[-1]


def wait_recorded(lab: Lab) -> None:
    """Wait until the agents have written down the first cluster: `formed.json`, and each member's ID on its disk.

    etcd serves a round or more before that, so `wait_whole` is not enough for a test that then stops or damages one.
    """
    wait_formed(lab, 1)
    wait_until(
        lambda: all((identity(each) or {}).get("stage") == "member" for each in lab.instances()), 60, "the member IDs"
    )


def wait_formed(lab: Lab, generation: int, timeout_s: float = 60.0) -> Document:
    """Return the record of a generation, once that has formed."""
    wait_until(lambda: keys(lab, formed_key(generation)), timeout_s, f"generation {generation}", every_s=0.25)
    return document(lab, record_key(generation))


def wait_recovered(lab: Lab, generation: int, size: int = 3) -> Document:
    """Wait for `size` voters of this generation, which must be the newest. Return its record."""
    wait_formed(lab, generation)
    wait_whole(lab, size)
    assert generations(lab) == list(range(1, generation + 1))
    assert cluster_ids(lab) == {int(document(lab, formed_key(generation))["cluster_id"], 16)}
    return document(lab, record_key(generation))


# ---- instances ------------------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Roles:
    """The leader and the two followers."""

    leader: Instance
    one: Instance
    other: Instance


def roles(lab: Lab) -> Roles:
    """Wait for three voters with a leader."""
    wait_whole(lab, 3)
    leading = the_leader(lab)
    one, other = (each for each in lab.instances() if each.id != leading.id)
    return Roles(leading, one, other)


def terminate_together(lab: Lab, *instances: Instance) -> None:
    """Terminate the instances in one call to EC2, so that they end together."""
    lab.aws("ec2").terminate_instances(InstanceIds=[each.id for each in instances])


def end_hooks_of_the_terminated(lab: Lab) -> None:
    """Spare the group's deletion the minutes until the hooks of terminated instances time out."""

    def have_left_their_group() -> bool:
        held = [each for each in lab.instances(all=True) if each.lifecycle and not each.living]
        for instance in (each for each in held if each.lifecycle == "Terminating:Wait"):
            lab.aws("autoscaling").complete_lifecycle_action(
                AutoScalingGroupName=instance.group,
                LifecycleHookName="terminating",
                LifecycleActionResult="CONTINUE",
                InstanceId=instance.id,
            )
        return not held

    wait_until(have_left_their_group, 120, "the terminated instances to leave their group")


def scratch_pids(instance: Instance) -> list[int]:
    """Return the etcd processes that run on copies, for rescues and restore tests."""
    return [process.pid for process in marked([instance.id]) if process.name == ETCD_IN_SCRATCH]


def on_machine(
    lab: Lab, instance: Instance, *words: str, environment: Mapping[str, str] | None = None
) -> subprocess.CompletedProcess[str]:
    """Run a command of the agent with that instance's settings and environment.

    `environment` adds variables, such as an operator's credentials.
    """
    env = {**environment_of(lab.instance(instance.id)), **(environment or {})}
    return commands.run(*words, "--config", instance.folder / "config.toml", env=env)


def take_snapshot(lab: Lab, instance: Instance, within_s: float = 60) -> str:
    """Run `snapshot take` there, and return the snapshot's name.

    The agent may begin a task at any moment, and the command then says to wait. Any other refusal fails.
    """
    words = ("snapshot", "take", "--json", "--config", instance.folder / "config.toml")

    def taken() -> str | None:
        done = commands.run(*words, env=lab.login(instance.id)["environment"], timeout=within_s)
        if "the agent on this instance is busy" in done.stderr:
            return None
        assert done.returncode == 0, done.stdout + done.stderr
        return json.loads(done.stdout)["snapshot"]

    return wait_until(taken, within_s, "the end of the agent's task", every_s=1)


# ---- the writes across a loss ---------------------------------------------------------------------------------------


def acknowledged_before(load: Writer, loss: float) -> list[Write]:
    """Return the writes that the lost generation acknowledged. The next one, however soon, raises the revisions."""
    acknowledged = load.acknowledged
    raised = max((write.revision for write in acknowledged if write.ended < loss), default=0) + RAISED_BY // 2
    return [write for write in acknowledged if write.ended < loss + GRACE_S and write.revision < raised]


def first_write_after_s(load: Writer, loss: float) -> float:
    """Return the time from a loss to the first write that the next generation acknowledged."""
    before = {write.key for write in acknowledged_before(load, loss)}
    return min((write.ended for write in load.acknowledged if write.key not in before), default=math.inf) - loss


def keys_on_disk(data: Path) -> set[str]:
    """Return the keys in a member's raft log and database, found by a plain byte search."""
    files = [*(data / "member" / "wal").glob("*.wal"), data / "member" / "snap" / "db"]
    assert len(files) > 1, f"no data in {data}"
    return {key.decode() for path in files for key in KEY.findall(path.read_bytes())}


@dataclass(frozen=True)
class Account:
    """The fate of the acknowledged writes across a recovery."""

    acknowledged: int
    held: int
    """How many of those before the loss are on the surviving member's disk."""
    missing: tuple[Write, ...]
    lost: tuple[Write, ...]
    """Missing although that disk held them or the new generation acknowledged them. Must be empty."""


def account(load: Writer, lab: Lab, survivor: Instance, generation: int, lost_at: float) -> Account:
    """Compare the ledger with what every new voter serves and with what the survivor's quarantine holds."""
    on_disk = keys_on_disk(set_aside(survivor, generation))
    before = acknowledged_before(load, lost_at)
    assert before, "nothing was acknowledged before the loss"
    voters = voters_of(lab)
    answers = [load.missing(each.address) for each in lab.instances() if each.id in voters]
    assert all(each == answers[0] for each in answers), "the members do not agree"
    lost = tuple(write for write in answers[0] if write.key in on_disk or write not in before)
    held = sum(write.key in on_disk for write in before)
    found = Account(len(before), held, tuple(answers[0]), lost)
    report(
        f"{found.acknowledged} writes were acknowledged before the loss, {found.held} of them are on the survivor's"
        f" disk; {len(found.missing)} are missing afterwards, {len(found.lost)} of those that it had"
    )
    return found


def report(what: str) -> None:
    """Print a measurement."""
    sys.stdout.write(f"\n{what}\n")


def set_aside(instance: Instance, generation: int) -> Path:
    """Return the data of a generation in an instance's quarantine. Fails if there is not exactly one such folder."""
    folders = [each for each in quarantined(instance) if f"g{generation:06d}" in each.name and (each / "data").exists()]
    assert len(folders) == 1, f"{instance.id} has set aside {[each.name for each in quarantined(instance)]}"
    return folders[0] / "data"


# ---- the keyspace ---------------------------------------------------------------------------------------------------


def hash_kv(lab: Lab, revision: int) -> set[tuple[int, int]]:
    """Return each member's HashKV at a revision and its compact revision: one pair if all hold the same data."""
    said = lab.etcdctl("endpoint", "hashkv", f"--rev={revision}", "--write-out=json")
    assert said.returncode == 0, said.stderr
    found = [each["HashKV"] for each in json.loads(said.stdout)]
    assert len(found) == len(lab.addresses()), found
    return {(each["hash"], each.get("compact_revision", 0)) for each in found}


def keyspaces(lab: Lab, revision: int) -> tuple[set[tuple[int, int]], set[int]]:
    """Return the members' hashes and key counts at a revision."""
    return hash_kv(lab, revision), {count_keys(each, revision) for each in lab.addresses()}


def count_keys(address: str, revision: int) -> int:
    everything = {"key": "AA==", "range_end": "AA==", "count_only": True, "revision": revision}
    said = members.ask(address, "/v3/kv/range", everything)
    assert said is not None, f"{address} does not answer"
    assert "header" in said, said
    return int(said.get("count", 0))


def watch(address: str, since: int, timeout_s: float = 10.0) -> Iterator[Document]:
    """Yield the responses to a watch of all keys from a revision on."""
    connection = http.client.HTTPConnection(address, members.CLIENT_PORT, timeout=timeout_s)
    wanted = {"create_request": {"key": "AA==", "range_end": "AA==", "start_revision": since}}
    try:
        connection.request("POST", "/v3/watch", json.dumps(wanted))
        for line in connection.getresponse():
            yield json.loads(line)["result"]
    finally:
        connection.close()


# ---- what must not happen --------------------------------------------------------------------------------------------


@contextmanager
def no_new_generation(lab: Lab) -> Iterator[None]:
    """Assert that the block creates no generation."""
    before = generations(lab)
    yield
    assert generations(lab) == before, "a new generation was created"


def assert_no_recovery(lab: Lab, for_s: float, also: Callable[[], object] = lambda: True) -> None:
    """Assert for `for_s` that no generation is created and that `also` holds."""
    before = generations(lab)
    stays(lambda: generations(lab) == before and also(), for_s, f"generations {before}, and no more", every_s=0.5)


def acted(instance: Instance, action: str, since: int = 0) -> list[Document]:
    """Return the log lines of one kind of action."""
    return [each for each in events(instance, since) if each["message"] == "acted" and each["action"] == action]


def rescues(instance: Instance, since: int = 0) -> list[Mapping[str, Any]]:
    """Return the rescue tasks that this instance began, without their preparations."""
    tasks = [each["task"] for each in acted(instance, "BeginTask", since)]
    return [each for each in tasks if each.get("rescued") and "is_applied" not in each]


def voters_of(lab: Lab) -> set[str]:
    return {each.name for each in member_list(lab) or () if not each.is_learner}


def acknowledged_at(write: Write) -> datetime:
    """Return the wall time of a write's acknowledgement, for comparison with a snapshot's name."""
    ago = time.monotonic() - write.ended
    return datetime.now(UTC) - timedelta(seconds=ago)


def environment_of(instance: Instance) -> dict[str, str]:
    """Return the environment of the instance's agent process."""
    assert instance.agent_pid is not None, f"{instance.id} runs no agent"
    try:
        variables = Path(f"/proc/{instance.agent_pid}/environ").read_text().split("\0")
    except FileNotFoundError, ProcessLookupError:
        raise AssertionError(f"{instance.id} runs no agent any more") from None
    return dict(variable.split("=", 1) for variable in variables if variable)
