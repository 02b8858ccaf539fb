"""`snapshot save` against real etcd and moto's S3. The real etcdutl restores each file, with its check of the hash."""

import json
import re
import subprocess
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from agent.cli.main import main
from agent.etcd.files import bolt
from agent.model.bucket.catalogue import start_of
from agent.model.bucket.generation import Cause, GenerationRecord
from agent.model.decision.tasks import ReplayArchive
from agent.model.etcd.cluster import STOP_ALARM
from tests.kit.archive_rig import ArchiveRig, data_in
from tests.kit.aws.bucket_contents import record
from tests.kit.aws.moto_server import REAL, REGION, client, s3_error
from tests.kit.etcd.calls import etcdctl
from tests.kit.etcd.cluster import running
from tests.kit.etcd.files import put

pytestmark = pytest.mark.etcd

NO_ETCD = "--set=etcd.binary=/nonexistent/etcd"


@pytest.fixture
def rig(version, tmp_path, gateway, monkeypatch):
    monkeypatch.setenv("AWS_REGION", REGION)
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    gateway.clear()
    (tmp_path / "out").mkdir()
    with running(version.etcd, tmp_path, 1) as cluster:
        yield ArchiveRig(cluster.servers[0], tmp_path / "root")


def save(rig, file, *words):
    config = rig.where.root / "config.toml"
    config.write_text(
        f'[cluster]\nname = "{rig.where.cluster}"\n[storage]\nbucket = "{REAL}"\nprefix = "etcd"\n'
        f'[etcd]\nbinary = "{rig.where.binary}"\ndata_root = "{rig.where.root}/absent"\n'
    )
    return main(["snapshot", "save", str(file), *words, "--config", str(config)])


def restored(version, file, *flags):
    """Return the database that etcdutl makes of the file."""
    folder = file.with_suffix(".etcd")
    command = [version.etcdutl, "snapshot", "restore", file, "--data-dir", folder, *flags]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return folder / "member/snap/db"


def test_etcdutl_restores_a_snapshot_a_revision_and_a_time(rig, version, tmp_path, capsys):
    put(rig.server.client_url, ["first", "second", "first"])
    base = rig.begin()
    put(rig.server.client_url, ["third", "fourth"])
    then = rig.ship().revision
    between = datetime.now(UTC)
    put(rig.server.client_url, ["too late"])
    rig.ship()

    for name, words, revision, keys in (
        ("latest", ["--from", "latest"], base.name.revision, 2),
        ("revision", ["--from", str(then - 1)], then - 1, 3),
        ("time", ["--at", between.isoformat()], then, 4),
    ):
        file = tmp_path / "out" / f"{name}.db"
        assert save(rig, file, *words, "--json") == 0
        said = json.loads(capsys.readouterr().out)
        assert (said["revision"], said["keys"], said["size_bytes"]) == (revision, keys, file.stat().st_size)
        assert said["etcd_version"] == str(version).rpartition(".")[0]
        database = restored(version, file)
        assert bolt.read(database).revision == revision
        assert b"too late" not in b"".join(data_in(database)[b"key"].values())
    assert len(rig.store.listed()) == 1


def with_two_archived_writes(rig):
    """Return the snapshot's revision. Two later writes are in a chunk each."""
    put(rig.server.client_url, ["first"])
    revision = rig.begin().name.revision
    for key in ("second", "third"):
        put(rig.server.client_url, [key])
        rig.ship()
    return revision


def test_the_newest_state_is_saved_by_default(rig, version, tmp_path, capsys):
    revision = with_two_archived_writes(rig)
    file = tmp_path / "out" / "newest.db"
    assert save(rig, file, "--json") == 0
    assert bolt.read(restored(version, file)).revision == revision + 2
    said = json.loads(capsys.readouterr().out)
    assert (said["keys"], said["lacks"], said["warnings"]) == (3, None, [])


