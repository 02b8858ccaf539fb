"""The troubles of a bad day. Each is a context manager: the trouble lasts for the length of the block.

Two instances, the veterans, keep their agent processes. What ends an agent happens to the third instance.
"""

import socket
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

from lab.client import Instance
from lab.etcd import members
from tests.kit.lab.harness import HTTP_PORT, agent_status, leader
from tests.kit.lab.recovery import head, on_machine, record_key, root
from tools.chaos import network
from tools.chaos.scene import Scene

PATIENCE_S = 300.0
"""For every wait. It ends what hangs, and nothing that is only slow on a busy machine."""


@dataclass(frozen=True)
class Day:
    """A lab and its veterans. `leader` leads when a trouble begins."""

    scene: Scene
    leader: Instance
    follower: Instance

    def third(self) -> Instance:
        """The instance that may be lost."""
        return next(each for each in self.scene.instances() if each.id not in (self.leader.id, self.follower.id))

    def until(self, holds: Callable[[], object], what: str) -> None:
        """Wait, and ask only once a second: asking the lab costs processor time."""

        def slowly() -> object:
            found = holds()
            self.scene.wait(0 if found else 1)
            return found

        self.scene.until(slowly, PATIENCE_S, what)

    def lead(self, wanted: Instance) -> None:
        """Transfer leadership to this instance's member."""

        def leads() -> bool:
            now, target = leader(self.scene.lab), members.status(wanted.address)
            if now is not None and target is not None and now.id != wanted.id:
                members.ask(now.address, "/v3/maintenance/transfer-leadership", {"targetID": str(target.member_id)})
            return now is not None and now.id == wanted.id

        self.until(leads, f"{wanted.id} leads")


Trouble = Callable[[Day], AbstractContextManager[object]]


@contextmanager
def aws(day: Day, *, leader_only: bool = False, **fault: Any) -> Iterator[None]:
    """A fault of the emulated AWS. It lasts at least until a call has met it."""
    lab = day.scene.lab
    since = lab.last_call()
    with lab.injecting(caller=day.leader.id if leader_only else "", **fault) as fault_id:
        yield
        if not fault.get("hang"):  # a call is listed when it has ended
            day.until(lambda: any(each["fault"] == fault_id for each in lab.calls(since)), f"a call meets {fault}")


@contextmanager
def imds(day: Day, fault: str) -> Iterator[None]:
    instances = day.scene.instances()
    for each in instances:
        day.scene.lab.imds_fault(each.id, fault)
    yield
    for each in instances:
        day.scene.lab.imds_fault(each.id, None)


@contextmanager
def once(do: Callable[[], object]) -> Iterator[None]:
    do()
    yield


@contextmanager
def terminated(day: Day, *, leading: bool = False) -> Iterator[None]:
    victim = day.third()
    if leading:
        day.lead(victim)
    day.scene.terminate(victim)
    day.scene.gone(victim)
    yield


@contextmanager
def no_quorum(day: Day) -> Iterator[None]:
    with day.scene.stopped_etcd(day.follower), day.scene.stopped_etcd(day.third()):
        yield


@contextmanager
def document(day: Day, key: str, body: bytes) -> Iterator[None]:
    bucket, prefix = root(day.scene.lab)
    day.scene.lab.aws("s3").put_object(Bucket=bucket, Key=prefix + key, Body=body)
    yield
    day.scene.lab.aws("s3").delete_object(Bucket=bucket, Key=prefix + key)


def _wait_for_hold(day: Day, *, held: bool) -> None:
    def agrees() -> bool:
        status = agent_status(day.leader)
        return status is not None and (status["hold"] is not None) == held

    day.until(agrees, "the leader's agent has read hold.json")


@contextmanager
def hold(day: Day) -> Iterator[None]:
    on_machine(day.scene.lab, day.leader, "hold", "on", "--why", "a bad day").check_returncode()
    yield
    _wait_for_hold(day, held=True)
    on_machine(day.scene.lab, day.leader, "hold", "off").check_returncode()
    _wait_for_hold(day, held=False)


