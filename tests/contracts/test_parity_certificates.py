"""The same questions to the real certificates of an instance and to the simulated ones: whoever differs is wrong, and
that is the simulation.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from pathlib import Path
from typing import Protocol

import pytest
from cryptography.hazmat.primitives import serialization

from agent.interfaces import Certificates
from agent.model.certificates import UNKNOWN_AUTHORITY, Authorities
from agent.model.faults import Refused
from agent.model.ids import ClientUrl
from agent.model.known import Unknown
from agent.tls.signing import subject_of
from tests.contracts import test_authorities as parameters
from tests.contracts.simulated import a_world_of
from tests.contracts.test_certificates import BOTH, FIRST, SECOND, Made, flight, saying

gateway, aws, path, store = parameters.gateway, parameters.aws, parameters.path, parameters.store
"""moto's Parameter Store."""


class Ground(Protocol):
    door: Certificates

    def an_etcd_that_trusts(self, *numbers: int) -> AbstractContextManager[ClientUrl]:
        """It is asked twice."""
        ...

    def the_disk_fails(self) -> None:
        """What was issued cannot be read any more."""
        ...


class Real:
    def __init__(self, root: Path) -> None:
        self._made = Made(root)
        self.door: Certificates = self._made.door()

    @contextmanager
    def an_etcd_that_trusts(self, *numbers: int) -> Iterator[ClientUrl]:
        certificate = self._made.pem("server.crt").public_bytes(serialization.Encoding.DER)
        subjects = [subject_of(self._made.shelf.held[number].clients.certificate) for number in numbers]
        with saying(flight(certificate, subjects), times=2) as url:
            yield url

    def the_disk_fails(self) -> None:
        about = self._made.root / "tls" / "current" / "about.json"
        about.unlink()
        about.mkdir()


class Simulated:
    def __init__(self) -> None:
        self._sim = a_world_of(2, certified=True)
        mine, _ = self._sim.agents.values()
        assert mine.clients.certificates is not None
        self.door: Certificates = mine.clients.certificates
        self._refuse = mine.faults.refuse

    @contextmanager
    def an_etcd_that_trusts(self, *numbers: int) -> Iterator[ClientUrl]:
        _, other = self._sim.machines.values()
        other.running, other.trusts = True, frozenset(numbers)
        yield ClientUrl(f"https://{other.ip}:2379")

    def the_disk_fails(self) -> None:
        self._refuse.add("certificates")


@pytest.fixture(params=["real", "simulated"])
def ground(request: pytest.FixtureRequest, tmp_path: Path) -> Ground:
    return Real(tmp_path) if request.param == "real" else Simulated()


def test_what_was_issued_last_is_told(ground: Ground) -> None:
    assert ground.door.issued() is None
    for authorities in (FIRST, BOTH):
        ground.door.issue(authorities)
        issued = ground.door.issued()
        assert issued is not None
        assert issued.authorities == authorities
        assert issued.issued_at < issued.expires_at < issued.authority_expires_at
        assert not issued.is_due_for_renewal(issued.issued_at)


def test_whom_an_etcd_trusts_is_told_as_far_as_this_instance_knows_them(ground: Ground) -> None:
    ground.door.issue(BOTH)
    with ground.an_etcd_that_trusts(1, 2) as url:
        assert ground.door.trusted_by([url]) == {url: frozenset({1, 2})}
        ground.door.issue(SECOND)
        assert ground.door.trusted_by([url]) == {url: frozenset({2, UNKNOWN_AUTHORITY})}


def test_who_does_not_answer_is_unknown(ground: Ground) -> None:
    ground.door.issue(FIRST)
    nobody = ClientUrl("https://127.0.0.1:9")
    assert isinstance(ground.door.trusted_by([nobody])[nobody], Unknown)


@pytest.mark.parametrize("kind", [pytest.param("real", marks=pytest.mark.long), "simulated"])
def test_an_authority_is_made_once(request: pytest.FixtureRequest, kind: str) -> None:
    """moto's first answer about parameters takes seconds."""
    create: Callable[[], bool]
    if kind == "real":
        shelf = request.getfixturevalue("store")
        read, create = shelf.authorities, partial(shelf.create, 1, "i-a")
    else:
        door = Simulated().door
        read, create = door.authorities, door.create_authority
    assert read() is None
    assert [create(), create()] == [True, False]
    assert read() == Authorities((1,), 1)


def test_what_the_disk_does_not_give_is_refused(ground: Ground) -> None:
    ground.door.issue(FIRST)
    ground.the_disk_fails()
    with pytest.raises(Refused):
        ground.door.issued()
    with pytest.raises(Refused):
        ground.door.trusted_by([])
