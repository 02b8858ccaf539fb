"""`etcd-asg-agent`: parses the command line, runs the command, and turns errors into a message and an exit code.

Exit codes: 0 success, 1 failure, 2 invalid settings or arguments, 130 interrupted.

Only the module of the command that is run gets imported, so that `--help` and `status` start quickly. Its
`add_arguments(parser)` adds the options and sets `command`, the function that runs it and returns the exit code.
"""

from __future__ import annotations

import argparse
import errno
import gc
import os
import sys
from collections.abc import Collection, Sequence
from importlib import import_module
from types import ModuleType

from agent import __version__
from agent.cli.shared.exit_codes import EXIT_FAILED, EXIT_INTERRUPTED
from agent.cli.shared.suggestions import SuggestingParser
from agent.model.faults import CallError
from agent.settings.problems import SettingsError
from agent.system.terminal import escaping, one_line

DESCRIPTION = """\
Forms, repairs and backs up an etcd cluster on AWS Auto Scaling groups.
systemd runs `etcd-asg-agent run` on each instance. The other commands are for operators."""

EPILOG = """\
To try it without an AWS account, run `etcd-asg-agent lab demo`: a real cluster on an emulated AWS."""

COMMANDS = (
    ("run", "run the agent, which manages this instance's etcd member", "agent.cli.run"),
    ("plan", "show what the agent would do now and why, without doing it", "agent.cli.plan"),
    ("status", "show whether the cluster is healthy, what is wrong, and what to do", "agent.cli.status.command"),
    ("members", "list the members with their instances and raft progress", "agent.cli.members"),
    ("runbook", "print what an alert or a message means, and what to do", "agent.cli.runbook"),
    (
        "history",
        "show what changed: generations, members, leader, snapshots and restore tests",
        "agent.cli.history.command",
    ),
    ("switchover", "transfer etcd's leadership to another voter", "agent.cli.switchover.command"),
    ("snapshot", "take, list, verify, prune or test snapshots, or read their keys", "agent.cli.snapshot.command"),
    ("space", "show which prefixes fill the database, and when its quota is reached", "agent.cli.space.command"),
    (
        "give-back",
        "write deleted keys, or a Kubernetes namespace, back to the running cluster",
        "agent.cli.give_back.command",
    ),
    ("recover", "recover manually: exclude lost instances, or start the next generation", "agent.cli.recover.command"),
    ("adopt", "move a running cluster into this group, without downtime", "agent.cli.adopt.command"),
    ("release", "move the cluster to members without an agent, without downtime", "agent.cli.adopt.release"),
    ("hold", "pause or resume changes to the cluster; etcd and snapshots continue", "agent.cli.hold"),
    ("quarantine", "list or delete quarantined data directories", "agent.cli.quarantine"),
    ("volumes", "list or delete the data volumes that outlive their instances", "agent.cli.volumes.command"),
    ("upgrade", "plan an etcd upgrade, or downgrade by one minor version", "agent.cli.upgrade.command"),
    ("config", "check or show the settings, or print an example file", "agent.cli.config"),
    ("iam-policy", "print the IAM policy of an instance, a viewer or an operator", "agent.cli.iam_policy"),
    ("doctor", "check this machine for problems that would affect the agent", "agent.cli.doctor.command"),
    ("tls", "show or rotate the certificate authority, or issue client certificates", "agent.cli.tls.command"),
    ("auth", "show etcd's authentication, or switch it on or off", "agent.cli.auth.command"),
    (
        "new-volume",
        "check whether EC2 created a volume for this launch of the instance",
        "agent.cli.volumes.new_volume",
    ),
    ("lab", "run a whole cluster on this computer, on an emulated AWS", "agent.lab.commands.main"),
    ("completion", "print a completion script for bash or zsh", "agent.cli.completion"),
)
"""The name, one-line help and module of each command, in the order of `--help`."""


NO_ROOM = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)
"""Errors of standard output. Those of other files are translated where they occur."""


def main(argv: Sequence[str] | None = None) -> int:
    """Run one command and return its exit code."""
    with escaping():
        return _dispatch(sys.argv[1:] if argv is None else argv)


def _dispatch(argv: Sequence[str]) -> int:
    args = parser_for([each for each in argv if not each.startswith("-")][:1]).parse_args(argv)
    try:
        code: int = args.command(args)
        sys.stdout.flush()
    except SettingsError as error:
        from agent.cli.shared.settings_arguments import print_problems

        return print_problems(error, as_json=getattr(args, "json", False))
    except CallError as trouble:
        print(one_line(f"etcd-asg-agent: {trouble}"), file=sys.stderr)
        return EXIT_FAILED
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    except OSError as error:
        if error.errno in NO_ROOM:
            print(f"etcd-asg-agent: the output is incomplete: {error.strerror}", file=sys.stderr)
        elif not isinstance(error, BrokenPipeError):  # which means that the reader has closed the pipe
            raise
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # or the flush at exit fails again
        return EXIT_FAILED
    return code


def parser_for(chosen: Collection[str]) -> argparse.ArgumentParser:
    """Return a parser that lists all commands, but knows the arguments of only the chosen ones."""
    parser = SuggestingParser(
        "etcd-asg-agent", description=DESCRIPTION, epilog=EPILOG, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--version", action="version", version=f"%(prog)s {__version__}")
    commands = parser.add_subparsers(metavar="COMMAND", required=True)
    for name, text, module in COMMANDS:
        if name not in chosen:
            commands.add_parser(name, help=text)
        elif name == "lab":  # the lab creates its own parser
            lab = _import(module)
            lab.add_parser(commands).set_defaults(command=lab.main)
        else:
            _import(module).add_arguments(commands.add_parser(name, help=text))
    return parser


def _import(module: str) -> ModuleType:
    """Import a module and keep the garbage collector away from it. Modules are never garbage, and scanning is slow."""
    if module not in sys.modules:
        gc.disable()
        try:
            import_module(module)
            gc.freeze()
        finally:
            gc.enable()
    return sys.modules[module]
