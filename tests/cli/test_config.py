"""The output of `config check`, `config show` and `config example`, as text and as JSON."""

import json
from pathlib import Path

import pytest

from agent.cli.config import config_check, config_example, config_show
from agent.cli.main import main
from agent.cli.shared.settings_arguments import load_settings
from tests.kit.command_line import parsed_arguments, run_config
from tests.kit.tls_material import Authority


@pytest.fixture
def config(tmp_path: Path) -> Path:
    path = tmp_path / "config.toml"
    path.write_text('[cluster]\nname = "prod"\n[storage]\nbucket = "acme-etcd"\n')
    return path


def test_good_settings(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run_config("check", config=config) == 0
    assert capsys.readouterr().out.startswith("The settings are good: 2 given")
    assert run_config("check", config=config, as_json=True) == 0
    assert json.loads(capsys.readouterr().out) == {"ok": True, "problems": []}


def test_a_doubt_is_a_warning_and_changes_no_exit_code(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    given = ("--set", "discovery.tags=Key=a,Value=b")
    said = 'discovery.tags (flag) is read as { "Key" = "a", "Value" = "b" }: '
    for command in (config_check, config_show):
        assert command(parsed_arguments(*given, config=config)) == 0
        assert capsys.readouterr().err.startswith(f"Warning: {said}")
    assert run_config("check", *given, config=config, as_json=True) == 0
    (warning,) = json.loads(capsys.readouterr().out)["warnings"]
    assert warning.startswith(said)


def test_bad_settings_exit_2_and_list_every_problem(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    given = ("--set", "log.level=loud", "--set", "nonsense", "--set", "etcd.client_port=0")
    assert run_config("check", *given, config=config) == 2
    out, err = capsys.readouterr()
    assert out == ""
    assert err.splitlines() == [
        "(flag --set): got 'nonsense'; expected KEY=VALUE, such as log.level=debug",
        'log.level (flag): got \'loud\'; expected "debug", "info", "warning" or "error"',
        "etcd.client_port (flag): got '0'; expected a whole number from 1 to 65535 (a port)",
    ]


@pytest.mark.parametrize(
    ("bucket", "good"),
    [
        ("amzn-s3-demo-acme", False),
        ("acme--use1-az4--x-s3", False),
        ("acme--table-s3", False),
        ("acme.mrap", False),
        ("acme-x-s3", True),
        ("acme-amzn-s3-demo-1", True),
    ],
)
def test_reserved_bucket_names(bucket: str, good: bool, config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Only `config check` refuses it: the agent must keep working with a bucket that is older than the rule."""
    given = parsed_arguments("--set", f"storage.bucket={bucket}", config=config)
    assert load_settings(given).storage.bucket == bucket
    assert run_config("check", "--set", *given.settings, config=config) == (0 if good else 2)
    assert ("storage.bucket (flag): got" in capsys.readouterr().err) is not good


def test_bad_settings_as_json(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run_config("show", "--set", "log.level=loud", config=config, as_json=True) == 2
    answer = json.loads(capsys.readouterr().out)
    assert answer["ok"] is False
    assert [problem["key"] for problem in answer["problems"]] == ["log.level"]


def test_show_says_where_each_value_comes_from(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run_config("show", "--set", "timing.loop_interval=2s", config=config) == 0
    lines = {line.split(" = ")[0]: line for line in capsys.readouterr().out.splitlines()}
    assert lines["timing.loop_interval"].split() == ["timing.loop_interval", "=", '"2s"', "#", "flag"]
    assert lines["etcd.client_port"].endswith("# default")
    assert lines["cluster.name"].endswith(f"# {config}")


def test_show_as_json(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run_config("show", config=config, as_json=True) == 0
    answer = json.loads(capsys.readouterr().out)
    assert answer["timing.loop_interval"] == {"value": "3s", "source": "default"}
    assert answer["etcd.client_port"] == {"value": 2379, "source": "default"}
    assert answer["discovery.tags"] == {"value": {}, "source": "default"}


def test_a_malformed_flag_alone_exits_2(config: Path) -> None:
    assert run_config("check", "--set", "x", config=config) == 2


def test_example(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert config_example(parsed_arguments(config=config)) == 0
    assert "[timing]" in capsys.readouterr().out


PASTED = {
    "flags": (
        '[etcd.extra]\nelection-timeout = 5000\nETCD_QUOTA_BACKEND_BYTES = 1\npeer-key-file = "/k"\nunsafe-no-fsync=1',
        ["use etcd.election_ms", "use etcd.quota_backend_bytes", "use tls.peer_key", "has unsafe-no-fsync"],
    ),
    "flags as settings": (
        'ETCD_HEARTBEAT_INTERVAL = 250\nsnapshot-count = 5\nlisten-client-urls = "x"',
        ["etcd.heartbeat_ms", "snapshot-count below [etcd.extra]", "etcd.client_port"],
    ),
    "within a value": ('supervisor = "process\u200b"', ["zero width space"]),
}


@pytest.mark.parametrize(("text", "fixes"), PASTED.values(), ids=PASTED)
def test_one_run_names_every_fix_for_pasted_text(
    text: str, fixes: list[str], config: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    config.write_text(f'{config.read_text()}[etcd]\nbinary = "no-etcd"\n{text}\n', encoding="utf-8")
    assert run_config("check", config=config) == 2
    said = capsys.readouterr().err
    assert [each for each in fixes if each not in said] == [], said


@pytest.mark.parametrize(
    "line", ["name: secret", "--data-dir=/secret", "data_root = /secret", 'a = "secret', "a = “secret”"]
)
def test_a_broken_line_is_named_and_not_quoted(line: str, config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    config.write_text(f'[cluster]\nname = "prod"\n{line}\n', encoding="utf-8")
    assert run_config("check", config=config) == 2
    said = capsys.readouterr().err
    assert str(config) in said
    assert "at line 3, column" in said
    assert "secret" not in said


@pytest.mark.parametrize(("mode", "warns"), [("ca", True), ("files", True), ("off", False)])
def test_check_warns_of_cipher_suites_that_fit_no_certificate(
    mode: str, warns: bool, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    given = ["cluster.name=prod", "storage.bucket=acme", f"etcd.binary={tmp_path}/none", f"tls.mode={mode}"]
    given.append("etcd.extra=cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256")
    if mode == "files":
        ecdsa = Authority(tmp_path, "ours").cert
        given += [f"tls.{port}{name}={ecdsa}" for port in ("", "peer_") for name in ("ca", "cert", "key")]
    assert main(["config", "check", *(f"--set={each}" for each in given)]) == 0
    assert ("none of its suites fits" in capsys.readouterr().err) is warns
