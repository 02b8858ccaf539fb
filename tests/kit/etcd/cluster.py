"""Real etcd processes on loopback: a cluster of any size, with or without TLS, whose members can be killed or frozen.

Each cluster takes a random /24 of 127.0.0.0/8, so that parallel runs do not collide. Each member has its own address
and etcd's standard ports.
"""

import contextlib
import http.client
import itertools
import os
import random
import re
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Self

from agent.etcd.library import Etcd3Client, etcdrpc
from agent.model.ids import ClientUrl, MemberId, PeerUrl
from tests.kit.tls_material import Pair

PATIENCE_S = 60.0
"""The time limit of every wait. A shorter one would fail on a busy machine."""


@dataclass(frozen=True)
class ServerTls:
    """TLS on the client port of every member. Peer traffic is plain."""

    pair: Pair
    trusted_ca: Path | None = None  # set: clients must present a certificate of this authority

    def flags(self) -> list[str]:
        flags = [f"--cert-file={self.pair.cert}", f"--key-file={self.pair.key}"]
        if self.trusted_ca is not None:
            flags += ["--client-cert-auth", f"--trusted-ca-file={self.trusted_ca}"]
        return flags


@dataclass
class Server:
    """One etcd on an address of its own."""

    binary: Path
    name: str
    address: str
    folder: Path
    tls: ServerTls | None = None
    process: subprocess.Popen[bytes] | None = field(default=None, repr=False)
    environment: Mapping[str, str] = field(default_factory=dict)  # more settings, as `ETCD_…`

    @property
    def data(self) -> Path:
        return self.folder / self.name

    @property
    def client_url(self) -> ClientUrl:
        return ClientUrl(f"{'https' if self.tls else 'http'}://{self.address}:2379")

    @property
    def peer_url(self) -> PeerUrl:
        return PeerUrl(f"http://{self.address}:2380")

    @property
    def log(self) -> Path:
        return self.folder / f"{self.name}.log"

    def start(self, initial_cluster: Sequence[Server], state: str = "new") -> None:
        """Start the process. etcd uses the arguments only at its first start."""
        peers = ",".join(f"{each.name}={each.peer_url}" for each in initial_cluster)
        command = [
            str(self.binary),
            f"--name={self.name}",
            f"--data-dir={self.data}",
            f"--listen-client-urls={self.client_url}",
            f"--advertise-client-urls={self.client_url}",
            f"--listen-peer-urls={self.peer_url}",
            f"--initial-advertise-peer-urls={self.peer_url}",
            f"--listen-metrics-urls=http://{self.address}:2381",
            f"--initial-cluster={peers}",
            f"--initial-cluster-state={state}",
            f"--initial-cluster-token={self.folder.name}",
            "--logger=zap",
            "--log-level=warn",
            *(self.tls.flags() if self.tls else []),
        ]
        environment = {**os.environ, **self.environment}
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(command, env=environment, stdout=log, stderr=log, start_new_session=True)

    def kill(self) -> None:
        """Send SIGKILL and wait for the exit, if it runs."""
        if self.process is not None:
            with contextlib.suppress(ProcessLookupError):
                self.process.kill()
            self.process.wait(timeout=60)
            self.process = None

    def freeze(self) -> None:
        """Send SIGSTOP and wait until every thread has stopped."""
        assert self.process is not None
        os.kill(self.process.pid, signal.SIGSTOP)
        os.waitpid(self.process.pid, os.WUNTRACED)

    def thaw(self) -> None:
        assert self.process is not None
        os.kill(self.process.pid, signal.SIGCONT)

    def healthy(self) -> bool:
        """Return whether etcd's `/health` reports a successful linearizable read."""
        return self.metrics_page("/health").startswith('{"health":"true"')

    def member_id(self) -> str:
        """Return the running member's ID as the metrics write it."""
        sample = re.compile(r'etcd_server_id{server_id="(\w+)"}')
        return wait_until(lambda: sample.search(self.metrics_page("/metrics")), f"{self.name} does not run")[1]

    def has_dropped(self, member_id: str) -> bool:
        """Return whether this server has exited, or says that it has no connection to that member."""
        if self.process is None or self.process.poll() is not None:
            return True
        page = self.metrics_page("/metrics")
        return bool(page) and not re.search(rf'etcd_network_active_peers{{.*Remote="{member_id}"}} 1', page)

    def lists(self, url: str) -> bool:
        """Return whether the member list that it has applied contains this peer or client URL."""
        return f'"{url}"' in self._page(2380, "/members")

    def metrics_page(self, path: str) -> str:
        return self._page(2381, path)

    def _page(self, port: int, path: str) -> str:
        connection = http.client.HTTPConnection(self.address, port, timeout=1)
        try:
            connection.request("GET", path)
            return connection.getresponse().read().decode()
        except OSError, http.client.HTTPException:
            return ""
        finally:
            connection.close()


