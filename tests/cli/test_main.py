"""Usage errors and `--help` give readable messages without a traceback. Commands load only what they need."""

import json
import os
import re
import subprocess
import sys
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import NamedTuple

import pytest

from agent.cli.main import COMMANDS, main, parser_for
from agent.cli.shared.suggestions import OTHER_WORDS
from lab.prerequisites import LIBRARIES
from tests.kit.checkout import ROOT
from tools.render_docs.commands import all_commands


class Said(NamedTuple):
    """A command's exit code and output."""

    code: int
    out: str
    err: str


Typed = Callable[..., Said]


@pytest.fixture
def typed(capsys: pytest.CaptureFixture[str]) -> Typed:
    """Run the command line in this process."""

    def typed(*words: str | Path) -> Said:
        try:
            code = main([str(word) for word in words])
        except SystemExit as end:
            code = int(end.code or 0)
        return Said(code, *capsys.readouterr())

    return typed


MISTAKES = {
    "cluster.name": ("Prod!", "lower-case"),
    "storage.bucket": ("s3://acme/etcd", "storage.prefix"),
    "storage.prefix": ("team//etcd", "//"),
    "etcd.client_port": ("99999", "65535"),
    "etcd.supervisor": ("docker", "systemd"),
    "timing.loop_interval": ("3", "s"),
    "timing.join_timeout": ("1ms", "10s"),
    "tls.mode": ("acme", "files"),
    "http.listen": ("nowhere", "9379"),
    "log.level": ("loud", "debug"),
}


def test_config_check_reports_every_mistake_at_once(typed: Typed, tmp_path: Path) -> None:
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


def test_config_check_warns_of_a_flag_that_voids_a_guarantee(typed: Typed, tmp_path: Path) -> None:
    config = tmp_path / "config.toml"
    etcd = '[etcd]\nbinary="/no/etcd"\nextra={enable-v2="true"}\n'
    config.write_text(f'[cluster]\nname="a"\n[storage]\nbucket="abc"\n{etcd}')
    done = typed("config", "check", "--config", config)
    assert done.code == 0
    assert "no backup has the v2 keys" in done.err
    (warning,) = json.loads(typed("config", "check", "--json", "--config", config).out)["warnings"]
    assert "enable-v2" in warning


BROKEN_FILES = {
    "no TOML": b"[cluster\nname=",
    "no UTF-8": b"\xff\xfe\x00",
    "unknown keys": b'[cluster]\nname="a"\nnmae="b"\n[storage]\nbucket="abc"\n[etdc]\nbinary="x"\n',
    "wrong shapes": b"cluster = 3\nstorage = []\n[timing]\nloop_interval = {}\n",
    "empty": b"",
}


@pytest.mark.parametrize("command", ["plan", "config check"])
def test_a_broken_settings_file_gives_no_traceback(command: str, typed: Typed, tmp_path: Path) -> None:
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


@pytest.mark.parametrize("command", ["plan", "status", "members", "config show", "recover"])
def test_every_command_refuses_wrong_settings_alike(command: str, typed: Typed, tmp_path: Path) -> None:
    config = tmp_path / "config.toml"
    config.write_bytes(BROKEN_FILES["unknown keys"])
    done = typed(*command.split(), "--config", config)
    assert (done.code, done.out) == (2, "")
    assert [line.split(" ")[0] for line in done.err.splitlines()] == ["cluster.nmae", "etdc"]


def test_each_help_fits_80_columns(monkeypatch: pytest.MonkeyPatch) -> None:
    """argparse does not wrap a description. Nor does it break a group of options in the usage, so that is left out."""
    monkeypatch.setenv("COLUMNS", "80")
    for parser in (parser_for(()), *(each.parser for each in all_commands())):
        shown = parser.format_help().removeprefix(parser.format_usage())
        assert [line for line in shown.splitlines() if len(line) > 80] == [], parser.prog


