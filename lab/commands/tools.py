"""The programs that `lab on` puts first on PATH. Each acts on the lab's instance, or says what to use instead.

python -m lab.commands.tools NAME [ARGUMENT ...]
"""

import os
import runpy
import shutil
import sys
from collections.abc import Callable
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import NoReturn

from agent.model.addresses import url_host
from agent.system.replacement import become
from lab.binaries import beside
from lab.commands.place import Place
from lab.machines.processes import MARK
from lab.spec import OPERATOR_KEY, LabError
lazy from agent.settings import loading
lazy from lab.commands import curl
lazy from lab.etcd.access import Access, etcdctl_command

COMMAND = (sys.executable, "-P", "-m", "lab.commands.tools")
AGENT = "etcd-asg-agent"
TRANSLATE = "--translate"

Program = Callable[[Place, list[str]], int]


def _agent(place: Place, words: list[str]) -> int:
    """Run the agent's command line, with the machine's settings file as the default of `--config`."""
    if words[:1] == ["lab"]:
        _leave_the_machine(place, words)
    loading.DEFAULT_PATH = place.folder / "config.toml"
    sys.argv = [AGENT, *words]
    runpy.run_module("agent.cli", run_name="__main__")
    return 0


def _leave_the_machine(place: Place, words: list[str]) -> NoReturn:
    """Run a `lab` command as the user, so that it can finish when it stops or isolates this instance."""
    _leave_the_firewall_group()
    del os.environ[MARK]
    os.environ["HOME"] = place.user_home
    _become(sys.executable, "-P", "-m", "agent.cli", *words)


def _leave_the_firewall_group() -> None:
    """Reach the lab's daemon even from an isolated machine."""
    if os.geteuid() == 0:
        os.setgid(0)


def _etcd_tool(name: str, place: Place, words: list[str]) -> NoReturn:
    wanted = place.etcd if name == "etcd" else beside(place.etcd, name)
    command = [_real(place, wanted, "install it beside the lab's etcd"), *words]
    if name == "etcdctl":
        access = Access.of(place.folder, os.environ)
        command, environment = etcdctl_command(command[0], access, [access.url(place.address)], words, os.environ)
        os.environ.update(environment)
    _become(*command)


def _curl(place: Place, words: list[str]) -> NoReturn:
    program = _real(place, "curl", "install it")
    _become(program, *curl.flags(place, Access.of(place.folder, os.environ), words, (*COMMAND, AGENT)), *words)


def _aws(place: Place, words: list[str]) -> NoReturn:
    """Run the AWS CLI as the operator. The endpoint is a flag, because old versions ignore AWS_ENDPOINT_URL."""
    aws = _real(place, "aws", "install the AWS CLI, or use `lab stop`, `lab start`, `lab terminate` and `lab scale`")
    os.environ.update(
        HOME=place.user_home,  # the CLI may be installed there
        AWS_CONFIG_FILE=os.devnull,
        AWS_SHARED_CREDENTIALS_FILE=os.devnull,
        AWS_ACCESS_KEY_ID=OPERATOR_KEY,
        AWS_SECRET_ACCESS_KEY="lab",
    )
    _become(aws, "--endpoint-url", os.environ["AWS_ENDPOINT_URL"], *words)


def _ss(place: Place, words: list[str]) -> NoReturn:
    """Run `ss`. All instances share this computer's network, so the default filter is the instance's address."""
    has_a_filter = any(not word.startswith("-") for word in words)
    default_filter = () if has_a_filter else ("src", url_host(place.address))
    _become(_real(place, "ss", "install iproute2"), *words, *default_filter)


def _emulated(name: str, place: Place, words: list[str]) -> int:
    _leave_the_firewall_group()
    code: int = import_module(f"lab.commands.{name}").main(place, words)
    return code


def _as_this_user(_place: Place, words: list[str]) -> NoReturn:
    """Run the command of `sudo` or `runuser` as the lab's only user. The real sudo would find the real systemctl."""
    while words and words[0].startswith("-"):
        words = words[2 if words[0] in ("-u", "--user", "-g", "--group") else 1 :]
    if not words:
        raise LabError("the lab has one user, who may do everything on its instances: type the command itself")
    _become(*words)


def _instead(advice: str, place: Place, _words: list[str]) -> NoReturn:
    raise LabError(f"an instance of the lab has no kernel of its own: {advice.format(place.instance)}")


def _real(place: Place, name: str, advice: str) -> str:
    """Return this computer's own program, not a launcher of any of the lab's machines."""
    folders = [each for each in os.get_exec_path() if not Path(each).is_relative_to(place.folder.parent)]
    found = shutil.which(name, path=os.pathsep.join(folders))
    if found is None:
        raise LabError(f"there is no {name} on this computer: {advice}")
    return found


def _become(*command: str) -> NoReturn:
    try:
        become(command, os.environ)
    except OSError as error:
        raise LabError(f"cannot run {command[0]}: {error.strerror}") from None


PROGRAMS: dict[str, Program] = {
    AGENT: _agent,
    **{name: partial(_etcd_tool, name) for name in ("etcd", "etcdctl", "etcdutl")},
    "curl": _curl,
    "aws": _aws,
    "ss": _ss,
    **{name: partial(_emulated, name) for name in ("systemctl", "journalctl")},
    **dict.fromkeys(("sudo", "runuser"), _as_this_user),
    "dmesg": partial(_instead, "`journalctl -u etcd` shows what etcd says of its disk"),
    "reboot": partial(_instead, "use `etcd-asg-agent lab reboot {}`"),
    **dict.fromkeys(("shutdown", "poweroff", "halt"), partial(_instead, "use `etcd-asg-agent lab stop {}`")),
}


def main() -> int:
    """Run the program that the first argument names, and return its exit code."""
    name, *words = sys.argv[1:]
    try:
        if name == TRANSLATE:
            print(Place.here().translate(words[0]))
            return 0
        return PROGRAMS[name](Place.here(), words)
    except LabError as error:
        print(f"{name}: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130


if __name__ == "__main__":
    sys.exit(main())
