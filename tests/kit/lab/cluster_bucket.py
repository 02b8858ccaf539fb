"""Reads and forges the snapshots in a lab's bucket, and makes databases large.

Facts about a snapshot come from its bytes and its manifest, never from an agent.
"""

import base64
import json
import os
import random
import re
from collections.abc import Iterator
from compression import zstd
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from hashlib import sha256
from pathlib import Path
from typing import Any

from botocore.exceptions import ClientError

from agent.model.bucket.snapshot import BAD, DATA, MANIFEST, Manifest, SnapshotName
from agent.model.ids import GenerationNumber
from lab.client import Lab
from lab.etcd import members
from tests.kit.background import in_background
from tests.kit.lab.evidence import events
from tests.kit.lab.harness import leader, member_list

Document = dict[str, Any]
SUFFIXES = (DATA, MANIFEST, BAD)
TRAILER_BYTES = 32
THREADS = 8
TWO_DAYS_LATER: Document = {"service": "s3", "operation": "ListMultipartUploads", "aged_s": 2 * 86400}
"""A fault that makes every unfinished upload old enough to be aborted."""


@dataclass(frozen=True)
class ClusterBucket:
    """One cluster's part of a lab's bucket. `cluster` and `prefix` default to the lab's."""

    lab: Lab
    cluster: str | None = None
    prefix: str | None = None

    @property
    def bucket(self) -> str:
        return str(self.lab.status()["bucket"])

    @property
    def root(self) -> str:
        state = self.lab.status()
        return f"{self.prefix or state['prefix']}/{self.cluster or state['cluster']}/"

    # ---- any object ----

    def keys(self, under: str = "") -> dict[str, datetime]:
        """Return when each object was written, by key."""
        root, pages = self.root, self.lab.aws("s3").get_paginator("list_objects_v2")
        found = (
            each
            for page in pages.paginate(Bucket=self.bucket, Prefix=root + under)
            for each in page.get("Contents", ())
        )
        return {each["Key"].removeprefix(root): each["LastModified"] for each in found}

    def body(self, key: str) -> bytes:
        content: bytes = self.lab.aws("s3").get_object(Bucket=self.bucket, Key=self.root + key)["Body"].read()
        return content

    def document(self, key: str) -> Document:
        found: Document = json.loads(self.body(key))
        return found

    def put(self, key: str, body: bytes) -> None:
        self.lab.aws("s3").put_object(Bucket=self.bucket, Key=self.root + key, Body=body)

    def put_all(self, bodies: dict[str, bytes]) -> None:
        s3, bucket, root = self.lab.aws("s3"), self.bucket, self.root
        with ThreadPoolExecutor(THREADS) as pool:
            list(pool.map(lambda item: s3.put_object(Bucket=bucket, Key=root + item[0], Body=item[1]), bodies.items()))

    def contents(self, under: str = "") -> dict[str, str]:
        """Return the SHA-256 of each object, by key."""
        return {key: sha256(self.body(key)).hexdigest() for key in self.keys(under)}

    def uploads(self) -> list[Document]:
        """Return the unfinished multipart uploads."""
        found = self.lab.aws("s3").list_multipart_uploads(Bucket=self.bucket, Prefix=self.root)
        return list(found.get("Uploads", ()))

    # ---- generations ----

    def head(self) -> int:
        """Return the number of the newest generation; 0 where there is none."""
        records = [key for key in self.keys("generations/") if key.count("/") == 1]
        return max((int(key.removeprefix("generations/").removesuffix(".json")) for key in records), default=0)

    def record(self, generation: int) -> Document:
        return self.document(f"generations/{generation:06d}.json")

    def has_formed(self, generation: int) -> bool:
        return f"generations/{generation:06d}/formed.json" in self.keys("generations/")

    # ---- snapshots ----

    def listed(self) -> dict[SnapshotName, set[str]]:
        """Return the suffixes of the objects that each snapshot has."""
        found: dict[SnapshotName, set[str]] = {}
        for key in self.keys("snapshots/"):
            suffix = next((each for each in SUFFIXES if key.endswith(each)), "")
            name = SnapshotName.parse(key.removesuffix(suffix))
            if suffix and name is not None:
                found.setdefault(name, set()).add(suffix)
        return dict(sorted(found.items()))

    def sound(self, generation: int | None = None) -> list[SnapshotName]:
        """Return the sound snapshots, oldest first."""
        return [
            name
            for name, parts in self.listed().items()
            if {DATA, MANIFEST} <= parts and BAD not in parts and generation in (None, name.generation)
        ]

    def manifest(self, name: SnapshotName) -> Manifest:
        return Manifest.from_json(self.body(name.manifest_key).decode())

    def manifests(self, generation: int | None = None) -> list[Manifest]:
        return [self.manifest(name) for name in self.sound(generation)]

    def newest(self) -> Manifest:
        return self.manifest(self.sound()[-1])

    def database(self, manifest: Manifest) -> bytes:
        """Return the database without its trailer, after checking it against the manifest and the trailer."""
        stored = self.body(manifest.name.data_key)
        snapshot = zstd.decompress(stored)
        database, trailer = snapshot[:-TRAILER_BYTES], snapshot[-TRAILER_BYTES:]
        assert len(stored) == manifest.stored_bytes
        assert len(snapshot) == manifest.size_bytes
        assert sha256(database).digest() == trailer
        assert trailer.hex() == manifest.sha256
        return database

    def assert_sound_snapshots_are_intact(self) -> None:
        """Assert that every manifest has matching data, unless the snapshot expires meanwhile."""
        for name, parts in self.listed().items():
            if MANIFEST in parts and BAD not in parts:
                assert DATA in parts, f"{name} has a manifest and no data"
                try:
                    self.database(self.manifest(name))
                except ClientError as error:
                    assert error.response["Error"]["Code"] == "NoSuchKey"
                    assert MANIFEST not in self.listed().get(name, set()), f"{name} has a manifest and no data"

    # ---- forged ----

    def forge(self, of: Manifest, name: SnapshotName, data: bytes | None = None, **changes: Any) -> Manifest:
        """Store a copy of a snapshot under another name, optionally with other data or changes to its manifest."""
        stored = self.body(of.name.data_key) if data is None else data
        forged = replace(of, name=name, **changes)
        self.put(name.data_key, stored)
        self.put(name.manifest_key, forged.to_json().encode())
        return forged

    def forge_newer(self, of: Manifest, name: SnapshotName, version: str) -> Manifest:
        """Store a copy of a snapshot whose database and manifest both have this version."""
        database, count = re.subn(rb"(?<=clusterVersion)3\.\d\.0", version.encode(), self.database(of))
        assert count
        digest = sha256(database)
        stored = zstd.compress(database + digest.digest())
        return self.forge(of, name, stored, etcd_version=version, sha256=digest.hexdigest(), stored_bytes=len(stored))

    def remove(self, *names: SnapshotName) -> None:
        keys = [{"Key": f"{self.root}{name}{suffix}"} for name in names for suffix in SUFFIXES]
        for at in range(0, len(keys), 1000):
            self.lab.aws("s3").delete_objects(Bucket=self.bucket, Delete={"Objects": keys[at : at + 1000]})


