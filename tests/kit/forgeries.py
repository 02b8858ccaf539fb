"""Backups whose checksums are right, and whose keys are wrong."""

from collections.abc import Callable
from dataclasses import replace
from hashlib import sha256
from pathlib import Path

from agent.bucket.chunk_store import S3ChunkStore
from agent.bucket.snapshot_store import SnapshotStore
from agent.etcd.files.btree import Tree
from agent.etcd.files.btree_writer import write_database
from agent.model.bucket.log_archive import Chunk
from agent.model.bucket.snapshot import Manifest

RIGHT, WRONG = b"original", b"modified"

Pair = tuple[bytes, bytes]
FAULTS: dict[str, Callable[[list[Pair]], list[Pair]]] = {
    "changed": lambda records: [(name, content.replace(RIGHT, WRONG)) for name, content in records],
    "missing": lambda records: [each for each in records if RIGHT not in each[1]],
    "none": lambda records: records,
}
"""What happens to the records with the value `RIGHT`."""


def rewritten(database: Path, into: Path, change: Callable[[list[Pair]], list[Pair]]) -> Path:
    with database.open("rb") as source, into.open("wb") as target:
        tree = Tree(source.fileno())
        buckets = {name: list(tree.pairs(each)) for name, each in tree.buckets().items()}
        write_database(target, buckets | {b"key": change(buckets[b"key"])}, tree.meta.page_size)
    return into


def replace_snapshot(store: SnapshotStore, manifest: Manifest, database: bytes) -> Manifest:
    store.delete([manifest.name])
    sent = store.upload(manifest.name, [database, sha256(database).digest()])
    forged = replace(manifest, size_bytes=sent.size_bytes, sha256=sent.sha256, stored_bytes=sent.stored_bytes)
    store.commit(forged)
    return forged


def spoil_snapshot(store: SnapshotStore, manifest: Manifest, fault: str, folder: Path) -> Manifest:
    """Replace the snapshot. Its former database stays in the folder, as `sound.db`."""
    store.fetch(manifest, folder / "sound.db")
    forged = rewritten(folder / "sound.db", folder / "forged.db", FAULTS[fault])
    return replace_snapshot(store, manifest, forged.read_bytes())


def spoil_chunk(chunks: S3ChunkStore, generation: int, value: bytes) -> bool:
    """Reverse this value in the chunk that has it. Return whether one has."""
    newest = next(chunks.listed(generation)).number
    for chunk in list(chunks.chunks(generation, range(1, newest + 1))):
        if isinstance(chunk, Chunk) and any(value in each for each in chunk.entries):
            chunks.delete(generation, [chunk.header.number])
            return chunks.put(Chunk(chunk.header, [each.replace(value, value[::-1]) for each in chunk.entries]))
    return False
