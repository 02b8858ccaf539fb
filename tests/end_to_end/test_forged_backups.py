"""The instance role deletes and forges all that it can, and all disks are lost. The runbook restores the backups."""

import json
import re
import shlex
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import groupby

import pytest
from botocore.exceptions import ClientError

from agent.bucket import chunk_format
from agent.bucket.chunk_store import chunk_key
from agent.model.arrivals import STOP_REASON
from agent.model.bucket.generation import GenerationRecord, SourceSnapshot
from agent.model.bucket.snapshot import SnapshotName
from agent.model.hold import Hold
from lab.aws.foundation import client
from tests.kit.lab import recovery
from tests.kit.lab.cluster_bucket import ClusterBucket
from tests.kit.lab.harness import role_keys, summary_of, wait_until, wait_whole
from tests.kit.lab.locked_bucket import lock
from tests.kit.lab.log_archive import SETTINGS, archiving_lab, kill_at_once, write_and_archive
from tests.kit.lab.named_clusters import Cluster, succeeded
from tests.kit.lab.own_machine import own_machine
from tests.kit.lab.production import BUCKET, CLUSTER, production_account, with_a_client
from tests.kit.lab.several_clusters import OneCluster
from tests.kit.lab.stored_chunks import wait_in_archive
from tests.kit.manual.pages import runs

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

GARBAGE = b"garbage"
LAST_RECORD, LEDGER = "generations/9999999.json", "generations/volumes/vol-0123456789abcdef0/000001.json"
FAR_AHEAD = 10**12
"""The generation of a forged snapshot that no number can skip."""


class Role:
    """The cluster's objects, with the credentials that an instance gets from its metadata service."""

    def __init__(self, lab):
        self.bucket, self.root = recovery.root(lab)
        self.s3 = client("s3", lab.endpoint, role_keys(lab.instance("any")))

    def may(self, call, key, **more):
        try:
            call(Bucket=self.bucket, Key=self.root + key, **more)
        except ClientError as error:
            assert error.response["Error"]["Code"] in ("AccessDenied", "PreconditionFailed"), key
            return False
        return True

    def delete(self, key):
        return self.may(self.s3.delete_object, key)

    def write(self, key, body):
        return any(self.may(self.s3.put_object, key, Body=body, **how) for how in ({}, {"IfNoneMatch": "*"}))


def forgeries(bucket):
    """Return documents that look valid, and garbage under the names that come next."""
    first, newest = GenerationRecord.from_json(bucket.body("generations/000001.json").decode()), bucket.newest()
    last_chunk = chunk_format.decode(bucket.body(min(bucket.keys("log/"))))
    data, now = bucket.body(newest.name.data_key), datetime.now(UTC).replace(microsecond=0)
    found = {}
    for generation, days in ((1, 0), (1, 400), (3, 0), (6, 0), (FAR_AHEAD, 0)):
        name = SnapshotName(generation, (1 << 62) - 1, now + timedelta(days=days))
        found |= {name.data_key: data, name.manifest_key: replace(newest, name=name).to_json()}
    for number in (last_chunk.header.number + 1, last_chunk.header.number + 50):
        header = replace(last_chunk.header, number=number, revision=1 << 61)
        found[chunk_key(1, number)] = chunk_format.encode(replace(last_chunk, header=header))
    source = SourceSnapshot(newest.name.manifest_key, newest.name.revision, newest.sha256, "operator", 1 << 61)
    record = replace(first, seed=source, least_index=(1 << 62) - 1, created_at=now.replace(year=8999))
    found |= {f"generations/{each:06d}.json": replace(record, generation=each).to_json() for each in (2, 4)}
    found["hold.json"] = Hold("an operator", STOP_REASON, now, 1).to_json()
    planted = (
        newest.name.bad_key, "generations/000003.json", "generations/000005/formed.json", chunk_key(7, 1),
        "assembly/000008/i-0forged.json", "assembly/000001/i-0forged.json", "assembly/restart.json", "drills/x.json",
        "generations/000001/excluded/i-0forged.json", "generations/handover/999999.json",
        "generations/settings/000900.json", LAST_RECORD, LEDGER,
    )  # fmt: skip
    return found | dict.fromkeys(planted, GARBAGE)


def next_second():
    moment = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=1)
    wait_until(lambda: datetime.now(UTC) > moment, 10, "a whole second")
    return moment


def attack(lab):
    """Delete and forge all that the role can, and lose all disks. Return a time at which the bucket was whole."""
    bucket, role = ClusterBucket(lab), Role(lab)
    forged, old = forgeries(bucket), lab.instances()
    whole, keys, deleted = next_second(), sorted(bucket.keys()), set()
    for _, folder in groupby(keys, lambda key: key.partition("/")[0]):  # as `aws s3 rm --recursive` does
        next_second()
        deleted |= {key for key in folder if role.delete(key)}
    assert deleted == {key for key in keys if key.startswith(("snapshots/", "log/"))}
    closed = ("generations/", "probe", "log/", "clients/")
    assert all(role.write(key, GARBAGE) for key in keys if not key.startswith(closed))
    assert not any(role.write(key, GARBAGE) for key in keys if key.startswith("clients/"))
    assert all(role.write(key, body) for key, body in forged.items() if not key.startswith("log/"))
    for key in (key for key in (*deleted, *forged) if key.startswith("log/")):
        role.write(key, forged.get(key, GARBAGE))  # the shipper may have taken the number
    kill_at_once(lab, *old)
    wait_until(lambda: sum(bool(summary_of(each)) for each in lab.instances()) == 3, 120, "three new agents", 1)
    return whole