@contextmanager
def odd_hold(day: Day) -> Iterator[None]:
    with document(day, "hold.json", b"[" * 100_000):
        yield
        _wait_for_hold(day, held=True)
    _wait_for_hold(day, held=False)


@contextmanager
def http_clients(day: Day, first: bytes, then: bytes) -> Iterator[None]:
    """Five more clients a second at each veteran, up to 100. Each sends `first`, and `then` once a second."""
    over = threading.Event()
    clients: list[socket.socket] = []

    def connect_and_send() -> None:
        with ExitStack() as stack:
            while not over.wait(1):
                for each in (day.leader, day.follower) * (5 if len(clients) < 200 else 0):
                    with suppress(OSError):
                        clients.append(stack.enter_context(socket.create_connection((each.address, HTTP_PORT), 2)))
                        clients[-1].sendall(first)
                for client in clients:
                    with suppress(OSError):
                        client.sendall(then)

    thread = threading.Thread(target=connect_and_send, daemon=True)
    thread.start()
    try:
        yield
        day.until(lambda: clients, "a client connects")
    finally:
        over.set()
        thread.join()


TROUBLES: Mapping[str, Trouble] = {
    "s3-down": partial(aws, service="s3", status=503),
    "follower-terminated": terminated,
    "etcd-killed": lambda day: once(lambda: day.scene.lab.kill_etcd(day.follower.id)),
    "imds-fails": partial(imds, fault="error"),
    "leader-isolated": lambda day: day.scene.isolated(day.leader),
    "idle-http-clients": partial(http_clients, first=b"", then=b""),
    "aws-half-fails": partial(aws, status=503, share=0.5),
    "no-quorum": no_quorum,
    "garbled-record": lambda day: document(day, record_key(head(day.scene.lab) + 1), b'{"generation": "two"'),
    "leader-terminated": partial(terminated, leading=True),
    "ec2-throttled": partial(aws, service="ec2", status=503, code="RequestLimitExceeded"),
    "leaders-etcd-frozen": lambda day: day.scene.stopped_etcd(day.leader),
    "s3-denies": partial(aws, service="s3", status=403, code="AccessDenied"),
    "rebooted": lambda day: once(lambda: day.scene.reboot(day.third())),
    "slow-http-clients": partial(http_clients, first=b"GET /status HTTP/1.1\r\nX-Slow: ", then=b"a"),
    "uploads-fail": partial(aws, service="s3", operation="Put*", match="snapshots/", status=500),
    "leader-deaf": lambda day: network.one_way(day.scene.lab, [(day.follower, day.leader), (day.third(), day.leader)]),
    "hold": hold,
    "spot-interruption": lambda day: once(lambda: _interrupt(day)),
    "s3-silent-for-leader": partial(aws, service="s3", hang=True, leader_only=True),
    "all-etcds-killed": lambda day: once(lambda: [day.scene.lab.kill_etcd(each) for each in day.scene.ids()]),
    "imds-silent": partial(imds, fault="hang"),
    "lossy-links": lambda day: network.lossy(day.scene.lab, 10),
    "ec2-lists-nothing": partial(aws, service="ec2", empty=True),
    "agent-killed": lambda day: once(lambda: day.scene.lab.kill_agent(day.third().id)),
    "aws-down-for-leader": partial(aws, status=500, leader_only=True),
    "garbage-http-clients": partial(http_clients, first=b"\x16\x03\x01 no HTTP\r\n\r\n", then=b""),
    "leaders-agent-frozen": lambda day: day.scene.stopped_agent(day.leader),
    "disk-lost": lambda day: once(lambda: day.scene.wipe(day.third())),
    "autoscaling-throttled": partial(aws, service="autoscaling", status=400, code="Throttling"),
    "odd-hold": odd_hold,
    "s3-half-fails": partial(aws, service="s3", status=503, share=0.5),
}
"""In an order that gives a short run some of every kind."""


def _interrupt(day: Day) -> None:
    victim = day.third()
    day.scene.lab.interrupt(victim.id, seconds=15)
    day.scene.gone(victim)
