"""On the production setup, under a load like Kubernetes', restore tests compare keys and scan no member."""

import re
from compression import zstd
from dataclasses import replace
from datetime import timedelta
from hashlib import sha256
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import pytest

from agent.bucket import chunk_format
from agent.model.bucket.log_archive import Chunk
from agent.model.bucket.snapshot import Manifest, SnapshotName
from lab.client import Lab
from lab.etcd import members
from tests.kit.forgeries import FAULTS, RIGHT, rewritten
from tests.kit.lab import production as kit
from tests.kit.lab.api_server_load import api_server_load
from tests.kit.lab.cluster_bucket import ClusterBucket
from tests.kit.lab.harness import metrics, stop_agent, wait_until

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

SETTINGS = kit.merged(kit.QUICKER, {"snapshots": {"interval": "20s", "drill_interval": "20s", "keep_newest": 50}})
LOGGED = b"only in the log archive"


def test_restore_tests_compare_keys_and_find_what_is_wrong(make_production, tmp_path: Path) -> None:
    production = make_production(SETTINGS)
    lab, bucket = production.lab, ClusterBucket(production.lab)
    revision = write(lab, "/victim", RIGHT)
    hashed = hash_calls(lab)
    with api_server_load(lab, compacts_every_s=4, pause_s=0.1) as compacted:
        wait_until(lambda: compacted, 60, "a compaction")
        record = wait_until(lambda: record_after(bucket, compacted[0]), 180, "a scheduled restore test", 1)
        assert (record["result"], record["compared_keys"]) == ("passed", True), record
        tested = bucket.manifest(SnapshotName.parse(record["snapshot"]))
        assert " are as on i-" in record["detail"]
        assert f"as on {tested.instance}" not in record["detail"]
        by = lab.instance(record["instance"])
        wait_until(lambda: (metrics(by) or {}).get("etcd_asg_agent_drill_last_compared_keys") == 1, 60, "the metric")

        stop_agent(lab, by)  # it begins a task every few seconds, and the command refuses to run beside one

        def fails(manifest: Manifest) -> str:
            return production.type_on(by.id, f"sudo -u etcd etcd-asg-agent snapshot drill {manifest.name}", code=1)

        assert f"revision {revision} has another key or value" in fails(forged(bucket, tested, "changed", tmp_path))
        assert f"it lacks the write at revision {revision}" in fails(forged(bucket, tested, "missing", tmp_path))
        revision = write(lab, "/logged", LOGGED)
        wait_until(lambda: spoil_newest_chunks(bucket), 60, "the write in the log archive", 0.5)
        assert re.search(f"replay .* differs .* revision {revision} has another key or value", fails(tested))
    assert hash_calls(lab) == hashed


def write(lab: Lab, key: str, value: bytes) -> int:
    return wait_until(lambda: members.put(lab.addresses()[0], key, value.decode(), 20, lab.tls), 60, "a write")


def hash_calls(lab: Lab) -> list[str]:
    """Return each member's own count."""
    pages = (build_opener(ProxyHandler({})).open(f"http://{each}:2381/metrics", timeout=20) for each in lab.addresses())
    return [
        re.findall(r'grpc_server_started_total{grpc_method="HashKV".* (\d+)', each.read().decode())[0] for each in pages
    ]


def record_after(bucket: ClusterBucket, revision: int) -> dict | None:
    records = map(bucket.document, bucket.keys("drills/"))
    return next((each for each in records if SnapshotName.parse(each["snapshot"]).revision > revision), None)


def forged(bucket: ClusterBucket, of: Manifest, fault: str, folder: Path) -> Manifest:
    """Store a wrong copy under an earlier name, with right checksums."""
    (folder / "sound.db").write_bytes(bucket.database(of))
    database = rewritten(folder / "sound.db", folder / "forged.db", FAULTS[fault]).read_bytes()
    digest = sha256(database)
    stored = zstd.compress(database + digest.digest())
    name = replace(of.name, taken_at=of.name.taken_at - timedelta(seconds=1 + list(FAULTS).index(fault)))
    sizes = {"size_bytes": len(database) + digest.digest_size, "stored_bytes": len(stored)}
    return bucket.forge(of, name, stored, sha256=digest.hexdigest(), **sizes)


def spoil_newest_chunks(bucket: ClusterBucket) -> bool:
    """Change `LOGGED` in the chunk that has it. Return whether one has."""
    for key in sorted(bucket.keys("log/"))[:30]:
        chunk = chunk_format.decode(bucket.body(key))
        entries = [each.replace(LOGGED, LOGGED.upper()) for each in chunk.entries]
        if entries != chunk.entries:
            bucket.put(key, chunk_format.encode(Chunk(chunk.header, entries)))
            return True
    return False
