"""`etcd-asg-agent iam-policy`: prints the least IAM policy that the instance role needs for these settings."""

from __future__ import annotations

import argparse
import json

from agent.aws.permissions import policy
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.wiring.iam_scope import iam_scope

DESCRIPTION = """\
Prints JSON for `aws iam put-role-policy --policy-document`, with one statement for each kind of call that the agent
makes with these settings. The policy allows completing lifecycle hooks in groups that have discovery.tags. If the
groups lack these tags, name them with --group. When AWS denies a call, the agent's log names the statement."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    add_settings_arguments(parser)
    parser.add_argument(
        "--group", action="append", default=[], metavar="NAME", help="an Auto Scaling group; repeatable"
    )
    parser.add_argument(
        "--partition", default="aws", choices=("aws", "aws-cn", "aws-us-gov"), help="default: %(default)s"
    )
    parser.set_defaults(command=show_policy)


def show_policy(args: argparse.Namespace) -> int:
    """Print the policy, and nothing else, on standard output."""
    print(json.dumps(policy(iam_scope(load_settings(args), tuple(args.group), args.partition)), indent=2))
    return 0
