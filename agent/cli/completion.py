"""`etcd-asg-agent completion bash|zsh`: prints a script that completes commands, options, paths and runbook entries."""

import argparse
from collections.abc import Iterator
from pathlib import Path

lazy import shtab

from agent.cli.main import COMMANDS, parser_for
from agent.cli.runbook import command as runbook
from agent.cli.shared import console

DESCRIPTION = """\
Print a script that makes the shell complete commands, options, paths and
runbook entries.

The packages install both scripts; bash also needs the package bash-completion.
Otherwise add a line:
  to ~/.bashrc                  eval "$(etcd-asg-agent completion bash)"
  to ~/.zshrc, after compinit   eval "$(etcd-asg-agent completion zsh)\""""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    parser.add_argument("shell", choices=("bash", "zsh"), help="the shell that will run the script")
    parser.set_defaults(command=_completion)
    console.add_recorded_json(parser)


def all_parsers() -> list[argparse.ArgumentParser]:
    """Return the complete parser, and then that of every command and verb, in the order of `--help`."""
    return list(_with_subparsers(parser_for({name for name, _, _ in COMMANDS})))


def _with_subparsers(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    """Yield the parser, and then all parsers below it, depth first."""
    yield parser
    for action in parser._actions:  # noqa: SLF001 - argparse has no public list of a parser's arguments
        if isinstance(action.choices, dict):
            for subparser in action.choices.values():
                yield from _with_subparsers(subparser)


def _completion(args: argparse.Namespace) -> int:
    # An argument's metavar says how it is completed, in every command: ENTRY with the runbook's entries, DIR with
    # folders, and PATH or FILE with files. shtab reads the attribute `complete` of an argument.
    parsers = all_parsers()
    for action in (action for parser in parsers for action in parser._actions):  # noqa: SLF001
        if action.metavar == "ENTRY":
            action.choices = runbook.names()
        elif action.type is Path or action.metavar in ("PATH", "FILE", "DIR"):
            vars(action)["complete"] = shtab.DIRECTORY if action.metavar == "DIR" else shtab.FILE

    script = shtab.complete(parsers[0], args.shell)
    console.record(script=script)
    console.data(f"{script}\n")
    return 0
