"""Reads the log archive in a lab's bucket without the agent's code, and finds its gaps."""

import json
import struct
from collections.abc import Iterable, Sequence
from compression import zstd
from dataclasses import dataclass
from datetime import datetime
from itertools import pairwise

from lab.client import Lab
from tests.kit.lab.evidence import Document
from tests.kit.lab.harness import wait_until
from tests.kit.lab.recovery import KEY, keys, root


@dataclass(frozen=True)
class StoredChunk:
    """One object below `log/`."""

    key: str
    header: Document
    indexes: range  # as its entries state them
    plain: bytes

    @property
    def written(self) -> set[str]:
        """The ledger's keys in its entries."""
        return {each.decode() for each in KEY.findall(self.plain)}

    @property
    def at(self) -> datetime:
        return datetime.fromisoformat(self.header["at"])


def chunk_keys(lab: Lab, generation: int) -> list[str]:
    """Return the keys of a generation's chunks, oldest first."""
    return sorted(keys(lab, f"log/{generation:06d}/"), reverse=True)


def read_chunk(lab: Lab, key: str) -> StoredChunk:
    """Return a chunk. Fails unless it has exactly the entries that its header names."""
    bucket, prefix = root(lab)
    stored = lab.aws("s3").get_object(Bucket=bucket, Key=prefix + key)["Body"].read()
    header_end = 8 + struct.unpack_from("<I", stored, 4)[0]
    header, plain = json.loads(stored[16:header_end]), zstd.decompress(stored[header_end:])
    found, at = [], 0
    while at < len(plain):
        found.append(_index(plain, at + 4))
        at += 4 + struct.unpack_from("<I", plain, at)[0]
    indexes = range(header["first_index"], header["last_index"] + 1)
    assert found == list(indexes), f"{key} has other entries than its header names"
    return StoredChunk(key, header, indexes, plain)


def _index(data: bytes, at: int) -> int:
    """Return field 3 of the raftpb.Entry at this offset. Only integers precede it."""
    while True:
        tag, value, shift = data[at], 0, 0
        while True:
            at += 1
            value, shift = value | (data[at] & 0x7F) << shift, shift + 7
            if data[at] < 0x80:
                break
        if tag == 0x18:
            return value
        at += 1


def read_chunks(lab: Lab, generation: int) -> list[StoredChunk]:
    return [read_chunk(lab, key) for key in chunk_keys(lab, generation)]


def newest_chunk(lab: Lab, generation: int) -> StoredChunk | None:
    bucket, prefix = root(lab)
    found = lab.aws("s3").list_objects_v2(Bucket=bucket, Prefix=f"{prefix}log/{generation:06d}/", MaxKeys=1)
    return read_chunk(lab, found["Contents"][0]["Key"].removeprefix(prefix)) if found["KeyCount"] else None


def is_archived(lab: Lab, generation: int, revision: int) -> bool:
    newest = newest_chunk(lab, generation)
    return newest is not None and newest.header["revision"] >= revision


def wait_in_archive(lab: Lab, generation: int, revision: int = 0) -> StoredChunk:
    """Return the newest chunk, once it reaches this revision and the generation has a snapshot to replay it on."""
    wait_until(
        lambda: any(each.endswith(".json") for each in keys(lab, f"snapshots/{generation:06d}/")), 90, "a snapshot"
    )

    def reaching() -> StoredChunk | None:
        newest = newest_chunk(lab, generation)
        return newest if newest is not None and newest.header["revision"] >= revision else None

    return wait_until(reaching, 90, f"revision {revision} in the log archive of generation {generation}", 0.3)


def written_in(chunks: Iterable[StoredChunk]) -> set[str]:
    return {key for each in chunks for key in each.written}


def gaps(chunks: Sequence[StoredChunk]) -> list[tuple[StoredChunk, StoredChunk]]:
    """Return the chunks before and after each place that a replay cannot pass."""
    return [
        (before, after)
        for before, after in pairwise(chunks)
        if after.indexes.start != before.indexes.stop or after.header["series"] != before.header["series"]
    ]


def stored_at(lab: Lab) -> dict[str, datetime]:
    """Return when S3 first accepted each of the cluster's objects, to the millisecond."""
    bucket, prefix = root(lab)
    return {
        call["resource"].removeprefix(f"/{bucket}/{prefix}"): datetime.fromisoformat(call["at"])
        for call in reversed(lab.calls())
        if (call["operation"], call["status"]) == ("PutObject", 200)
    }
