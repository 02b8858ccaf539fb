"""The same questions to Route 53 and Elastic Load Balancing (moto's), to an IMDS that answers as AWS documents it, and
to the simulated ones: whoever differs is wrong, and that is the simulation.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from typing import Protocol

import pytest

from agent.aws.route53 import Route53
from agent.aws.session import Aws
from agent.interfaces import Dns, Metadata, TargetGroups
from agent.model.dns import DnsNames
from agent.model.faults import Refused, Unavailable
from agent.model.ids import InstanceId
from agent.model.spot import SpotAction, SpotNotice
from tests.contracts import test_elbv2 as elb
from tests.contracts import test_imds as metadata
from tests.contracts.aws_stand_in import REGION, Gateway, client
from tests.contracts.simulated import a_world_of

gateway, instances, imds = elb.gateway, elb.instances, metadata.imds
"""moto, two of its instances, and an IMDS."""

NAMES = DnsNames("etcd.example.internal.", timedelta(seconds=30))
WEATHER = [("deny", Refused), ("go_down", Unavailable)]


# ---- Route 53 and the target groups


class Ground(Protocol):
    dns: Dns
    targets: TargetGroups
    arns: tuple[str, str]
    me: InstanceId

    def deny(self) -> None: ...

    def go_down(self) -> None: ...


class Real:
    def __init__(self, way: Gateway, me: InstanceId) -> None:
        self._way, self.me, self.arns = way, me, (elb.a_group(), elb.a_group())
        self.targets: TargetGroups = elb.opened(me, *self.arns)
        zone = client("route53").create_hosted_zone(Name="example.internal", CallerReference=self.arns[0])
        aws = Aws(REGION, timedelta(seconds=1), timedelta(seconds=5))
        self.dns: Dns = Route53(aws, zone["HostedZone"]["Id"].rpartition("/")[2])

    def deny(self) -> None:
        self._way.spoil(".", 403, elb.DENIED, times=1000)

    def go_down(self) -> None:
        self._way.spoil(".", 503, times=1000)


class Simulated:
    def __init__(self) -> None:
        self.arns = ("arn:second", "arn:first")
        (self._agent,) = a_world_of(1, target_groups=self.arns).agents.values()
        self.me = self._agent.name
        assert self._agent.clients.dns is not None
        assert self._agent.clients.targets is not None
        self.dns, self.targets = self._agent.clients.dns, self._agent.clients.targets

    def deny(self) -> None:
        self._agent.faults.refuse |= {"route53", "elbv2"}

    def go_down(self) -> None:
        self._agent.faults.down |= {"route53", "elbv2"}


@pytest.fixture(params=[pytest.param("real", marks=pytest.mark.long), "simulated"])
def ground(request: pytest.FixtureRequest) -> Iterator[Ground]:
    if request.param == "simulated":
        yield Simulated()
        return
    way: Gateway = request.getfixturevalue("gateway")
    way.clear()
    yield Real(way, request.getfixturevalue("instances")[0])
    way.clear()


def test_names_are_read_as_they_were_written_last(ground: Ground) -> None:
    assert ground.dns.records(NAMES.watched) == frozenset()
    for addresses in ({("10.0.0.1", 2379), ("10.0.0.2", 2379)}, {("10.0.0.3", 2379)}):
        wanted = NAMES.of(frozenset(addresses))
        ground.dns.upsert(wanted)
        assert ground.dns.records(NAMES.watched) == {each for each in wanted if (each.name, each.type) in NAMES.watched}
    assert len(ground.dns.records(NAMES.watched[:1])) == 1


def test_an_instance_goes_into_one_group_and_out_of_it(ground: Ground) -> None:
    first, second = ground.arns
    registered = [(each.arn, each.registered) for each in ground.targets.groups()]
    assert registered == [(first, frozenset()), (second, frozenset())], "in the operator's order"
    for _ in range(2):
        ground.targets.register(second)
        assert [each.registered for each in ground.targets.groups()] == [frozenset(), {ground.me}]
    ground.targets.deregister(second)
    assert [each.registered for each in ground.targets.groups()] == [frozenset(), frozenset()]


@pytest.mark.parametrize(("weather", "error"), WEATHER)
def test_a_denial_is_a_no_and_silence_is_none(ground: Ground, weather: str, error: type[Exception]) -> None:
    getattr(ground, weather)()
    asked: tuple[Callable[[], object], ...] = (
        lambda: ground.dns.records(NAMES.watched),
        lambda: ground.dns.upsert(NAMES.of(frozenset({("10.0.0.1", 2379)}))),
        ground.targets.groups,
        lambda: ground.targets.register(ground.arns[0]),
        lambda: ground.targets.deregister(ground.arns[0]),
    )
    for ask in asked:
        with pytest.raises(error):
            ask()


# ---- IMDS


class Instance(Protocol):
    door: Metadata

    def is_told_to_end(self) -> None: ...

    def is_taken_back(self, at: datetime) -> None: ...

    def deny(self) -> None: ...

    def go_down(self) -> None: ...


class RealInstance:
    def __init__(self, stand: metadata.Stand) -> None:
        self._stand = stand
        self.door: Metadata = stand.door()
        stand.texts[metadata.STATE] = "InService"

    def is_told_to_end(self) -> None:
        self._stand.texts[metadata.STATE] = "Terminated"

    def is_taken_back(self, at: datetime) -> None:
        self._stand.texts[metadata.SPOT] = f'{{"action": "terminate", "time": "{at:%Y-%m-%dT%H:%M:%SZ}"}}'

    def deny(self) -> None:
        self._stand.gateway.spoil("GET", 403, times=9)

    def go_down(self) -> None:
        self._stand.gateway.spoil(".", 503, times=9)


class SimulatedInstance:
    def __init__(self) -> None:
        self._sim = a_world_of(1)
        (self._agent,) = self._sim.agents.values()
        self.door: Metadata = self._agent.clients.metadata

    def is_told_to_end(self) -> None:
        self._sim.let_go(self._agent.name)

    def is_taken_back(self, at: datetime) -> None:
        self._sim.interrupt(self._agent.name, (at - self._sim.now).total_seconds())

    def deny(self) -> None:
        self._agent.faults.refuse.add("imds")

    def go_down(self) -> None:
        self._agent.faults.down.add("imds")


@pytest.fixture(params=["real", "simulated"])
def instance(request: pytest.FixtureRequest) -> Instance:
    return RealInstance(request.getfixturevalue("imds")) if request.param == "real" else SimulatedInstance()


def test_an_instance_knows_itself_and_hears_of_its_end(instance: Instance) -> None:
    me = instance.door.me()
    assert me.peer_url == f"http://{me.private_ip}:2380"
    assert me.boot_id
    assert me.zone
    assert (instance.door.target_lifecycle_state(), instance.door.spot_notice()) == ("InService", None)
    assert instance.door.rebalance_recommended() is None
    instance.is_told_to_end()
    assert (instance.door.target_lifecycle_state(), instance.door.spot_notice()) == ("Terminated", None)


def test_that_ec2_takes_it_back_is_told_with_the_time_and_auto_scaling_knows_nothing_of_it(instance: Instance) -> None:
    at = datetime(2026, 1, 1, 0, 2, tzinfo=UTC)
    instance.is_taken_back(at)
    assert instance.door.spot_notice() == SpotNotice(SpotAction.TERMINATE, at)
    assert instance.door.target_lifecycle_state() == "InService"


@pytest.mark.parametrize(("weather", "error"), WEATHER)
def test_an_imds_that_denies_is_no_silent_one(instance: Instance, weather: str, error: type[Exception]) -> None:
    getattr(instance, weather)()
    for ask in (instance.door.target_lifecycle_state, instance.door.spot_notice, instance.door.rebalance_recommended):
        with pytest.raises(error):
            ask()
