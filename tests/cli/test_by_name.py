"""The commands with `--cluster`, against moto and one real etcd. Until that starts, there is no route."""

import json
import shlex
import socket
from dataclasses import replace

import pytest

from agent.cli import main as cli
from agent.model.bucket.generation import Formed
from agent.model.bucket.snapshot import SnapshotName
from agent.settings import published
from tests.cli import operators_machine
from tests.cli.named_cluster import Named, named_cluster
from tests.cli.operators_machine import ONE
from tests.kit.aws.moto_server import REGION
from tests.kit.etcd import versions
from tests.kit.etcd.cluster import wait_until
from tests.kit.etcd.files import client_of, put
from tests.kit.examples import cluster as ex
from tests.kit.examples.imported_data import IN_HANDOVER

pytestmark = pytest.mark.tier("push")

gateway, desk = operators_machine.gateway, operators_machine.desk
WITH_ETCD = ("--set", f"etcd.binary={versions.default().etcd}")


@pytest.fixture
def named(desk, tmp_path):
    with named_cluster(desk, tmp_path) as found:
        yield found


def session(named: Named) -> str:
    return f"aws ssm start-session --target {named.instance} --region {REGION}\n"


def subject(named: Named) -> str:
    return f"This changes cluster {named.desk.cluster} in account 123456789012, region {REGION}.\n"


@pytest.mark.tier("night")
def test_what_needs_the_members_or_an_instance_names_one(named: Named, capsys) -> None:
    named.desk.generation(named.instance)
    named.desk.snapshot(10)
    named.publish({"tls.mode": "ca"})
    named.clients().authorities.create(1, "test")
    expected = {
        "no route": (
            "switchover", "snapshot take", "auth status", "auth enable", "auth disable", "upgrade plan", "tls rotate",
            "upgrade back --cancel", "give-back --from latest --prefix /", "adopt status", "release --finish",
            "recover --records",
        ),
        "must run on an instance": ("quarantine list", "quarantine delete x", "doctor", "doctor --image", "release"),
        "needs etcd and etcdutl": ("snapshot drill", "snapshot take --at 5", "recover --at 5"),
    }  # fmt: skip
    for reason, commands in expected.items():
        for command in commands:
            assert named.run(*command.split(), "--set=etcd.binary=/absent") == 1, command
            said = capsys.readouterr().err
            assert reason in said, command
            assert said.endswith(session(named)), command
    assert named.run("tls", "status", "--json") == 0
    found = json.loads(capsys.readouterr().out)
    assert (found["trusted"], found["next"]["waits"]) == ([1], [f"{named.instance}: not reached from here"])


def test_tls_status_names_the_next_step_of_a_change_of_mode(named: Named, capsys) -> None:
    named.publish({"tls.mode": "ca", "tls.also": "off"})
    named.clients().authorities.create(1, "test")
    assert named.run("tls", "status") == 0
    said = capsys.readouterr().out
    assert "next step of the change of mode: once all clients use TLS, remove tls.also" in said
    assert f"  waits: {named.instance}: not reached from here\n" in said


def test_prune_names_its_settings_and_takes_no_default(named: Named, capsys) -> None:
    named.desk.generation(named.instance)
    old = named.desk.snapshot(10, minute=1)
    wait_until(lambda: named.desk.side.bucket.snapshots()[0].age_seconds >= 1, "all of S3's last second are kept")
    new = named.desk.snapshot(20, minute=2)
    named.desk.publish({"snapshots.keep_newest": 1, "snapshots.keep_hourly": 0}, without=("snapshots.keep_daily",))
    assert named.run("snapshot", "prune") == 2
    assert "--set snapshots.keep_daily=VALUE" in capsys.readouterr().err
    assert {each.name for each in named.desk.side.bucket.snapshots()} == {old, new}
    assert named.run("snapshot", "prune", "--set", "snapshots.keep_daily=0") == 0
    said = capsys.readouterr().err
    assert said.startswith("i-0a published the settings at 20")
    assert "snapshots.keep_newest = 1 (published by i-0a)\n" in said
    assert said.endswith(subject(named))
    assert {each.name for each in named.desk.side.bucket.snapshots()} == {new}


@pytest.mark.tier("night")
@pytest.mark.parametrize(
    ("command", "key"),
    [
        ("recover", "snapshots.bump_revision"),
        ("space", "etcd.quota_backend_bytes"),
        ("give-back --from latest --prefix /", "etcd.quota_backend_bytes"),
        ("snapshot take --at 5", "etcd.quota_backend_bytes"),
        ("tls rotate", "tls.kms_key_id"),
    ],
)
def test_a_value_that_is_not_published_is_not_guessed(named: Named, command: str, key: str, capsys) -> None:
    assert key in published.PUBLISHED
    named.desk.publish(without=(key,))
    assert named.run(*command.split()) == 2
    assert f"--set {key}=VALUE" in capsys.readouterr().err


def test_recover_without_a_route_takes_silence_for_a_living_cluster(named: Named, capsys) -> None:
    named.desk.generation(named.instance)
    named.desk.snapshot(10)
    named.publish({"snapshots.bump_revision": 77})
    assert named.run("recover", "--from", "latest", "--no-keep-locks", "--yes") == 1
    out, err = capsys.readouterr()
    assert "MAY BE ALIVE" in out
    assert session(named) in out
    assert err.index(subject(named)) < err.index("--replace-living-cluster")
    assert named.run("recover", "--from", "latest", "--keep-locks", "--yes", "--replace-living-cluster") == 1
    assert "unless it is stopped first" in capsys.readouterr().err
    assert named.run("recover", "--from", "latest", "--no-keep-locks", "--yes", "--replace-living-cluster") == 0
    assert named.desk.side.bucket.head().seed.bump_revision == 77


