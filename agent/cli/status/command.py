"""`etcd-asg-agent status`: prints the cluster's summary, and the latest round of one agent.

On an instance it asks only the local agent. If that agent does not answer or is too old, or the cluster was named,
`fallback.py` gets the status in another way. Only then are the rules and the clients imported, so that the usual
case starts quickly. Both ways give a `Shown`: the status as a JSON document and as lines, and what went wrong.
"""

import argparse
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

from agent.cli.shared import console
from agent.cli.shared.colours import print_text
from agent.cli.shared.exit_codes import EXIT_FAILED
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.cli.status.screen import Layout, Shown, screen
from agent.model.faults import Unavailable
from agent.settings.schema import Settings
from agent.summary.display.document import summary_in
from agent.summary.values import Health
from agent.system.clock import SystemClock
from agent.wiring.status_client import ask_local_agent

# It loads the rules and the clients, which `status` needs only if no agent answers.
lazy from agent.cli.status.fallback import Fallback

DESCRIPTION = """\
Shows whether the cluster is healthy, what is wrong and what to do; then its
members and backups, what the agent on this instance does, and the last changes.
If that agent is down, this command reads etcd, EC2 and the bucket itself, and
exits with 1. Off an instance it asks the cluster's agents. If none answers, it
shows what EC2 and the bucket know, and what it could not see; with a settings
file it then exits with 1."""

CHECK_EXITS = {Health.HEALTHY: 0, Health.DEGRADED: 3, Health.NO_QUORUM: 4, Health.UNKNOWN: EXIT_FAILED}
WATCH_INTERVAL = timedelta(seconds=2)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    add_settings_arguments(parser)
    parser.add_argument("--json", action="store_true", help="print JSON; with --watch, one line each time")
    more = "also show an idle agent's decision, and every hazard during an incident"
    parser.add_argument("-v", "--verbose", action="store_true", help=more)
    mode = parser.add_mutually_exclusive_group()
    codes = "exit with 0 if healthy, 3 if degraded, 4 without a quorum, 1 if unknown or the agent is down"
    mode.add_argument("--check", action="store_true", help=codes)
    mode.add_argument("--watch", action="store_true", help="refresh every two seconds, until Ctrl-C")
    parser.set_defaults(command=show_status)


def show_status(args: argparse.Namespace) -> int:
    """Print the status once, and return the exit code. With `--watch`, print it until Ctrl-C."""
    statuses = _statuses(load_settings(args), args)
    while args.watch:  # ends only by KeyboardInterrupt, and ignores each exit code
        _show(next(statuses), args)
        SystemClock().sleep(WATCH_INTERVAL)
    return _show(next(statuses), args)


def _show(shown: Shown, args: argparse.Namespace) -> int:
    """Print the status, and return the exit code. Only with `--check` does the cluster's health affect that code."""
    status = shown.document  # None: nothing could be read
    if args.watch and not args.json:
        console.clear_screen()
    if status is not None and args.json:
        console.result(status, in_one_line=args.watch)
    elif status is not None:
        for line in shown.lines:
            print_text(line)

    if shown.warning:
        console.note(f"warning: {shown.warning}")
    # `trouble` is why the command fails. It can come with a status, as when the local agent is down and the command has
    # read the facts itself.
    if status is None or shown.trouble:
        console.note(f"etcd-asg-agent: {shown.trouble}")
        return EXIT_FAILED

    summary = summary_in(status)
    return CHECK_EXITS[Health.UNKNOWN if summary is None else summary.health] if args.check else 0


def _statuses(settings: Settings, args: argparse.Namespace) -> Iterator[Shown]:
    """Yield a fresh status each time: the local agent's if it answers, and otherwise that of `Fallback`."""
    fallback = None  # made when it is first needed, and kept, so that `--watch` reuses its session of AWS
    while True:
        layout = Layout(args.verbose, console.terminal_width())  # anew, because a watched window may be resized

        # `local` is one of three things:
        # - a dictionary: the local agent's status;
        # - Unavailable: why that agent gave none;
        # - None: the cluster was named, as by `--cluster`, so there is no local agent to ask.
        local = None if settings.named else _local_status(settings)
        if isinstance(local, dict):
            # Another cluster's agent may listen at this address. Its status is shown, but with a warning.
            ours = settings.cluster.name
            theirs = local.get("cluster", settings.cluster.name)
            mismatch = f"the agent at http.listen is of cluster {theirs}, but the settings name {ours}"
            yield Shown(local, screen(local, layout=layout), warning="" if theirs == ours else mismatch)
            continue

        fallback = fallback or Fallback(settings, args)
        yield fallback.status(local, layout)


def _local_status(settings: Settings) -> dict[str, Any] | Unavailable:
    """Return the local agent's status with a newly made summary, or else why it gave none."""
    try:
        return ask_local_agent(settings, fresh=True)
    except Unavailable as trouble:
        return trouble
