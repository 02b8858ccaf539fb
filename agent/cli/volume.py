"""`etcd-asg-agent new-volume VOLUME`: whether a data volume was created for this launch of the instance.

The image's etcd-data-volume asks before it formats a volume that does not read as zeros. Needs no settings.
"""

from __future__ import annotations

import argparse
import math
import re
import sys
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    Commands = argparse._SubParsersAction[argparse.ArgumentParser]  # noqa: SLF001 - what add_subparsers returns

ASK_AGAIN_SECONDS = 5.0

DESCRIPTION = """\
Asks EC2 when this volume and this instance were created. Exit code 0: it was created for this launch, without a
snapshot, and this is the first boot, so that it cannot hold data yet. 1: it may hold data, or that is not known.
Changes nothing."""


def add_parser(commands: Commands) -> None:
    """`new-volume`, beside the other commands."""
    text = "say whether EC2 created a volume for this launch of the instance"
    parser = commands.add_parser("new-volume", help=text, description=DESCRIPTION)
    parser.add_argument("volume", type=_volume, metavar="VOLUME", help="its ID, such as vol-0123456789abcdef0")
    parser.add_argument(
        "--wait", type=_seconds, default=0, metavar="SECONDS", help="ask again for so long where there is no answer"
    )
    parser.add_argument("--boots", type=Path, help=argparse.SUPPRESS)
    parser.set_defaults(command=_new_volume)


def _volume(text: str) -> str:
    if not re.fullmatch(r"vol-[0-9a-f]{8,17}", text):
        raise argparse.ArgumentTypeError(f"{text!r} is no volume's ID, such as vol-0123456789abcdef0")
    return text


def _seconds(text: str) -> float:
    try:
        seconds = float(text)
    except ValueError:
        seconds = math.nan
    if not 0 <= seconds < math.inf:
        raise argparse.ArgumentTypeError(f"{text!r} is no number of seconds, such as 180")
    return seconds


def _new_volume(args: argparse.Namespace) -> int:
    from tenacity import Retrying, retry_if_exception, stop_after_delay, wait_fixed

    from agent.aws.volumes import BOOTS, attached_here
    from agent.model.faults import Refused, Unavailable
    from agent.model.known import UnknownReason
    from agent.model.volumes import why_not_new

    def may_pass(error: BaseException) -> bool:
        """Also a denial: a new role's policy takes a moment to be in force. Not what is wrong on this instance."""
        return isinstance(error, Unavailable) or (
            isinstance(error, Refused) and error.unknown.why is UnknownReason.DENIED
        )

    again = Retrying(
        retry=retry_if_exception(may_pass),
        stop=stop_after_delay(args.wait),
        wait=wait_fixed(ASK_AGAIN_SECONDS),
        reraise=True,
    )
    found = again(attached_here, args.volume, args.boots or BOOTS)
    why = why_not_new(found.volume, found.others, found.launch)
    if why is not None:
        raise Refused(f"{args.volume} may hold data: {why}")
    sys.stdout.write(f"{args.volume} was created for this launch of {found.launch.instance}\n")
    return 0
