"""The same questions to a real disk with a real etcd and to the simulated instance: whoever differs is wrong, and that
is the simulation.

Everything that decisions depend on: what lies on the disk, what can be read of it, what is refused, and how etcd runs
and ends. How the real door gets there, and what it makes of being killed in between: see `test_host`.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Protocol

import pytest

from agent.etcd.client import EtcdClient
from agent.host.client import InstanceHost
from agent.host.disk import DataRoot
from agent.host.etcd_launch import EtcdSettings
from agent.host.etcd_restore import restore, restore_tool
from agent.host.supervisor_process import ProcessSupervisor
from agent.interfaces import Etcd, Host
from agent.model.actions import Launch
from agent.model.disk import BROKEN_SUFFIX, Data, Disk, EtcdRunning, EtcdStopped, Identity, Stage
from agent.model.faults import Refused, Unavailable
from agent.model.generation import SourceSnapshot
from agent.model.ids import ClientUrl, GenerationNumber, InstanceId, MemberId, Nonce, PeerUrl
from agent.model.members import Damaged, DataInspection
from agent.model.work import RestoreSource
from agent.system.clock import SystemClock
from tests import etcd_versions
from tests.contracts.etcd_cluster import Cluster, running, wait_until
from tests.contracts.simulated import a_world_of, pass_time, until
from tests.contracts.test_etcd_survey import hurt_the_log
from tests.simulation.machines import Broken

A_MOMENT = 15
"""Seconds, of a real clock or of the simulated one; of the real one on a busy machine."""

ME = InstanceId("i-0001")
NONCE = Nonce("n1")


class Ground(Protocol):
    """An instance without anything on its disk, and another on which a cluster of one serves."""

    door: Host
    etcd: Etcd
    peer_url: PeerUrl
    client_url: ClientUrl
    neighbour: tuple[InstanceId, PeerUrl]
    neighbours_client_url: ClientUrl

    def kill_etcd(self) -> None: ...

    def damage(self) -> None:
        """The end of the log of an etcd that does not run, where its own files show it."""
        ...

    def restore(self, nonce: Nonce) -> None:
        """As a task does it for this nonce, from the data that went to quarantine."""
        ...

    def kept(self) -> int:
        """How many members' data is in quarantine."""
        ...

    def until(self, holds: Callable[[], bool], complaint: str) -> None:
        """Let time pass until it holds."""
        ...


class Real:
    def __init__(self, cluster: Cluster, root: Path) -> None:
        (neighbour,), place = cluster.servers, cluster.spare()
        self.peer_url, self.client_url = place.peer_url, place.client_url
        self.neighbour, self.neighbours_client_url = (
            (InstanceId(neighbour.name), neighbour.peer_url),
            neighbour.client_url,
        )
        self._disk = DataRoot(root, SystemClock(), "b1")
        self._binary = str(cluster.binary)
        supervisor = ProcessSupervisor(self._binary, root, root / "etcd.log", SystemClock())
        self.door: Host = InstanceHost(
            self._disk, supervisor, self._binary, EtcdSettings(self._disk.data, place.address)
        )
        self.etcd: Etcd = EtcdClient()

    def kill_etcd(self) -> None:
        process = self.door.process()
        assert isinstance(process, EtcdRunning)
        os.kill(process.pid, signal.SIGKILL)
        self.until(lambda: isinstance(self.door.process(), EtcdStopped), "it did not end")

    def damage(self) -> None:
        hurt_the_log(self._disk.data)

    def restore(self, nonce: Nonce) -> None:
        (snapshot,) = self._disk.root.glob("quarantine/*/data/member/snap/db")
        into = self._disk.restored(nonce)
        into.parent.mkdir(exist_ok=True)
        alone = ((ME, self.peer_url),)
        tool = restore_tool(self._binary)
        restore(tool, snapshot, into, name=ME, peer_url=self.peer_url, token="restored", initial_cluster=alone)

    def kept(self) -> int:
        return len(list(self._disk.root.glob("quarantine/*/data/member/wal")))

    def until(self, holds: Callable[[], bool], complaint: str) -> None:
        wait_until(holds, A_MOMENT, complaint, 0.05)


class Simulated:
    def __init__(self) -> None:
        self._sim = a_world_of(2)
        mine, neighbour = self._sim.machines.values()
        self._machine = mine
        self.peer_url, self.client_url = PeerUrl(f"http://{mine.ip}:2380"), ClientUrl(f"http://{mine.ip}:2379")
        self.neighbour = (neighbour.id, PeerUrl(f"http://{neighbour.ip}:2380"))
        self.neighbours_client_url = ClientUrl(f"http://{neighbour.ip}:2379")
        self.door: Host = self._sim.agents[ME].clients.host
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
        seed = SourceSnapshot("", data.applied.revision, "ab", "operator")
        task = RestoreSource(seed, nonce, ME, self.peer_url, "restored", ((ME, self.peer_url),))
        self._machine.restored[nonce] = task

    def kept(self) -> int:
        return sum(each is not None for each in self._machine.quarantine)

    def until(self, holds: Callable[[], bool], complaint: str) -> None:
        until(self._sim, A_MOMENT, holds, complaint)


