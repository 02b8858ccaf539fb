"""The same calls to a real host with a real etcd and to the simulated one. Where they differ, the simulation is wrong.

This covers what decisions depend on: the state of the disk, the refusals, and how etcd runs and exits.
"""

import signal
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from agent.model.decision.actions import Launch
from agent.model.etcd.members import Damaged
from agent.model.faults import Refused, Unavailable
from agent.model.host.disk import BROKEN_SUFFIX, Data, Disk, EtcdRunning, EtcdStopped, Stage
from agent.model.ids import MemberId, Nonce, PeerUrl
from tests.kit import host_parity
from tests.kit.host_parity import (
    ME,
    NONCE,
    Backend,
    Real,
    Simulated,
    form_alone,
    identity,
    inspection_of,
    not_running,
    serves,
    start,
)
from tests.simulation.simulator.machines import Broken

neighbour = host_parity.neighbour


@pytest.fixture(params=[pytest.param("real", marks=pytest.mark.etcd), "simulated"])
def backend(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Backend]:
    if request.param == "simulated":
        yield Simulated()
        return
    real = Real(request.getfixturevalue("neighbour"), tmp_path)
    yield real
    real.host.stop()
    real.etcd.close()  # type: ignore[attr-defined]


def never(attempt: Callable[[], object]) -> None:
    """Expect a refusal. The simulation reports the attempt as a broken invariant."""
    with pytest.raises((Refused, Broken)):
        attempt()


# ---- the disk -------------------------------------------------------------------------------------------------------


def test_a_new_disk_holds_nothing_and_nothing_runs(backend: Backend) -> None:
    assert backend.host.disk() == Disk(None, Data.ABSENT)
    assert backend.host.process() == EtcdStopped(None)
    assert backend.host.data_version() is None
    assert backend.host.start_failure() is None
    assert backend.host.can_bump_revisions()
    with pytest.raises(Unavailable):
        backend.host.inspect_data()


def test_a_stamp_is_read_back_and_preparing_is_idempotent(backend: Backend) -> None:
    first, second = identity(backend), identity(backend, nonce=Nonce("n2"), member_id=MemberId(7))
    backend.host.stamp(first, prepare=False)
    assert backend.host.disk() == Disk(first, Data.ABSENT)
    for each in (first, second):
        backend.host.stamp(each, prepare=True)
        assert backend.host.disk() == Disk(each, Data.EMPTY)
    assert isinstance(backend.host.inspect_data(), Damaged), "the agent never inspects an empty directory"


def test_the_data_identifies_its_member_while_etcd_runs_and_after(backend: Backend) -> None:
    while_it_runs = form_alone(backend)
    said = backend.etcd.status(backend.client_url)
    process = backend.host.process()
    assert isinstance(process, EtcdRunning)
    assert process.peer_urls == (backend.peer_url,)
    never(lambda: start(backend, "existing"))
    with pytest.raises(Refused):
        backend.host.stamp(identity(backend, nonce=Nonce("n2")), prepare=True)
    never(lambda: backend.host.quarantine("fenced"))
    member = identity(backend, stage=Stage.MEMBER, member_id=said.member_id, cluster_id=said.cluster_id)
    backend.host.stamp(member, prepare=False)
    backend.host.stop()
    assert backend.host.process() == EtcdStopped(-signal.SIGTERM)
    assert backend.host.disk() == Disk(member, Data.PRESENT)
    with pytest.raises(Refused):
        backend.host.stamp(identity(backend), prepare=True)
    for inspection in (while_it_runs, inspection_of(backend)):
        assert (inspection.member_id, inspection.cluster_id) == (said.member_id, said.cluster_id)
        (entry,) = inspection.members
        assert (entry.id, entry.peer_urls, entry.is_learner) == (said.member_id, (backend.peer_url,), False)
        assert 0 < inspection.position.committed_index <= inspection.position.last_index
    assert inspection_of(backend).position.last_index >= said.committed_index
    assert inspection_of(backend).position.ends[-1] == inspection_of(backend).position.end
    assert inspection_of(backend).members[0].name == ME


def test_a_killed_etcd_leaves_its_data_and_is_the_same_member_on_it(backend: Backend) -> None:
    before = form_alone(backend)
    backend.kill_etcd()
    assert backend.host.process() == EtcdStopped(-signal.SIGKILL)
    assert inspection_of(backend).member_id == before.member_id
    start(backend, "existing")
    assert backend.etcd.status(backend.client_url).member_id == before.member_id
    assert inspection_of(backend).position.last_index > before.position.last_index, "its election is in the log"


