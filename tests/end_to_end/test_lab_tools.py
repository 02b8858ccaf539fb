"""The lab's own etcdctl, curl and status need no flags with TLS or authentication, and a user's flags win."""

import json
import subprocess
from pathlib import Path

import pytest

from lab.client import Lab
from tests.kit.checkout import ROOT
from tests.kit.lab import commands, group
from tests.kit.lab.auth_switch import SETTINGS, switch_on, wait_settled, with_password
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import all_ready, wait_until, wait_whole
from tests.kit.lab.own_authority import all_members, by_operator, issue
from tests.kit.lab.recovery import PACE, generations
from tests.kit.lab.shell import type_with_lab_tools
from tests.kit.lab.tls_change import CA, CA_AND_OFF, OFF, grow, launch, started, wait_serving
from tests.kit.manual.pages import Block
from tools.chaos.certificates import Certificates

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

START_REFRESH = "aws autoscaling start-instance-refresh --auto-scaling-group-name lab"
PATIENT = "--dial-timeout=30s --command-timeout=30s"
READ = """curl -sS localhost:2379/v3/kv/range -d '{"key": "YQ=="}'"""
"""Reads the key `a` through the gateway. Its value `b` is `Yg==` there."""


def lab_command(lab: Lab, verb: str, *words: str) -> subprocess.CompletedProcess[str]:
    return commands.run("lab", verb, "--state-dir", lab.folder, *words, timeout=200)


def typed(lab: Lab, script: str, name: str = "any", code: int = 0) -> str:
    return type_with_lab_tools(lab, name, Block("", script), code=code)


def assert_etcdctl_works(lab: Lab, *names: str) -> None:
    done = lab_command(lab, "etcdctl", *PATIENT.split(), "put", "a", "b")
    assert (done.returncode, done.stdout) == (0, "OK\n"), done.stderr
    assert "authentication is not enabled" not in done.stderr
    for name in names or ("any",):
        assert typed(lab, f"etcdctl {PATIENT} get a", name).endswith("a\nb\n")


def assert_status_shows_all(lab: Lab) -> None:
    size = len(lab.instances())

    def members() -> list[dict[str, object]]:
        return [each["etcd"] for each in json.loads(lab_command(lab, "status", "--json").stdout)["instances"]]

    wait_until(lambda: sum(map(bool, members())) == size, 120, "every member in the JSON")
    wait_until(lambda: lab_command(lab, "status").stdout.count(" at revision ") == size, 120, "all in the table")


@pytest.mark.every_line
def test_with_the_authority_and_then_authentication_by_certificate(make_lab: MakeLab, tmp_path: Path) -> None:
    settings = {**SETTINGS, "tls": CA}
    lab = make_lab(settings=settings, pace=PACE)
    wait_settled(lab)
    assert_etcdctl_works(lab)
    assert "Yg==" in typed(lab, READ)
    typed(lab, "etcdctl role add app; etcdctl user add app --no-password; etcdctl user grant-role app app", "leader")
    switch_on(lab)
    assert_etcdctl_works(lab, "follower")
    assert_status_shows_all(lab)
    assert typed(lab, f"etcdctl {PATIENT} endpoint health --cluster").count("is healthy") == 3
    assert '"health":"true"' in typed(lab, "curl -sS https://localhost:2379/health")

    issue(lab, tmp_path)
    assert "permission denied" in typed(
        lab, f"etcdctl --cert {tmp_path}/app.crt --key={tmp_path}/app.key get a", code=1
    )
    variables = f"export ETCDCTL_CERT={tmp_path}/app.crt ETCDCTL_KEY={tmp_path}/app.key"
    assert "permission denied" in typed(lab, f"{variables}; etcdctl get a", code=1)
    one = lab_command(lab, "etcdctl", "endpoint", "status", *PATIENT.split(), f"--endpoints={lab.addresses()[1]}:2379")
    assert [each.partition(":")[0] for each in one.stdout.splitlines()] == [lab.addresses()[1]]


