"""The basis of all lab tests: waits, and readers of etcd and of the agents.

Every wait has a time limit and names what it waits for. A failed read returns None, never an empty answer.
"""

import http.client
import json
import os
import ssl
import sys
import time
import tomllib
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

from lab.client import Instance, Lab
from lab.etcd import members
from lab.etcd.members import Member, Status
from lab.machines import sweep, volume_units
from lab.spec import IMDS_PORT, OPERATOR_KEY, LabSpec
from tests.kit.etcd.cluster import PATIENCE_S

HTTP_PORT = 9379
LOG_LINES_SHOWN = 25
AS_OPERATOR = {"AWS_ACCESS_KEY_ID": OPERATOR_KEY, "AWS_SECRET_ACCESS_KEY": "lab"}
"""The environment in which a command may do everything, and appears as "operator" in the call log."""


# ---- waiting ---------------------------------------------------------------------------------------------------------


def wait_until[T](predicate: Callable[[], T | None], timeout_s: float, what: str, every_s: float = 0.1) -> T:
    """Return the first true answer of `predicate`. Fails the test, naming `what`, if there is none in time."""
    timeout_s = max(timeout_s, PATIENCE_S)
    deadline = time.monotonic() + timeout_s
    while True:
        answer = predicate()
        if answer:
            return answer
        if time.monotonic() > deadline:
            raise AssertionError(f"not within {timeout_s:g} s: {what} (last answer: {answer!r})")
        time.sleep(every_s)


def stays(predicate: Callable[[], object], for_s: float, what: str, every_s: float = 0.2) -> None:
    """Fail as soon as `predicate` is false within `for_s`."""
    deadline = time.monotonic() + for_s
    while time.monotonic() < deadline:
        answer = predicate()
        assert answer, f"did not stay so for {for_s:g} s: {what}"
        time.sleep(every_s)


# ---- a lab for the length of a block ---------------------------------------------------------------------------------


@contextmanager
def running_lab(spec: LabSpec, folder: Path) -> Iterator[Lab]:
    """Run a lab during the block. Its files are kept for debugging.

    The lab also ends if this process is killed. With LAB_ENFORCES_IAM=1 it enforces the policy that `iam-policy`
    prints. An agent survives an unexpected exception, so a traceback in its log fails the block.
    """
    enforces_iam = spec.enforces_iam or os.environ.get("LAB_ENFORCES_IAM") == "1"
    lab = Lab.start(replace(spec, enforces_iam=enforces_iam), folder, lifeline=True)
    try:
        yield lab
        machines = lab.folder / sweep.MACHINES
        assert "mounted twice" not in (lab.folder / sweep.LOG).read_text(errors="replace"), "a volume was mounted twice"
        found = tracebacks([*machines.glob("*/agent.log"), *machines.glob(f"*/{volume_units.LOG}")])
        stand_in = spec.agent_command != LabSpec().agent_command
        assert stand_in or not found, f"an agent met an unexpected exception: {found[0]}"
    finally:
        try:
            print_logs(lab.folder)
        finally:
            lab.down(keep_files=True)


def tracebacks(logs: Iterable[Path]) -> list[str]:
    """Return the lines of these logs that hold or begin a traceback."""
    texts = {log: log.read_text(errors="replace") for log in logs if log.exists()}
    return [f"{log}: {line[:4000]}" for log, text in texts.items() for line in text.splitlines() if "Traceback" in line]


def print_logs(folder: Path) -> None:
    """Print the end of every log of a lab; pytest shows it with a test that failed."""
    logs = (log for name in ("agent.log", volume_units.LOG) for log in (folder / sweep.MACHINES).glob(f"*/{name}"))
    for log in (folder / sweep.LOG, *sorted(logs)):
        if log.exists():
            with log.open(errors="replace") as lines:
                last = deque(lines, LOG_LINES_SHOWN)
            sys.stdout.write(f"---- {log.relative_to(folder)}\n{''.join(last)}\n")


# ---- the cluster, as etcd reports it --------------------------------------------------------------------------------


def endpoints(lab: Lab) -> tuple[str, ...]:
    """Return the addresses of the machines that have power, and of the servers whose etcd runs."""
    state = lab.status()
    running = [each for each in state["instances"] if each["powered"]]
    return tuple(each["address"] for each in (*running, *(each for each in state["servers"] if each["running"])))


