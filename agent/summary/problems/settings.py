"""Finds the settings that an operator has changed, but that are not in force yet.

A setting passes from the file to the agent when the agent restarts, and on to etcd when etcd restarts. Each agent's
view shows both gaps: `settings_file.changed` has the settings that the agent has not loaded, and `restart.applies` has
those that the agent has loaded and its etcd has not.

None of these problems degrades the cluster. A script that restarts one member at a time waits in between for
`status --check` to pass, which it never would while the other members' restarts are due.
"""

from collections.abc import Iterator, Mapping, Sequence

from agent.decide.shared.fitness import RESTART
from agent.model.commands import PROGRAM
from agent.model.decision.advice import Step, repair, run
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.values import Problem, Summary
from agent.summary.wording import listed

CHECK = "`etcd-asg-agent config check`"
MOST_NAMED = 3
"""How many changed settings a problem names. It counts the rest."""


def of_invalid_files(evidence: Evidence) -> Iterator[Problem]:
    """Yield the instances whose settings file no longer loads.

    Their agents would exit at their next start, and nothing else starts etcd.
    """
    faults = {view.instance: view.settings_file.fault for view in evidence.views if view.settings_file.fault}
    if names := sorted(faults):
        what = f"{listed(names)} would not return from a reboot: the settings do not load"
        fix = f"correct the settings file there until {CHECK} passes. Until then, restart no such agent or instance"
        problem = Kind.SETTINGS_INVALID.problem(what, faults[names[0]], instances=names, degrades=False)
        yield problem.advising(repair(fix, *names))


def of_pending_restarts(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield the restarts that are due. The agents' come first, so that one restart of etcd then applies everything."""
    unloaded = {view.instance: view.settings_file.changed for view in evidence.views if view.settings_file.changed}
    if names := sorted(unloaded):
        what = f"the agent on {listed(names)} needs a restart to load changed settings"
        load = f"run {CHECK} there, then `systemctl restart etcd-asg-agent`: etcd keeps running"
        undo = repair("undo it: a reboot would apply it too", *names, only_if="the change is a mistake")
        problem = Kind.AGENT_RESTART_DUE.problem(what, _changes(unloaded), instances=names, degrades=False)
        yield problem.advising(repair(load, *names), undo)

    outdated = _outdated(summary, evidence)
    if names := sorted(outdated):
        what = f"etcd on {listed(names)} needs a restart to apply changes"
        problem = Kind.ETCD_RESTART_DUE.problem(what, _changes(outdated), instances=names, degrades=False)
        yield problem.advising(_restart(names, summary))


def step_to_raised_quota(instance: str, summary: Summary, evidence: Evidence) -> Step | None:
    """Return the step that restarts etcd, if that would raise the quota on this instance. Otherwise return None.

    `database_space.py` advises this step for a database that is too large. The step covers every member whose restart
    is due.
    """
    # `installation` has the quota of the agent's settings, and the view itself that of the running etcd.
    is_raised = any(
        view.instance == instance and view.installation is not None and view.installation.quota_bytes > view.quota_bytes
        for view in evidence.views
    )
    outdated = _outdated(summary, evidence)
    return _restart(sorted(outdated), summary) if is_raised and instance in outdated else None


def _outdated(summary: Summary, evidence: Evidence) -> dict[str, tuple[str, ...]]:
    """Return which settings a restart of etcd would change, by instance.

    A terminating member is left out, and so is one whose agent does not say what a restart would change.
    """
    staying = {row.instance for row in summary.members if row.member is not None and not row.terminating}
    restarts = {view.instance: view.restart for view in evidence.views if view.instance in staying}
    return {name: restart.applies for name, restart in restarts.items() if restart.applies}


def _restart(names: Sequence[str], summary: Summary) -> Step:
    """Return the step that restarts etcd on these instances."""
    # The command `restart` refuses unless the other voters are a quorum, which they are not with one or two voters.
    voters = sum(row.votes for row in summary.members)
    others_are_a_quorum = voters - 1 >= RESTART.enough(voters)
    if not others_are_a_quorum:
        by_hand = "run `systemctl stop etcd` there, one instance at a time: its agent starts etcd with the new settings"
        return repair(f"{by_hand}. Clients are not served meanwhile", *names)

    # Without names, `restart` restarts every member.
    is_every_member = len(names) == sum(row.member is not None for row in summary.members)
    command = (PROGRAM, "restart", *(() if is_every_member else names))
    return run(command, effect="it applies the new settings to one member at a time")


def _changes(by_instance: Mapping[str, Sequence[str]]) -> str:
    """Return the settings that have changed on any instance, in words: "a, b, c and 2 more"."""
    changed = sorted({name for names in by_instance.values() for name in names})
    more = f" and {len(changed) - MOST_NAMED} more" if len(changed) > MOST_NAMED else ""
    return ", ".join(changed[:MOST_NAMED]) + more
