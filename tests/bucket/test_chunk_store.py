"""The chunks of the log archive: their format, and their objects in moto's S3."""

import itertools
import random
from collections.abc import Iterator
from compression import zstd
from dataclasses import replace

import pytest

from agent.aws.objects import Objects
from agent.bucket import chunk_format
from agent.bucket.chunk_store import (
    PARALLEL_READS,
    SMALL_BYTES,
    SMALL_READS,
    S3ChunkStore,
    chunk_key,
)
from agent.model.aws.archived_objects import Archived
from agent.model.bucket.log_archive import Chunk
from agent.model.etcd.members import Missing
from agent.model.faults import Unavailable
from agent.model.ids import GenerationNumber
from tests.kit.aws.moto_server import REAL, Calls, Gateway, client, s3_error
from tests.kit.examples.log_archive import header

FIRST = GenerationNumber(1)
CHUNK = Chunk(header(), [b"entry %d" % number for number in range(10)])
STORED = bytes.fromhex(
    "5e2a4d1846010000f9d73dd807d08fea7b0a202267656e65726174696f6e223a20312c0a20226e756d626572223a2034302c0a2022736572"
    "696573223a207b0a20202266697273745f6368756e6b223a20312c0a20202266697273745f696e646578223a2031302c0a202022636c7573"
    "7465725f6964223a20226331222c0a202022657463645f76657273696f6e223a2022332e352e3330222c0a202022726f6c6c65645f626163"
    "6b5f6174223a206e756c6c0a207d2c0a202266697273745f696e646578223a20313139312c0a20226c6173745f696e646578223a20313230"
    "302c0a20226c6173745f7465726d223a20372c0a2022646967657374223a20312c0a20227265766973696f6e223a20313130302c0a202261"
    "74223a2022323032362d30312d30315431313a35383a30302b30303a3030222c0a2022696e7374616e6365223a2022692d62220a7d0a28b5"
    "2ffd206e250100a007000000656e747279203031323334353637383909040740c00106041c6040c075f102"
)
"""`CHUNK` in format version 1. It must open in every later version."""

clusters = (f"chunks-{number}" for number in itertools.count(1))


@pytest.fixture
def objects(gateway: Gateway) -> Iterator[Objects]:
    gateway.clear()
    yield Objects(Calls().aws(), REAL, "etcd", next(clusters), "alias/etcd")
    gateway.clear()


def numbered(number: int) -> Chunk:
    return replace(CHUNK, header=header(number=number))


def test_a_stored_chunk_opens_and_zstd_unpacks_it() -> None:
    for stored in (STORED, chunk_format.encode(CHUNK)):
        assert chunk_format.decode(stored) == CHUNK
        assert b"entry 9" in zstd.decompress(stored)


def test_every_flipped_bit_and_every_cut_is_noticed() -> None:
    for at, byte in enumerate(STORED):
        for damaged in (STORED[:at], *(STORED[:at] + bytes([byte ^ 1 << bit]) + STORED[at + 1 :] for bit in range(8))):
            with pytest.raises(ValueError, match=r"checksum|not a chunk|Expecting value"):
                chunk_format.decode(damaged)


def test_entries_that_the_header_does_not_name_are_noticed() -> None:
    with pytest.raises(ValueError, match="entries that its header names"):
        chunk_format.decode(chunk_format.encode(replace(CHUNK, entries=CHUNK.entries[1:])))


def test_a_chunk_is_written_once_and_encrypted(objects: Objects) -> None:
    store = S3ChunkStore(objects)
    assert [store.put(CHUNK), store.put(replace(CHUNK, header=header(digest=2)))] == [True, False]
    assert (store.header(FIRST, 40), store.header(FIRST, 41)) == (CHUNK.header, None)
    stored = client("s3").head_object(Bucket=REAL, Key=objects.root + chunk_key(FIRST, 40))
    assert (stored["ServerSideEncryption"], stored["SSEKMSKeyId"]) == ("aws:kms", "alias/etcd")


def test_chunks_are_listed_newest_first_and_other_keys_are_left_alone(objects: Objects) -> None:
    store = S3ChunkStore(objects)
    for number in range(1, 12):
        store.put(numbered(number))
    for key in ("log/000001/0-notes.txt", "log/notes/x"):
        objects.put(key, "", once=False)
    assert [each.number for each in store.listed(FIRST, up_to=9, page_size=4)] == list(range(9, 0, -1))
    store.delete(FIRST, range(1, 10))
    assert ([each.number for each in store.listed(FIRST)], store.generations()) == ([11, 10], [FIRST])
    missing, *others = store.chunks(FIRST, range(9, 12))
    assert (isinstance(missing, Missing), others) == (True, [numbered(10), numbered(11)])
    assert objects.get("log/000001/0-notes.txt") is not None