def test_a_replayed_file_lists_the_members_by_which_recover_knows_its_cluster(rig, tmp_path):
    with_two_archived_writes(rig)
    newest, snapshot = tmp_path / "out" / "newest.db", tmp_path / "out" / "snapshot.db"
    assert save(rig, newest) == 0
    assert save(rig, snapshot, "--from", "latest") == 0
    assert bolt.read(newest).members == bolt.read(snapshot).members


def test_without_etcd_the_snapshot_is_saved_with_what_it_lacks(rig, tmp_path, capsys):
    revision = with_two_archived_writes(rig)
    assert save(rig, tmp_path / "out" / "text.db", NO_ETCD) == 1
    assert (tmp_path / "out" / "text.db").exists()
    out, err = capsys.readouterr()
    assert "--from latest" in err
    first_line = out.splitlines()[0]
    assert re.search(r"but it LACKS the last .+ of archived writes \(at least [12] revisions?\)$", first_line)

    assert save(rig, tmp_path / "out" / "json.db", NO_ETCD, "--json") == 1
    said = json.loads(capsys.readouterr().out)
    assert (said["revision"], said["lacks"]["revisions"]) == (revision, rig.end.revision - revision)
    assert said["lacks"]["seconds"] > 0
    assert "etcd" in said["lacks"]["why"]

    assert save(rig, tmp_path / "out" / "dry.db", NO_ETCD, "--dry-run") == 1
    assert save(rig, tmp_path / "out" / "named.db", NO_ETCD, "--from", "latest") == 0
    capsys.readouterr()

    rig.take()
    assert save(rig, tmp_path / "out" / "whole.db", NO_ETCD) == 0
    assert capsys.readouterr().out.splitlines()[0].endswith("verified")


def test_a_replay_that_ends_early_says_what_it_lacks(rig, tmp_path, capsys):
    revision = with_two_archived_writes(rig)
    put(rig.server.client_url, ["lost"])
    lost = rig.ship()
    put(rig.server.client_url, ["behind the gap"])
    rig.ship()
    rig.chunks.delete(lost.generation, [lost.number])

    assert save(rig, tmp_path / "out" / "early.db", "--json") == 1
    said = json.loads(capsys.readouterr().out)
    assert said["revision"] == revision + 2
    assert "ends early" in said["lacks"]["why"]


def test_an_unreadable_log_archive_costs_no_backup_and_is_no_proof_of_the_newest_state(rig, gateway, tmp_path, capsys):
    revision = with_two_archived_writes(rig)
    gateway.spoil(r"log(/|%2F)", 403, s3_error("AccessDenied"), times=9)
    assert save(rig, tmp_path / "out" / "denied.db", "--json") == 1
    said = json.loads(capsys.readouterr().out)
    assert said["revision"] == revision
    assert (said["lacks"]["seconds"], said["lacks"]["revisions"]) == (None, None)


def test_without_a_snapshot_to_stand_in_the_error_says_why_the_replay_failed(rig, tmp_path, capsys):
    with_two_archived_writes(rig)
    rig.bucket.create_generation(record(cluster=rig.where.cluster))
    rig.bucket.expire([snapshot.name for snapshot in rig.store.listed()])
    assert save(rig, tmp_path / "out" / "none.db", NO_ETCD) == 1
    assert re.search("was not replayed: .*there is no valid snapshot", capsys.readouterr().err)


def test_the_json_warns_that_root_has_no_password(rig, version, tmp_path, capsys):
    url = rig.server.client_url
    earlier = rig.take()
    etcdctl(version, url, "user", "add", "root", "--no-password")
    etcdctl(version, url, "user", "add", "admin:secret")
    for user in ("root", "admin"):
        etcdctl(version, url, "user", "grant-role", user, "root")
    etcdctl(version, url, "auth", "enable")
    etcdctl(version, url, "--user=admin:secret", "snapshot", "save", str(tmp_path / "taken.db"))
    name = replace(earlier.name, taken_at=earlier.name.taken_at + timedelta(minutes=1))
    sent = rig.store.upload(name, [(tmp_path / "taken.db").read_bytes()])
    sizes = {"size_bytes": sent.size_bytes, "stored_bytes": sent.stored_bytes}
    rig.store.commit(replace(earlier, name=name, sha256=sent.sha256, **sizes))

    assert save(rig, tmp_path / "out" / "locked.db", "--json") == 0
    (warning,) = json.loads(capsys.readouterr().out)["warnings"]
    assert "root has no password" in warning