@pytest.mark.parametrize(
    ("mode", "line"),
    [("off", "3.5"), ("off", "3.7"), ("ca", "3.6"), ("files", "3.6")],
    indirect=["line"],
    scope="module",
)
def test_with_authentication_by_password(make_lab: MakeLab, tmp_path: Path, mode: str, line: str) -> None:
    tls = Certificates.settings(tmp_path / "files")["tls"] if mode == "files" else {"mode": mode}
    settings = {**with_password(tmp_path), "tls": tls}
    lab = make_lab(instances=0, settings=settings, pace=PACE)
    if mode == "files":
        Certificates.made(lab, tmp_path / "files")
    lab.scale(3)
    wait_settled(lab)
    assert_etcdctl_works(lab)
    assert "Yg==" in typed(lab, READ)
    typed(lab, "etcdctl user add app:word")
    switch_on(lab)
    assert_etcdctl_works(lab, "leader")
    assert_status_shows_all(lab)
    assert typed(lab, f"etcdctl {PATIENT} endpoint health --cluster").count("is healthy") == 3
    assert ("CommonName" if mode == "files" else "Yg==") in typed(lab, READ)
    assert "permission denied" in typed(lab, "etcdctl get a --user app:word", code=1)
    assert "permission denied" in lab_command(lab, "etcdctl", "--user=app", "--password=word", "get", "a").stderr


def test_during_a_change_from_plain_text(make_lab: MakeLab) -> None:
    lab = started(make_lab, OFF, size=1)
    (old,) = lab.instances()
    new = launch(lab, CA_AND_OFF)
    wait_until(lambda: lab.instance(new.id).lifecycle == "InService", 180, "the new member")
    assert_etcdctl_works(lab, old.id, new.id)
    assert_status_shows_all(lab)


def test_during_a_change_from_files_to_the_authority(make_lab: MakeLab, tmp_path: Path) -> None:
    files = Certificates.settings(tmp_path / "files")["tls"]
    lab = started(make_lab, files | {"also": "ca"}, size=0)
    Certificates.made(lab, tmp_path / "files")
    grow(lab, 2)
    new = launch(lab, files | {"mode": "ca", "also": "files"})
    wait_serving(lab, 3)
    assert_etcdctl_works(lab, lab.instances()[0].id, new.id)
    done = lab_command(lab, "etcdctl", *PATIENT.split(), "endpoint", "health")
    assert (done.stdout + done.stderr).count("is healthy") == 3
    assert_status_shows_all(lab)


def test_after_each_step_of_a_rotation_and_with_tls_on_the_agents_port(make_lab: MakeLab) -> None:
    lab = make_lab(settings={**SETTINGS, "tls": CA | {"life": "60s"}}, pace=PACE)
    wait_until(lambda: all_ready(lab), 120, "three members")
    for trusts, shows in (([1, 2], [1]), ([1, 2], [2]), ([2], [2])):
        wait_until(lambda: by_operator(lab, "tls", "rotate").returncode == 0, 180, "the members to be ready for it")
        wait_until(lambda t=trusts, s=shows: all_members(lab, trusts=t, shows=s), 180, "the step")  # type: ignore[misc]
        assert_etcdctl_works(lab)
    lab.change(settings={**SETTINGS, "tls": CA, "http": {"tls": True}})
    changed = lab.reboot("any")
    wait_until(lambda: lab.instance(changed).agent_listens(), 120, "the agent")
    assert "etcd_asg_agent_" in typed(lab, "curl -sS localhost:9379/metrics", changed)


def test_the_aws_cli_starts_a_refresh(make_lab: MakeLab) -> None:
    lab = make_lab(launch_hook_s=120, terminate_hook_s=120, pace=PACE)
    group.wait_in_service(lab, 3)
    old = {each.id for each in lab.instances()}
    assert f"`{START_REFRESH}`" in (ROOT / "docs/get-started/lab.md").read_text()
    typed(lab, START_REFRESH, lab.instances()[-1].id)
    group.wait_refreshed(lab)
    assert not old & {each.name for each in wait_whole(lab, 3)}
    assert generations(lab) == [1]