@pytest.fixture(scope="module")
def neighbour(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Its network has an address for each test."""
    with running(etcd_versions.newest().etcd, tmp_path_factory.mktemp("neighbour"), 1) as cluster:
        yield cluster


@pytest.fixture(params=[pytest.param("real", marks=pytest.mark.etcd), "simulated"])
def ground(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Ground]:
    if request.param == "simulated":
        yield Simulated()
        return
    real = Real(request.getfixturevalue("neighbour"), tmp_path)
    yield real
    real.door.stop()
    real.etcd.close()  # type: ignore[attr-defined]


def identity(ground: Ground, **other: object) -> Identity:
    made = Identity("prod", ME, GenerationNumber(1), Stage.STARTING, NONCE, ground.peer_url)
    return replace(made, **other)  # type: ignore[arg-type]


def found_alone(ground: Ground, token: str = "first") -> DataInspection:
    """A cluster of this one member: prepared, started, and serving."""
    ground.door.stamp(identity(ground), prepare=True)
    start(ground, "new", token)
    return surveyed(ground)


def start(ground: Ground, state: str, token: str = "", *others: tuple[str, PeerUrl]) -> None:
    """Until it serves."""
    ground.door.start(Launch(ME, ground.peer_url, state, token, ((ME, ground.peer_url), *others)))
    ground.until(lambda: serves(ground), "it does not serve")


def serves(ground: Ground) -> bool:
    try:
        return ground.etcd.status(ground.client_url).leader is not None
    except Unavailable:
        return False


def surveyed(ground: Ground) -> DataInspection:
    found = ground.door.survey()
    assert isinstance(found, DataInspection), found
    return found


def not_running(ground: Ground) -> bool:
    return isinstance(ground.door.process(), EtcdStopped)


def never(attempt: Callable[[], object]) -> None:
    """Refused; and in the simulation whoever asks for it has broken a promise."""
    with pytest.raises((Refused, Broken)):
        attempt()


# ---- the disk


def test_a_new_disk_holds_nothing_and_nothing_runs(ground: Ground) -> None:
    assert ground.door.disk() == Disk(None, Data.ABSENT)
    assert ground.door.process() == EtcdStopped(None)
    assert ground.door.data_version() is None
    assert ground.door.obstacle() is None
    assert ground.door.can_bump_revisions()
    with pytest.raises(Unavailable):
        ground.door.survey()


def test_what_is_stamped_is_read_and_prepared_once_or_twice_it_is_empty(ground: Ground) -> None:
    first, second = identity(ground), identity(ground, nonce=Nonce("n2"), member_id=MemberId(7))
    ground.door.stamp(first, prepare=False)
    assert ground.door.disk() == Disk(first, Data.ABSENT)
    for each in (first, second):
        ground.door.stamp(each, prepare=True)
        assert ground.door.disk() == Disk(each, Data.EMPTY)
    assert isinstance(ground.door.survey(), Damaged), "nobody asks: it is empty"


def test_a_members_data_tells_who_it_is_while_etcd_runs_and_after(ground: Ground) -> None:
    while_it_runs = found_alone(ground)
    said = ground.etcd.status(ground.client_url)
    process = ground.door.process()
    assert isinstance(process, EtcdRunning)
    assert process.peer_urls == (ground.peer_url,)
    never(lambda: start(ground, "existing"))
    with pytest.raises(Refused):
        ground.door.stamp(identity(ground, nonce=Nonce("n2")), prepare=True)
    never(lambda: ground.door.quarantine("fenced"))
    member = identity(ground, stage=Stage.MEMBER, member_id=said.member_id, cluster_id=said.cluster_id)
    ground.door.stamp(member, prepare=False)
    ground.door.stop()
    assert ground.door.process() == EtcdStopped(-signal.SIGTERM)
    assert ground.door.disk() == Disk(member, Data.PRESENT)
    with pytest.raises(Refused):
        ground.door.stamp(identity(ground), prepare=True)
    for survey in (while_it_runs, surveyed(ground)):
        assert (survey.member_id, survey.cluster_id) == (said.member_id, said.cluster_id)
        (entry,) = survey.members
        assert (entry.id, entry.peer_urls, entry.is_learner) == (said.member_id, (ground.peer_url,), False)
        assert 0 < survey.position.committed_index <= survey.position.last_index
    assert surveyed(ground).position.last_index >= said.committed_index
    assert surveyed(ground).position.ends[-1] == surveyed(ground).position.end
    assert surveyed(ground).members[0].name == ME


def test_a_killed_etcd_leaves_its_data_and_is_the_same_member_on_it(ground: Ground) -> None:
    before = found_alone(ground)
    ground.kill_etcd()
    assert ground.door.process() == EtcdStopped(-signal.SIGKILL)
    assert surveyed(ground).member_id == before.member_id
    start(ground, "existing")
    assert ground.etcd.status(ground.client_url).member_id == before.member_id
    assert surveyed(ground).position.last_index > before.position.last_index, "its election is in the log"


def test_one_with_a_new_port_that_nobody_was_told_of_listens_at_both(ground: Ground) -> None:
    before = found_alone(ground)
    ground.door.stop()
    new = PeerUrl(ground.peer_url.replace(":2380", ":2390"))
    ground.door.start(Launch(ME, new, "existing", "", ((ME, new),), known_at=ground.peer_url))
    ground.until(lambda: serves(ground), "it does not serve")
    assert ground.etcd.status(ground.client_url).member_id == before.member_id
    process = ground.door.process()
    assert isinstance(process, EtcdRunning)
    assert process.peer_urls == (new, ground.peer_url)


def test_on_damaged_data_etcd_ends_by_itself_and_the_damage_is_told(ground: Ground) -> None:
    found_alone(ground)
    ground.kill_etcd()
    ground.damage()
    assert isinstance(ground.door.survey(), Damaged)
    ground.door.start(Launch(ME, ground.peer_url, "existing", "", ((ME, ground.peer_url),)))
    ground.until(lambda: not_running(ground), "it runs on damaged data")
    ended = ground.door.process()
    assert isinstance(ended, EtcdStopped)
    assert ended.exit_code is not None
    assert ended.exit_code > 0
    assert ground.door.disk().data is Data.PRESENT
    assert isinstance(ground.door.survey(), Damaged)
    assert ground.door.obstacle() is None


# ---- quarantine, and what takes its place


def test_what_is_set_aside_is_kept_and_the_disk_is_as_new(ground: Ground) -> None:
    before = found_alone(ground)
    ground.door.stop()
    ground.door.stamp(identity(ground, stage=Stage.FENCED), prepare=False)
    ground.door.quarantine("generation-1-fenced")
    assert ground.door.disk() == Disk(None, Data.ABSENT)
    assert ground.kept() == 1
    assert found_alone(ground, "second").cluster_id != before.cluster_id
    ground.kill_etcd()
    ground.door.quarantine(f"generation-2-{BROKEN_SUFFIX}")
    assert ground.kept() == 2
    found = ground.door.disk()
    assert (found.identity, found.data, len(found.broken_at)) == (None, Data.ABSENT, 1)
    ground.door.quarantine("nothing")
    assert ground.kept() == 2


def test_restored_data_takes_an_empty_place_and_no_other(ground: Ground) -> None:
    before = found_alone(ground)
    ground.door.stop()
    ground.door.quarantine("fenced")
    with pytest.raises(Refused):
        ground.door.put_in_place(NONCE)
    ground.restore(NONCE)
    with pytest.raises(Refused):
        ground.door.put_in_place(NONCE)
    mine = identity(ground)
    ground.door.stamp(mine, prepare=True)
    assert ground.door.disk() == Disk(mine, Data.EMPTY, restored=frozenset({NONCE}))
    with pytest.raises(Refused):
        ground.door.put_in_place(Nonce("n2"))
    ground.door.put_in_place(NONCE)
    assert ground.door.disk() == Disk(mine, Data.PRESENT)
    assert surveyed(ground).cluster_id != before.cluster_id
    start(ground, "new", "restored")
    assert surveyed(ground).revision >= before.revision
    ground.door.stop()
    ground.restore(NONCE)
    with pytest.raises(Refused):
        ground.door.put_in_place(NONCE)
    assert ground.door.disk() == Disk(mine, Data.PRESENT, restored=frozenset({NONCE}))


# ---- beside others


def test_a_joiner_that_is_in_nobodys_list_ends_and_leaves_the_place_empty(ground: Ground) -> None:
    ground.door.stamp(identity(ground), prepare=True)
    everybody = ((ME, ground.peer_url), ground.neighbour)
    for _ in range(2):
        ground.door.start(Launch(ME, ground.peer_url, "existing", "", everybody))
        ground.until(lambda: not_running(ground), "it runs")
        ended = ground.door.process()
        assert isinstance(ended, EtcdStopped)
        assert ended.exit_code == 1
        assert ground.door.disk().data is Data.EMPTY


def test_a_removed_member_ends_by_itself_without_an_error_and_its_data_stays(ground: Ground) -> None:
    ground.door.stamp(identity(ground), prepare=True)
    learner = ground.etcd.add_learner(ground.neighbours_client_url, ground.peer_url)
    start(ground, "existing", "", ground.neighbour)
    ground.until(lambda: len(surveyed(ground).members) == 2, "it has no list")
    assert [each.id for each in surveyed(ground).members if each.is_learner] == [learner]
    ground.etcd.remove(ground.neighbours_client_url, learner)
    ground.until(lambda: not_running(ground), "the removed member runs on")
    assert ground.door.process() == EtcdStopped(0)
    assert ground.door.disk().data is Data.PRESENT
    assert surveyed(ground).member_id == learner