@dataclass
class Cluster:
    """The servers of one address block. `servers` are the initial members, and `new_server()` creates more."""

    binary: Path
    folder: Path
    servers: list[Server]
    block: str
    tls: ServerTls | None = None
    started: list[Server] = field(default_factory=list)
    environment: Mapping[str, str] = field(default_factory=dict)

    def new_server(self) -> Server:
        """A server that is not running and not in the member list yet."""
        number = len(self.started) + 1
        server = Server(self.binary, f"m{number}", f"{self.block}.{number}", self.folder, self.tls)
        server.environment = self.environment
        self.started.append(server)
        return server

    def start(self) -> None:
        for server in self.servers:
            server.start(self.servers)
        self.settle()

    def settle(self) -> None:
        """Wait until every initial member serves linearizable reads."""
        wait_until(lambda: all(each.healthy() for each in self.servers), f"{self.folder}: not healthy")

    def kill(self, server: Server) -> None:
        """Kill a running server and wait until its peers notice: they judge membership changes by their connections."""
        member_id = server.member_id()
        server.kill()
        wait_until(lambda: all(each.has_dropped(member_id) for each in self.started), "still counted as connected")

    def join(self, server: Server) -> None:
        """Start a server that was added already. It would exit if the member that it asks did not list it yet."""
        wait_until(lambda: all(each.lists(server.peer_url) for each in self.servers if each.process), "not added")
        server.start([*self.servers, server], state="existing")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for server in self.started:
            server.kill()


def wait_until(condition: Callable[[], Any], complaint: str) -> Any:
    """Poll until the condition holds, and return its value. Fail with the complaint after `PATIENCE_S`."""
    end = time.monotonic() + PATIENCE_S
    while not (value := condition()):
        assert time.monotonic() < end, complaint
        time.sleep(0.05)
    return value


def _free_block() -> str:
    """Return three octets of an unused loopback network."""
    draw = random.SystemRandom()  # pytest seeds the global one alike in each run
    while True:
        block = f"127.{draw.randint(2, 250)}.{draw.randint(0, 255)}"
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind((f"{block}.1", 2379))
            return block


@contextlib.contextmanager
def running(
    binary: Path, folder: Path, size: int, tls: Callable[[tuple[str, ...]], ServerTls] | None = None, **environment: str
) -> Iterator[Cluster]:
    """Run a healthy cluster of this size, and kill all its processes at the end.

    `tls` issues the server certificate once the addresses are known. `environment` goes to every member.
    """
    block = _free_block()
    addresses = tuple(f"{block}.{number}" for number in range(1, size + 2))
    with Cluster(binary, folder, [], block, tls(addresses) if tls else None, environment=environment) as cluster:
        cluster.servers = [cluster.new_server() for _ in range(size)]
        cluster.start()
        pairs = list(itertools.product(cluster.servers, repeat=2))
        wait_until(lambda: all(one.lists(other.client_url) for one, other in pairs), "a client URL is not published")
        yield cluster


def raise_alarm(endpoint: ClientUrl, member: MemberId, kind: str) -> None:
    """Raise an alarm as a member would that ran out of space or found itself corrupt."""
    client = Etcd3Client(host=endpoint.partition("//")[2].partition(":")[0])
    request = etcdrpc.AlarmRequest(
        action=etcdrpc.AlarmRequest.ACTIVATE, memberID=member, alarm=etcdrpc.AlarmType.Value(kind)
    )
    client.maintenancestub.Alarm(request, timeout=5)
    client.close()
