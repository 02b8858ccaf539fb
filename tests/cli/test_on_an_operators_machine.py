"""The commands on a machine outside the fleet, without IMDS.

The real clients for S3, EC2 and Auto Scaling run against moto. No instance answers.
"""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from agent.etcd.client import EtcdClient
from agent.host.scratch_etcd import scratch_etcd
from agent.model.ids import InstanceId
from tests.cli import operators_machine
from tests.cli.operators_machine import ONE, Desk
from tests.kit.aws.moto_server import REAL, Gateway, client
from tests.kit.etcd import versions
from tests.kit.etcd.files import put

pytestmark = pytest.mark.tier("push")

gateway, desk = operators_machine.gateway, operators_machine.desk


def printed(capsys: pytest.CaptureFixture[str]) -> Any:
    return json.loads(capsys.readouterr().out)


def test_snapshots_are_listed_verified_marked_and_pruned(desk: Desk, capsys: pytest.CaptureFixture[str]) -> None:
    desk.generation(InstanceId("i-a"))
    old, new = desk.snapshot(10, minute=1), desk.snapshot(20, minute=2)
    assert desk.run("snapshot", "list", "--json") == 0
    rows = printed(capsys)["snapshots"]
    assert [(row["name"], row["state"], row["recovery_would_use"]) for row in rows] == [
        (str(new), "sound", True),
        (str(old), "sound", False),
    ]
    assert desk.run("snapshot", "verify", "--all") == 0
    assert capsys.readouterr().out.count("valid ") == 2
    desk.spoil(new)
    assert desk.run("snapshot", "verify", "latest", "--mark") == 1
    assert "(marked)" in capsys.readouterr().out
    assert desk.run("snapshot", "list", "--json") == 0
    rows = printed(capsys)["snapshots"]
    assert [(row["state"], row["recovery_would_use"]) for row in rows] == [("bad", False), ("sound", True)]
    assert rows[0]["why"]
    newest = desk.snapshot(30, minute=3)
    few = ("--set", "snapshots.keep_newest=1", "--set", "snapshots.keep_hourly=0", "--set", "snapshots.keep_daily=0")
    assert desk.run("snapshot", "prune", "--json", *few) == 0
    assert printed(capsys)["expired"] == [str(old)]
    assert {each.name for each in desk.side.bucket.snapshots()} == {new, newest}, "the bad one stays for a day"


def test_take_and_drill_need_an_instance(desk: Desk, capsys: pytest.CaptureFixture[str]) -> None:
    for verb in ("take", "drill"):
        assert desk.run("snapshot", verb) == 1
        err = capsys.readouterr().err
        assert err.count("\n") == 1
        assert "IMDS" in err


def test_the_next_generation_from_the_newest_snapshot(desk: Desk, capsys: pytest.CaptureFixture[str]) -> None:
    """No instance reports or answers, so it is unknown whether the cluster is alive."""
    instances = desk.instances(3)
    desk.generation(*instances)
    name = desk.snapshot(10)
    words = ("recover", "--from", "latest", "--yes")
    assert desk.run(*words, "--replace-living-cluster") == 1
    assert "pass --no-keep-locks" in capsys.readouterr().err, "without a log archive, the present locks are unknown"
    assert desk.run(*words, "--no-keep-locks") == 1
    assert "--replace-living-cluster" in capsys.readouterr().err
    assert desk.run(*words, "--no-keep-locks", "--replace-living-cluster", "--json") == 0
    found = printed(capsys)
    assert found["life"] == "untold"
    assert found["wrote"] == ["generations/000002.json"]
    head = desk.side.bucket.head()
    assert head is not None
    assert (head.generation, head.created_by, set(head.founders)) == (2, "operator", set(instances))
    assert head.provenance.by == client("sts").get_caller_identity()["Arn"]
    assert all(url.startswith("http://10.") and url.endswith(":2380") for url in head.founders.values())
    assert head.seed is not None
    assert (head.seed.manifest, head.seed.bump_revision) == (name.manifest_key, 10**9)


def test_exclusions_are_written_to_the_bucket(desk: Desk, capsys: pytest.CaptureFixture[str]) -> None:
    first, second, third = desk.instances(3)
    desk.generation(first, second, third)
    desk.report(first)
    words = ("--exclude", second, "--exclude", third, "--why", "ticket", "--yes", "--replace-living-cluster")
    assert desk.run("recover", "--from", "survivor", *words, "--dry-run") == 0
    assert desk.side.bucket.exclusions(ONE) == ()
    assert desk.run("recover", "--from", "survivor", *words) == 0
    assert {each.instance for each in desk.side.bucket.exclusions(ONE)} == {second, third}
    assert "The agents take it from here." in capsys.readouterr().out