@pytest.mark.tier("night")
@pytest.mark.etcd
def test_with_a_route_a_snapshot_is_taken_tested_and_given_back(named: Named, capsys) -> None:
    named.start()
    assert named.run("snapshot", "take") == 1, "no record shows its generation"
    assert capsys.readouterr().err.endswith(session(named))
    named.record()
    assert named.run("snapshot", "verify", "latest") == 1
    advice = shlex.split(capsys.readouterr().err.split("`")[1])
    assert cli.main(advice[1:]) == 0
    capsys.readouterr()

    put(named.server.client_url, ["/a", "/b"])
    assert named.run("snapshot", "take") == 0
    bucket = named.desk.side.bucket
    manifest = bucket.manifest(SnapshotName.parse(capsys.readouterr().out.split()[0]))
    assert (manifest.name.generation, manifest.instance, manifest.fingerprint.key_count) == (1, named.instance, 2)
    assert named.run("snapshot", "drill", *WITH_ETCD) == 0
    assert capsys.readouterr().out.startswith("passed")
    assert bucket.last_restore_test() is None

    etcd = client_of(named.server.client_url)
    etcd.delete("/a")
    assert named.run("give-back", "--from", "latest", "--prefix", "/", "--yes") == 0
    assert subject(named) in capsys.readouterr().err
    assert etcd.get("/a")[0] == b"v"
    etcd.close()

    named.desk.publish({"timing.etcd_status_timeout": "30s"}, without=("etcd.extra",))
    assert named.run("upgrade", "plan") == 1
    assert "etcd.extra" in capsys.readouterr().err


@pytest.mark.tier("night")
@pytest.mark.etcd
def test_without_a_route_only_a_settings_file_and_the_flag_do_without_stopping_writes(named: Named, capsys) -> None:
    named.start()
    named.record()
    put(named.server.client_url, ["/a", "/b"])
    assert named.run("snapshot", "take") == 0
    named.server.kill()
    capsys.readouterr()
    words = ("recover", "--from", "latest", "--keep-locks", "--dry-run", *WITH_ETCD)
    for run, flags in ((named.run, ["--replace-living-cluster"]), (named.desk.run, [])):
        assert run(*words, *flags) == 1
        said = capsys.readouterr().err
        assert "unless it is stopped first" in said
        assert said.endswith(session(named))
    assert named.desk.run(*words, "--replace-living-cluster") == 0
    assert "MAY BE ALIVE" in capsys.readouterr().out


@pytest.mark.tier("night")
@pytest.mark.parametrize("on_a_bastion", [False, True])
def test_a_route_to_the_group_does_not_show_that_the_old_members_are_down(
    named: Named, on_a_bastion, request, monkeypatch, capsys
) -> None:
    if on_a_bastion:
        monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", request.getfixturevalue("imds").gateway.url)
        monkeypatch.delenv("AWS_EC2_METADATA_DISABLED")
    run, old = named.desk.run if on_a_bastion else named.run, (named.server.address, 2479)
    words = (
        "recover",
        "--from",
        "latest",
        "--exclude",
        "unmanaged",
        "--dry-run",
        "--set=timing.etcd_status_timeout=1s",
    )
    named.desk.generation(named.instance)
    named.desk.snapshot(10)
    member = replace(IN_HANDOVER.observed.handover.members[0], client_url=f"http://{old[0]}:{old[1]}")
    assert named.desk.side.bucket.write_handover(replace(IN_HANDOVER.observed.handover, number=1, members=(member,)))
    assert run(*words) == 1
    assert "no route" in capsys.readouterr().err
    with socket.create_server((named.server.address, 9379)):
        with socket.create_server(old, backlog=0), socket.create_connection(old):  # a full queue drops packets
            assert run(*words) == 1
        said = capsys.readouterr().err
        assert f"{member.client_url} may be closed to this machine" in said
        assert said.endswith(session(named))
        assert run(*words) == 0, "the old member's host refuses the connection"


@pytest.mark.tier("night")
@pytest.mark.etcd
def test_recover_does_not_believe_the_quorum_of_another_network(named: Named, capsys) -> None:
    named.server.name = "i-0123456789abcdef0"
    named.start()
    named.desk.generation(named.instance)
    named.desk.side.bucket.write_formed(ONE, Formed(ex.OTHER_CLUSTER, {ex.status(ex.A).member_id: named.instance}))
    named.desk.snapshot(10)
    assert named.run("recover", "--from", "latest", "--dry-run") == 0
    said = capsys.readouterr().out
    assert "the route leads to another network" in said
    assert "MAY BE ALIVE" in said
    assert "a quorum answers" not in said
    assert named.run("recover", "--records", "--dry-run") == 1
    assert "another network" in capsys.readouterr().err


@pytest.mark.tier("night")
@pytest.mark.etcd
def test_upgrade_plan_says_what_only_the_agents_know(desk, tmp_path, capsys) -> None:
    with named_cluster(desk, tmp_path, "3.6") as named:
        named.start("ca")
        named.record()
        named.run("upgrade", "plan", "--to", "3.7.1", "--json")
    steps = json.loads(capsys.readouterr().out)["steps"]
    assert "raft log is unknown" not in str(steps)
    assert f"the files of {named.instance} were not checked" in str(steps[-1]["warnings"])
    assert "reconnect with TLS: no agent reports it on port 9379" in str(steps[0]["warnings"])
