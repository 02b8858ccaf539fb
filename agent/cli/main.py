"""`etcd-asg-agent`: parses the command line, runs the command, and turns errors into a message and an exit code.

Exit codes: 0 success, 1 failure, 2 invalid settings or arguments, 130 interrupted.
Slow imports are deferred until a command needs them.
"""

from __future__ import annotations

import argparse
import gc
import logging
import os
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, NoReturn

from agent import __version__
from agent.cli.config import (
    add_settings_arguments,
    config_check,
    config_example,
    config_show,
    load_settings,
    print_problems,
)
from agent.model.faults import Trouble
from agent.settings.problems import SettingsError
from agent.system.terminal import escaping, one_line

if TYPE_CHECKING:
    Commands = argparse._SubParsersAction[argparse.ArgumentParser]  # noqa: SLF001 - what add_subparsers returns

DESCRIPTION = """\
Forms, repairs and backs up an etcd cluster on AWS Auto Scaling groups.
systemd runs `etcd-asg-agent run` on each instance. The other commands are for operators."""

EPILOG = """\
To try it without an AWS account, run `etcd-asg-agent lab demo`: a real cluster on an emulated AWS."""

EXIT_FAILED = 1
EXIT_INTERRUPTED = 130


def main(argv: Sequence[str] | None = None) -> int:
    """Run one command and return its exit code."""
    with escaping():
        return _dispatch(sys.argv[1:] if argv is None else argv)


def _dispatch(argv: Sequence[str]) -> int:
    args = _parser(argv[0] if argv else "").parse_args(argv)
    try:
        code: int = args.command(args)
        sys.stdout.flush()
    except SettingsError as error:
        return print_problems(error, as_json=getattr(args, "json", False))
    except Trouble as trouble:
        print(one_line(f"etcd-asg-agent: {trouble}"), file=sys.stderr)
        return EXIT_FAILED
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # the reader closed the pipe
        return EXIT_FAILED
    return code


def _parser(asked: str) -> argparse.ArgumentParser:
    """Return a parser for only the command `asked`, which halves the start time, or for all if there is no such one."""
    parser = argparse.ArgumentParser(
        "etcd-asg-agent", description=DESCRIPTION, epilog=EPILOG, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--version", action="version", version=f"%(prog)s {__version__}")
    commands = parser.add_subparsers(metavar="COMMAND", required=True)
    for name, add in COMMANDS.items():
        if asked == name or asked not in COMMANDS:
            add(commands)
    return parser


def _add_run(commands: Commands) -> None:
    run = commands.add_parser(
        "run",
        help="run the agent, which manages this instance's etcd member",
        description="Runs the agent until SIGTERM. Stopping the agent does not stop etcd or change the member list.",
    )
    add_settings_arguments(run)
    run.set_defaults(command=_run)


def _add_query(
    commands: Commands, name: str, command: Callable[[argparse.Namespace], int], text: str, description: str
) -> None:
    parser = commands.add_parser(name, help=text, description=description)
    add_settings_arguments(parser)
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(command=command)


def _add_plan(commands: Commands) -> None:
    _add_query(commands, "plan", _plan, "show what the agent would do now and why, without doing it", _PLAN)


def _add_status(commands: Commands) -> None:
    _add_query(commands, "status", _status, "show the latest decision of the agent on this instance", _STATUS)


def _add_members(commands: Commands) -> None:
    text = "list the members with their instances and raft progress"
    _add_query(commands, "members", _members, text, _MEMBERS)


_PLAN = """Reads the same state and applies the same rules as the running agent. Prints what it read, the rule that
applies, the reason, and any failed safety checks. It changes nothing, so it is safe while the agent runs."""
_STATUS = "Shows the latest round of the agent on this instance, from its /status page at http.listen."
_MEMBERS = """Reads the member list through a quorum and asks each member for its status. A member that does not
answer is shown as silent, which does not mean that it is dead."""


def _add_config(commands: Commands) -> None:
    config = commands.add_parser("config", help="check or show the settings, or print an example file")
    verbs = config.add_subparsers(metavar="VERB", required=True)
    for name, command, text in (
        ("check", config_check, "report all problems with the settings; exit code 2 if there are any"),
        ("show", config_show, "print every setting with its value and source"),
    ):
        verb = verbs.add_parser(name, help=text, description=text)
        add_settings_arguments(verb)
        verb.add_argument("--json", action="store_true", help="print JSON")
        verb.set_defaults(command=command)
    text = "print a settings file with every setting explained"
    verbs.add_parser("example", help=text, description=text).set_defaults(command=config_example)


def _add_snapshot(commands: Commands) -> None:
    from agent.cli import snapshot as snapshot_cli

    snapshot_cli.add_parser(commands)


def _add_recover(commands: Commands) -> None:
    from agent.cli import recover as recover_cli

    recover_cli.add_parser(commands)


def _add_hold(commands: Commands) -> None:
    from agent.cli import hold as hold_cli

    hold_cli.add_parser(commands)


def _add_quarantine(commands: Commands) -> None:
    from agent.cli import quarantine as quarantine_cli

    quarantine_cli.add_parser(commands)


def _add_upgrade(commands: Commands) -> None:
    from agent.cli import upgrade as upgrade_cli

    upgrade_cli.add_parser(commands)


def _add_iam(commands: Commands) -> None:
    from agent.cli import iam as iam_cli

    iam_cli.add_parser(commands)


def _add_doctor(commands: Commands) -> None:
    from agent.cli import doctor as doctor_cli

    doctor_cli.add_parser(commands)


def _add_tls(commands: Commands) -> None:
    from agent.cli import tls as tls_cli

    tls_cli.add_parser(commands)


def _add_new_volume(commands: Commands) -> None:
    from agent.cli import volume as volume_cli

    volume_cli.add_parser(commands)


def _add_lab(commands: Commands) -> None:
    from agent.lab.cli import add_parser
    from agent.lab.cli import main as lab

    add_parser(commands).set_defaults(command=lab)


COMMANDS: Mapping[str, Callable[[Commands], None]] = {
    "run": _add_run,
    "plan": _add_plan,
    "status": _add_status,
    "members": _add_members,
    "snapshot": _add_snapshot,
    "recover": _add_recover,
    "hold": _add_hold,
    "quarantine": _add_quarantine,
    "upgrade": _add_upgrade,
    "config": _add_config,
    "iam-policy": _add_iam,
    "doctor": _add_doctor,
    "tls": _add_tls,
    "new-volume": _add_new_volume,
    "lab": _add_lab,
}
"""The commands in the order of `--help`. Each function imports its command's module."""


def _run(args: argparse.Namespace) -> NoReturn:
    """Run the agent, then exit at once. A normal exit would wait for upload threads for as long as S3 hangs."""
    gc.disable()  # imported modules are never garbage, and scanning them takes a tenth of the start time
    from agent.daemon.run import run

    gc.freeze()
    gc.enable()
    try:
        code = run(load_settings(args))
    except (SettingsError, Trouble):
        raise  # raised before the first round; `main` prints them
    except Exception:
        logging.getLogger("agent").exception("unexpected exception")
        code = EXIT_FAILED
    logging.shutdown()
    os._exit(code)


def _plan(args: argparse.Namespace) -> int:
    from agent.cli.status import show_plan

    return show_plan(args)


def _status(args: argparse.Namespace) -> int:
    from agent.cli.status import show_status

    return show_status(args)


def _members(args: argparse.Namespace) -> int:
    from agent.cli.status import show_members

    return show_members(args)
