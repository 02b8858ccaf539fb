"""`etcd-asg-agent iam-policy`: the policy that the instance role needs for these settings, and not a word more."""

from __future__ import annotations

import argparse
import json
from typing import TYPE_CHECKING

from agent.aws.permissions import policy
from agent.cli.config import add_settings_arguments, load_settings
from agent.daemon.wiring import scope_of

if TYPE_CHECKING:
    Commands = argparse._SubParsersAction[argparse.ArgumentParser]  # noqa: SLF001 - what add_subparsers returns

ABOUT = """Prints JSON, as `aws iam put-role-policy --policy-document` takes it: a statement for every kind of call that
the agent makes with these settings. Lifecycle hooks are answered for groups that carry discovery.tags; where the groups
themselves carry no tags, name them with --group. A line in the agent's log about a denied call names the statement."""


def add_parser(commands: Commands) -> None:
    """`iam-policy`, beside the other commands."""
    parser = commands.add_parser(
        "iam-policy", help="print the instance role's policy for these settings", description=ABOUT
    )
    add_settings_arguments(parser)
    parser.add_argument(
        "--group", action="append", default=[], metavar="NAME", help="an Auto Scaling group; repeatable"
    )
    parser.add_argument(
        "--partition", default="aws", choices=("aws", "aws-cn", "aws-us-gov"), help="default: %(default)s"
    )
    parser.set_defaults(command=show_policy)


def show_policy(args: argparse.Namespace) -> int:
    """For a script or a person: nothing but the policy on standard output."""
    print(json.dumps(policy(scope_of(load_settings(args), tuple(args.group), args.partition)), indent=2))
    return 0