def test_without_tags_the_fleet_is_unknown_here(desk: Desk, capsys: pytest.CaptureFixture[str]) -> None:
    desk.config.write_text(desk.config.read_text().replace("tags = {", "#"))
    assert desk.run("recover") == 1
    assert "discovery.tags" in capsys.readouterr().err


def test_a_missing_region_is_a_one_line_error(
    desk: Desk, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("AWS_REGION")
    assert desk.run("snapshot", "list") == 1
    err = capsys.readouterr().err
    assert "set AWS_REGION" in err
    assert err.count("\n") == 1


def test_an_unknown_profile_or_a_broken_aws_config_is_a_one_line_error(
    desk: Desk, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    broken = tmp_path / "aws-config"
    broken.write_text("[default")
    for variable, value, said in (("AWS_CONFIG_FILE", str(broken), "Unable to parse"), ("AWS_PROFILE", "nope", "nope")):
        with monkeypatch.context() as patch:
            patch.setenv(variable, value)
            assert desk.run("snapshot", "list") == 1
        err = capsys.readouterr().err
        assert said in err
        assert err.count("\n") == 1


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_a_user_without_a_name_has_a_number() -> None:
    """A container may run under a UID that has no passwd entry."""
    script = "import os; os.setresuid(54321, 0, 0); from agent.cli.shared.whoami import whoami; print(whoami())"
    done = subprocess.run(
        [sys.executable, "-c", script], env={}, capture_output=True, text=True, check=True, timeout=120
    )
    assert done.stdout.startswith("54321@")


def test_an_unavailable_bucket_is_a_one_line_error(
    desk: Desk, gateway: Gateway, capsys: pytest.CaptureFixture[str]
) -> None:
    for words in (("snapshot", "list"), ("recover", "--from", "latest")):
        gateway.spoil("generations", status=503, times=1000)
        assert desk.run(*words) == 1
        out, err = capsys.readouterr()
        assert (out, err.count("\n")) == ("", 1)
        gateway.clear()


@pytest.mark.etcd
def test_a_snapshot_of_plain_etcd_starts_a_generation(
    desk: Desk, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The bucket has no record, and the operator has only a file."""
    folder = tmp_path / "etcd"
    folder.mkdir()
    etcd = EtcdClient()
    with scratch_etcd(versions.default().etcd, folder / "data", "old") as endpoint:
        put(endpoint, [f"key-{number}" for number in range(5)])
        revision = etcd.status(endpoint).revision
        saved = b"".join(etcd.snapshot(endpoint))
    etcd.close()
    client("s3").put_object(Bucket=REAL, Key=f"elsewhere/{desk.cluster}.db", Body=saved)
    instances = desk.instances(3)
    url = f"s3://{REAL}/elsewhere/{desk.cluster}.db"
    assert desk.run("recover", "--from", url, "--yes") == 0
    head = desk.side.bucket.head()
    assert head is not None
    assert head.seed is not None
    assert (head.generation, head.seed.revision, set(head.founders)) == (1, revision, set(instances))
    capsys.readouterr()
    assert desk.run("snapshot", "verify", "latest") == 0
    assert desk.run("snapshot", "list", "--json") == 0
    (row,) = json.loads(capsys.readouterr().out.partition("\n")[2])["snapshots"]
    assert (row["revision"], row["seed_of_head"], row["recovery_would_use"]) == (revision, True, True)


def test_a_cluster_is_held_shown_and_released(desk: Desk, capsys: pytest.CaptureFixture[str]) -> None:
    assert desk.run("hold", "on") == 2
    assert "--why" in capsys.readouterr().err
    assert desk.run("hold") == 0
    assert capsys.readouterr().out == "The cluster is not held.\n"
    assert desk.run("hold", "on", "--why", "we move the volumes", "--who", "anna") == 0
    assert "held by anna since" in capsys.readouterr().out
    assert desk.run("hold", "--json") == 0
    found = printed(capsys)
    assert (found["held"], found["hold"]["who"], found["hold"]["why"]) == (True, "anna", "we move the volumes")
    assert desk.run("hold", "off", "--json") == 0
    assert printed(capsys) == {"held": False, "hold": None}
