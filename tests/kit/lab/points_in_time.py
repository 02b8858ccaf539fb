"""Writes a varied history with its hashes, and checks snapshots of its points in time with etcd's own tools."""

import json
import random
import shutil
import subprocess
import time
from collections.abc import Callable
from compression import zstd
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from lab.client import Lab
from lab.etcd import members
from tests.kit.etcd import versions
from tests.kit.lab.cluster_bucket import ClusterBucket
from tests.kit.lab.evidence import Document
from tests.kit.lab.harness import wait_until
from tests.kit.lab.log_archive import encoded
from tests.kit.lab.recovery import on_machine


@dataclass(frozen=True)
class Hash:
    """etcd's HashKV at a revision. It depends on the last compaction."""

    revision: int
    compact_revision: int
    value: int

    @classmethod
    def of(cls, revision: int, answer: Document) -> Hash:
        return cls(revision, max(0, int(answer.get("compact_revision", 0))), int(answer["hash"]))


class MixedWrites:
    """Puts, deletes, transactions that succeed or fail, and leases that are revoked, expire or stay.

    It is a history, not a load: the test's own thread writes it, and every request must be answered.
    """

    def __init__(self, address: str) -> None:
        self.answers: list[tuple[datetime, int]] = []  # when each request was sent, and the revision in its answer
        self.hashes: set[Hash] = set()  # of every revision
        self._address, self._hashed, self._seconds = address, 1, 0.0

    @property
    def revision(self) -> int:
        return self.answers[-1][1]

    @property
    def rate(self) -> float:
        return len(self.answers) / self._seconds

    def until(self, done: Callable[[], bool]) -> None:
        """Write until `done`, let the short leases expire, and ask for the hashes before a compaction removes them."""
        began = time.monotonic()
        while not done():
            for _ in range(30):
                self._write_something()
                time.sleep(0.02)
        while members.get_prefix(self._address, "expiring/") != {}:
            self._put("waiting")
            time.sleep(0.1)
        self._put("last")
        self._seconds += time.monotonic() - began
        for revision in range(self._hashed, self.revision + 1):
            self.hashes.add(Hash.of(revision, self._ask("maintenance/hashkv", revision=revision)))
        self._hashed = self.revision

    def compact(self) -> None:
        self._send("kv/compaction", revision=self.revision // 2, physical=True)

    def _write_something(self) -> None:
        key, kind = f"key/{random.randrange(100):02d}", random.random()
        if kind < 0.5:
            self._put(key)
        elif kind < 0.6:
            self._send("kv/deleterange", key=encoded(key))
        elif kind < 0.63:
            self._send("kv/deleterange", key=encoded(key[:-1]), range_end=encoded(f"{key[:-1]}~"))
        elif kind < 0.9:
            is_absent = {"key": encoded(key), "target": "VERSION", "version": 0}
            puts = [{"request_put": {"key": encoded(each), "value": encoded(str(kind))}} for each in (key, f"{key}+")]
            self._send("kv/txn", compare=[is_absent], success=puts)
        else:
            fate = random.choice(("expiring", "revoked", "staying"))
            lease = self._send("lease/grant", TTL=3 if fate == "expiring" else 3600)["ID"]
            members.ask(self._address, "/v3/kv/put", {"key": encoded(f"{fate}/{lease}"), "lease": lease}, 30)
            if fate == "revoked":
                self._send("lease/revoke", ID=lease)

    def _put(self, key: str) -> None:
        self._send("kv/put", key=encoded(key), value=encoded(str(random.random())))

    def _send(self, path: str, **request: Any) -> Document:
        sent, answer = datetime.now(UTC), self._ask(path, **request)
        self.answers.append((sent, int(answer["header"]["revision"])))
        return answer

    def _ask(self, path: str, **request: Any) -> Document:
        answer = members.ask(self._address, f"/v3/{path}", request, 30) or {}
        assert "header" in answer, f"{path}: {answer}"
        return answer


def take_at(lab: Lab, point: str) -> Document:
    """Return the manifest that `snapshot take --at` prints."""
    done = on_machine(lab, lab.instances()[0], "snapshot", "take", "--at", point, "--json")
    assert done.returncode == 0, f"--at {point}: {done.stdout}{done.stderr}"
    manifest: Document = json.loads(done.stdout)
    return manifest


def restored_hash(lab: Lab, manifest: Document, folder: Path, version: versions.EtcdVersion) -> Hash:
    """Restore a snapshot with etcdutl, start etcd on it, and return what etcdctl says about the snapshot's revision."""
    stored = ClusterBucket(lab).body(f"{manifest['snapshot']}.db.zst")
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    (folder / "snapshot.db").write_bytes(zstd.decompress(stored))
    address = f"127.{lab.endpoint.split('.')[1]}.9.9"  # in the lab's block, and in none of its subnets
    client, peer, data = f"http://{address}:2379", f"http://{address}:2380", f"--data-dir={folder / 'data'}"
    member = (data, f"--initial-cluster=default={peer}", f"--initial-advertise-peer-urls={peer}")
    _run(version.etcdutl, "snapshot", "restore", folder / "snapshot.db", *member)
    status = json.loads(_run(version.etcdutl, "snapshot", "status", folder / "snapshot.db", "-wjson"))
    assert status["revision"] == manifest["revision"]
    urls = (f"--listen-peer-urls={peer}", f"--listen-client-urls={client}", f"--advertise-client-urls={client}")
    with (
        (folder / "etcd.log").open("wb") as log,
        subprocess.Popen(
            [version.etcd, *member, *urls, "--heartbeat-interval=10", "--election-timeout=100"], stderr=log
        ) as etcd,
    ):
        try:
            wait_until(lambda: members.status(address), 60, "the restored etcd")
            revision = manifest["revision"]
            said = _run(version.etcdctl, f"--endpoints={client}", "endpoint", "hashkv", f"--rev={revision}", "-wjson")
        finally:
            etcd.kill()
    return Hash.of(revision, json.loads(said)[0]["HashKV"])


def _run(*command: str | Path) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert done.returncode == 0, done.stderr
    return done.stdout
