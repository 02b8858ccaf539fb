"""Real bash and zsh complete what is typed on a terminal, and real `man` shows every command and option."""

import argparse
import os
import pty
import shutil
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from agent.cli.completion import all_parsers
from tests.kit.checkout import ROOT

pytestmark = pytest.mark.tier("push")

WITHOUT_THE_LABS_LIBRARIES = (
    "import sys; sys.modules.update(moto=None, flask=None, werkzeug=None);"
    "from agent.cli.main import main; sys.exit(main())"
)
COMPLETED = {
    "stat\t": "status",
    "snapshot dr\t": "snapshot drill",
    "status --js\t": "status --json",
    "hold of\t": "hold off",
    "runbook disk-fu\t": "runbook disk-full",
    "config check --config sett\t": "config check --config settings.toml",
    "lab up --netw\tdu\t": "lab up --network dual",
}
ZSH = "autoload -U compinit; compinit -u -D"
SHELLS = {
    "bash": ("bash --norc -i", 'eval "$(<_etcd-asg-agent)"'),
    "zsh as the packages install it": ("zsh -f -i", f"fpath=($PWD $fpath); {ZSH}"),
    "zsh with eval": ("zsh -f -i", f'{ZSH}; eval "$(<_etcd-asg-agent)"'),
}


def type_into(command: list[str], keys: str, folder: Path) -> str:
    """Run the shell on a terminal until it exits, and return what it showed."""
    keyboard, terminal = pty.openpty()
    environment = {"PATH": os.defpath, "TERM": "xterm", "HOME": str(folder)}
    shown = b""
    with subprocess.Popen(
        command, stdin=terminal, stdout=terminal, stderr=terminal, cwd=folder, env=environment, start_new_session=True
    ):
        os.close(terminal)
        os.write(keyboard, keys.encode())
        with suppress(OSError):  # EIO: the shell has closed the terminal
            while piece := os.read(keyboard, 4096):
                shown += piece
        os.close(keyboard)
    return shown.decode(errors="replace")


@pytest.mark.parametrize("case", SHELLS)
def test_the_tab_key_completes(case: str, tmp_path: Path) -> None:
    command, setup = SHELLS[case]
    shell, *options = command.split()
    if not (binary := shutil.which(shell)):
        pytest.skip(f"needs {shell}")
    script = subprocess.check_output([sys.executable, "-c", WITHOUT_THE_LABS_LIBRARIES, "completion", shell])
    (tmp_path / "_etcd-asg-agent").write_bytes(script)
    (tmp_path / "settings.toml").touch()
    lines = (setup, 'etcd-asg-agent() { echo "$*" >>ran; }', *(f"etcd-asg-agent {keys}" for keys in COMPLETED), "exit")
    shown = type_into([binary, *options], "\n".join(lines) + "\n", tmp_path)
    assert (tmp_path / "ran").read_text().splitlines() == list(COMPLETED.values()), shown


@pytest.mark.skipif(shutil.which("man") is None, reason="needs man")
def test_man_shows_every_command_and_option_without_a_warning(tmp_path: Path) -> None:
    environment = {**os.environ, "SOURCE_DATE_EPOCH": "0", "MANWIDTH": "100", "LC_ALL": "C.UTF-8"}
    page = subprocess.check_output([sys.executable, ROOT / "packer/package/man_page.py"], env=environment)
    (tmp_path / "page.1").write_bytes(page)
    asked = ["man", "--warnings=w", "--local-file", str(tmp_path / "page.1")]
    done = subprocess.run(asked, env=environment, capture_output=True, text=True, check=True)
    assert done.stderr == ""
    for parser in all_parsers()[1:]:
        section = done.stdout.partition(f"\n   {parser.prog.removeprefix('etcd-asg-agent ')}\n")[2]
        assert " ".join(section.split()).startswith(f"{parser.prog} [-h]")
        shown = (each for each in parser._actions if each.help != argparse.SUPPRESS and each.dest != "help")
        assert all(option in section for action in shown for option in action.option_strings)
    assert "%(" not in done.stdout
