"""What is typed wrongly, and every `--help`: answered in lines for people, without a traceback."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import pytest

from agent.cli.main import main


class Said(NamedTuple):
    """What a command said."""

    code: int
    out: str
    err: str


Typed = Callable[..., Said]


@pytest.fixture
def typed(capsys: pytest.CaptureFixture[str]) -> Typed:
    """The command line, in this process."""

    def typed(*words: str | Path) -> Said:
        try:
            code = main([str(word) for word in words])
        except SystemExit as end:
            code = int(end.code or 0)
        return Said(code, *capsys.readouterr())

    return typed


MISTAKES = {
    "cluster.name": ("Prod!", "lower-case"),
    "storage.bucket": ("s3://acme", "bucket"),
    "storage.prefix": ("/etcd/", "slash"),
    "etcd.client_port": ("99999", "65535"),
    "etcd.supervisor": ("docker", "systemd"),
    "timing.loop_interval": ("3", "s"),
    "timing.join_timeout": ("1ms", "10s"),
    "tls.mode": ("acme", "files"),
    "http.listen": ("nowhere", "9379"),
    "log.level": ("loud", "debug"),
}


def test_config_check_tells_every_mistake_at_once(typed: Typed, tmp_path: Path) -> None:
    config = tmp_path / "config.toml"
    config.write_text("")
    sets = [word for key, (value, _) in MISTAKES.items() for word in ("--set", f"{key}={value}")]
    done = typed("config", "check", "--config", config, *sets)
    assert done.code == 2
    assert done.out == ""
    lines = {line.split(" ")[0]: line for line in done.err.splitlines()}
    assert set(lines) == set(MISTAKES)
    for key, (value, expected) in MISTAKES.items():
        assert value.split(":")[0] in lines[key]
        assert expected in lines[key].partition("expected")[2], lines[key]
    done = typed("config", "check", "--json", "--config", config, *sets)
    assert done.code == 2
    found = json.loads(done.out)
    assert found["ok"] is False
    assert {problem["key"] for problem in found["problems"]} == set(MISTAKES)
    assert all(problem["got"] and problem["expected"] and problem["source"] for problem in found["problems"])


BROKEN_FILES = {
    "no TOML": b"[cluster\nname=",
    "no UTF-8": b"\xff\xfe\x00",
    "unknown keys": b'[cluster]\nname="a"\nnmae="b"\n[storage]\nbucket="abc"\n[etdc]\nbinary="x"\n',
    "wrong shapes": b"cluster = 3\nstorage = []\n[timing]\nloop_interval = {}\n",
    "empty": b"",
}


@pytest.mark.parametrize("command", ["plan", "config check"])
def test_no_settings_file_however_broken_shows_a_traceback(command: str, typed: Typed, tmp_path: Path) -> None:
    config = tmp_path / "config.toml"
    for name, content in BROKEN_FILES.items():
        config.write_bytes(content)
        done = typed(*command.split(), "--config", config)
        assert done.code == 2, (name, done)
        assert "expected" in done.err, (name, done)
    for path in (tmp_path / "missing.toml", tmp_path):
        done = typed(*command.split(), "--config", path)
        assert done.code == 2
        assert str(path) in done.err


@pytest.mark.parametrize("command", ["plan", "status", "members", "config show"])
def test_every_command_refuses_wrong_settings_alike(command: str, typed: Typed, tmp_path: Path) -> None:
    config = tmp_path / "config.toml"
    config.write_bytes(BROKEN_FILES["unknown keys"])
    done = typed(*command.split(), "--config", config)
    assert (done.code, done.out) == (2, "")
    assert [line.split(" ")[0] for line in done.err.splitlines()] == ["cluster.nmae", "etdc"]


def test_help_is_there_for_every_command(typed: Typed) -> None:
    for command in ("", "run", "plan", "status", "members", "config", "config check", "lab", "lab up", "lab demo"):
        done = typed(*command.split(), "--help")
        assert done.code == 0
        assert done.out.startswith("usage: etcd-asg-agent")
    assert typed().code == 2
    assert typed("fly").code == 2
    assert re.fullmatch(r"etcd-asg-agent \d+\.\d+\.\d+\S*\n", typed("--version").out)


def test_an_agent_starts_without_what_only_others_need() -> None:
    """Each costs as much CPU as a tenth of its start, or more."""
    needless = ("agent.lab", "agent.doctor", "agent.cli.recover", "cryptography", "grpc", "google.protobuf")
    started = "import sys; from agent.cli.main import main; import agent.daemon.run; main(['run', '--help'])"
    listed = f"import atexit, sys; atexit.register(lambda: print('loaded:', *sys.modules)); {started}"
    done = subprocess.run([sys.executable, "-c", listed], capture_output=True, text=True, check=True)
    loaded = done.stdout.partition("loaded: ")[2].split()
    assert "agent.loop.rounds" in loaded
    assert [each for each in needless if each in loaded] == []


@pytest.mark.parametrize("words", [[""], ["i-0123456789abcdef0"], ["vol-1\n"], ["vol-012345678", "--wait", "nan"]])
def test_a_volume_or_a_time_that_is_none_is_refused_before_anything_is_asked(words: list[str], typed: Typed) -> None:
    done = typed("new-volume", *words)
    assert (done.code, done.out) == (2, "")
    assert f"{words[-1]!r} is not a " in done.err
