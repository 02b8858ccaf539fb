"""`lab on`: runs a command, a script or a shell as on one instance, like ssh.

The process belongs to the machine: it has the agent's environment, is isolated with it, and dies when it loses power.
It is no sandbox. Only the programs of `tools` and the places of `translate` differ from this computer's.
"""

import os
import shlex
import shutil
import signal
import subprocess
import sys
import termios
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from agent.model.etcd.etcdctl_options import divided
from agent.settings.declaration import ENVIRONMENT_PREFIX
from lab.client import Instance, Lab
from lab.commands import tools
from lab.commands.place import Place
from lab.machines.machine import own_group
from lab.spec import LabError

EXIT_DISCONNECTED = 255
"""The exit code when the instance loses power, as with ssh."""

KEPT = ("TERM", "COLORTERM", "NO_COLOR", "FORCE_COLOR", "COLUMNS", "LINES", "TZ", "TMPDIR", "PAGER", "EDITOR")
KEPT_PREFIXES = (ENVIRONMENT_PREFIX, "ETCDCTL_")
"""The user's variables that pass through. AWS credentials and proxies never do."""

BANNER = """\
You are on {instance.id} ({instance.address}, {instance.zone}). `exit` leaves it.
Type the runbook's commands as they are, with these names for its examples:
  group {instance.group}, bucket {bucket}, prefix {prefix}/{cluster}; `etcd-asg-agent members` lists the instance IDs.
This is no sandbox: other programs and paths than the runbook's are this computer's own."""

BASHRC = r"""
PS1='$LAB_INSTANCE \$ '
_translate() { READLINE_LINE=$(%s "$READLINE_LINE"); }
for keymap in emacs vi-insert vi-command; do
  bind -m $keymap -x '"\C-x\C-t": _translate'
  bind -m $keymap '"\C-x\C-a": accept-line'
  bind -m $keymap '"\C-m": "\C-x\C-t\C-x\C-a"'
  bind -m $keymap '"\C-j": "\C-x\C-t\C-x\C-a"'
done
"""
"""Makes Enter translate the line before it runs, so the user sees the lab's paths."""

SHOW_CURSOR_END_PASTE_MODE = "\x1b[?25h\x1b[?2004l"


def run_on(lab: Lab, name: str, words: Sequence[str]) -> int:
    """Run an agent command or one of `tools`; without words, a shell. Return its exit code."""
    instance = lab.instance(name)
    _require_running(instance)
    machine = lab.login(instance.id)
    place = Place(lab.folder, instance.id, instance.address, machine["etcd"], os.environ.get("HOME", "/"))
    kept = {key: value for key, value in os.environ.items() if key in KEPT or key.startswith(KEPT_PREFIXES)}
    path = os.pathsep.join((str(_install_tools(place)), os.environ.get("PATH", os.defpath)))
    environment = machine["environment"] | kept | place.variables() | {"PATH": path}
    command = _command(place, words) if words else _shell(lab, instance, place)
    code = _run(command, environment, own_group(instance.address))
    if code == -signal.SIGKILL:
        print(f"\nlab: disconnected: {instance.id} lost power, or the command was killed", file=sys.stderr)
        return EXIT_DISCONNECTED

    return code if code >= 0 else 128 - code


def _require_running(instance: Instance) -> None:
    if not instance.living:
        raise LabError(f"{instance.id} is {instance.state}: only its logs are left (`lab logs {instance.id}`)")
    if not instance.powered:
        raise LabError(
            f"{instance.id} is {instance.state}, so nothing runs there: "
            f"`lab on any status` asks another instance, `lab start {instance.id}` starts this one"
        )
    if instance.frozen:
        raise LabError(f"{instance.id} is frozen, so nothing runs there: `lab thaw {instance.id}` resumes it")


def _command(place: Place, words: Sequence[str]) -> list[str]:
    return [*tools.COMMAND, *(place.translate(word, quote=str) for word in with_program(words))]


def with_program(words: Sequence[str]) -> list[str]:
    """Return the words of `lab on ID`, beginning with one of `tools`. A user may leave out `etcd-asg-agent`."""
    name, *arguments = words
    is_a_tool = name in tools.PROGRAMS

    # `etcdctl` is both a tool and a command of the agent. An option such as `--member` exists only in the command.
    if name == "etcdctl":
        options_of_the_agent, _ = divided(arguments)
        is_a_tool = set(options_of_the_agent) <= {"-h", "--help"}

    return [*words] if is_a_tool else [tools.AGENT, *words]


def _shell(lab: Lab, instance: Instance, place: Place) -> list[str]:
    """Return the command for an interactive shell, or for the script on standard input."""
    bash = shutil.which("bash")
    if bash is None:
        raise LabError("a shell on an instance needs bash: install it, or name a command (`lab on any status`)")
    if not sys.stdin.isatty():
        return [bash, "--norc", "-c", place.translate(sys.stdin.read()), instance.id]
    print(BANNER.format_map(lab.status() | {"instance": instance}), flush=True)
    _write(place.folder / "bashrc", BASHRC % shlex.join((*tools.COMMAND, tools.TRANSLATE)))
    return [bash, "--rcfile", str(place.folder / "bashrc"), "-i"]


def _install_tools(place: Place) -> Path:
    """Write a launcher for each of the instance's programs, and return their folder."""
    folder = place.folder / "bin"
    folder.mkdir(exist_ok=True)
    for name in tools.PROGRAMS:
        _write(folder / name, f'#!/bin/sh\nexec {shlex.join((*tools.COMMAND, name))} "$@"\n')
    return folder


def _write(path: Path, text: str) -> None:
    """Replace an executable file in one step, because another `lab on` may be running it."""
    new = path.with_name(f".{path.name}.{os.getpid()}")
    new.write_text(text)
    new.chmod(0o755)
    new.replace(path)


def _run(command: Sequence[str], environment: dict[str, str], group: dict[str, Any]) -> int:
    """Run a command on this process's streams. It receives each signal once: from the terminal, or else from here."""
    at_terminal = _has_the_terminal()
    with (
        _terminal_restored(at_terminal),
        subprocess.Popen(command, env=environment, start_new_session=not at_terminal, **group) as child,
    ):

        def forward(number: int, _frame: object) -> None:
            with suppress(ProcessLookupError):
                (os.kill if at_terminal else os.killpg)(child.pid, number)

        signal.signal(signal.SIGTERM, forward)
        signal.signal(signal.SIGHUP, forward)
        signal.signal(signal.SIGINT, signal.SIG_IGN if at_terminal else forward)
        if child.wait() == -signal.SIGKILL and sys.stdout.isatty():
            print(SHOW_CURSOR_END_PASTE_MODE, end="", flush=True)
        return child.returncode


def _has_the_terminal() -> bool:
    try:
        return os.tcgetpgrp(0) == os.getpgrp()
    except OSError:
        return False


@contextmanager
def _terminal_restored(at_terminal: bool) -> Iterator[None]:
    """Take the terminal back afterwards, in its former mode. A shell that is killed cannot hand it back."""
    mode = termios.tcgetattr(0) if at_terminal else None
    yield
    if mode is not None:
        signal.signal(signal.SIGTTOU, signal.SIG_IGN)
        with suppress(OSError, termios.error):  # the terminal was closed
            os.tcsetpgrp(0, os.getpgrp())
            termios.tcsetattr(0, termios.TCSADRAIN, mode)
