"""Measures AWS's share of each event apart, in the phases that `make bench` models with assumed delays."""

import socket
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress

from botocore.exceptions import BotoCoreError, ClientError

from tests.kit.aws_delays import Delay
from tools.aws_check.cluster import Cluster

EVERY_S = 2.0
AGENT_PORT = 9379
STATES = ("pending", "running", "stopping", "stopped", "shutting-down", "terminated")

Sightings = Mapping[str, float]
"""When one instance was first seen in each state: EC2's, its group's, `agent` and `target`."""

BEGAN = 0.0
"""The time of the first look. What held then began at an unknown time."""

PHASES = {
    Delay.NOTICE: (("stopping", "stopped", "shutting-down"), ("Terminating", "Terminating:Wait")),
    Delay.BOOT: (("pending", "running"), ("agent",)),
    Delay.DEREGISTRATION: (("Terminating",), ("Terminating:Wait",)),
    Delay.SHUTDOWN: (("shutting-down",), ("terminated",)),
    Delay.REGISTRATION: (("InService",), ("target",)),
}
"""Each phase lasts from the first of some states to the first of others. The remaining delays need a hang."""


def delays_in(seen: Sightings) -> dict[Delay, float]:
    """Return the seconds of each phase that the instance went through from its beginning to its end."""
    found = {}
    for delay, (first_states, last_states) in PHASES.items():
        began = min((seen[state] for state in first_states if state in seen), default=BEGAN)
        ended = min((seen[state] for state in last_states if state in seen), default=BEGAN)
        if BEGAN < began <= ended:
            found[delay] = ended - began
    if "stopped" in seen and Delay.SHUTDOWN in found:
        found[Delay.SHUTDOWN_WHEN_STOPPED] = found.pop(Delay.SHUTDOWN)
    return found


@contextmanager
def watching(cluster: Cluster) -> Iterator[dict[str, dict[str, float]]]:
    """Yield each instance's `Sightings`, which a thread fills until the block ends."""
    seen: dict[str, dict[str, float]] = {}
    has_ended = threading.Event()

    def look(at: float) -> None:
        for instance, state in _states(cluster, seen):
            seen.setdefault(instance, {}).setdefault(state, at)

    def keep_looking() -> None:
        is_last = False
        while not is_last:
            is_last = has_ended.wait(EVERY_S)
            with suppress(ClientError, BotoCoreError):  # the next look is soon enough
                look(time.monotonic())

    look(BEGAN)
    thread = threading.Thread(target=keep_looking, daemon=True)
    thread.start()
    try:
        yield seen
    finally:
        has_ended.set()
        thread.join()


def _states(cluster: Cluster, seen: Mapping[str, Sightings]) -> Iterator[tuple[str, str]]:
    """The group is read first, so that it never seems to notice a stop before EC2 shows it."""
    yield from cluster.lifecycle_states().items()
    described = cluster.described(*STATES)
    yield from ((each["InstanceId"], each["State"]["Name"]) for each in described)
    yield from ((instance, "target") for instance in (cluster.healthy_targets() if cluster.balancer else ()))
    for each in described:
        is_booting = each["State"]["Name"] == "running" and "agent" not in seen[each["InstanceId"]]
        if is_booting and _listens(each["PrivateIpAddress"]):
            yield each["InstanceId"], "agent"


def _listens(address: str) -> bool:
    with suppress(OSError), socket.create_connection((address, AGENT_PORT), timeout=0.5):
        return True
    return False