def test_the_first_screen_of_recover_has_the_common_commands(typed: Typed, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    screen = "\n".join(typed("recover", "--help").out.splitlines()[:24])
    commands = re.findall(r"^  (recover .*?)  +\w", screen, re.MULTILINE)
    assert {"recover --dry-run", "recover --from latest", "recover --from empty"} < set(commands)


def test_a_command_without_settings_first_asks_for_the_cluster(typed: Typed) -> None:
    done = typed("status")
    assert (done.code, done.err.startswith("Add --cluster NAME")) == (2, True), done


def test_every_command_has_help(typed: Typed) -> None:
    for command in ("", *(name for name, _, _ in COMMANDS), "config check", "lab up", "lab demo"):
        done = typed(*command.split(), "--help")
        assert done.code == 0
        assert done.out.startswith("usage: etcd-asg-agent")
    assert typed("fly").code == 2
    assert re.fullmatch(r"etcd-asg-agent \d+\.\d+\.\d+\S*\n", typed("--version").out)


def test_the_bare_command_prints_the_help_and_fails(typed: Typed) -> None:
    bare = typed()
    assert bare.err == typed("--help").out
    assert bare.code == 2


@pytest.mark.parametrize(
    ("words", "meant"),
    [
        ("policy", "iam-policy"),
        ("help", "--help"),
        ("version", "--version"),
        ("stauts", "status"),
        ("membres", "members"),
        ("snapshot lsit", "list"),
        ("hold of", "off"),
    ],
)
def test_a_typo_gets_a_suggestion(words: str, meant: str, typed: Typed) -> None:
    done = typed(*words.split())
    assert (done.code, done.out) == (2, "")
    assert f"Did you mean '{meant}'?\n" in done.err


@pytest.mark.parametrize(
    ("word", "meant"),
    [
        ("restore", "recover --from"),
        ("restore", "give-back"),
        ("snapshot restore b.db", "recover --from"),
        ("endpoint health", "etcd-asg-agent etcdctl"),
        ("backup", "snapshot take"),
        ("member remove 1a2b", "replace INSTANCE"),
        ("failover", "switchover"),
        ("Pause", "hold on --why TEXT"),
        ("list", "clusters"),
    ],
)
def test_another_tools_word_leads_to_the_command(word: str, meant: str, typed: Typed) -> None:
    done = typed(*word.split(), "--yes")
    assert (done.code, done.out) == (2, "")
    assert f"`{meant}`" in done.err


def test_the_commands_that_other_words_lead_to_exist(typed: Typed) -> None:
    for command in sorted(set(re.findall(r"`([a-z -]+?)(?: -.*?| [A-Z]+)?`", " ".join(OTHER_WORDS.values())))):
        assert typed(*command.removeprefix("etcd-asg-agent").split(), "--help").code == 0, command


def test_an_unknown_argument_gets_the_usage_of_its_command(typed: Typed) -> None:
    done = typed("status", "prod")
    assert done.code == 2
    assert "[--cluster NAME]" in done.err
    assert done.err.endswith("etcd-asg-agent status: error: unrecognized arguments: prod\n")


def test_a_mistyped_option_gets_a_suggestion(typed: Typed) -> None:
    assert typed("recover", "--form", "latest").err.endswith("arguments: --form latest. Did you mean '--from'?\n")


def test_an_argument_cannot_forge_a_line_of_the_error(typed: Typed) -> None:
    assert "\nHealthy" not in typed("status", "a\nHealthy").err


@pytest.mark.parametrize("password", ["hunter2", "hunter2\\'", "hunter2'\"", "hunter2\n", "hunter2:@="])
@pytest.mark.parametrize(
    "line",
    [
        "--user root:{} nonsense",
        "--password {} status",
        "members --user=root:{}",
        "members -uroot:{}",
        "status user add bob {}",
        "status --password {}",
        "status --new-user-password={}",
        "status auth.password={}",
        "status --set auth.password {}",
        "status ETCDCTL_PASSWORD={}",
        "status --region=https://root:{}@10.0.0.1:2379",
        "recover https://root:{}@10.0.0.1:2379",
    ],
)
def test_no_usage_error_repeats_a_password(line: str, password: str, typed: Typed) -> None:
    done = typed(*(word.format(password) for word in line.split()))
    assert done.code == 2
    assert "***" in done.err
    assert "hunter2" not in done.err


def test_a_short_password_leaves_the_error_readable(typed: Typed) -> None:
    assert typed("status", "--password", "e").err.endswith("error: unrecognized arguments: --password ***\n")


@pytest.mark.parametrize(
    "words",
    [
        "--json --set log.level=debug config show",
        "config --set=log.level=debug --json show",
        "--set log.level=error config show --json --set log.level=debug",
        "--set log.level=error config show --json --se log.level=debug",
    ],
)
def test_shared_options_may_stand_in_front_and_the_last_value_counts(words: str, typed: Typed) -> None:
    done = typed(*words.split(), "--set", "cluster.name=prod", "--set", "storage.bucket=acme-etcd")
    assert json.loads(done.out)["log.level"]["value"] == "debug"


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ("quarantine --cluster prod", "required: VERB"),
        ("status --region eu-west1", "expected a region such as eu-west-1"),
    ],
)
def test_a_mistake_in_naming_the_cluster_is_named(words: str, said: str, typed: Typed) -> None:
    done = typed(*words.split())
    assert (done.code, said in done.err) == (2, True), done


