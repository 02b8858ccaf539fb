"""Declared clients in a real agent's care, with only the instance role's rights."""

import json
from pathlib import Path

import pytest

from agent.declared_clients.declarations import LIST
from lab.declared_clients import declare, fetch, published
from tests.kit.lab.auth_switch import wait_settled
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import agent_status, wait_until
from tests.kit.lab.instance_role import KMS_KEY, denials
from tests.kit.lab.log_archive import CHUNK_UPLOADS, kill_at_once
from tests.kit.lab.mixed_fleet import Versions
from tests.kit.lab.own_authority import Client, by_operator, issue, tls_status
from tests.kit.lab.recover_command import recover
from tests.kit.lab.recovery import PACE, UNDER_LOAD, manifests, on_machine, root, wait_formed, wait_snapshot
from tests.kit.releases import CHECKOUT, Release

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

SETTINGS = {
    **UNDER_LOAD,
    "tls": {"mode": "ca", "life": "60s", "kms_key_id": KMS_KEY},
    "timing": {**UNDER_LOAD["timing"], "fleet_interval": "2s"},
}
APP = {"prefixes": ["/app/"]}
PATRONI = {"prefixes": ["/service/"], "gateway": True}


def test_clients_are_served_from_the_start_through_a_restore_and_a_rotation(make_lab: MakeLab, tmp_path: Path) -> None:
    lab = make_lab(instances=0, settings=SETTINGS, pace=PACE, enforces_iam=True)
    declare(lab, app=APP, gone=APP, patroni=PATRONI)
    lab.scale(1)

    def fetched(name: str, folder: str) -> Client:
        return Client(lab, fetch(lab, name, tmp_path / folder), "client")

    def is_denied(client: Client, key: str = "/app/a") -> bool:
        return "permission denied" in client.etcdctl("get", key).stderr

    def typed(*words: str) -> str:
        return on_machine(lab, lab.instances()[0], *words).stdout

    def rotates(*flags: str) -> bool:
        return by_operator(lab, "tls", "rotate", *flags).returncode == 0

    # The first files already meet authentication.
    password = wait_until(lambda: published(lab, "patroni"), 120, "the last client's files")["password"]
    app, gone = fetched("app", "app"), fetched("gone", "gone")
    assert is_denied(app, "/service/a")
    revision, _ = wait_until(lambda: gone.put("/app/a"), 30, "a write")
    wait_until(lambda: app.put("/app/b"), 30, "another write")

    # A removal outlasts a restore that brings the user back.
    declare(lab, app=APP, patroni=PATRONI)
    wait_until(lambda: is_denied(gone) and not published(lab, "gone"), 60, "the removal", 1)
    assert denials(lab) == []
    recover(lab, "--at", str(revision), "--no-keep-accounts")
    wait_until(lambda: is_denied(gone) and app.put("/app/c"), 120, "the restored cluster", 1)

    bucket, prefix = root(lab)
    lab.aws("s3").put_object(Bucket=bucket, Key=prefix + LIST, Body='{"clients": {"app": {}}}')
    wait_until(lambda: "client 'app': field 'id'" in " ".join(typed("status").split()), 60, "the cause", 2)
    declare(lab, app=APP, patroni=PATRONI)

    # The last step of a rotation waits for the clients, by default.
    assert rotates()
    wait_until(rotates, 120, "the second step", 2)
    refused = by_operator(lab, "tls", "rotate")
    assert refused.returncode == 1
    assert "app/parameter-store" in refused.stderr
    assert "--shut-out-clients" in refused.stderr
    wait_until(rotates, 180, "the last step", 5)
    wait_until(lambda: published(lab, "app")["ca.crt"].count("BEGIN") == 1, 60, "files with one CA", 1)
    assert tls_status(lab)["trusted"] == [2]
    wait_until(lambda: fetched("app", "renewed").put("/app/d"), 60, "a write with the new files", 1)
    assert published(lab, "patroni")["password"] == password

    logs = "".join(log.read_text(errors="replace") for log in lab.folder.glob("**/*.log"))
    shown = logs + json.dumps(agent_status(lab.instances()[0])) + typed("history", "--all")
    assert "a declared client's files were published" in shown
    assert password not in shown
    assert "PRIVATE KEY" not in shown


@pytest.mark.tier("release")
def test_authentication_outlasts_an_early_loss_while_the_log_archive_fails(make_lab: MakeLab, tmp_path: Path) -> None:
    lab = make_lab(instances=0, settings=SETTINGS | {"snapshots": {"interval": "1h"}}, pace=PACE)
    lab.fault(**CHUNK_UPLOADS, status=500)
    lab.scale(1)
    wait_snapshot(lab, 1)
    declare(lab, app=APP)
    wait_until(lambda: published(lab, "app"), 120, "the client's files")
    app = Client(lab, fetch(lab, "app", tmp_path / "app"), "client")

    # One snapshot may have begun before the switch, so wait for the one with this key.
    revision, _ = wait_until(lambda: app.put("/app/a"), 30, "a write")
    wait_until(lambda: any(each["revision"] >= revision for each in manifests(lab, 1)), 60, "a snapshot with the key")
    kill_at_once(lab, *lab.instances())

    wait_formed(lab, 2, 120)
    wait_until(lambda: app.put("/app/b"), 60, "a write after the recovery", 1)
    assert "permission denied" in app.etcdctl("get", "/other/a").stderr


@pytest.mark.tier("release")
def test_hand_made_users_outlast_an_upgrade_and_a_declared_client_of_their_name(
    release: Release, make_lab: MakeLab, tmp_path: Path
) -> None:
    versions = Versions(release, tmp_path)
    lab = make_lab(**versions.lab, settings={**SETTINGS, "tls": {"mode": "ca", "kms_key_id": KMS_KEY}}, pace=PACE)
    wait_settled(lab)
    hand_made = issue(lab, tmp_path / "hand-made")
    for words in (
        "role add app",
        "role grant-permission app --prefix readwrite load/",
        "user add app --no-password",
        "user grant-role app app",
    ):
        done = hand_made.etcdctl(*words.split(), "--dial-timeout=20s", "--command-timeout=20s")
        assert done.returncode == 0, done.stderr
    versions.command(lab.instances()[0], "auth", "enable", "--yes")

    with hand_made.writing() as load:
        for instance in lab.instances():
            versions.switch(lab, instance, CHECKOUT)
        declare(lab, app=APP)
        wait_until(lambda: published(lab, "app"), 120, "the declared client's files", 1)
        declared = Client(lab, fetch(lab, "app", tmp_path / "declared"), "client")
        wait_until(lambda: declared.put("/app/a"), 60, "its write")

        declare(lab)
        wait_until(lambda: not published(lab, "app"), 120, "its removal", 1)
        wait_until(lambda: hand_made.put("load/last"), 60, "a write of the hand-made user")

    stored = wait_until(lambda: hand_made.etcdctl("get", "load/", "--prefix", "--keys-only").stdout, 60, "the keys")
    assert {each.key for each in load.acknowledged} <= set(stored.split())
    wait_until(lambda: "permission denied" in hand_made.etcdctl("get", "/app/a").stderr, 60, "a refusal")
