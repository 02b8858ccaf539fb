"""`etcd-asg-agent iam-policy`: prints the least IAM policy that an instance, a person or an issuer needs.

The *holder* is the role that gets the policy. The *scope* is what the settings contribute: the bucket, the groups, the
keys, and the features that are on. `aws/permissions.py` makes the statements from those two. This module rejects a
scope that is not enough for the holder, and shortens a policy that is too long for IAM.
"""

import argparse
import json
import re
from typing import Any

from agent.aws.permissions import Holder, policy
from agent.cli.shared import console
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.model.faults import Refused
from agent.model.known import UnknownReason
from agent.wiring.iam_scope import iam_scope, persons_scope

DESCRIPTION = """\
Prints the policy that these settings need, as JSON for
`aws iam put-role-policy` or `aws iam create-policy`.

  instance  The instance role. When AWS denies a call, the agent's log names the
            statement.
  viewer    Runs clusters, status, members, plan, history, `snapshot list`,
            `volumes list`, and `hold` without arguments. Writes nothing, and
            reads neither etcd's data nor the certificate authority's key.
  operator  Runs every command, starts sessions on the cluster's instances, and
            enlarges or snapshots their volumes.
  issuer    Runs only `tls issue`. It can issue root's certificate, so it is
            root on etcd: give it to an operators' machine, never to an
            application.

The policy finds the cluster's groups by discovery.tags. If the groups lack
these tags, name them with --group. With --cluster or --region, an instance may
start or reboot others only in that region. Every other policy holds only there."""

NEEDS = {
    Holder.VIEWER: (),
    Holder.OPERATOR: ("tls.kms_key_id",),
    Holder.ISSUER: ("tls.kms_key_id",),
    Holder.INSTANCE: (
        "snapshots.drill_interval", "snapshots.archive_interval", "autoscaling.protect_voters",
        "autoscaling.replace_unhealthy", "dns.zone_id", "tls.kms_key_id", "load_balancer.target_groups", "volumes.kept",
        "volumes.kms_key_id",
    ),
}  # fmt: skip
"""The settings that shape each policy, besides those that every command needs.

With `--cluster`, the command fails unless the cluster has published each of them. List every setting that adds a
permission: otherwise this version's default would silently take the place of a value that was not published.
"""

PARTITIONS = {"cn-": "aws-cn", "us-gov-": "aws-us-gov"}
"""AWS's partitions other than "aws", by the beginning of a region's name."""

MANAGED_POLICY_CHARACTERS = 6144
INLINE_POLICY_CHARACTERS = 10240
"""IAM's limits, without white space. The second is for all inline policies of a role together."""

