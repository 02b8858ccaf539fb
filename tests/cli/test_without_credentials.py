"""Every command of the parser, with credentials that AWS denies, that have expired, or that are missing.

A command that needs arguments gets them from `ARGUMENTS`. Without its entry there, it fails here as a usage error.
"""

import itertools
import json
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from agent.cli.main import main
from tests.cli import operators_machine
from tests.cli.named_cluster import Named, named_cluster
from tests.kit.aws.imds_server import DOCUMENT, IDENTITY, STATE, LabImds
from tests.kit.aws.moto_server import REAL, REGION, Gateway
from tests.kit.checkout import ROOT
from tests.kit.etcd import versions
from tests.kit.lab.harness import wait_until
from tools.render_docs.commands import all_commands

pytestmark = pytest.mark.timeout(1800)

gateway, desk = operators_machine.gateway, operators_machine.desk

VOLUME = "vol-0123456789abcdef0"
ARGUMENTS = {
    "hold": ["", "on --why test", "off"],
    "replace": ["{instance} --yes"],
    "restart": ["--yes"],
    "upgrade back": ["--cancel"],
    "etcdctl": ["alarm list"],
    "quarantine delete": ["any --yes"],
    "volumes attach": ["--set volumes.kept=true --set volumes.id_file={folder}/id"],
    "volumes detach": ["--set volumes.kept=true --set volumes.id_file={folder}/id --wait 0"],
    "volumes delete": [f"{VOLUME} --yes"],
    "snapshot list": ["", "--as-of 1h"],
    "snapshot verify": ["--all"],
    "snapshot save": ["{folder}/saved.db --overwrite"],
    "snapshot get": ["key"],
    "snapshot diff": ["latest now"],
    "give-back": ["--prefix key --from latest --yes"],
    "recover": ["", "--from latest --yes", "--at 1m --yes", "--records --yes", f"--from-copy s3://{REAL}-2/etcd/prod"],
    "adopt": ["", "--finish --yes"],
    "release": ["", "--back --yes"],
    "tls issue": ["--client app --out {folder}/app"],
    "tls forget": ["--client app"],
    "auth enable": ["--yes"],
    "auth disable": ["--yes"],
    "new-volume": [f"{VOLUME} --boots {{folder}}/boots"],
}
OWN_PROCESS = ("run", "volumes attach", "volumes detach", "doctor", "etcdctl")
"""They wait for AWS, or change their process."""

KEYS = "aws_access_key_id = AKIATEST\naws_secret_access_key = test"
ENDED = {"Version": 1, "AccessKeyId": "AKIATEST", "SecretAccessKey": "test", "Expiration": "1999-01-01T00:00:00Z"}


@dataclass(frozen=True)
class Credentials:
    profile: str
    code: str
    """AWS's answer to each request."""
    said: str


CREDENTIALS = {
    "denied": Credentials(KEYS, "AccessDenied", "denied"),
    "expired": Credentials(KEYS, "ExpiredToken", "ExpiredToken"),
    "not-renewed": Credentials(f"credential_process = echo '{json.dumps(ENDED)}'", "ExpiredToken", "renew them"),
    "missing": Credentials("", "AccessDenied", "Unable to locate credentials"),
}


@pytest.fixture
def named(desk: operators_machine.Desk, tmp_path: Path) -> Iterator[Named]:
    """A cluster whose only instance has a loopback address, at which nothing answers."""
    with named_cluster(desk, tmp_path) as named:
        with desk.config.open("a") as config:
            config.write(f'[etcd]\ndata_root = "{tmp_path}/data"\nsupervisor = "process"\n')
            config.write(f'binary = "{versions.default().etcd}"\n[tls]\nmode = "ca"\n')
            config.write(f'[http]\nlisten = "{named.server.address}:9379"\n')
        (tmp_path / "data").mkdir()
        named.publish({})
        yield named


def use(credentials: Credentials, gateway: Gateway, folder: Path, patch: pytest.MonkeyPatch, after: int = 0) -> None:
    """Make them the default profile. AWS answers the first requests, as many as `after`."""
    (folder / "aws").write_text(f"[default]\n{credentials.profile}\n")
    patch.setenv("AWS_CONFIG_FILE", str(folder / "aws"))
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        patch.delenv(name, raising=False)
    error = f"<Error><Code>{credentials.code}</Code><Message>said the test</Message></Error>"
    in_each_protocol = f"<Response>{error}<Errors>{error}</Errors></Response>".encode()
    gateway.clear()
    headers = {"x-amzn-query-error": f"{credentials.code};Sender"}
    gateway.spoil("", 403, in_each_protocol, headers=headers, times=10**6, skip=after)


