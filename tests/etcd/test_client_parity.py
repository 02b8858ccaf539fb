"""The same calls to a real etcd and to the simulated one. Where they differ, the simulation is wrong.

This covers what decisions depend on: the answers with and without a quorum, and the refusals of membership changes.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass
from datetime import timedelta
from functools import cache, partial
from typing import Protocol

import pytest

from agent.etcd.client import Deadlines, EtcdClient
from agent.interfaces import Etcd
from agent.model.decision.actions import Launch
from agent.model.etcd.cluster import Alarm, AlarmKind, Membership, MemberStatus
from agent.model.etcd.members import MemberEntry
from agent.model.faults import Refused, Unavailable
from agent.model.ids import ClientUrl, InstanceId, MemberId, PeerUrl
from agent.model.known import UnknownReason
from tests.kit.etcd import versions
from tests.kit.etcd.calls import add_when_settled, confirmed, reason_of, succeeds, unavailable
from tests.kit.etcd.cluster import Cluster, Server, raise_alarm, running, wait_until
from tests.kit.etcd.orderly_client import OrderlyClient
from tests.kit.parity import a_world_of, pass_time, until
from tests.simulation.simulator.machines import Machine

DEADLINES = Deadlines(status=timedelta(seconds=3), read=timedelta(seconds=4), change=timedelta(seconds=10))
IMPATIENT = Deadlines(status=timedelta(seconds=1), read=timedelta(seconds=0.3), change=timedelta(seconds=0.3))
TIMEOUT_S = 15
"""The time limit of a wait in simulated seconds."""


class Place(Protocol):
    """One etcd, running or not."""

    @property
    def client_url(self) -> ClientUrl: ...

    @property
    def peer_url(self) -> PeerUrl: ...


class Real:
    """A real cluster. `impatient` is a client for calls that will get no answer."""

    def __init__(self, cluster: Cluster) -> None:
        self._clients = OrderlyClient(deadlines=DEADLINES), EtcdClient(deadlines=IMPATIENT)
        self.etcd: Etcd = self._clients[0]
        self.impatient: Etcd = self._clients[1]
        self._cluster = cluster
        self.places: list[Place] = list(cluster.servers)

    def close(self) -> None:
        for etcd in self._clients:
            etcd.close()

    def new_server(self) -> Place:
        return self._cluster.new_server()

    def join(self, place: Place) -> None:
        self._cluster.join(self._server(place))

    def kill(self, place: Place) -> None:
        self._cluster.kill(self._server(place))

    def restart(self, place: Place) -> None:
        self._server(place).kill()  # a removed member may still be on its way out
        self._server(place).start(self._cluster.servers)

    def freeze(self, place: Place) -> None:
        self._server(place).freeze()

    def thaw(self, place: Place) -> None:
        self._server(place).thaw()

    def _server(self, place: Place) -> Server:
        assert isinstance(place, Server)
        return place

    def raise_alarm(self, alarm: Alarm) -> None:
        raise_alarm(self.places[0].client_url, alarm.member, alarm.kind)

    def has_leader(self, place: Place) -> bool:
        return self.etcd.has_leader(place.client_url.replace("2379", "2381"))

    def until(self, holds: Callable[[], bool], complaint: str) -> None:
        wait_until(holds, complaint)

    def rest(self, seconds: float) -> None:
        time.sleep(seconds)


@dataclass(frozen=True)
class SimPlace:
    name: InstanceId
    ip: str

    @property
    def client_url(self) -> ClientUrl:
        return ClientUrl(f"http://{self.ip}:2379")

    @property
    def peer_url(self) -> PeerUrl:
        return PeerUrl(f"http://{self.ip}:2380")


class Simulated:
    """A simulated cluster without agent rounds. The calls come from one more instance, which has no etcd."""

    def __init__(self, size: int, etcd: str) -> None:
        self._sim = a_world_of(size + 1, etcd=etcd)
        *members, onlooker = (self._place(name) for name in self._sim.live())
        self.etcd: Etcd = self._sim.agents[onlooker.name].clients.etcd
        self.impatient = self.etcd
        self.places: list[Place] = list(members)
        self._record = self._sim.proclaim({each.name: each.peer_url for each in members})
        for place in members:
            self._start(place, "new")
        self.rest(10)

    def _place(self, name: InstanceId) -> SimPlace:
        return SimPlace(name, self._sim.machines[name].ip)

    def _start(self, place: SimPlace, state: str, beside: tuple[tuple[str, PeerUrl], ...] = ()) -> None:
        machine = self._sim.machines[place.name]
        machine.prepared = True
        initial_members = tuple((str(name), url) for name, url in self._record.founders.items())
        launch = Launch(place.name, place.peer_url, state, self._record.token, (*initial_members, *beside))
        self._sim.start_etcd(machine, launch)

    def new_server(self) -> Place:
        return self._place(self._sim.launch())

    def join(self, place: Place) -> None:
        assert isinstance(place, SimPlace)
        self._start(place, "existing", ((place.name, place.peer_url),))

    def kill(self, place: Place) -> None:
        self._sim.kill_etcd(self._machine(place).id)

    def restart(self, place: Place) -> None:
        assert isinstance(place, SimPlace)
        self.kill(place)
        self._start(place, "new")

    def freeze(self, place: Place) -> None:
        self._sim.freeze_etcd(self._machine(place).id)

    def thaw(self, place: Place) -> None:
        self._sim.thaw_etcd(self._machine(place).id)

    def _machine(self, place: Place) -> Machine:
        assert isinstance(place, SimPlace)
        return self._sim.machines[place.name]

    def raise_alarm(self, alarm: Alarm) -> None:
        self._sim.raise_alarm(alarm)

    def has_leader(self, place: Place) -> bool:
        return self._sim.agents[self._machine(place).id].clients.etcd.has_leader(
            f"http://{self._machine(place).ip}:2381"
        )

    def until(self, holds: Callable[[], bool], complaint: str) -> None:
        until(self._sim, TIMEOUT_S, holds, complaint)

    def rest(self, seconds: float) -> None:
        pass_time(self._sim, seconds)


Backend = Real | Simulated
Backends = Callable[[int], Backend]


@pytest.fixture(scope="module", params=[pytest.param("real", marks=pytest.mark.etcd), "simulated"])
def backends(request: pytest.FixtureRequest, line: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Backends]:
    """A cluster by size. Real ones are shared, so a test repairs what it breaks."""
    with ExitStack() as stack:

        @cache
        def real(size: int) -> Backend:
            folder = tmp_path_factory.mktemp(f"parity-{size}")
            cluster = stack.enter_context(running(versions.of_line(line).etcd, folder, size))
            return stack.enter_context(closing(Real(cluster)))

        yield real if request.param == "real" else lambda size: Simulated(size, versions.pinned(line))


@pytest.fixture
def three(backends: Backends) -> Iterator[Backend]:
    """Three voters. A member that joins in a test is removed after it."""
    backend = backends(3)
    yield backend
    initial, asked = {each.peer_url for each in backend.places}, backend.places[0]
    for member in listed(backend, asked).members:
        if not initial.intersection(member.peer_urls):
            remove = partial(backend.etcd.remove, asked.client_url, member.id)
            backend.until(partial(succeeds, remove, "unhealthy"), "never removed")


@pytest.fixture
def five(backends: Backends) -> Backend:
    return backends(5)


def leader_first(backend: Backend) -> list[Place]:
    return sorted(backend.places, key=lambda each: not backend.etcd.status(each.client_url).leads)


def member_at(backend: Backend, place: Place) -> MemberId:
    return backend.etcd.status(place.client_url).member_id


def refused(attempt: Callable[[], object], why: str) -> None:
    with pytest.raises(Refused, match=why):
        attempt()


def unanswered(attempt: Callable[[], object]) -> None:
    """Expect an unknown outcome: the change may still happen when the other members return."""
    with unavailable(UnknownReason.TIMEOUT, UnknownReason.FAILED, UnknownReason.UNREACHABLE):
        attempt()


def add(backend: Backend, asked: Place, url: PeerUrl) -> MemberId:
    return add_when_settled(backend.etcd, asked.client_url, url, backend.until)


def answers(backend: Backend, place: Place) -> bool:
    return confirmed(lambda: backend.etcd.status(place.client_url).leader is not None)


def listed(backend: Backend, asked: Place) -> Membership:
    return backend.etcd.membership(asked.client_url)


def restored(backend: Backend, *places: Place) -> None:
    """Restart these members, and wait until all members answer."""
    for place in places:
        backend.restart(place)
    backend.until(lambda: all(answers(backend, each) for each in backend.places), "not back")


# ---- a healthy cluster ----------------------------------------------------------------------------------------------


def test_members_agree_on_the_list_and_the_leader(three: Backend) -> None:
    said = [three.etcd.status(each.client_url) for each in three.places]
    assert len({each.member_id for each in said}) == 3
    assert len({(each.cluster_id, each.leader) for each in said}) == 1
    assert [each.leads for each in said].count(True) == 1
    for status in said:
        assert not status.is_learner
        assert status.errors == ()
        assert 0 < status.applied_index <= status.committed_index
    lists = [listed(three, each) for each in three.places]
    assert [each.via for each in lists] == [each.client_url for each in three.places]
    assert len({frozenset(each.members) for each in lists}) == 1
    for place, status in zip(three.places, said, strict=True):
        entry = lists[0].find(status.member_id)
        assert entry is not None
        assert (entry.peer_urls, entry.client_urls) == ((place.peer_url,), (place.client_url,))
        assert entry.started
    entries = {MemberEntry(each.id, each.name, each.peer_urls, each.is_learner) for each in lists[0].members}
    for place in three.places:
        three.until(partial(knows, three, place, entries), "is behind")
        assert three.has_leader(place)


def knows(backend: Backend, place: Place, entries: set[MemberEntry]) -> bool:
    return set(backend.etcd.local_member_list(place.client_url)) == entries


def test_the_life_of_a_learner(three: Backend) -> None:
    leader, follower, _ = leader_first(three)
    newcomer = three.new_server()
    learner = add(three, follower, newcomer.peer_url)
    entry = listed(three, leader).find(learner)
    assert entry is not None
    assert (entry.name, entry.peer_urls, entry.client_urls, entry.is_learner) == ("", (newcomer.peer_url,), (), True)
    refused(lambda: three.etcd.add_learner(follower.client_url, PeerUrl("http://127.0.0.1:23800")), "too many learner")
    refused(
        lambda: three.etcd.add_learner(follower.client_url, newcomer.peer_url),
        "Peer URLs already exists|member ID already exist",
    )
    refused(lambda: three.etcd.promote(leader.client_url, learner), "in sync with leader")
    with pytest.raises(Unavailable):
        three.etcd.status(newcomer.client_url)

    three.join(newcomer)
    three.until(lambda: answers(three, newcomer), "the learner never answered")
    assert three.etcd.status(newcomer.client_url).is_learner
    refused(lambda: listed(three, newcomer), "not supported for learner")
    three.until(
        lambda: succeeds(lambda: three.etcd.promote(leader.client_url, learner), "in sync with leader"), "never in sync"
    )
    three.until(lambda: not three.etcd.status(newcomer.client_url).is_learner, "does not know of its vote")
    entry = listed(three, newcomer).find(learner)
    assert entry is not None
    assert entry.started
    assert entry.client_urls == (newcomer.client_url,)
    refused(lambda: three.etcd.promote(leader.client_url, learner), r"can only promote a learner member$")

    three.until(lambda: succeeds(lambda: three.etcd.remove(follower.client_url, learner), "unhealthy"), "never removed")
    assert listed(three, follower).find(learner) is None
    refused(lambda: three.etcd.remove(leader.client_url, learner), "member not found")
    refused(lambda: three.etcd.promote(leader.client_url, learner), "member not found")
    three.until(lambda: is_gone(three, newcomer), "the removed member serves on")
    three.restart(newcomer)
    three.until(lambda: is_gone(three, newcomer), "the removed member is back")


def is_gone(backend: Backend, place: Place) -> bool:
    """Return whether its port is closed. A removed member exits, also when restarted on its data."""
    try:
        backend.etcd.status(place.client_url)
    except Unavailable as silent:
        return silent.unknown.why is UnknownReason.UNREACHABLE
    return False


def test_a_peer_url_belongs_to_one_member(three: Backend) -> None:
    asked, other, _ = three.places
    learner = add(three, asked, PeerUrl("http://127.0.0.1:23801"))
    etcd, endpoint = three.etcd, asked.client_url
    before = etcd.status(endpoint).committed_index
    refused(lambda: etcd.add_learner(endpoint, other.peer_url), "Peer URLs already exists")
    refused(lambda: etcd.update_peer_url(endpoint, member_at(three, asked), other.peer_url), "Peer URLs already exists")
    refused(lambda: etcd.update_peer_url(endpoint, MemberId(1), PeerUrl("http://127.0.0.1:23802")), "member not found")
    refused(lambda: etcd.remove(endpoint, MemberId(1)), "member not found")
    three.until(lambda: etcd.status(endpoint).committed_index >= before + 4, "what was refused is not in the log")
    assert listed(three, other).at(PeerUrl("http://127.0.0.1:23801"))[0].id == learner
    etcd.update_peer_url(endpoint, member_at(three, asked), asked.peer_url)  # a restarted 3.7 replays the refused one


def test_a_removed_id_is_never_reused(three: Backend) -> None:
    """etcd derives the ID from the peer URL and the current second."""
    asked, url = three.places[0], PeerUrl("http://127.0.0.1:23803")
    taken = set()
    for _ in range(3):
        learner = add(three, asked, url)
        assert learner not in taken
        taken.add(learner)
        three.etcd.remove(asked.client_url, learner)
        assert listed(three, asked).at(url) == ()


def test_a_learner_whose_address_is_updated_stays_one_except_in_the_simulation(three: Backend) -> None:
    """Before 3.5.31 and 3.6.12 etcd lists it as a voter. So does the simulation: the agent must not update one."""
    asked = three.places[0]
    learner = add(three, asked, PeerUrl("http://127.0.0.1:23810"))
    three.etcd.update_peer_url(asked.client_url, learner, PeerUrl("http://127.0.0.1:23811"))
    entry = listed(three, asked).find(learner)
    assert entry is not None
    assert entry.is_learner is isinstance(three, Real)


def test_alarms_are_listed_and_disarmed(three: Backend) -> None:
    asked = three.places[0]
    alarm = Alarm(member_at(three, asked), AlarmKind.NOSPACE)
    assert three.etcd.alarms(asked.client_url) == ()
    three.raise_alarm(alarm)
    assert three.etcd.alarms(asked.client_url) == (alarm,)
    assert any("NOSPACE" in each for each in three.etcd.status(asked.client_url).errors)
    learner = add(three, asked, PeerUrl("http://127.0.0.1:23804"))
    three.etcd.remove(asked.client_url, learner)
    three.etcd.disarm(asked.client_url, alarm)
    three.etcd.disarm(asked.client_url, alarm)
    assert three.etcd.alarms(asked.client_url) == ()
    assert three.etcd.status(asked.client_url).errors == ()


def test_compaction_is_idempotent_and_defragmenting_keeps_the_leader(three: Backend) -> None:
    asked = three.places[0].client_url
    revision = three.etcd.status(asked).revision
    three.etcd.compact(asked, revision)
    three.etcd.compact(asked, revision)
    refused(lambda: three.etcd.compact(asked, revision + 1_000_000), "future revision")
    three.etcd.defragment(asked)
    after = three.etcd.status(asked)
    assert 0 < after.db_size_in_use_bytes <= after.db_size_bytes < after.db_size_in_use_bytes + 1_000_000
    assert after.leader is not None


def test_the_leader_alone_hands_its_lead_over_and_only_to_a_voter(three: Backend) -> None:
    leader, follower, other = leader_first(three)
    heir = member_at(three, follower)
    refused(lambda: three.etcd.move_leader(other.client_url, heir), "not leader")
    learner = add(three, leader, PeerUrl("http://127.0.0.1:23812"))
    for non_voter in (learner, MemberId(1)):
        refused(partial(three.etcd.move_leader, leader.client_url, non_voter), "bad leader transferee")
    before = three.etcd.metrics(leader.client_url).transfers
    three.etcd.move_leader(leader.client_url, heir)
    assert three.etcd.metrics(leader.client_url).transfers == before + 1
    three.until(lambda: {three.etcd.status(each.client_url).leader for each in three.places} == {heir}, "not all agree")


# ---- failed members -------------------------------------------------------------------------------------------------


def test_a_frozen_member_times_out_and_a_dead_one_is_unreachable(three: Backend) -> None:
    leader, still, dead = leader_first(three)
    endpoints, now = [each.client_url for each in three.places], member_at(three, leader)
    three.freeze(still)
    said = three.etcd.statuses(endpoints)
    assert set(said) == set(endpoints)
    assert reason_of(said[still.client_url]) is UnknownReason.TIMEOUT
    assert three.etcd.listening(endpoints) == set(endpoints), "a frozen etcd counts as running"
    for place in (leader, dead):
        answer = said[place.client_url]
        assert isinstance(answer, MemberStatus)
        assert answer.leader == now
    three.thaw(still)
    three.until(lambda: answers(three, still), "does not go on")
    lost = member_at(three, dead)
    three.kill(dead)
    said = three.etcd.statuses(endpoints)
    assert [isinstance(said[each.client_url], MemberStatus) for each in (leader, still)] == [True, True]
    assert reason_of(said[dead.client_url]) is UnknownReason.UNREACHABLE
    assert three.etcd.listening(endpoints) == {leader.client_url, still.client_url}
    assert three.etcd.listening([]) == set()
    unanswered(lambda: three.impatient.move_leader(leader.client_url, lost))
    restored(three, dead)


def test_a_frozen_leader_is_replaced_and_follows_when_thawed(three: Backend) -> None:
    old, *others = leader_first(three)
    was = member_at(three, old)
    three.freeze(old)
    three.until(lambda: all(follows_another(three, each, was) for each in others), "no new leader")
    assert reason_of(three.etcd.statuses([old.client_url])[old.client_url]) is UnknownReason.TIMEOUT
    assert len(listed(three, others[0]).voters) == 3
    three.thaw(old)
    three.until(lambda: answers(three, old) and follows_another(three, old, was), "it believes that it leads")


def follows_another(backend: Backend, place: Place, old: MemberId) -> bool:
    return backend.etcd.status(place.client_url).leader not in (None, old)


def test_with_one_of_three_down_no_member_is_added_and_no_live_one_removed(three: Backend) -> None:
    leader, other, down = leader_first(three)
    dead, alive = member_at(three, down), member_at(three, other)
    add_and_remove(three, leader)
    three.kill(down)
    three.until(lambda: not answers(three, down), "still answers")
    for asked in (leader, other):
        assert len(listed(three, asked).voters) == 3
        refused(partial(three.etcd.add_learner, asked.client_url, three.new_server().peer_url), "unhealthy")
        refused(partial(three.etcd.remove, asked.client_url, alive), "unhealthy")
    moved = PeerUrl(down.peer_url.replace("2380", "2390"))
    three.etcd.update_peer_url(leader.client_url, dead, moved)
    entry = listed(three, other).find(dead)
    assert entry is not None
    assert entry.peer_urls == (moved,)
    three.etcd.update_peer_url(leader.client_url, dead, down.peer_url)
    restored(three, down)
    assert member_at(three, down) == dead


def add_and_remove(backend: Backend, asked: Place) -> None:
    """Wait until this member has been connected to its peers for 5 s: it judges by its own connections."""
    backend.etcd.remove(asked.client_url, add(backend, asked, PeerUrl("http://127.0.0.1:23805")))


def test_without_a_quorum_only_local_reads_are_answered(three: Backend) -> None:
    survivor, *others = reversed(leader_first(three))
    etcd, endpoint = three.etcd, survivor.client_url
    now = {each.id for each in listed(three, survivor).members}
    three.until(lambda: {each.id for each in etcd.local_member_list(endpoint)} == now, "has an older list")
    before, lost, entries = etcd.status(endpoint), member_at(three, others[0]), set(etcd.local_member_list(endpoint))
    for place in others:
        three.kill(place)
    three.until(lambda: etcd.status(endpoint).leader is None, "still sees a leader")
    status = etcd.status(endpoint)
    assert (status.member_id, status.cluster_id) == (before.member_id, before.cluster_id)
    assert any("no leader" in each for each in status.errors)
    assert not three.has_leader(survivor)
    assert set(etcd.local_member_list(endpoint)) == entries
    unanswered(lambda: three.impatient.membership(endpoint))
    unanswered(lambda: three.impatient.alarms(endpoint))
    unanswered(lambda: three.impatient.remove(endpoint, lost))
    unanswered(lambda: three.impatient.promote(endpoint, lost))
    unanswered(lambda: three.impatient.update_peer_url(endpoint, lost, PeerUrl("http://127.0.0.1:23806")))
    refused(lambda: etcd.remove(endpoint, before.member_id), "unhealthy")
    refused(lambda: etcd.add_learner(endpoint, PeerUrl("http://127.0.0.1:23807")), "unhealthy")

    three.kill(survivor)
    three.restart(survivor)
    three.until(lambda: confirmed(lambda: not three.has_leader(survivor)), "its metrics port does not answer")
    with pytest.raises(Unavailable):
        etcd.status(endpoint)
    with pytest.raises(Unavailable):
        etcd.local_member_list(endpoint)

    restored(three, *others)
    assert {each.id for each in listed(three, survivor).members} == {each.id for each in entries}
    assert three.has_leader(survivor)


def test_a_learner_serves_no_member_list_with_or_without_a_quorum(three: Backend) -> None:
    """A learner never campaigns, so its status keeps naming the last leader and proves nothing."""
    leader, *_ = leader_first(three)
    newcomer = three.new_server()
    learner = add(three, leader, newcomer.peer_url)
    three.join(newcomer)
    three.until(lambda: answers(three, newcomer), "the learner never answered")
    assert_serves_no_list(three, newcomer)
    for place in three.places:
        three.kill(place)
    three.rest(5)  # several elections
    assert_serves_no_list(three, newcomer)
    status = three.etcd.status(newcomer.client_url)
    assert (status.member_id, status.is_learner) == (learner, True)
    assert status.leader is not None
    assert not three.has_leader(newcomer)
    restored(three, *three.places)


def assert_serves_no_list(backend: Backend, learner: Place) -> None:
    refused(lambda: listed(backend, learner), "not supported for learner")
    refused(lambda: backend.etcd.local_member_list(learner.client_url), "not supported for learner")


def test_of_five_one_may_be_down_for_an_addition_and_two_may_not(five: Backend) -> None:
    leader, other, third, fourth, fifth = leader_first(five)
    for asked in (leader, other):
        add_and_remove(five, asked)
    healthy, dead = member_at(five, third), member_at(five, fifth)
    five.kill(fifth)
    five.until(lambda: not answers(five, fifth), "still answers")
    newcomer = PeerUrl("http://127.0.0.1:23808")
    five.etcd.remove(other.client_url, five.etcd.add_learner(other.client_url, newcomer))
    five.kill(fourth)
    five.until(lambda: not answers(five, fourth), "still answers")
    refused(lambda: five.etcd.add_learner(other.client_url, PeerUrl("http://127.0.0.1:23809")), "unhealthy")
    refused(lambda: five.etcd.remove(leader.client_url, healthy), "unhealthy")
    five.etcd.remove(leader.client_url, dead)
    assert len(listed(five, other).voters) == 4
    five.etcd.remove(leader.client_url, healthy)
    assert len(listed(five, other).voters) == 3, "the last three of which one may be down"