def statuses(lab: Lab) -> dict[str, Status]:
    """Return the status of each etcd that answers, by instance ID."""
    powered = [each for each in lab.instances() if each.powered]
    found = {each.id: members.status(each.address, tls=lab.tls) for each in powered}
    return {instance_id: status for instance_id, status in found.items() if status is not None}


def member_list(lab: Lab) -> tuple[Member, ...] | None:
    """Return the member list of the first member that answers, or None."""
    for address in lab.addresses():
        found = members.member_list(address, tls=lab.tls)
        if found is not None:
            return found
    return None


def voters(lab: Lab) -> set[str] | None:
    """Return the names of the started voters, which are their instances' IDs."""
    found = member_list(lab)
    return None if found is None else {member.name for member in found if member.started and not member.is_learner}


def leader(lab: Lab) -> Instance | None:
    leading = {instance_id for instance_id, status in statuses(lab).items() if status.role == "leader"}
    return next((instance for instance in lab.instances() if instance.id in leading), None)


def the_leader(lab: Lab) -> Instance:
    return wait_until(lambda: leader(lab), 60, "a leader")


def a_follower(lab: Lab) -> Instance:
    """Return a voter that does not lead."""
    leading, voting = the_leader(lab), wait_until(lambda: voters(lab), 60, "the voters")
    return next(each for each in lab.instances() if each.id in voting and each.id != leading.id)


def wait_removed(lab: Lab, instance: Instance, timeout_s: float = 60.0) -> None:
    wait_until(lambda: instance.id not in (voters(lab) or {instance.id}), timeout_s, f"the removal of {instance.id}")


def is_whole(lab: Lab, size: int) -> bool:
    """Return whether the cluster has exactly `size` members, and each is a voter that answers."""
    found = member_list(lab)
    if found is None or len(found) != size or any(member.is_learner or not member.started for member in found):
        return False
    answering = statuses(lab)
    names = {member.name for member in found}
    return names == set(answering) and len({status.cluster_id for status in answering.values()}) == 1


def wait_whole(lab: Lab, size: int, timeout_s: float = 60.0) -> tuple[Member, ...]:
    """Wait for exactly `size` voters that answer, and return them."""
    wait_until(lambda: is_whole(lab, size), timeout_s, f"{size} healthy voters", every_s=0.25)
    found = member_list(lab)
    assert found is not None
    return found


def etcd_processes(lab: Lab) -> dict[str, tuple[int, ...]]:
    """Return the process IDs of etcd, by instance."""
    return {each.id: each.etcd_pids for each in lab.instances()}


def cluster_ids(lab: Lab) -> set[int]:
    """Return the cluster IDs of all members that answer."""
    return {status.cluster_id for status in statuses(lab).values()}


# ---- the agents' HTTP port ------------------------------------------------------------------------------------------


def has_http_tls(instance: Instance) -> bool:
    """Return whether an instance's settings file has `http.tls`. A missing or broken file has not."""
    try:
        settings = tomllib.loads((instance.folder / "config.toml").read_text())
    except OSError, ValueError:
        return False
    return settings.get("http", {}).get("tls") is True


def fetch(instance: Instance, path: str, timeout_s: float = 5.0, *, tls: bool | None = None) -> tuple[int, str] | None:
    """Return the status and body of a path on an agent's port, or None if it does not answer.

    The instance's settings choose the scheme, unless `tls` does.
    """
    connection = http.client.HTTPConnection(instance.address, HTTP_PORT, timeout=timeout_s)
    if has_http_tls(instance) if tls is None else tls:
        unverified = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        unverified.check_hostname, unverified.verify_mode = False, ssl.CERT_NONE
        connection = http.client.HTTPSConnection(instance.address, HTTP_PORT, timeout=timeout_s, context=unverified)
    try:
        connection.request("GET", path, headers={"Accept": "application/json"})
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    except OSError, http.client.HTTPException:
        return None
    finally:
        connection.close()


def agent_status(instance: Instance) -> dict[str, Any] | None:
    """Return the agent's /status, or None if it does not answer."""
    said = fetch(instance, "/status")
    if said is None or said[0] != http.client.OK:
        return None
    status: dict[str, Any] = json.loads(said[1])
    return status


