"""`S3ChunkStore` and the simulated chunk store behave alike."""

from contextlib import suppress

import pytest

from agent.aws.objects import Objects
from agent.aws.session import Aws
from agent.bucket.chunk_store import S3ChunkStore, chunk_key
from agent.interfaces import ChunkStore
from agent.model.bucket.log_archive import Chunk, ChunkHeader, Series
from agent.model.etcd.members import Damaged, LogEnd, Missing
from agent.model.faults import Refused, Unavailable
from agent.model.ids import ClusterId, GenerationNumber
from agent.model.known import UnknownReason
from tests.kit.aws.bucket_contents import CLUSTER, NOW, ONE, TWO, A, Folder
from tests.kit.aws.moto_server import PATIENT, REAL, REGION, Gateway, s3_error
from tests.simulation.simulator.fakes.fake_archive import Harm, SimChunks
from tests.simulation.simulator.fakes.fake_bucket import S3Session
from tests.simulation.simulator.promises.archive_promises import ArchivePromises
from tests.simulation.simulator.sim import Sim


def chunk(number: int, generation: GenerationNumber = ONE, entry: bytes = b"entry") -> Chunk:
    series = Series(1, 1, ClusterId(0xABC), "3.6.1")
    return Chunk(ChunkHeader(generation, number, series, number, LogEnd(2, number), 7, 1, NOW, A), [entry])


class Real:
    def __init__(self, gateway: Gateway) -> None:
        gateway.clear()
        self._gateway, self._folder = gateway, Folder()
        objects = Objects(Aws(REGION, PATIENT, PATIENT), REAL, self._folder.prefix, CLUSTER, "")
        self.store: ChunkStore = S3ChunkStore(objects)

    def harm(self, number: int, harm: Harm) -> None:
        stored = bytearray(self._folder.read(chunk_key(ONE, number)))
        stored[20 if harm == "header" else -1] ^= 1
        self._folder.place(chunk_key(ONE, number), bytes(stored))

    def deny_writes(self) -> None:
        self._gateway.spoil("^PUT ", 403, s3_error("AccessDenied"), times=1000)

    def lose_an_answer(self) -> None:
        self._gateway.spoil("^PUT ", 500, s3_error("InternalError"), after=True)

    def go_down(self) -> None:
        self._gateway.spoil(".", 503, s3_error("ServiceUnavailable"), times=1000)


class AnythingGoes(ArchivePromises):
    def at_put(self, *_: object) -> None: ...


class Simulated:
    def __init__(self) -> None:
        self._sim = Sim(0, 1, interleave=0.0)
        self._sim.archive_promises = AnythingGoes(self._sim)
        (agent,) = self._sim.agents.values()
        self._faults = agent.faults
        self.store: ChunkStore = SimChunks(self._sim, S3Session(agent, for_archive=True))

    def harm(self, number: int, harm: Harm) -> None:
        self._sim.archive.harm(ONE, number, harm)

    def deny_writes(self) -> None:
        self._sim.archive.is_read_only = True

    def lose_an_answer(self) -> None:
        self._faults.lost_replies = 1.0

    def go_down(self) -> None:
        self._faults.down.add("s3")


Backend = Real | Simulated


@pytest.fixture(params=["real", "simulated"])
def backend(request: pytest.FixtureRequest) -> Backend:
    return Simulated() if request.param == "simulated" else Real(request.getfixturevalue("gateway"))


def filled(backend: Backend, *numbers: int) -> ChunkStore:
    assert all(backend.store.put(chunk(number)) for number in numbers)
    return backend.store


def test_an_empty_archive_has_nothing(backend: Backend) -> None:
    store = backend.store
    assert (list(store.generations()), list(store.listed(ONE)), store.header(ONE, 1)) == ([], [], None)


def test_a_number_is_written_once_in_each_generation(backend: Backend) -> None:
    store = filled(backend, 1)
    assert not store.put(chunk(1, entry=b"another"))
    assert store.put(chunk(1, TWO))
    assert list(store.chunks(ONE, range(1, 2))) == [chunk(1)]
    assert list(store.generations()) == [ONE, TWO]


@pytest.mark.parametrize("page_size", [2, 1000])
def test_a_listing_goes_down_from_the_given_number(backend: Backend, page_size: int) -> None:
    store = filled(backend, 1, 2, 4, 9, 10)
    found = [[each.number for each in store.listed(ONE, up_to, page_size)] for up_to in (None, 9, 3, 0)]
    assert found == [[10, 9, 4, 2, 1], [9, 4, 2, 1], [2, 1], []]


def test_damaged_and_missing_chunks_are_told_apart(backend: Backend) -> None:
    store = filled(backend, 1, 2, 4)
    backend.harm(1, "header")
    backend.harm(2, "entries")
    assert isinstance(store.header(ONE, 1), Damaged)
    assert [store.header(ONE, number) for number in (2, 3)] == [chunk(2).header, None]
    assert [type(each) for each in store.chunks(ONE, range(1, 5))] == [Damaged, Damaged, Missing, Chunk]


def test_a_generation_ends_with_its_last_chunk(backend: Backend) -> None:
    store = filled(backend, 1, 2)
    store.delete(ONE, [1])
    assert [each.number for each in store.listed(ONE)] == [2]
    store.delete(ONE, [1, 2])
    assert not store.generations()


def test_a_denied_write_is_refused(backend: Backend) -> None:
    backend.deny_writes()
    with pytest.raises(Refused) as refused:
        backend.store.put(chunk(1))
    assert refused.value.unknown.why is UnknownReason.DENIED
    assert backend.store.header(ONE, 1) is None


def test_a_write_without_an_answer_has_landed_and_is_not_reported_as_won(backend: Backend) -> None:
    backend.lose_an_answer()
    with suppress(Unavailable):
        assert not backend.store.put(chunk(1))
    assert backend.store.header(ONE, 1) == chunk(1).header


def test_an_outage_is_not_taken_for_damage_or_for_an_empty_archive(backend: Backend) -> None:
    store = filled(backend, 1)
    backend.go_down()
    for read in (store.listed(ONE), store.chunks(ONE, range(1, 2))):
        with pytest.raises(Unavailable):
            next(read)