def test_a_chunk_under_another_key_is_damaged(objects: Objects) -> None:
    objects.put_bytes(chunk_key(FIRST, 7), STORED, "application/zstd", once=True)
    assert "says that it is chunk 40" in repr(S3ChunkStore(objects).header(FIRST, 7))


def test_a_chunk_in_glacier_is_not_damaged(objects: Objects) -> None:
    store, where = S3ChunkStore(objects), {"Bucket": REAL, "Key": objects.root + chunk_key(FIRST, 40)}
    client("s3").put_object(**where, Body=STORED, StorageClass="GLACIER")
    archived = Archived(REAL, where["Key"], "GLACIER")
    assert [store.header(FIRST, 40), *store.chunks(FIRST, range(40, 41))] == [archived, archived]
    client("s3").restore_object(**where, RestoreRequest={"Days": 1})
    assert store.header(FIRST, 40) == CHUNK.header


def test_a_failed_read_or_a_proxys_page_is_no_damage(objects: Objects, gateway: Gateway) -> None:
    store = S3ChunkStore(objects)
    store.put(CHUNK)
    for status, body in ((500, s3_error("InternalError")), (200, b"<html>Please log in</html>")):
        gateway.spoil("GET .*/log/", status, body, times=2)  # the read ahead, and the full read
        with pytest.raises(Unavailable):
            list(store.chunks(FIRST, range(40, 41)))


def test_only_a_large_chunk_or_a_failure_costs_a_second_request(objects: Objects, gateway: Gateway) -> None:
    store, noise = S3ChunkStore(objects), random.Random(0).randbytes(SMALL_BYTES)
    chunks = [numbered(1), replace(numbered(2), entries=[noise, *CHUNK.entries[1:]]), numbered(3)]
    for each in chunks:
        store.put(each)
    gateway.spoil(f"GET .*{chunk_key(FIRST, 3)}", 503, s3_error("SlowDown"))
    assert list(store.chunks(FIRST, range(1, 4))) == chunks
    assert [len(gateway.requests(f"GET .*{chunk_key(FIRST, each)}")) for each in (1, 2, 3)] == [1, 2, 2]


def test_a_header_is_remembered_and_its_absence_is_not(objects: Objects, gateway: Gateway) -> None:
    objects.remembered = {}
    store = S3ChunkStore(objects)
    assert store.header(FIRST, 40) is None
    store.put(CHUNK)
    assert store.header(FIRST, 40) == CHUNK.header
    gateway.clear()
    assert store.header(FIRST, 40) == CHUNK.header
    assert gateway.heard == []


def test_expected_headers_are_read_ahead_only_if_they_are_remembered(objects: Objects, gateway: Gateway) -> None:
    store = S3ChunkStore(objects)
    for number in (1, 2):
        store.put(numbered(number))
    gateway.clear()
    store.expect(FIRST, [1, 2, 3])
    assert gateway.heard == []

    objects.remembered = {}
    gateway.spoil(f"GET .*{chunk_key(FIRST, 2)}", 403, s3_error("AccessDenied"))
    store.expect(FIRST, [1, 2, 3])
    assert [store.header(FIRST, number).number for number in (1, 2)] == [1, 2]
    assert [len(gateway.requests(f"GET .*{chunk_key(FIRST, each)}")) for each in (1, 2, 3)] == [1, 2, 1]


class LargeChunks:
    """Answers each read as if the chunk were large, and notes whether it was for a part."""

    by_a_person = True

    def __init__(self) -> None:
        self.were_parts: list[bool] = []

    def call(self, *_: object, **asked: str) -> dict[str, object]:
        self.were_parts.append("Range" in asked)
        return {"Body": bytes(SMALL_BYTES), "ResponseMetadata": {"RequestId": "1"}}


def test_many_chunks_are_read_ahead_but_few_large_ones_whole() -> None:
    s3, taken = LargeChunks(), 200
    chunks = S3ChunkStore(Objects(s3, REAL, "etcd", "large")).chunks(FIRST, range(1, 1000))
    list(itertools.islice(chunks, taken))
    chunks.close()
    assert s3.were_parts.count(False) == taken + PARALLEL_READS
    assert s3.were_parts.count(True) == taken + PARALLEL_READS + SMALL_READS