def test_the_last_state_of_a_stopped_cluster_is_saved_without_the_stop(rig, version, tmp_path):
    """No agent would disarm it in a cluster that is restored by hand."""
    rig.begin()
    put(rig.server.client_url, ["last"])
    rig.etcd.raise_alarm(rig.server.client_url, STOP_ALARM)
    rig.ship()
    file = tmp_path / "out" / "last.db"
    assert save(rig, file, "--from", "now") == 0
    assert not data_in(restored(version, file))[b"alarm"]
    newest = tmp_path / "out" / "newest.db"
    assert save(rig, newest) == 0
    assert not data_in(restored(version, newest))[b"alarm"]


@pytest.mark.tier("night")
def test_the_printed_restore_works_and_no_mistake_leaves_a_file(rig, version, tmp_path, capsys):
    put(rig.server.client_url, ["first"])
    name, file = rig.take().name, tmp_path / "out" / "backup.db"
    for words, code, said in (
        (["--dry-run"], 0, "Would write"),
        (["--from", "latest@1"], 1, "write --at 1"),
        (["--from", "snapshots/nothing"], 1, "not a snapshot name"),
        (["--at", "99"], 1, "99"),
    ):
        assert save(rig, file, *words) == code
        printed = "".join(capsys.readouterr())
        assert said in printed
        assert "verified" not in printed
        assert list(file.parent.iterdir()) == []

    file.write_text("old")
    assert (save(rig, file), file.read_text()) == (1, "old")
    assert save(rig, file, "--overwrite") == 0
    out = capsys.readouterr().out
    assert f"{name} at revision {name.revision}" in out
    flags = next(each for each in out.splitlines() if "etcdutl" in each).split()[4:]
    assert bolt.read(restored(version, file, *flags)).revision > 10**9

    saved, where = file.read_bytes(), {"Bucket": REAL, "Key": f"etcd/{rig.where.cluster}/{name.data_key}"}
    body = bytearray(client("s3").get_object(**where)["Body"].read())
    body[len(body) // 2] ^= 1
    client("s3").put_object(**where, Body=bytes(body))
    assert (save(rig, file, "--overwrite"), file.read_bytes()) == (1, saved)


def test_a_state_from_before_the_first_snapshot_names_none(rig, tmp_path, capsys):
    server = rig.server
    initial, token, now = {server.name: server.peer_url}, tmp_path.name, datetime.now(UTC)
    record = GenerationRecord(1, rig.where.cluster, token, "m1", now, "0", "n", initial, Cause("first", {}), None)
    assert rig.bucket.create_generation(record)
    put(server.client_url, ["first"])
    revision = rig.ship(start_of(record, ()), record.generation).revision

    assert save(rig, tmp_path / "out" / "early.db", "--at", str(revision), "--json") == 0
    said = json.loads(capsys.readouterr().out)
    assert (said["snapshot"], said["generation"], said["keys"]) == (None, 1, 1)

    rig.run(ReplayArchive(rig.end_of(record.generation), start_of(record, ()).name))
    assert main(["snapshot", "list", "--json", "--config", str(rig.where.root / "config.toml")]) == 0
    assert '"snapshot": null' in capsys.readouterr().out


def test_a_damaged_snapshot_is_saved_but_not_called_verified(rig, tmp_path, capsys):
    put(rig.server.client_url, [f"k{number}" for number in range(30)])
    damaged = rig.take_damaged()
    file = tmp_path / "out" / "damaged.db"
    assert save(rig, file) == 1
    assert file.exists()
    said = capsys.readouterr()
    assert "DAMAGED" in said.out
    assert f"--at {damaged.name.revision}" in said.err
