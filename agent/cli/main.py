"""`etcd-asg-agent`: the command line. Parses, hands over, and turns every error into one line and an exit code.

Exit codes: 0 done, 1 it could not be done, 2 the settings or the command line are wrong, 130 interrupted.
Nothing heavy is imported before a command needs it.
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
from agent.settings.schema import SettingsError
from agent.system.terminal import escaping, one_line

if TYPE_CHECKING:
    Commands = argparse._SubParsersAction[argparse.ArgumentParser]  # noqa: SLF001 - what add_subparsers returns

DESCRIPTION = """\
Keeps one etcd cluster alive on an AWS Auto Scaling group: forms it, replaces its dead, and never guesses.
On an instance systemd runs `etcd-asg-agent run`; everything else here is for people."""

EPILOG = """\
On a laptop, `etcd-asg-agent lab demo` shows a real cluster forming and healing on an emulated AWS."""

EXIT_FAILED = 1
EXIT_INTERRUPTED = 130


def main(argv: Sequence[str] | None = None) -> int:
    """Run one command; returns its exit code."""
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
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # whoever read has seen enough
        return EXIT_FAILED
    return code


def _parser(asked: str) -> argparse.ArgumentParser:
    """Of this command alone, because an agent starts twice as fast without the others; of all where there is none."""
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
        help="look after this instance's etcd member until told to stop",
        description="Observe, decide, act, for ever. Stopping it (SIGTERM) neither stops etcd nor changes membership.",
    )
    add_settings_arguments(run)
    run.set_defaults(command=_run)


def _add_question(
    commands: Commands, name: str, command: Callable[[argparse.Namespace], int], text: str, more: str
) -> None:
    parser = commands.add_parser(name, help=text, description=more)
    add_settings_arguments(parser)
    parser.add_argument("--json", action="store_true", help="for scripts")
    parser.set_defaults(command=command)


def _add_plan(commands: Commands) -> None:
    _add_question(commands, "plan", _plan, "show what the agent would do now, and why, and do nothing", _PLAN)


def _add_status(commands: Commands) -> None:
    _add_question(commands, "status", _status, "ask the agent on this instance what it last saw and decided", _STATUS)


def _add_members(commands: Commands) -> None:
    text = "list the members with their instances, and how far each is"
    _add_question(commands, "members", _members, text, _MEMBERS)


_PLAN = """Observes with the same code as the running agent, decides with the same rules, prints the evidence, the rule,
its reason and any objections. Changes nothing, so it is safe to run at any time, beside a running agent too."""
_STATUS = "Reads /status of the agent on this instance (see http.listen in the settings)."
_MEMBERS = """Reads the member list through a quorum and asks every member for its own status. A member that does not
answer is shown as silent: that is not the same as dead."""


def _add_config(commands: Commands) -> None:
    config = commands.add_parser("config", help="check, show or write an example of the settings")
    verbs = config.add_subparsers(metavar="VERB", required=True)
    for name, command, text in (
        ("check", config_check, "say everything that is wrong with the settings, at once; exit code 2 if anything is"),
        ("show", config_show, "print every setting, its value and where it came from"),
    ):
        verb = verbs.add_parser(name, help=text, description=text)
        add_settings_arguments(verb)
        verb.add_argument("--json", action="store_true", help="for scripts")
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
"""In the order of the help. Each imports what it needs when it is added."""


def _run(args: argparse.Namespace) -> NoReturn:
    """The process ends with the agent: Python would wait for the threads of an upload for as long as S3 is silent."""
    gc.disable()  # modules stay for good: searching them for garbage takes a tenth of the agent's start
    from agent.daemon.run import run

    gc.freeze()
    gc.enable()
    try:
        code = run(load_settings(args))
    except (SettingsError, Trouble):
        raise  # from before the first round: `main` prints them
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
