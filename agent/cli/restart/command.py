"""`etcd-asg-agent restart [INSTANCE …]`: restarts the members' etcd in turn, the leader last.

This module has the flags, the confirmation and the output. `agents.py` reads the facts, `plan.py` chooses the members
and their order, and `turns.py` has each member restarted by its agent.
"""

import argparse
from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from agent.cli.restart import plan
from agent.cli.restart.agents import Agents, HttpAgents, notices_of_members
from agent.cli.restart.turns import Turns, why_busy
from agent.cli.shared import console
from agent.cli.shared.confirming import Concern, confirmed, require_word, subject
from agent.cli.shared.operator_input import timeout_argument
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings, same_cluster
from agent.cli.shared.whoami import whoami
from agent.model.faults import NothingChanged
from agent.summary.values import Role, Summary
from agent.telemetry.json_values import plain
from agent.wiring.clients import Wiring

DESCRIPTION = """\
Restarts etcd on one member after another, for example to apply new settings
that the agents have loaded. Each must serve for 10 s before the next stops. The
leader goes last, and transfers its leadership first. Clients of the member that
restarts have to retry on another. The agents do the work, so it is safe to
interrupt this command. `--set` changes no member's settings: edit each
instance's file, and restart its agent first.

It refuses during a hold, while a member does not work, and with fewer than
three voters: one or two voters have no quorum while one restarts. It needs the
bucket and a route to the agents' HTTP port, but no access to etcd."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    parser.add_argument("instances", nargs="*", metavar="INSTANCE", help="only the members on these (default: all)")
    parser.add_argument("--dry-run", action="store_true", help="check, and show the order; change nothing")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    text = "how long to wait for each member (default: %(default)s)"
    parser.add_argument("--timeout", type=timeout_argument, default="10m", metavar="DURATION", help=text)
    add_settings_arguments(parser)
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(command=_restart)


def _restart(args: argparse.Namespace) -> int:
    settings = load_settings(args)
    clients = Wiring(settings).require_discovery()
    return restart_with(args, clients, HttpAgents(clients), whoami(), subject(settings))


def restart_with(args: argparse.Namespace, clients: Wiring, agents: Agents, who: str, cluster: str) -> int:
    """Check the cluster, show the plan, and carry it out. Only the result goes to standard output.

    This is the command with its clients passed in. `who` is the operator, and `cluster` names the cluster in words.
    """
    order = _read_order(clients, agents, args.instances)
    if args.dry_run:
        console.say(*_plan_lines(cluster, order))
    else:
        console.note(*_plan_lines(cluster, order))
        # The order is read again after the prompt. The command refuses if it then has an instance that was not shown.
        # A changed order, or fewer instances, need no new confirmation.
        order = confirmed(
            order,
            ask=partial(require_word, "restart", yes=args.yes),
            plan_again=lambda _: _read_order(clients, agents, args.instances),
            concerns=lambda planned: (
                Concern(target.instance, f"{target.instance} would restart too") for target in planned.targets
            ),
        )

    # A dry run builds the turns without running them, so it reports no member as restarted or gone.
    targets, summary, _ = order
    turns = Turns(
        agents=agents,
        bucket=clients.bucket,
        clock=clients.clock,
        who=who,
        nonce=clients.clock.nonce(),
        timeout=args.timeout,
        same_cluster=same_cluster(args),
        summary=summary,
    )
    if not args.dry_run:
        turns.run(targets)

    restarted = [target.instance for target in turns.restarted]
    gone = [target.instance for target in turns.gone]
    if args.json:
        console.result(
            {"dry_run": args.dry_run, "plan": plain(targets), "restarted": restarted, "left_the_cluster": gone}
        )
    elif args.dry_run:
        console.say(
            "Dry run: nothing was changed. Each agent checks flags, disk and ports only when its turn has come."
        )
    else:
        console.say(f"Restarted etcd on {', '.join(restarted) or 'no instance'}.")

    return 0


class _Order(NamedTuple):
    """The plan that the operator confirms."""

    targets: Sequence[plan.Target]  # in the order of their restarts
    summary: Summary  # the one that they were chosen from
    remarks: Sequence[str]  # what the restart applies, and warnings


def _read_order(clients: Wiring, agents: Agents, wanted: Sequence[str]) -> _Order:
    """Return the plan, from fresh facts. `wanted` are the instances that the operator has named; empty means all.

    Raise Refused if no restart may begin now, and Unavailable if no agent gives a summary.
    """
    summary = agents.summary()
    answers = {row.instance: agents.view(row.instance) for row in plan.members_of(summary)}
    notices = notices_of_members(agents, summary)
    targets = plan.choose(summary, answers, wanted, notices.found)
    if isinstance(targets, plan.NoRestart):
        raise NothingChanged(targets.why)
    # This run has written no request yet, so any request in the bucket is that of another run.
    if why := why_busy(clients.bucket.restart_request()):
        raise NothingChanged(why)

    # Find the settings that came from `--set` or from the environment. An operator may expect those of etcd to reach
    # the members, so the plan warns that they do not.
    given = [key for key in clients.settings.given if clients.settings.is_only_of_this_process(key)]
    return _Order(targets, summary, (*plan.effects(targets, answers, given), *notices.doubts))


def _plan_lines(cluster: str, planned: _Order) -> list[str]:
    """Return the plan as the operator sees it: the numbered members, those that are left out, and the remarks."""
    targets, summary, remarks = planned
    notes = {Role.LEADER: "the leader, which first transfers its leadership", Role.LEARNER: "a learner"}
    order = (
        f"  {number}. {target.instance}: {notes.get(target.role, 'a follower')}"
        for number, target in enumerate(targets, start=1)
    )
    left_out = (f"{row.instance} has no agent, and is left out." for row in summary.members if row.unmanaged)
    return [f"Restart etcd of {cluster}, in this order:", *order, *left_out, *remarks]