def lines(named: Named, flags: dict[str, str], *, own_process: bool = False) -> Iterator[list[str]]:
    """Yield the words of each command that takes one of these flags. The lab has credentials of its own."""
    for command in all_commands():
        known = {flag for each in command.arguments for flag in each.option_strings}
        given = [f"{flag}={value}" for flag, value in flags.items() if flag in known]
        if given and not command.name.startswith("lab") and (command.name in OWN_PROCESS) == own_process:
            for text in ARGUMENTS.get(command.name, [""]):
                arguments = text.format(instance=named.instance, folder=named.desk.config.parent)
                yield [*command.name.split(), *arguments.split(), *given]


def by_name(named: Named, *, own_process: bool = False) -> Iterator[list[str]]:
    flags = {"--cluster": named.desk.cluster, "--profile": "default", "--region": REGION}
    return lines(named, flags, own_process=own_process)


@pytest.fixture
def on_its_instance(named: Named, imds: LabImds, monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    imds.texts[DOCUMENT] = json.dumps(IDENTITY | {"instanceId": named.instance, "privateIp": named.server.address})
    imds.texts[STATE] = "InService"
    monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", imds.gateway.url)
    monkeypatch.delenv("AWS_EC2_METADATA_DISABLED")
    return {"--config": str(named.desk.config)}


def outcome(words: list[str], capsys: pytest.CaptureFixture[str]) -> tuple[int, str]:
    code = main(words)
    said = "".join(capsys.readouterr())
    assert "Traceback" not in said, (words, said)
    return code, said


@pytest.mark.parametrize(
    "kind",
    [pytest.param(each, marks=pytest.mark.tier("push" if each == "denied" else "release")) for each in CREDENTIALS],
)
def test_by_name_each_command_fails_with_the_cause(kind, named, gateway, tmp_path, monkeypatch, capsys):
    use(CREDENTIALS[kind], gateway, tmp_path, monkeypatch)
    found = {" ".join(words): outcome(words, capsys) for words in by_name(named)}
    assert any(each.startswith("clusters") for each in found)
    assert {line: said for line, (code, said) in found.items() if not code or CREDENTIALS[kind].said not in said} == {}


@pytest.mark.tier("release")
@pytest.mark.parametrize("kind", CREDENTIALS)
def test_on_an_instance_each_failure_has_the_cause(
    kind, named, on_its_instance, gateway, tmp_path, monkeypatch, capsys
):
    use(CREDENTIALS[kind], gateway, tmp_path, monkeypatch)
    for words in lines(named, on_its_instance):
        code, said = outcome(words, capsys)
        stops_before_aws = " ".join(words).startswith(("quarantine", "snapshot take", "release --config"))
        assert code == 0 or stops_before_aws or CREDENTIALS[kind].said in said, (words, said)


@pytest.mark.tier("release")
@pytest.mark.parametrize("kind", CREDENTIALS)
def test_the_units_and_doctor_name_the_cause(kind, named, on_its_instance, imds, gateway, tmp_path, monkeypatch):
    use(CREDENTIALS[kind], gateway, tmp_path, monkeypatch)
    log = tmp_path / "log"
    need_aws_there = [words for words in lines(named, on_its_instance, own_process=True) if words[0] != "etcdctl"]
    for words in (*need_aws_there, *by_name(named, own_process=True)):
        imds.texts[STATE] = "Terminated" if "detach" in words else "InService"
        command = [sys.executable, "-m", "agent.cli", *words]
        with log.open("w") as output, subprocess.Popen(command, cwd=ROOT, stdout=output, stderr=output) as process:
            try:
                if words[0] == "doctor":
                    process.wait()
                wait_until(lambda: process.poll() is not None or CREDENTIALS[kind].said in log.read_text(), 300, "it")
            finally:
                process.terminate()
        assert CREDENTIALS[kind].said in log.read_text(), words
        assert "Traceback" not in log.read_text(), words


@pytest.mark.etcd
@pytest.mark.tier("night")
@pytest.mark.parametrize("kind", ["denied", "expired"])
def test_no_command_crashes_whichever_request_fails_first(kind, named, gateway, tmp_path, monkeypatch, capsys):
    named.start("ca")
    named.record()
    assert named.run("snapshot", "take") == 0
    for words in by_name(named):
        for answered in itertools.count(3):  # the first ones find the cluster, and are the same for all commands
            use(CREDENTIALS[kind], gateway, tmp_path, monkeypatch, after=answered)
            outcome(words, capsys)
            if len(gateway.heard) <= answered:
                break