def summary_of(instance: Instance) -> dict[str, Any]:
    """Return a new summary from an instance's agent. It is empty if the agent has none, or does not answer."""
    answer = fetch(instance, "/status?fresh", 30)
    return {} if answer is None else json.loads(answer[1]).get("summary") or {}


def decision_of(instance: Instance) -> dict[str, Any]:
    """Return the agent's last decision; empty if it does not answer or has made none."""
    return (agent_status(instance) or {}).get("decision") or {}


def alert_of(instance: Instance) -> str:
    """Return the reason and the hint of the agent's alert; empty if it raises none."""
    decision = decision_of(instance)
    return f"{decision['because']}; {decision['details']['hint']}" if decision.get("action") == "CallHuman" else ""


def cannot_see_its_etcd(instance: Instance) -> bool:
    observation = (agent_status(instance) or {}).get("observation", {})
    return "unknown" in observation.get("local", {}) and "unknown" in observation.get("membership", {})


def metrics(instance: Instance) -> dict[str, float] | None:
    """Return the samples of /metrics by name with labels, or None if the agent does not answer."""
    said = fetch(instance, "/metrics")
    if said is None or said[0] != http.client.OK:
        return None
    lines = (line for line in said[1].splitlines() if line and not line.startswith("#"))
    return {name: float(value) for name, _, value in (line.rpartition(" ") for line in lines)}


def passes_readyz(instance: Instance) -> bool:
    said = fetch(instance, "/readyz")
    return said is not None and said[0] == http.client.OK


def ready(instance: Instance) -> bool:
    """Return whether /readyz passes, and the agent's last round also reached a quorum through its own etcd."""
    members = (agent_status(instance) or {}).get("observation", {}).get("membership")
    return isinstance(members, dict) and instance.address in members.get("via", "") and passes_readyz(instance)


def all_ready(lab: Lab) -> bool:
    return len(lab.instances()) == 3 and all(ready(each) for each in lab.instances())


def stop_agent(lab: Lab, instance: Instance) -> None:
    """Stop the agent and wait for it to exit, as `systemctl stop` does."""
    lab.stop_agent(instance.id)
    wait_until(lambda: lab.instance(instance.id).agent_pid is None, 60, "the agent to exit")


def restart_agents(lab: Lab) -> None:
    """Kill every agent, and wait until each answers again."""
    starts = {each.id: each.agent_starts for each in lab.instances()}
    for instance in lab.instances():
        lab.kill_agent(instance.id)
    wait_until(
        lambda: all(each.agent_starts > starts[each.id] and fetch(each, "/livez") for each in lab.instances()),
        30,
        "every agent started again",
    )


# ---- the instance metadata service -----------------------------------------------------------------------------------

TTL = {"X-aws-ec2-metadata-token-ttl-seconds": "60"}


def ask_imds(
    instance: Instance, method: str, path: str, headers: dict[str, str] | None = None, timeout_s: float = 5.0
) -> tuple[int, str]:
    """Send one request to an instance's IMDS. Socket errors are raised."""
    connection = http.client.HTTPConnection(instance.address, IMDS_PORT, timeout=timeout_s)
    try:
        connection.request(method, path, headers=headers or {})
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    finally:
        connection.close()


def read_imds(instance: Instance, path: str) -> tuple[int, str]:
    """Return the status and content of a path below /latest/, requested with a token."""
    _, token = ask_imds(instance, "PUT", "/latest/api/token", TTL)
    return ask_imds(instance, "GET", f"/latest/{path}", {"X-aws-ec2-metadata-token": token})


def role_keys(instance: Instance) -> dict[str, str]:
    """Return the keys of an instance's role, as boto3 takes them."""
    _, role = read_imds(instance, "meta-data/iam/security-credentials/")
    _, text = read_imds(instance, f"meta-data/iam/security-credentials/{role.strip()}")
    keys: dict[str, str] = json.loads(text)
    return {
        "aws_access_key_id": keys["AccessKeyId"],
        "aws_secret_access_key": keys["SecretAccessKey"],
        "aws_session_token": keys["Token"],
    }
