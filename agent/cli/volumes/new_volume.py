"""`etcd-asg-agent new-volume VOLUME`: checks whether a data volume was created for this launch of the instance.

A new EBS volume may read as random bytes, just like one with encrypted data. So the image's boot script
(packer/image/data_volume.py) runs this command before it formats a volume that does not read as zeros. Any exit code
but 0 keeps the script from formatting, so a failed check destroys nothing.

There are two checks, both in `plan/freshness.py`:

- A kept volume that `volumes attach` has created is judged by its tags and its ledger. The ledger is in the bucket, so
  only this check needs the settings.
- Any other volume is judged as one of the launch template: by when it was created and attached, and by earlier boots.
"""

import argparse
import re
from pathlib import Path

lazy from tenacity import Retrying, retry_if_exception, stop_after_delay, wait_fixed

from agent.cli.shared import console
from agent.cli.shared.operator_input import wait_in_seconds
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.model.faults import Refused, Unavailable
from agent.model.ids import VOLUME_ID, InstanceId, VolumeId
from agent.model.known import UnknownReason
lazy from agent.cli.volumes.origin import BOOTS, attached_here
lazy from agent.cli.volumes.plan.freshness import why_kept_is_not_new, why_not_new
lazy from agent.wiring.clients import Wiring

RETRY_SECONDS = 5.0

DESCRIPTION = """\
Asks EC2 when the volume and this instance were created, and changes nothing.
Exit code 0: the volume cannot hold data, because it was created for this launch
without a snapshot and this is the first boot. Exit code 1: it may hold data, or
the check failed. A kept volume cannot hold data if `volumes attach` created it
and its ledger has no entry; only that check reads the settings, and it is wrong
if the bucket has lost the ledger."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    parser.add_argument("volume", type=volume_id, metavar="VOLUME", help="a volume ID, such as vol-0123456789abcdef0")
    parser.add_argument(
        "--wait",
        type=wait_in_seconds,
        default=0,
        metavar="SECONDS",
        help="how long to retry if AWS fails or denies the call",
    )
    parser.add_argument("--boots", type=Path, help=argparse.SUPPRESS)  # for tests: replaces `origin.BOOTS`
    add_settings_arguments(parser, for_units=True)  # only --config and --set: the command runs in a unit, at boot
    parser.set_defaults(command=_new_volume)


def volume_id(text: str) -> VolumeId:
    if not re.fullmatch(VOLUME_ID, text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a volume ID, such as vol-0123456789abcdef0")
    return VolumeId(text)


def _new_volume(args: argparse.Namespace) -> int:
    """Return 0 if the volume is provably new. Raise Refused if it may hold data."""

    def is_transient(error: BaseException) -> bool:
        """Return whether to retry. A denial counts, because a new role's policy takes a moment to apply."""
        return isinstance(error, Unavailable) or (
            isinstance(error, Refused) and error.unknown.why is UnknownReason.DENIED
        )

    retrying = Retrying(
        retry=retry_if_exception(is_transient),
        stop=stop_after_delay(args.wait),
        wait=wait_fixed(RETRY_SECONDS),
        reraise=True,
    )

    # Read what EC2 and the root disk say about the volume. Its tags choose the check.
    attached = retrying(attached_here, args.volume, args.boots or BOOTS)
    if attached.volume.is_kept:
        why_not = retrying(_why_kept_is_not_new, args, attached.launch.instance)
        text_if_new = "was created by `volumes attach`, and was never used"
    else:
        why_not = why_not_new(attached.volume, attached.others, attached.launch)
        text_if_new = f"was created for this launch of {attached.launch.instance}"

    if why_not is not None:
        raise Refused(f"{args.volume} may hold data: {why_not}")

    console.say(f"{args.volume} {text_if_new}")
    return 0


def _why_kept_is_not_new(args: argparse.Namespace, instance: InstanceId) -> str | None:
    """Return why the kept volume might hold data, or None if it is new. Only this check needs the settings."""
    settings = load_settings(args)
    if not settings.volumes.kept:
        return "it is a kept volume, and volumes.kept is not set"

    # `attached_here` does not return the volume's tags, which this check needs. So list the volume again.
    clients = Wiring(settings)
    volume = next((listed for listed in clients.ebs.attached_to(instance) if listed.id == args.volume), None)
    if volume is None:  # EC2's listing may lag. Unavailable makes the caller try again.
        raise Unavailable(UnknownReason.MALFORMED, f"EC2 does not list {args.volume} as attached to {instance}")
    return why_kept_is_not_new(volume, clients.ebs.owner, clients.bucket.volumes())
