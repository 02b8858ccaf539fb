"""The EC2 client and the simulated cloud behave alike in everything that decisions depend on."""

from collections.abc import Callable

import pytest

from agent.aws.session import Aws
from agent.interfaces import Cloud
from agent.model.aws.fleet import FleetDescription, InstanceState, Transition
from agent.model.aws.partial_listing import NoListing, Unlisted
from agent.model.faults import Refused, Unavailable
from agent.model.ids import InstanceId
from agent.model.known import UnknownReason
from tests.kit.aws.moto_fleet import NO_IDS, UNKNOWN_ID, MotoFleet, calls, ids
from tests.kit.aws.moto_server import Gateway, unavailable
from tests.kit.parity import a_world_of

RUNNING, STOPPED, TERMINATED = InstanceState.RUNNING, InstanceState.STOPPED, InstanceState.TERMINATED


class Simulated:
    """The counterpart of `MotoFleet`."""

    def fleet_of(self, *sizes: int) -> list[InstanceId]:
        self._sim = a_world_of(sum(sizes), groups=len(sizes))
        return self._sim.live()

    def cloud(self, me: InstanceId) -> Cloud:
        """Return the client of this instance. Later faults apply to it."""
        self._agent = self._sim.agents[me]
        return self._agent.cloud

    def terminate(self, name: InstanceId) -> None:
        self._sim.terminate(name)

    def stop(self, name: InstanceId) -> None:
        self._sim.stop(name)

    def leave_out(self, name: InstanceId) -> None:
        self._agent.cloud.unlisted.add(name)

    def be_late_with(self, name: InstanceId) -> None:
        self._agent.cloud.hidden.add(name)

    def record_termination(self, name: InstanceId) -> None:
        self._sim.ended_by_group.add(name)

    def leave_the_group(self, names: list[InstanceId]) -> None:
        for name in names:
            self._sim.detach(name)
        self._agent.cloud.groups_unseen = True

    def wait_in_a_hook(self, name: InstanceId) -> None:
        self._sim.terminate_with_hook(name)
        self._sim.skip(60)

    def hook_was_completed(self, name: InstanceId) -> bool:
        return self._sim.machines[name].lifecycle == "Terminating:Proceed"

    def hook_was_extended(self, name: InstanceId) -> bool:
        return self._sim.machines[name].beaten_at == self._sim.now

    def unhealthy(self) -> set[InstanceId]:
        return {name for name, each in self._sim.machines.items() if each.lifecycle == "Terminating:Wait"}

    def impair_the_zone_of(self, name: InstanceId) -> None:
        self._agent.faults.impaired.add(self._sim.machines[name].zone)

    def go_down(self) -> None:
        self._agent.faults.down.add("ec2")

    def deny(self) -> None:
        self._agent.faults.refuse.add("ec2")

    def garble(self) -> None:
        self._agent.faults.garbled.add("ec2")


Backend = MotoFleet | Simulated


@pytest.fixture(scope="module")
def aws(gateway: Gateway) -> Aws:
    return calls.aws()


@pytest.fixture(params=["real", "simulated"])
def backend(request: pytest.FixtureRequest) -> Backend:
    if request.param == "simulated":
        return Simulated()
    return MotoFleet(request.getfixturevalue("aws"), request.getfixturevalue("gateway"))


def start(backend: Backend, *sizes: int) -> tuple[Cloud, list[InstanceId]]:
    """Create groups of these sizes. Return the first instance's client, and all instances."""
    instances = backend.fleet_of(*sizes)
    return backend.cloud(instances[0]), instances


def states(fleet: FleetDescription) -> dict[InstanceId, InstanceState]:
    return {each.id: each.state for each in fleet.instances}


@pytest.mark.parametrize("sizes", [(3,), (1, 1, 1)], ids=["one group", "three groups"])
def test_every_instance_is_listed_with_address_zone_and_group(backend: Backend, sizes: tuple[int, ...]) -> None:
    cloud, instances = start(backend, *sizes)
    fleet = cloud.fleet(read_groups_again=True)
    assert (ids(fleet), fleet.unheard_of, fleet.ended_by_group) == (sorted(instances), NO_IDS, NO_IDS)
    assert (tuple(each.desired_capacity for each in fleet.groups), fleet.desired_capacity) == (sizes, 3)
    assert {each.group for each in fleet.instances} == {each.name for each in fleet.groups}
    assert {(each.state, each.live, each.lifecycle) for each in fleet.instances} == {(RUNNING, True, "InService")}
    assert all(each.private_ip and each.zone and each.launched_at.tzinfo for each in fleet.instances)
    assert len({each.private_ip for each in fleet.instances}) == 3


