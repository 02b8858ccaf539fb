"""`auth enable` under write load, by password and by certificate, and the commands of docs/tasks/auth.md."""

import json
import re
from collections.abc import Callable, Sized
from dataclasses import replace
from pathlib import Path

import pytest

from lab.client import Instance, Lab
from lab.etcd import members
from tests.kit.lab.auth_switch import SETTINGS, auth, switch_on, wait_settled, with_password
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import all_ready, stop_agent, wait_until
from tests.kit.lab.observation import PATIENT_S, runs_a_task
from tests.kit.lab.own_authority import issue
from tests.kit.lab.recovery import PACE, wait_snapshot
from tests.kit.lab.shell import type_on
from tests.kit.load import Writer
from tests.kit.manual.pages import Blocks, by_section, runs

pytestmark = [pytest.mark.lab, pytest.mark.timeout(580)]


def is_on(lab: Lab) -> bool:
    done = auth(lab, "status", "--json")
    assert done.returncode == 0, done.stderr
    return bool(json.loads(done.stdout)["enabled"])


def replace_one(lab: Lab) -> None:
    gone = lab.instances()[0]
    lab.terminate(gone.id)
    wait_until(lambda: gone.id not in {each.id for each in lab.instances()} and all_ready(lab), 180, "its replacement")


def wait_writes(acknowledged: Callable[[], Sized]) -> None:
    before = len(acknowledged())
    wait_until(lambda: len(acknowledged()) >= before + 5, 60, "more writes")


def restart_with(lab: Lab, instance: Instance, config: str) -> None:
    stop_agent(lab, instance)
    (instance.folder / "config.toml").write_text(config)
    lab.start_agent(instance.id)
    wait_settled(lab)


@pytest.mark.every_line
def test_by_password_once_every_agent_has_the_right_one(make_lab: MakeLab, tmp_path: Path) -> None:
    lab = make_lab(settings=with_password(tmp_path), pace=PACE)
    wait_settled(lab)
    odd = lab.instances()[-1]
    config, secret = (odd.folder / "config.toml").read_text(), str(tmp_path / "secret")
    with members.as_user("root", "secret"), Writer(lab, timeout_s=PATIENT_S) as writer:
        restart_with(lab, odd, re.sub(r"(?m)^(user|password_file) = .*$", "", config))
        missing = auth(lab, "enable", "--yes")
        assert missing.returncode == 1
        assert f"problem: {odd.id}: it has neither a certificate nor a password" in missing.stdout
        assert not is_on(lab)

        restart_with(lab, odd, config.replace(secret, str(tmp_path / "another")))
        wrong = auth(lab, "enable", "--yes", "--timeout", "10s")
        assert wrong.returncode == 1
        assert odd.id in wrong.stderr
        assert "Switched authentication off again." in wrong.stdout
        assert not is_on(lab)

        (tmp_path / "another").write_text("secret")
        wait_settled(lab)
        switch_on(lab)
        wait_writes(lambda: writer.acknowledged)
        replace_one(lab)
        wait_writes(lambda: writer.acknowledged)
        writer.stop()
        writer.assert_nothing_lost()
    assert members.put(lab.addresses()[0], "key", "without a user") is None
    assert is_on(lab)


def test_by_certificate(make_lab: MakeLab, tmp_path: Path) -> None:
    lab = make_lab(settings={**SETTINGS, "tls": {"mode": "ca"}}, pace=PACE, enforces_iam=True)
    wait_settled(lab)
    app, unauthorized = issue(lab, tmp_path / "app"), issue(lab, tmp_path / "unauthorized", "unauthorized")
    for words in (
        "role add app",
        "role grant-permission app --prefix readwrite load/",
        "user add app --no-password",
        "user grant-role app app",
    ):
        done = unauthorized.etcdctl(*words.split(), "--dial-timeout=20s", "--command-timeout=20s")
        assert done.returncode == 0, done.stderr
    with app.writing() as load:
        switch_on(lab)
        wait_writes(lambda: load.acknowledged)
        replace_one(lab)
        wait_until(lambda: set(app.voters()) == {each.id for each in lab.instances()}, 60, "no other voter")
        wait_writes(lambda: load.acknowledged)
    stored = wait_until(lambda: app.etcdctl("get", "load/", "--prefix", "--keys-only").stdout, 60, "the keys")
    assert {each.key for each in load.acknowledged} <= set(stored.split())
    wait_until(lambda: "permission denied" in unauthorized.etcdctl("put", "load/x", "y").stderr, 60, "a rejection")


@pytest.mark.tier("release")
@runs("auth.md")
def test_the_page_switches_it_on_and_off(make_lab: MakeLab, blocks: Blocks, tmp_path: Path) -> None:
    adds_users, switches_on, switches_off = by_section(blocks)
    lab = make_lab(instances=1, settings=with_password(tmp_path), pace=PACE)
    wait_settled(lab, 1)
    (instance,) = lab.instances()
    wait_snapshot(lab, 1)
    wait_until(lambda: not runs_a_task(instance), 30, "the first snapshot is done: `snapshot take` refuses before that")
    (instance.folder / "app-password").write_text("of-app\n")
    type_on(lab, instance.id, adds_users)
    unasked = type_on(lab, instance.id, replace(switches_on, script="etcd-asg-agent auth enable"), code=1)
    assert "pass --yes" in unasked
    assert "users: app (app)" in type_on(lab, instance.id, switches_on, answers=["enable"])
    assert members.put(instance.address, "/app/key", "without a user") is None
    with members.as_user("app", "of-app"):
        assert members.put(instance.address, "/app/key", "as app", 60)
    type_on(lab, instance.id, switches_off, answers=["disable"])
    assert members.put(instance.address, "/app/key", "without a user", 60)