FAMILIES = (
    "autoscaling:Cancel",
    "autoscaling:Complete",
    "autoscaling:Record",
    "autoscaling:Resume",
    "autoscaling:Suspend",
    "autoscaling:Terminate",
    "cloudwatch:DescribeAlarms",
    "ec2:DescribeApplicationStatus",
    "ec2:DescribeVolumes",
)
"""Beginnings of actions that `_shortened` may write with a wildcard, as in `ec2:DescribeVolumes*`.

An operator's policy has every action that begins with one of these, so the wildcard allows it nothing more.
"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    parser.add_argument(
        "--for",
        dest="holder",
        default=Holder.INSTANCE.value,
        choices=[holder.value for holder in Holder],
        help="whose policy to print (default: %(default)s)",
    )
    add_settings_arguments(parser)
    parser.add_argument(
        "--group", action="append", default=[], metavar="NAME", help="an Auto Scaling group; repeatable"
    )
    parser.add_argument(
        "--partition", choices=("aws", *PARTITIONS.values()), help="default: that of --cluster or --region, or else aws"
    )
    parser.add_argument("--json", action="store_true", help="print JSON, as without it")
    parser.set_defaults(command=show_policy)


def show_policy(args: argparse.Namespace) -> int:
    """Print the policy, and nothing else, on standard output."""
    # 1. Find the scope. If a region is named, the whole scope of a holder other than the instance is limited to it.
    # With `--cluster` it also lists the groups by name, because any instance could publish wider discovery tags.
    holder = Holder(args.holder)
    settings = load_settings(args, NEEDS[holder])
    partition_of_region = next(
        (name for start, name in PARTITIONS.items() if settings.aws.region.startswith(start)), "aws"
    )
    scope_of = iam_scope if holder is Holder.INSTANCE else persons_scope
    scope = scope_of(settings, tuple(args.group), args.partition or partition_of_region)

    # 2. Refuse if the scope lacks what this holder acts on. `parameters` is the CA's path in Parameter Store.
    if holder is Holder.OPERATOR and not (scope.tags or scope.groups):
        why = "cannot tell which instances an operator may terminate and log in to"
        raise Refused(f"{why}: set discovery.tags, or name the cluster's groups with --group", UnknownReason.OURS)
    if holder is Holder.ISSUER and not scope.parameters:
        why = f'tls.mode is "{settings.tls.mode}": the cluster has its own CA only with "ca"'
        raise Refused(f"there is nothing to issue from, because {why}", UnknownReason.OURS)

    # 3. Make the policy and print it. The instance's policy is meant to be inline. It loses only its names, because
    # it lacks some actions of `FAMILIES`. The others should fit a managed policy, whose limit is lower.
    document = policy(scope, holder)
    if holder is Holder.INSTANCE and _size(document) > INLINE_POLICY_CHARACTERS:
        document = _without_names(document)
    if holder is not Holder.INSTANCE and _size(document) > MANAGED_POLICY_CHARACTERS:
        document = _shortened(document)
        if _size(_without_dashboard(document)) <= MANAGED_POLICY_CHARACTERS < _size(document):
            document = _without_dashboard(document)
            console.note("etcd-asg-agent: to fit a managed policy, it lacks the rights to open the module's dashboard")

    console.result(document)
    if settings.named is not None:  # with `--cluster`
        why = "it is made from published settings, which any instance can write"
        console.note(f"etcd-asg-agent: read the policy's resources before you attach it: {why}")

    size = _size(document)
    if holder is not Holder.INSTANCE and size > MANAGED_POLICY_CHARACTERS:
        console.note(
            f"etcd-asg-agent: the policy has {size} characters, and a managed policy may have "
            f"{MANAGED_POLICY_CHARACTERS}: add it to a role with `aws iam put-role-policy`, or divide its statements"
        )

    return 0


def _shortened(document: dict[str, Any]) -> dict[str, Any]:
    """Return the policy in fewer characters. It may still be too long.

    First the statements lose their names. Only if that is not enough do they also get the wildcards of
    `FAMILIES`, and lose the brackets around a single value.
    """
    shorter = _without_names(document)
    if _size(shorter) > MANAGED_POLICY_CHARACTERS:
        for statement in shorter["Statement"]:
            statement["Action"] = sorted(set(map(with_its_family, statement["Action"])))
            # IAM accepts a single value without the brackets of a list.
            statement |= {part: statement[part][0] for part in ("Action", "Resource") if len(statement[part]) == 1}
    return shorter


def _without_dashboard(document: dict[str, Any]) -> dict[str, Any]:
    """Return the policy without the dashboard's actions and its ARN, which no command needs."""
    of_dashboard = r'"(cloudwatch:(Get|List)\w+|arn:[\w-]+:cloudwatch::[^"]*)",'  # each has a successor in its list
    return dict(json.loads(re.sub(of_dashboard, "", json.dumps(document))))


def _without_names(document: dict[str, Any]) -> dict[str, Any]:
    """Return the policy without its statements' names (`Sid`), which grant nothing."""
    statements = [
        {key: value for key, value in statement.items() if key != "Sid"} for statement in document["Statement"]
    ]
    return document | {"Statement": statements}


def with_its_family(action: str) -> str:
    """Return the wildcard of the action's family, or the action itself if it is in none of `FAMILIES`."""
    return next((f"{family}*" for family in FAMILIES if action.startswith(family)), action)


def _size(document: object) -> int:
    """Return the number of characters that IAM counts: it ignores the white space of the layout."""
    return len(json.dumps(document, separators=(",", ":")))
