"""The clients of Route 53, Elastic Load Balancing and IMDS behave like their simulated counterparts."""

from collections.abc import Callable
from datetime import UTC, datetime

import pytest

from agent.aws.elbv2 import Elbv2
from agent.aws.route53 import Route53
from agent.aws.session import Aws
from agent.interfaces import Metadata
from agent.model.aws.spot import SpotAction, SpotNotice
from agent.model.faults import Refused, Unavailable
from tests.aws.resources import NAMES, new_instance, new_target_group, new_zone
from tests.kit.aws.imds_server import SPOT, STATE, LabImds
from tests.kit.aws.moto_server import PATIENT, REGION, Gateway, asg_error
from tests.kit.parity import a_world_of

FAULTS = pytest.mark.parametrize(("fault", "error"), [("deny", Refused), ("go_down", Unavailable)])


# ---- Route 53 and target groups


class Real:
    def __init__(self, gateway: Gateway) -> None:
        gateway.clear()
        self._gateway, self.me, self.arns = gateway, new_instance(), (new_target_group(), new_target_group())
        aws = Aws(REGION, PATIENT, PATIENT)
        self.dns, self.targets = Route53(aws, new_zone()), Elbv2(aws, self.me, self.arns)

    def deny(self) -> None:
        self._gateway.spoil(".", 403, asg_error("AccessDenied"), times=1000)

    def go_down(self) -> None:
        self._gateway.spoil(".", 503, times=1000)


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


Backend = Real | Simulated


@pytest.fixture(params=[pytest.param("real", marks=pytest.mark.tier("night")), "simulated"])
def backend(request: pytest.FixtureRequest) -> Backend:
    return Real(request.getfixturevalue("gateway")) if request.param == "real" else Simulated()


def test_names_are_read_as_they_were_written_last(backend: Backend) -> None:
    assert backend.dns.records(NAMES.watched) == frozenset()
    for addresses in ({("10.0.0.1", 2379), ("10.0.0.2", 2379)}, {("10.0.0.3", 2379)}):
        wanted = NAMES.of(frozenset(addresses))
        backend.dns.upsert(wanted)
        assert backend.dns.records(NAMES.watched) == {
            each for each in wanted if (each.name, each.type) in NAMES.watched
        }
    assert len(backend.dns.records(NAMES.watched[:1])) == 1


def test_an_instance_is_registered_in_one_group_at_a_time(backend: Backend) -> None:
    first, second = backend.arns
    registered = [(each.arn, each.registered) for each in backend.targets.groups()]
    assert registered == [(first, frozenset()), (second, frozenset())], "in the operator's order"
    for _ in range(2):
        backend.targets.register(second)
        assert [each.registered for each in backend.targets.groups()] == [frozenset(), {backend.me}]
    backend.targets.deregister(second)
    assert [each.registered for each in backend.targets.groups()] == [frozenset(), frozenset()]


@FAULTS
def test_a_denial_is_refused_and_an_outage_is_unknown(backend: Backend, fault: str, error: type[Exception]) -> None:
    getattr(backend, fault)()
    asked: tuple[Callable[[], object], ...] = (
        lambda: backend.dns.records(NAMES.watched),
        lambda: backend.dns.upsert(NAMES.of(frozenset({("10.0.0.1", 2379)}))),
        backend.targets.groups,
        lambda: backend.targets.register(backend.arns[0]),
        lambda: backend.targets.deregister(backend.arns[0]),
    )
    for ask in asked:
        with pytest.raises(error):
            ask()


# ---- IMDS


class RealInstance:
    def __init__(self, imds: LabImds) -> None:
        self._imds = imds
        self.client: Metadata = imds.client()
        imds.texts[STATE] = "InService"

    def terminate(self) -> None:
        self._imds.texts[STATE] = "Terminated"

    def reclaim(self, at: datetime) -> None:
        self._imds.texts[SPOT] = f'{{"action": "terminate", "time": "{at:%Y-%m-%dT%H:%M:%SZ}"}}'

    def deny(self) -> None:
        self._imds.gateway.spoil("GET", 403, times=9)

    def go_down(self) -> None:
        self._imds.gateway.spoil(".", 503, times=9)


class SimulatedInstance:
    def __init__(self) -> None:
        self._sim = a_world_of(1)
        (self._agent,) = self._sim.agents.values()
        self.client: Metadata = self._agent.clients.metadata

    def terminate(self) -> None:
        self._sim.terminate_with_hook(self._agent.name)

    def reclaim(self, at: datetime) -> None:
        self._sim.interrupt(self._agent.name, (at - self._sim.now).total_seconds())

    def deny(self) -> None:
        self._agent.faults.refuse.add("imds")

    def go_down(self) -> None:
        self._agent.faults.down.add("imds")


Instance = RealInstance | SimulatedInstance


@pytest.fixture(params=["real", "simulated"])
def instance(request: pytest.FixtureRequest) -> Instance:
    return RealInstance(request.getfixturevalue("imds")) if request.param == "real" else SimulatedInstance()


def test_an_instance_knows_its_identity_and_its_termination(instance: Instance) -> None:
    me = instance.client.me()
    assert me.peer_url == f"http://{me.private_ip}:2380"
    assert me.boot_id
    assert me.zone
    assert (instance.client.target_lifecycle_state(), instance.client.spot_notice()) == ("InService", None)
    assert instance.client.rebalance_recommended() is None
    instance.terminate()
    assert (instance.client.target_lifecycle_state(), instance.client.spot_notice()) == ("Terminated", None)


def test_a_spot_notice_does_not_change_the_lifecycle_state(instance: Instance) -> None:
    at = datetime(2026, 1, 1, 0, 2, tzinfo=UTC)
    instance.reclaim(at)
    assert instance.client.spot_notice() == SpotNotice(SpotAction.TERMINATE, at)
    assert instance.client.target_lifecycle_state() == "InService"


@FAULTS
def test_imds_tells_a_denial_from_an_outage(instance: Instance, fault: str, error: type[Exception]) -> None:
    getattr(instance, fault)()
    for ask in (
        instance.client.target_lifecycle_state,
        instance.client.spot_notice,
        instance.client.rebalance_recommended,
    ):
        with pytest.raises(error):
            ask()
