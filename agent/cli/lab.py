"""`etcd-asg-agent lab`: runs the top folder `lab/`, which is in the wheel, but not in the packages for instances."""

import argparse
from importlib import import_module
from importlib.util import find_spec

from agent.cli.shared import console
from agent.cli.shared.exit_codes import EXIT_FAILED

NOT_INSTALLED = """\
The lab is not in the package for instances: it runs on your own Linux machine.
There, run `make lab` in a checkout, or install the wheel with its extra `lab`.
`etcd-asg-agent runbook lab` has the steps."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    if find_spec("lab"):
        import_module("lab.commands.main").add_arguments(parser)
        return

    # Every verb and option of the lab gets the same answer, so none of them may be a usage error.
    parser.description = NOT_INSTALLED
    parser.prefix_chars = "\0"
    parser.add_argument("words", nargs=argparse.REMAINDER, help=argparse.SUPPRESS)
    parser.set_defaults(command=_say_where_it_is)


def _say_where_it_is(_: argparse.Namespace) -> int:
    console.note(*NOT_INSTALLED.splitlines())
    return EXIT_FAILED
