"""A real host and a simulated one behind the same methods, for tests that run on both."""

import os
import signal
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from agent.etcd.client import EtcdClient
from agent.host.disk import DataRoot
from agent.interfaces import Etcd, Host
from agent.model.bucket.generation import SourceSnapshot
from agent.model.decision.actions import Launch
from agent.model.decision.tasks import RestoreSource
from agent.model.etcd.members import DataInspection
from agent.model.host.disk import EtcdRunning, EtcdStopped, Identity, Stage
from agent.model.ids import ClientUrl, GenerationNumber, InstanceId, Nonce, PeerUrl
from agent.system.clock import SystemClock
from tests.kit.etcd import versions
from tests.kit.etcd.calls import confirmed
from tests.kit.etcd.cluster import Cluster, running, wait_until
from tests.kit.etcd.files import a_host, corrupt_log, restore_alone
from tests.kit.parity import a_world_of, pass_time, until

TIMEOUT_S = 15
"""The time limit of a wait in simulated seconds."""
ME = InstanceId("i-0001")
NONCE = Nonce("n1")


class Real:
    """An instance with an empty disk, beside a neighbour that runs a cluster of one."""

    def __init__(self, cluster: Cluster, root: Path) -> None:
        (neighbour,), place = cluster.servers, cluster.new_server()
        self.peer_url, self.client_url = place.peer_url, place.client_url
        self.neighbour = (InstanceId(neighbour.name), neighbour.peer_url)
        self.neighbours_client_url = neighbour.client_url
        self._disk = DataRoot(root, SystemClock(), "b1")
        self._binary = str(cluster.binary)
        self.host: Host = a_host(self._disk, cluster.binary, place.address)
        self.etcd: Etcd = EtcdClient()

    def kill_etcd(self) -> None:
        process = self.host.process()
        assert isinstance(process, EtcdRunning)
        os.kill(process.pid, signal.SIGKILL)
        self.until(lambda: isinstance(self.host.process(), EtcdStopped), "it did not end")

    def damage(self) -> None:
        """Corrupt the log of the stopped etcd."""
        corrupt_log(self._disk.data)

    def restore(self, nonce: Nonce) -> None:
        """Restore the quarantined data for this nonce, as a task would."""
        (snapshot,) = self._disk.root.glob("quarantine/*/data/member/snap/db")
        into = self._disk.restored(nonce)
        into.parent.mkdir(exist_ok=True)
        restore_alone(self._binary, snapshot, into, ME, self.peer_url)

    def kept(self) -> int:
        """Return the number of data directories in quarantine."""
        return len(list(self._disk.root.glob("quarantine/*/data/member/wal")))

    def until(self, holds: Callable[[], bool], complaint: str) -> None:
        wait_until(holds, complaint)


class Simulated:
    def __init__(self) -> None:
        self._sim = a_world_of(2)
        mine, neighbour = self._sim.machines.values()
        self._machine = mine
        self.peer_url, self.client_url = PeerUrl(f"http://{mine.ip}:2380"), ClientUrl(f"http://{mine.ip}:2379")
        self.neighbour = (neighbour.id, PeerUrl(f"http://{neighbour.ip}:2380"))
        self.neighbours_client_url = ClientUrl(f"http://{neighbour.ip}:2379")
        self.host: Host = self._sim.agents[ME].clients.host
        self.etcd: Etcd = self._sim.agents[ME].clients.etcd
        self._sim.raft.idle = True
        record = self._sim.proclaim(dict([self.neighbour]))
        neighbour.prepared = True
        self._sim.start_etcd(neighbour, Launch(*self.neighbour, "new", record.token, (self.neighbour,)))
        pass_time(self._sim, 1)

    def kill_etcd(self) -> None:
        self._sim.kill_etcd(ME)

    def damage(self) -> None:
        self._sim.damage(ME)

    def restore(self, nonce: Nonce) -> None:
        (data,) = (each for each in self._machine.quarantine if each is not None)
        assert data.applied is not None
        self._sim.contents["ab"], self._sim.alarmed["ab"] = data.applied, frozenset()
        source = SourceSnapshot("", data.applied.revision, "ab", "operator")
        task = RestoreSource(source, nonce, ME, self.peer_url, "restored", ((ME, self.peer_url),), 10**15)
        self._machine.restored[nonce] = task

    def kept(self) -> int:
        return sum(each is not None for each in self._machine.quarantine)

    def until(self, holds: Callable[[], bool], complaint: str) -> None:
        until(self._sim, TIMEOUT_S, holds, complaint)


Backend = Real | Simulated


@pytest.fixture(scope="module")
def neighbour(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Its network has an address for each test."""
    with running(versions.newest().etcd, tmp_path_factory.mktemp("neighbour"), 1) as cluster:
        yield cluster


def identity(backend: Backend, **other: object) -> Identity:
    made = Identity("prod", ME, GenerationNumber(1), Stage.STARTING, NONCE, backend.peer_url)
    return replace(made, **other)  # type: ignore[arg-type]


def form_alone(backend: Backend, token: str = "first") -> DataInspection:
    """Form a cluster of this one member."""
    backend.host.stamp(identity(backend), prepare=True)
    start(backend, "new", token)
    return inspection_of(backend)


def start(backend: Backend, state: str, token: str = "", *others: tuple[str, PeerUrl]) -> None:
    """Start etcd and wait until it serves."""
    backend.host.start(Launch(ME, backend.peer_url, state, token, ((ME, backend.peer_url), *others)))
    backend.until(lambda: serves(backend), "it does not serve")


def serves(backend: Backend) -> bool:
    return confirmed(lambda: backend.etcd.status(backend.client_url).leader is not None)


def inspection_of(backend: Backend) -> DataInspection:
    found = backend.host.inspect_data()
    assert isinstance(found, DataInspection), found
    return found


def not_running(backend: Backend) -> bool:
    return isinstance(backend.host.process(), EtcdStopped)