def test_instances_without_a_group_are_found_by_tag_and_cannot_be_protected(backend: Backend) -> None:
    cloud, instances = start(backend, 2)
    backend.leave_the_group(instances)
    with pytest.raises(Refused):
        cloud.protect(True)
    fleet = cloud.fleet(read_groups_again=True)
    assert (ids(fleet), fleet.groups) == (instances, ())
    assert {(each.group, each.lifecycle) for each in fleet.instances} == {(None, None)}


@pytest.mark.parametrize("by_id", [True, False])
def test_stopped_and_terminated_instances_are_listed(backend: Backend, by_id: bool) -> None:
    cloud, (me, stopped, terminated) = start(backend, 3)
    backend.stop(stopped)
    backend.terminate(terminated)
    fleet = cloud.fleet(frozenset({stopped, terminated}) if by_id else NO_IDS, read_groups_again=True)
    assert states(fleet).items() >= {me: RUNNING, stopped: STOPPED, terminated: TERMINATED}.items()
    assert {each.id for each in fleet.instances if each.live and each.private_ip} >= {me, stopped}
    assert [each.id for each in fleet.instances if not each.live] == [terminated]
    assert fleet.unheard_of == NO_IDS


# ---- instances that are requested by ID


def test_only_an_instance_id_that_ec2_does_not_know_is_unheard_of(backend: Backend) -> None:
    """A member that an operator added under another kind of name is not gone because EC2 does not know it."""
    cloud, instances = start(backend, 2)
    names = map(InstanceId, ["etcd1", "", "i-", "i-xyz", "ip-10-0-0-1"])
    fleet = cloud.fleet(frozenset({*instances, *names, UNKNOWN_ID}))
    assert (ids(fleet), fleet.unheard_of, fleet.ended_by_group) == (instances, frozenset({UNKNOWN_ID}), NO_IDS)


@pytest.mark.parametrize("known", [True, False])
def test_a_recorded_termination_counts_only_if_ec2_has_forgotten_the_instance(backend: Backend, known: bool) -> None:
    cloud, (_, other) = start(backend, 2)
    backend.record_termination(name := other if known else UNKNOWN_ID)
    fleet = cloud.fleet(frozenset({name}))
    assert fleet.unheard_of == fleet.ended_by_group == (NO_IDS if known else {name})


def test_an_instance_that_the_listing_omits_is_found_by_id(backend: Backend) -> None:
    cloud, instances = start(backend, 3)
    backend.leave_out(instances[2])
    fleet = cloud.fleet(frozenset(instances))
    assert (ids(fleet), fleet.unheard_of) == (instances, NO_IDS)


def test_an_instance_that_only_its_group_knows_is_neither_listed_nor_unheard_of(backend: Backend) -> None:
    cloud, (me, other, late) = start(backend, 3)
    backend.be_late_with(late)
    fleet = cloud.fleet(frozenset({me, other, late}))
    assert (ids(fleet), fleet.unheard_of, fleet.undescribed) == ([me, other], NO_IDS, ((late, "InService"),))


# ---- an impaired zone


def partial_answer(cloud: Cloud, *names: InstanceId) -> FleetDescription:
    with pytest.raises(NoListing) as caught:
        cloud.fleet(frozenset(names))
    assert isinstance(caught.value.unknown, Unlisted)
    return caught.value.unknown.described


@pytest.mark.parametrize("own_zone", [True, False])
def test_the_other_zones_are_described_by_id(backend: Backend, own_zone: bool) -> None:
    cloud, (me, other, dead) = start(backend, 1, 1, 1)
    impaired, running = (me, other) if own_zone else (other, me)
    before = cloud.fleet(read_groups_again=True)
    backend.terminate(dead)
    backend.impair_the_zone_of(impaired)
    found = partial_answer(cloud, me, other, dead, UNKNOWN_ID)
    assert states(found).items() >= {running: RUNNING, dead: TERMINATED}.items()
    assert (found.find(impaired), found.find(running), found.groups) == (None, before.find(running), before.groups)


