"""Asks the operator to confirm a plan: with a yes, or with the cluster's name if the cluster may be alive.

`plan.risk` says why the plan may replace a live cluster, and is "" if it cannot. `Records` is the plan of `--records`.

    flags                              without a risk    with a risk
    none                               type "yes"        type the cluster's name
    --yes                              go on             refused
    --yes --replace-living-cluster     go on             go on
"""

from agent.cli.recover.machine import ThisMachine
from agent.cli.recover.plan.records.with_quorum import Records
from agent.cli.recover.plan.result import RecoveryPlan
from agent.cli.recover.request import Operator
from agent.cli.shared import console
from agent.cli.shared.confirming import NO_TERMINAL
from agent.model.faults import Refused


class Declined(Refused):
    """The operator has not typed the expected word.

    Callers catch this to print a result that says so, also as JSON. Other refusals of `confirm` end in an error.
    """


def confirm(plan: RecoveryPlan | Records, operator: Operator, here: ThisMachine) -> None:
    """Raise Declined unless the operator agrees, and Refused if there is neither a terminal nor the needed flag."""
    here.name_subject()  # prints the cluster, account and region that are about to change

    # `--yes` alone never replaces a cluster that may be alive.
    if operator.yes and (operator.replace_living or not plan.risk):
        return

    # The flags do not suffice, so the operator must be asked. That is impossible with `--yes`, or without a terminal.
    if operator.yes or operator.prompt is None:
        way = "pass --yes and --replace-living-cluster to do it anyway"
        replaces = "replaces" if _is_known_to_serve(plan) else "may replace"
        raise Refused(f"this {replaces} a live cluster ({plan.risk}): {way}" if plan.risk else NO_TERMINAL)

    if plan.risk:
        _warn(plan)

    what, word = ("the cluster's name", here.clients.policy.cluster) if plan.risk else ("yes", "yes")
    if operator.prompt(f"Type {what} to go on: ") != word:
        raise Declined("nothing was done: it was not confirmed")


def _is_known_to_serve(plan: RecoveryPlan | Records) -> bool:
    return isinstance(plan, RecoveryPlan) and plan.serves


def _warn(plan: RecoveryPlan | Records) -> None:
    """Print what is at stake if the cluster is alive."""
    if isinstance(plan, RecoveryPlan) and plan.is_lossless:  # a planned move to another site
        console.note("", f"YOU ARE ABOUT TO MOVE A CLUSTER: {plan.risk}.")
    else:
        # A plan that writes exclusions names no source: the agents then replace the cluster themselves.
        what = "EXCLUDE INSTANCES OF" if plan.exclusions else "REPLACE"
        which = "A LIVE CLUSTER" if _is_known_to_serve(plan) else "A CLUSTER THAT MAY BE ALIVE"
        console.note("", f"YOU ARE ABOUT TO {what} {which}: {plan.risk}.")
        # `plan.stops` is the cluster whose writes the command stops first. Without a stop, the old cluster goes on
        # acknowledging writes until its agents read the new record.
        is_stopped = isinstance(plan, RecoveryPlan) and plan.stops is not None
        unstopped = "ITS FUTURE WRITES, AND ALL DATA THAT THE NEW CLUSTER LACKS, WILL BE LOST."
        console.note("ITS WRITES STOP, AND ALL DATA THAT THE NEW CLUSTER LACKS IS LOST." if is_stopped else unstopped)
