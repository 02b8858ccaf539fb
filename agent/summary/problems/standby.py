"""States which instances an operator has put in Auto Scaling's Standby. That has nothing to do with a standby learner.

Their members go on serving. But their group neither checks nor replaces them, and has usually lowered its desired
capacity by their number, which the wanted voters follow. The operator has chosen that, so it degrades nothing.
"""

from collections.abc import Iterator

from agent.model.aws.fleet import LIVE, InstanceState
from agent.model.aws.lifecycle import STANDBY, exit_standby
from agent.model.decision.advice import AS_ADMINISTRATOR, Step, repair
from agent.model.units import all_of
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.values import Problem, Summary
from agent.summary.views import Machine
from agent.summary.wording import listed


def of_standby(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield one problem for all instances in Standby, with their way back into service."""
    staying = (machine for machine in evidence.machines if machine.state in LIVE and not machine.outsider)
    machines = sorted((machine for machine in staying if machine.lifecycle in STANDBY), key=lambda it: it.instance)
    if names := [machine.instance for machine in machines]:
        what = f"{listed(names)} {'is' if len(names) == 1 else 'are'} in Standby"
        consequence = f"the group neither counts nor replaces {'it' if len(names) == 1 else 'them'}"
        problem = Kind.STANDBY.problem(what, consequence, joined_by=", so ", instances=names, degrades=False)
        yield problem.advising(*_ways_back(machines, summary))


def _ways_back(machines: list[Machine], summary: Summary) -> Iterator[Step]:
    """Yield a step for each group's instances that are fit for service, and a warning for the others."""
    # The group checks an instance's health again as soon as it is back in service, and may then delete a needed disk.
    failing = {row.instance for row in summary.members if row.member is not None and not row.works}
    unfit = [each.instance for each in machines if each.state != InstanceState.RUNNING or each.instance in failing]

    by_group: dict[str | None, list[str]] = {}
    for machine in machines:
        if machine.instance not in unfit:
            by_group.setdefault(machine.standby_in, []).append(machine.instance)

    for group, names in by_group.items():
        what = f"{AS_ADMINISTRATOR}, return {all_of(names)} to service"
        command = exit_standby(group, names) if group else ()
        yield repair(what, *names, only_if="Standby is no longer needed", by_hand=command)
    if unfit:
        danger = "in service, the group terminates a stopped or unhealthy instance"
        yield repair(f"keep {all_of(unfit)} in Standby until repaired: {danger}", *unfit)
