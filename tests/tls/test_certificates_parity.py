"""The real and the simulated certificate clients behave alike."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from agent.interfaces import Certificates
from agent.model.faults import Refused
from agent.model.host.certificates import UNKNOWN_AUTHORITY, Authorities
from agent.model.ids import ClientUrl
from agent.model.known import Unknown
from tests.kit.aws.moto_server import closed_port
from tests.kit.parity import a_world_of
from tests.tls import parameter_store
from tests.tls.instance import BOTH, FIRST, SECOND, Instance, server_that_trusts

aws, path, store = parameter_store.aws, parameter_store.path, parameter_store.store


class Real:
    def __init__(self, root: Path) -> None:
        self._instance = Instance(root)
        self.client = self._instance.client()
        self.server_that_trusts = partial(server_that_trusts, self._instance)

    def break_the_disk(self) -> None:
        about = self._instance.root / "tls" / "current" / "about.json"
        about.unlink()
        about.mkdir()


class Simulated:
    def __init__(self) -> None:
        self._sim = a_world_of(2, certified=True)
        mine, _ = self._sim.agents.values()
        assert mine.clients.certificates is not None
        self.client: Certificates = mine.clients.certificates
        self._refuse = mine.faults.refuse

    @contextmanager
    def server_that_trusts(self, *numbers: int) -> Iterator[ClientUrl]:
        _, other = self._sim.machines.values()
        other.running, other.trusts = True, frozenset(numbers)
        yield ClientUrl(f"https://{other.ip}:2379")

    def break_the_disk(self) -> None:
        self._refuse.add("certificates")


Backend = Real | Simulated


@pytest.fixture(params=["real", "simulated"])
def backend(request: pytest.FixtureRequest, tmp_path: Path) -> Backend:
    if request.param == "simulated":
        return Simulated()
    request.getfixturevalue("gateway")
    return Real(tmp_path)


def test_the_newest_set_is_described(backend: Backend) -> None:
    assert backend.client.issued() is None
    for authorities in (FIRST, BOTH):
        backend.client.issue(authorities)
        issued = backend.client.issued()
        assert issued is not None
        assert issued.authorities == authorities
        assert issued.issued_at < issued.expires_at < issued.authority_expires_at
        assert not issued.is_due_for_renewal(issued.issued_at)


def test_a_servers_authorities_are_named_if_this_instance_knows_them(backend: Backend) -> None:
    backend.client.issue(BOTH)
    with backend.server_that_trusts(1, 2) as url:
        assert backend.client.trusted_by([url]) == {url: frozenset({1, 2})}
        backend.client.issue(SECOND)
        assert backend.client.trusted_by([url]) == {url: frozenset({2, UNKNOWN_AUTHORITY})}


def test_an_unreachable_server_is_unknown(backend: Backend) -> None:
    backend.client.issue(FIRST)
    with closed_port() as address:
        url = ClientUrl(f"https://{address}")
        assert isinstance(backend.client.trusted_by([url])[url], Unknown)


@pytest.mark.parametrize("kind", [pytest.param("real", marks=pytest.mark.tier("night")), "simulated"])
def test_an_authority_is_created_once(request: pytest.FixtureRequest, kind: str) -> None:
    """moto's first answer about parameters takes seconds."""
    create: Callable[[], bool]
    if kind == "real":
        store = request.getfixturevalue("store")
        read, create = store.authorities, partial(store.create, 1, "i-a")
    else:
        client = Simulated().client
        read, create = client.authorities, client.create_authority
    assert read() is None
    assert [create(), create()] == [True, False]
    assert read() == Authorities((1,), 1)


def test_an_unreadable_disk_is_refused(backend: Backend) -> None:
    backend.client.issue(FIRST)
    backend.break_the_disk()
    with pytest.raises(Refused):
        backend.client.issued()
    with pytest.raises(Refused):
        backend.client.trusted_by([])
