"""Example documents and snapshots, and direct access to one cluster's objects in moto's S3."""

import random
from dataclasses import dataclass, field
from datetime import UTC, datetime
from hashlib import sha256
from typing import Any
from uuid import uuid4

from agent.bucket.snapshot_store import SnapshotStore
from agent.bucket.snapshot_stream import Uploaded
from agent.model.bucket import generation
from agent.model.bucket.snapshot import Manifest, Origin, RestoreTestRecord, RestoreTestResult, SnapshotName
from agent.model.etcd.members import LogEnd
from agent.model.ids import GenerationNumber, InstanceId, Nonce, PeerUrl
from tests.kit.aws.moto_server import REAL, client

CLUSTER = "prod"
NOW = datetime(2026, 11, 22, 7, tzinfo=UTC)
KMS_KEY = "arn:aws:kms:eu-west-1:123456789012:key/abc"
ONE, TWO = GenerationNumber(1), GenerationNumber(2)
A, B = InstanceId("i-0a"), InstanceId("i-0b")
CLAIM = generation.Claim(A, Nonce("n1"))
EXCLUSION = generation.Exclusion(A, "its volume burnt", "alice", NOW, LogEnd(7, 1000))
NAME, LATER = SnapshotName(ONE, 812, NOW), SnapshotName(ONE, 900, NOW.replace(hour=8))
RESTORE_TEST = RestoreTestRecord(NAME, A, RestoreTestResult.PASSED, "revision 812, 5 keys", 1.5)
UPLOADED = Uploaded(4128, "ab" * 32, 41)

MIB = 1 << 20
PART = 5 * MIB
SMALL = random.Random(1).randbytes(64 * 1024)
BIG = random.Random(2).randbytes(PART + MIB // 4)


def record(number: int = 1, nonce: str = "n1", cluster: str = CLUSTER) -> generation.GenerationRecord:
    return generation.GenerationRecord(
        generation=GenerationNumber(number),
        cluster=cluster,
        token=f"{cluster}-{number:06d}-aa",
        created_by=A,
        created_at=NOW,
        agent="0",
        nonce=Nonce(nonce),
        founders={A: PeerUrl("http://10.0.0.1:2380"), B: PeerUrl("http://10.0.0.2:2380")},
        cause=generation.Cause("first", {"reports": 2}),
        seed=generation.SourceSnapshot(NAME.manifest_key, 812, "ab" * 32, "snapshot") if number > 1 else None,
    )


def report(instance: InstanceId = A) -> generation.Report:
    return generation.Report(instance, PeerUrl("http://10.0.0.1:2380"), "boot", generation.ReportedData.NONE)


def manifest(sent: Uploaded = UPLOADED, name: SnapshotName = NAME, cluster: str = CLUSTER) -> Manifest:
    return Manifest(name, cluster, Origin.SCHEDULE, A, "0", "3.5.30", sent.size_bytes, sent.sha256, sent.stored_bytes)


def with_trailer(database: bytes) -> bytes:
    return database + sha256(database).digest()


def pieces(snapshot: bytes) -> list[bytes]:
    """Split a snapshot as etcd streams it: 32 KiB at a time."""
    return [snapshot[at : at + 32768] for at in range(0, len(snapshot), 32768)]


def upload(store: SnapshotStore, database: bytes = SMALL, name: SnapshotName = NAME) -> Uploaded:
    return store.upload(name, pieces(with_trailer(database)))


def committed(store: SnapshotStore, database: bytes = SMALL) -> Manifest:
    store.commit(written := manifest(upload(store, database)))
    return written


@dataclass(frozen=True)
class Folder:
    """A cluster's objects below a fresh prefix, so that no test sees another's."""

    prefix: str = field(default_factory=lambda: uuid4().hex)
    cluster: str = CLUSTER

    @property
    def root(self) -> str:
        return f"{self.prefix}/{self.cluster}/"

    def at(self, key: str) -> dict[str, str]:
        return {"Bucket": REAL, "Key": self.root + key}

    def place(self, key: str, body: bytes | str = b"?") -> None:
        client("s3").put_object(**self.at(key), Body=body)

    def read(self, key: str) -> bytes:
        return bytes(client("s3").get_object(**self.at(key))["Body"].read())

    def head(self, key: str) -> Any:
        return client("s3").head_object(**self.at(key))

    def archive(self, key: str, storage_class: str = "GLACIER") -> None:
        """Move the object to another storage class, as a lifecycle rule does."""
        client("s3").copy_object(**self.at(key), CopySource=self.at(key), StorageClass=storage_class)

    def keys(self) -> list[str]:
        found = client("s3").list_objects_v2(Bucket=REAL, Prefix=self.root).get("Contents", ())
        return sorted(each["Key"].removeprefix(self.root) for each in found)

    def unfinished_uploads(self) -> int:
        return len(client("s3").list_multipart_uploads(Bucket=REAL, Prefix=self.root).get("Uploads", ()))

    def is_empty(self) -> bool:
        return not self.keys() and not self.unfinished_uploads()