@pytest.mark.parametrize(("zones", "impaired"), [(3, 2), (2, 0), (1, 0)], ids=["another", "its own", "the only one"])
def test_a_new_agent_learns_the_instances_from_their_groups(backend: Backend, zones: int, impaired: int) -> None:
    cloud, instances = start(backend, *[1] * zones)
    backend.impair_the_zone_of(hidden := instances.pop(impaired))
    found = partial_answer(cloud)
    assert states(found) == dict.fromkeys(instances, RUNNING)
    assert all(each.lifecycle == "InService" for each in found.instances)
    assert found.undescribed == ((hidden, "InService"),)


# ---- failures


def test_garbage_and_a_listing_without_this_instance_are_malformed(backend: Backend) -> None:
    cloud, (me, other) = start(backend, 2)
    backend.leave_out(me)
    with unavailable(UnknownReason.MALFORMED):
        cloud.fleet(frozenset({UNKNOWN_ID}), read_groups_again=True)
    cloud = backend.cloud(other)
    backend.garble()
    with unavailable(UnknownReason.MALFORMED):
        cloud.fleet(frozenset({UNKNOWN_ID}), read_groups_again=True)


@pytest.mark.parametrize("denied", [True, False])
def test_a_denial_is_refused_and_an_outage_is_unknown(backend: Backend, denied: bool) -> None:
    cloud, (me, _) = start(backend, 2)
    (backend.deny if denied else backend.go_down)()
    requests: tuple[Callable[[], object], ...] = (
        lambda: cloud.fleet(frozenset({UNKNOWN_ID}), read_groups_again=True),
        lambda: cloud.complete_hook(Transition.TERMINATING),
        lambda: cloud.heartbeat_hook(Transition.TERMINATING),
        lambda: cloud.protect(True),
        lambda: cloud.set_unhealthy(me),
        cloud.abandon_launch,
    )
    for request in requests:
        with pytest.raises(Refused if denied else Unavailable) as raised:
            request()
        if isinstance(raised.value, Unavailable):
            assert raised.value.unknown.why in {UnknownReason.FAILED, UnknownReason.TIMEOUT}


# ---- requests to the group


def test_a_hook_is_extended_and_then_completed(backend: Backend) -> None:
    cloud, (me, _) = start(backend, 2)
    backend.wait_in_a_hook(me)
    assert not backend.hook_was_extended(me)
    cloud.heartbeat_hook(Transition.TERMINATING)
    assert backend.hook_was_extended(me)
    assert not backend.hook_was_completed(me)
    cloud.complete_hook(Transition.TERMINATING)
    assert backend.hook_was_completed(me)


def test_the_hook_of_an_instance_in_another_group_is_completed(backend: Backend) -> None:
    other, me = backend.fleet_of(1, 1)
    cloud = backend.cloud(me)
    backend.wait_in_a_hook(other)
    cloud.complete_hook_of(other, cloud.fleet(read_groups_again=True).find(other).group)
    assert backend.hook_was_completed(other)


def test_completing_a_hook_that_does_not_wait_changes_nothing(backend: Backend) -> None:
    cloud, (me, _) = start(backend, 2)
    for transition in Transition:
        cloud.complete_hook(transition)
    assert not backend.hook_was_completed(me)
    assert {each.lifecycle for each in cloud.fleet(read_groups_again=True).instances} == {"InService"}


def test_protection_and_health_apply_to_this_instance_alone(backend: Backend) -> None:
    cloud, (me, other) = start(backend, 2)
    assert not any(each.protected for each in cloud.fleet(read_groups_again=True).instances)
    for protected in (True, False):
        cloud.protect(protected)
        assert {each.id: each.protected for each in cloud.fleet().instances} == {
            me: protected,
            other: False,
        }
    cloud.set_unhealthy(other)
    assert backend.unhealthy() == {other}
    assert {each.id: each.healthy for each in cloud.fleet(read_groups_again=True).instances}.items() >= {
        (me, True),
        (other, False),
    }