def later(name: SnapshotName, revisions: int, generation: int | None = None) -> SnapshotName:
    """Return a name that is newer by this many revisions and seconds."""
    number = name.generation if generation is None else GenerationNumber(generation)
    return SnapshotName(number, name.revision + revisions, name.taken_at + timedelta(seconds=revisions))


# ---- the cluster ----------------------------------------------------------------------------------------------------


def first_in_turn(lab: Lab) -> str:
    """Return the instance whose agent is to take the next snapshot: the follower with the lowest member ID."""
    found, leading = member_list(lab), leader(lab)
    assert found is not None
    assert leading is not None
    return next(each.name for each in sorted(found, key=lambda each: each.id) if each.name != leading.id)


def lines_about(lab: Lab, what: str, since: datetime) -> list[dict[str, Any]]:
    """Return the agents' log lines whose detail contains `what`."""
    return [
        line
        for each in lab.instances()
        for line in events(each)
        if what in line.get("detail", "") and datetime.fromisoformat(line["time"]) > since
    ]


def fill(address: str, megabytes: int, prefix: str = "bulk/") -> None:
    """Write incompressible values of 1 MB each."""
    some = random.Random(7)
    for number in range(megabytes):
        key, value = f"{prefix}{number:04d}".encode(), some.randbytes(1_000_000)
        wanted = {"key": base64.b64encode(key).decode(), "value": base64.b64encode(value).decode()}
        said = members.ask(address, "/v3/kv/put", wanted, 20)
        assert said is not None, "no answer while filling"
        assert "header" in said, said


NOT_OF_AN_UPLOAD = ("data", "scratch/drill", "scratch/replay")
"""Where files of the database's size belong: the member's data, and the restore test's copies."""


@contextmanager
def largest_file(lab: Lab, instance_id: str) -> Iterator[list[int]]:
    """Track the size of the largest file elsewhere on an instance's disk."""
    disk, seen = lab.instance(instance_id).disk, [0]

    def look() -> None:
        for folder, _, names in os.walk(disk):
            if not Path(folder).relative_to(disk).as_posix().startswith(NOT_OF_AN_UPLOAD):
                seen[0] = max(seen[0], *(_size(Path(folder, name)) for name in names), 0)

    with in_background(look, 0.02):
        yield seen


def _size(path: Path) -> int:
    try:
        return path.stat().st_size
    except OSError:
        return 0  # deleted meanwhile


@contextmanager
def peak_of(pid: int) -> Iterator[list[int]]:
    """Yield a list with a process's resident bytes before the block. Its peak is appended afterwards."""
    Path(f"/proc/{pid}/clear_refs").write_text("5")
    found = [_memory(pid, "VmRSS")]
    yield found
    found.append(_memory(pid, "VmHWM"))


def _memory(pid: int, what: str) -> int:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) * 1024 for line in lines if line.startswith(what))


def delete_and_compact(address: str, prefix: str) -> None:
    """Delete everything below the prefix, and its history."""
    key, end = prefix.encode(), (prefix[:-1] + chr(ord(prefix[-1]) + 1)).encode()
    wanted = {"key": base64.b64encode(key).decode(), "range_end": base64.b64encode(end).decode()}
    said = members.ask(address, "/v3/kv/deleterange", wanted, 60)
    assert said is not None
    revision = said["header"]["revision"]
    assert members.ask(address, "/v3/kv/compaction", {"revision": revision, "physical": True}, 60) is not None
