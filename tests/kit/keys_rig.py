"""A real etcd, its snapshots in moto's S3, and the commands that read them.

Tests write and read keys through etcd's JSON gateway, which shares no code with the agent's client.
"""

import base64
import http.client
import itertools
import json
import subprocess
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from agent.cli.main import main
from agent.etcd.client import EtcdClient
from agent.model.bucket.snapshot import Manifest, Origin, SnapshotName
from agent.model.ids import GenerationNumber, InstanceId
from agent.settings import loading
from agent.wiring.clients import Wiring
from tests.kit.aws.moto_server import REAL, REGION
from tests.kit.etcd.cluster import Server, running, wait_until
from tests.kit.etcd.versions import EtcdVersion

ODD = {
    b"/odd/empty": b"",
    b"/odd/": b"a key that is a prefix",
    b"/odd/\x00\xff\xfe": bytes(range(256)),
    b"/odd/\x1b[2J\x1b]0;title\x07": b"\x1b[31mred\r\x08\x9b",
    b"/odd/two  cells | and\ta tab": b"a  b | c\nadded    /forged  at revision 1\n",
    b'/odd/{"key": "x"}': b'"}\n{"key": "forged"}',
    b"/odd/it's $'quoted' \\x41": b"$(echo no) `no` '\\",
    "/odd/grüße/\u202eright-to-left".encode(): "日本語\u2028".encode(),
    b"/odd/large-value": bytes(range(250)) * 6000,
    b"/odd/large-key/" + b"k" * 1_500_000: b"v",
}
"""Keys and values that a careless program would change, or take for something else."""

CLUSTERS = (f"keys{number}" for number in itertools.count())
FIRST_DAY = datetime(2026, 1, 1, tzinfo=UTC)


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


@dataclass(frozen=True)
class Ran:
    code: int
    out: str
    err: str

    @property
    def rows(self) -> list[dict[str, Any]]:
        return [json.loads(each) for each in self.out.splitlines()]


@dataclass
class KeysRig:
    server: Server
    config: Path
    capture: pytest.CaptureFixture[bytes]
    days: Iterator[int] = field(default_factory=itertools.count)
    generation: int = 1  # of the next snapshots

    def call(self, path: str, **request: object) -> Any:
        with closing(http.client.HTTPConnection(self.server.address, 2379, timeout=60)) as connection:
            connection.request("POST", f"/v3/{path}", json.dumps(request))
            response = connection.getresponse()
            body = response.read()
        assert response.status == 200, body
        return json.loads(body)

    def put(self, pairs: Mapping[bytes, bytes], lease: int = 0) -> int:
        """Write the pairs, small ones many to a transaction. Return the last revision."""
        puts = [{"key": encoded(key), "value": encoded(value), "lease": lease} for key, value in pairs.items()]
        step = 100 if max(len(key) + len(value) for key, value in pairs.items()) < 10_000 else 1
        batches = ([{"request_put": each} for each in puts[at : at + step]] for at in range(0, len(puts), step))
        return max(int(self.call("kv/txn", success=each)["header"]["revision"]) for each in batches)

    def delete(self, prefix: bytes) -> int:
        answer = self.call("kv/deleterange", key=encoded(prefix), range_end=encoded(prefix + b"\xff" * 8))
        return int(answer["header"]["revision"])

    def compact(self, revision: int) -> None:
        self.call("kv/compaction", revision=revision, physical=True)

    def grant(self, ttl_seconds: int) -> int:
        return int(self.call("lease/grant", TTL=ttl_seconds)["ID"])

    def stored(self, revision: int = 0) -> dict[bytes, dict[str, str]]:
        """Return every key with what etcd says of it. etcd leaves out what is 0 or empty."""
        found = self.call("kv/range", key="AA==", range_end="AA==", revision=revision).get("kvs", [])
        return {base64.b64decode(each["key"]): each for each in found}

    def values(self) -> dict[bytes, bytes]:
        return {key: base64.b64decode(each.get("value", "")) for key, each in self.stored().items()}

    def restart(self, **environment: str) -> None:
        self.server.kill()
        self.server.environment = {**self.server.environment, **environment}
        self.server.start([self.server])
        wait_until(self.server.healthy, "etcd does not return")

    def snapshot(self) -> str:
        """Store a snapshot that is dated a day after the previous one, and return its name."""
        with closing(EtcdClient()) as etcd:
            url = self.server.client_url
            return self.store(etcd.status(url).revision, etcd.snapshot(url))

    def store(self, revision: int, pieces: Iterable[bytes]) -> str:
        settings = loading.load(self.config)
        name = SnapshotName(GenerationNumber(self.generation), revision, FIRST_DAY + timedelta(days=next(self.days)))
        store = Wiring(settings).store
        sent = store.upload(name, pieces)
        facts = (name, settings.cluster.name, Origin.DEMAND, InstanceId("i-0a"), "0", "3.6.0")
        store.commit(Manifest(*facts, sent.size_bytes, sent.sha256, sent.stored_bytes))
        return str(name)

    def run(self, *words: str) -> Ran:
        """Run a command in this process. Bytes that are not UTF-8 are returned as surrogates."""
        code = main([*words, "--config", str(self.config)])
        out, err = self.capture.readouterr()
        return Ran(code, out.decode(errors="surrogateescape"), err.decode())

    def start(self, *words: str, **streams: Any) -> subprocess.Popen[str]:
        """Start a command in a process of its own."""
        command = [sys.executable, "-m", "agent.cli", *words, "--config", str(self.config)]
        return subprocess.Popen(command, text=True, **{"stdout": subprocess.PIPE, **streams})


@contextmanager
def keys_rig(version: EtcdVersion, folder: Path, capture: pytest.CaptureFixture[bytes]) -> Iterator[KeysRig]:
    """Provide an empty etcd and an empty bucket prefix. The fixture `gateway` must be active."""
    config = folder / "config.toml"
    timing = "\n".join(f'etcd_{each}_timeout = "30s"' for each in ("status", "read", "membership"))
    storage = f'bucket = "{REAL}"\nprefix = "etcd"'
    config.write_text(f'[cluster]\nname = "{next(CLUSTERS)}"\n[storage]\n{storage}\n[timing]\n{timing}\n')
    fast = {"ETCD_HEARTBEAT_INTERVAL": "20", "ETCD_ELECTION_TIMEOUT": "200", "ETCD_UNSAFE_NO_FSYNC": "true"}
    with pytest.MonkeyPatch.context() as environment, running(version.etcd, folder, 1, None, **fast) as cluster:
        environment.setenv("AWS_REGION", REGION)
        environment.setenv("TMPDIR", str(folder))
        yield KeysRig(cluster.servers[0], config, capture)