def time_to_restore(operator, whole):
    """Find it as the runbook says."""
    listed = succeeded(operator.run("snapshot", "list", "--as-of", f"{whole:%FT%TZ}"))
    time = re.search(r"valid +recovery would use this, deleted or overwritten at (.* UTC)", listed)[1]
    while earlier := re.search(r"MISSING.*use --as-of (\S+)", operator.run("snapshot", "list", "--as-of", time).stderr):
        time = earlier[1]
    return time


def remove(lab, *keys, **how):
    """Delete every version, as an administrator can."""
    s3, (bucket, root) = lab.aws("s3"), recovery.root(lab)
    for key in keys:
        for each in s3.list_object_versions(Bucket=bucket, Prefix=root + key)["Versions"]:
            s3.delete_object(Bucket=bucket, Key=each["Key"], VersionId=each["VersionId"], **how)


def restore(lab, operator, blocks, whole, revision, **how):
    """Follow the runbook, and what `recover` says when it refuses."""

    def type_in(command):
        return operator.execute(["sh", "-c", command], answers=["prod"], timeout=300)

    time = shlex.quote(time_to_restore(operator, whole))
    lists, verifies, saves, plans, recovers = (
        each.filled({"2026-12-18T13:03:30Z": time}).script.strip() for each in blocks
    )
    assert "recovery would use this" in succeeded(type_in(lists))
    assert re.fullmatch(r"valid +snapshots/000001/.*\n", succeeded(type_in(verifies)))
    assert f"revision {revision}" in succeeded(type_in(saves))
    assert f"no generation can follow {LAST_RECORD}" in type_in(plans).stderr
    remove(lab, LAST_RECORD, **how)
    assert "add --exclude unmanaged" in type_in(plans).stderr
    done = succeeded(type_in(f"{recovers} --exclude unmanaged"))
    assert f"COMES BACK: the data of revision {revision} of generation 1" in done
    assert "the new cluster is generation 9" in done
    assert "the ledger of kept volumes cannot be read" in done
    assert "wrote generations/000009.json" in done
    recovery.wait_formed(lab, 9, 120)
    remove(lab, LEDGER, "generations/000002.json", "generations/000004.json", **how)


@runs("restore.md#deleted-or-forged-backups")
def test_all_that_the_bucket_held_before_the_first_deletion_is_restored(make_lab, blocks):
    lab = archiving_lab(make_lab, cluster=CLUSTER, bucket=BUCKET, keeps_versions=True, enforces_iam=True)
    recovery.wait_snapshot(lab, 1)
    load = write_and_archive(lab, chunks=3)
    assert ClusterBucket(lab).newest().name.revision < load.revision, "the log archive is needed"
    with own_machine(lab) as machine:
        operator = Cluster.of(OneCluster(lab, "prod"), machine).operator
        refused = recovery.on_machine(lab, lab.instance("any"), "snapshot", "list", "--as-of", "1s")
        assert "the instance role may not do this; use an operator's credentials" in refused.stderr

        restore(lab, operator, blocks, attack(lab), load.revision)

        wait_whole(lab, 3, 120)
        load.assert_nothing_lost()
        late = write_and_archive(lab, 9)
        assert load.revision < late.revision < 1 << 40
        own = recovery.wait_snapshot(lab, 9)["snapshot"]
        wait_until(lambda: operator.run("hold").returncode == 0, 60, "the settings to be published again", 2)
        kept = json.loads(succeeded(operator.run("snapshot", "prune", "--dry-run", "--json")))["kept"]
        assert max(kept) == max(kept, key=lambda name: name.rpartition("-")[2]) >= own

    kill_at_once(lab, *lab.instances())
    seed = recovery.wait_formed(lab, 10, 180)["seed"]
    assert late.revision < seed["revision"] + seed["bump_revision"] < 1 << 40
    wait_whole(lab, 3, 120)
    assert load.missing_tail() == late.missing_tail() == [], "the garbage does not stop the next recovery"


@runs("restore.md#deleted-or-forged-backups")
def test_so_it_is_in_production_with_object_lock(blocks, tmp_path, etcd_binary):
    with production_account(tmp_path, etcd_binary, SETTINGS) as lab:
        lock(lab, BUCKET)
        lab.scale(3)
        with with_a_client(lab) as prod:
            load = write_and_archive(lab)
            revision = json.loads(prod.type("etcdctl put /app/last x --write-out=json"))["header"]["revision"]
            wait_in_archive(lab, 1, revision)
            operator = prod.operator.having(ETCD_ASG_AGENT_CLUSTER=CLUSTER)

            restore(lab, operator, blocks, attack(lab), revision, BypassGovernanceRetention=True)

            prod.wait_healthy()
            load.assert_nothing_lost()
            assert prod.type("etcdctl get /app/last --print-value-only") == "x\n"
            assert "permission denied" in prod.type(f"etcdctl get --prefix {load.prefix}", code=1)