def test_a_member_with_an_unannounced_peer_port_listens_on_both(backend: Backend) -> None:
    before = form_alone(backend)
    backend.host.stop()
    new = PeerUrl(backend.peer_url.replace(":2380", ":2390"))
    backend.host.start(Launch(ME, new, "existing", "", ((ME, new),), known_at=backend.peer_url))
    backend.until(lambda: serves(backend), "it does not serve")
    assert backend.etcd.status(backend.client_url).member_id == before.member_id
    process = backend.host.process()
    assert isinstance(process, EtcdRunning)
    assert process.peer_urls == (new, backend.peer_url)


def test_on_damaged_data_etcd_exits_and_the_damage_is_reported(backend: Backend) -> None:
    form_alone(backend)
    backend.kill_etcd()
    backend.damage()
    assert isinstance(backend.host.inspect_data(), Damaged)
    backend.host.start(Launch(ME, backend.peer_url, "existing", "", ((ME, backend.peer_url),)))
    backend.until(lambda: not_running(backend), "it runs on damaged data")
    ended = backend.host.process()
    assert isinstance(ended, EtcdStopped)
    assert ended.exit_code is not None
    assert ended.exit_code > 0
    assert backend.host.disk().data is Data.PRESENT
    assert isinstance(backend.host.inspect_data(), Damaged)
    assert backend.host.start_failure() is None


# ---- quarantine and restored data -----------------------------------------------------------------------------------


def test_quarantine_keeps_the_data_and_empties_the_disk(backend: Backend) -> None:
    before = form_alone(backend)
    backend.host.stop()
    backend.host.stamp(identity(backend, stage=Stage.FENCED), prepare=False)
    backend.host.quarantine("generation-1-fenced")
    assert backend.host.disk() == Disk(None, Data.ABSENT)
    assert backend.kept() == 1
    assert form_alone(backend, "second").cluster_id != before.cluster_id
    backend.kill_etcd()
    backend.host.quarantine(f"generation-2-{BROKEN_SUFFIX}")
    assert backend.kept() == 2
    found = backend.host.disk()
    assert (found.identity, found.data, len(found.broken_at)) == (None, Data.ABSENT, 1)
    backend.host.quarantine("nothing")
    assert backend.kept() == 2


def test_restored_data_takes_an_empty_place_and_no_other(backend: Backend) -> None:
    before = form_alone(backend)
    backend.host.stop()
    backend.host.quarantine("fenced")
    with pytest.raises(Refused):
        backend.host.put_in_place(NONCE)
    backend.restore(NONCE)
    with pytest.raises(Refused):
        backend.host.put_in_place(NONCE)
    mine = identity(backend)
    backend.host.stamp(mine, prepare=True)
    assert backend.host.disk() == Disk(mine, Data.EMPTY, restored=frozenset({NONCE}))
    with pytest.raises(Refused):
        backend.host.put_in_place(Nonce("n2"))
    backend.host.put_in_place(NONCE)
    assert backend.host.disk() == Disk(mine, Data.PRESENT)
    assert inspection_of(backend).cluster_id != before.cluster_id
    start(backend, "new", "restored")
    assert inspection_of(backend).revision >= before.revision
    backend.host.stop()
    backend.restore(NONCE)
    with pytest.raises(Refused):
        backend.host.put_in_place(NONCE)
    assert backend.host.disk() == Disk(mine, Data.PRESENT, restored=frozenset({NONCE}))


# ---- beside another member ------------------------------------------------------------------------------------------


def test_an_unlisted_joiner_exits_and_leaves_an_empty_directory(backend: Backend) -> None:
    backend.host.stamp(identity(backend), prepare=True)
    members = ((ME, backend.peer_url), backend.neighbour)
    for _ in range(2):
        backend.host.start(Launch(ME, backend.peer_url, "existing", "", members))
        backend.until(lambda: not_running(backend), "it runs")
        ended = backend.host.process()
        assert isinstance(ended, EtcdStopped)
        assert ended.exit_code == 1
        assert backend.host.disk().data is Data.EMPTY


def test_a_removed_member_exits_without_an_error_and_its_data_stays(backend: Backend) -> None:
    backend.host.stamp(identity(backend), prepare=True)
    learner = backend.etcd.add_learner(backend.neighbours_client_url, backend.peer_url)
    start(backend, "existing", "", backend.neighbour)
    backend.until(lambda: len(inspection_of(backend).members) == 2, "it has no list")
    assert [each.id for each in inspection_of(backend).members if each.is_learner] == [learner]
    backend.etcd.remove(backend.neighbours_client_url, learner)
    backend.until(lambda: not_running(backend), "the removed member runs on")
    assert backend.host.process() == EtcdStopped(0)
    assert backend.host.disk().data is Data.PRESENT
    assert inspection_of(backend).member_id == learner
