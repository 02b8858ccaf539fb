"""`etcd-asg-agent hold [on --why TEXT | off]`: sets, releases or shows the hold.

It uses only the bucket, so it works on any machine with AWS credentials.
"""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Callable
from datetime import datetime
from typing import TYPE_CHECKING

from agent.cli.shared.exit_codes import EXIT_USAGE
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.cli.shared.whoami import whoami
from agent.model.hold import HOLD_TAG, Hold
from agent.model.units import duration
from agent.system.terminal import one_line
from agent.telemetry.json_values import plain

if TYPE_CHECKING:
    from agent.bucket.client import S3Bucket
    from agent.interfaces import Clock


DESCRIPTION = f"""\
Paused during a hold: adding, promoting and removing members; forming, recovering and defragmenting the cluster;
completing lifecycle hooks (heartbeats keep them from timing out).
Not paused: etcd keeps serving, and is restarted on its own data if it exits; snapshots and restore tests continue;
members of a replaced generation are fenced.

The hold is stored as hold.json in the bucket. Agents read it right before each action that a hold pauses, so no such
action starts after `hold on` returns. A request that was already sent to AWS or etcd may still complete.

The tag {HOLD_TAG} also sets a hold, until it is removed. Its value is the reason; `off` sets no hold.
On an Auto Scaling group it holds the cluster, and agents that read the groups notice it within timing.groups_interval
(5 min by default). On an instance it holds only the agent of that instance."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("state", nargs="?", choices=("on", "off"), help="omit it to show the current hold")
    parser.add_argument("--why", default="", metavar="TEXT", help="the reason, shown with the hold; required for `on`")
    parser.add_argument("--who", default="", metavar="NAME", help="the operator's name to record (default: user@host)")
    add_settings_arguments(parser)
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(command=_hold)


def _hold(args: argparse.Namespace) -> int:
    from agent.system.clock import SystemClock
    from agent.wiring.clients import Wiring

    return hold_with(args, lambda: Wiring(load_settings(args)).bucket, args.who or whoami(), SystemClock())


def hold_with(args: argparse.Namespace, connect: Callable[[], S3Bucket], who: str, clock: Clock) -> int:
    """Check the arguments, and run `hold`."""
    if args.state == "on" and not args.why.strip():
        print("etcd-asg-agent: hold on needs --why, so that other operators see the reason", file=sys.stderr)
        return EXIT_USAGE
    return hold(connect(), args.state, who, args.why, clock.wall().replace(microsecond=0), as_json=args.json)


def hold(store: S3Bucket, state: str | None, who: str, why: str, now: datetime, *, as_json: bool) -> int:
    """Set or release the hold if `state` is given, then print it. A new hold replaces an existing one."""
    if state == "on":
        store.put_on_hold(Hold(who, why, now))
    elif state == "off":
        store.release(who, why, now)
    found = store.hold()
    if as_json:
        print(json.dumps({"held": found is not None, "hold": plain(found)}, indent=2))
    else:
        print(
            "The cluster is not held."
            if found is None
            else one_line(f"The cluster is {found}{_age_suffix(found, now)}")
        )
        if found is None:
            print(f"This command reads only the bucket: `status` shows a hold by the tag {HOLD_TAG}.", file=sys.stderr)
    return 0


def _age_suffix(found: Hold, now: datetime) -> str:
    return "" if found.since is None else f" ({duration(now - found.since)} ago)"