@pytest.mark.parametrize("word", ["fly", "", "x" * 10_000, "\x1b[2J"], ids=["word", "empty", "long", "control"])
def test_a_word_that_is_like_no_command_gets_the_list(word: str, typed: Typed) -> None:
    done = typed(word)
    assert done.code == 2
    assert all(name in done.err for name, _, _ in COMMANDS)
    assert "\x1b" not in done.err


def loaded_by(code: str) -> tuple[set[str], str]:
    """Run `code` in a new interpreter. Return the modules that it loaded, and its output."""
    setup = "import atexit, sys; atexit.register(lambda: print('loaded:', *sys.modules))"
    script = f"{setup}; from agent.cli.main import main; {code}"
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True)
    output, _, modules = done.stdout.partition("loaded: ")
    return set(modules.split()), output


def test_the_agent_starts_without_the_modules_of_other_commands() -> None:
    """Each of these adds at least a tenth to the CPU time of a start."""
    needless = {"lab", "agent.cli.doctor", "agent.cli.recover", "cryptography", "grpc", "google.protobuf"}
    loaded, _ = loaded_by("import agent.daemon.run; main(['run', '--help'])")
    assert "agent.loop.rounds" in loaded
    assert not loaded & needless


def test_completion_needs_no_library_of_the_lab() -> None:
    """A wheel without the extra lacks those, and the completion script still lists the lab's options."""
    loaded, output = loaded_by("main(['completion', 'bash'])")
    assert "--state-dir" in output
    assert not loaded & set(LIBRARIES)


SLOW_LIBRARIES = {"boto3", "botocore", "cryptography", "grpc", "prometheus_client", "tenacity"}
FAST_PACKAGES = {"cli", "model", "settings", "system"}


def packages(loaded: set[str]) -> set[str]:
    return {each.split(".")[1] for each in loaded if each.startswith("agent.")}


def test_help_loads_no_command() -> None:
    loaded, output = loaded_by("main(['--help'])")
    listed = re.findall(r"^    (\S+)", output, re.MULTILINE)
    assert sorted([*listed, "run", "new-volume"]) == sorted(name for name, _, _ in COMMANDS)
    assert not loaded & {module for _, _, module in COMMANDS}
    assert packages(loaded) <= FAST_PACKAGES
    assert not loaded & {*SLOW_LIBRARIES, "agent.settings.schema", "logging"}


@pytest.mark.parametrize("command", ["status", "recover", "snapshot", "doctor", "hold"])
def test_the_help_of_a_command_loads_no_clients(command: str) -> None:
    loaded, _ = loaded_by(f"main(['{command}', '--help'])")
    assert not loaded & SLOW_LIBRARIES


class StatusPage(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b'{"instance": "i-0abc"}')


def test_status_loads_no_rules_and_no_clients() -> None:
    with HTTPServer(("127.0.0.1", 0), StatusPage) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        sets = ["cluster.name=prod", "storage.bucket=acme", f"http.listen=127.0.0.1:{server.server_port}"]
        words = ["status", "--config", os.devnull, *(f"--set={each}" for each in sets)]
        loaded, output = loaded_by(f"sys.exit(main({words}))")
    assert "i-0abc" in output
    assert packages(loaded) <= {*FAST_PACKAGES, "summary", "wiring"}
    assert not loaded & {
        *SLOW_LIBRARIES,
        "agent.wiring.clients",
        "agent.model.decision.actions",
        "agent.model.observation",
    }


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ([""], "'' is not a volume ID"),
        (["i-0123456789abcdef0"], "'i-0123456789abcdef0' is not a volume ID"),
        (["vol-1\n"], r"'vol-1\n' is not a volume ID"),
        (["vol-012345678", "--wait", "nan"], "--wait: expected a duration"),
    ],
)
def test_new_volume_refuses_an_invalid_id_or_time(words: list[str], said: str, typed: Typed) -> None:
    done = typed("new-volume", *words)
    assert (done.code, done.out) == (2, "")
    assert said in done.err


@pytest.mark.parametrize("words", [[], ["demo"], ["--help"], ["up", "--instances", "5"]], ids=" ".join)
def test_an_installation_without_the_lab_says_where_to_get_it(words, tmp_path) -> None:
    (tmp_path / "agent").symlink_to(ROOT / "agent")
    command = [sys.executable, "-S", "-m", "agent.cli", "lab", *words]  # -S leaves the checkout off the path
    done = subprocess.run(command, cwd=tmp_path, env={}, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert "run `make lab` in a checkout" in done.stderr
