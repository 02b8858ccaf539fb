"""Finds the instances whose etcd is of a newer line than this agent supports, or would stop a recovery.

The agents let no untested line in, but an agent of another release may have done so. The cluster serves in spite of
these problems, so it is not degraded.
"""

from collections.abc import Iterator

from agent.model.decision.advice import repair
from agent.model.decision.reasons import Reason
from agent.model.etcd.version_advice import what_to_install
from agent.model.etcd.versions import WHAT_IS_UNTESTED, fatal_bug, is_newer_minor, is_untested
from agent.model.units import all_of, counted
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.problems.instances import ABOUT_THE_SETUP
from agent.summary.values import Problem, Summary
from agent.summary.views import AgentView
from agent.summary.wording import listed


def of_untested_etcd(summary: Summary) -> Iterator[Problem]:
    """Yield one problem for all such members."""
    running = {row.instance: row.etcd_version or "" for row in summary.members}
    untested = {name: version for name, version in running.items() if is_untested(version)}
    if not untested:
        return

    names = sorted(untested)
    where = names[0] if len(names) == 1 else counted(len(names), "member")
    versions = all_of(sorted(set(untested.values())))
    what = f"etcd {versions} on {where} is newer than the agent supports"
    step = repair("upgrade the agent to a release that supports this etcd: see docs/tasks/upgrade.md", *names)
    yield Kind.UNTESTED_ETCD.problem(what, WHAT_IS_UNTESTED, degrades=False).advising(step)


def of_unfit_etcd(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield each reason why an installed etcd could not restore or join, with the instances that have it."""
    # An agent may remember the manifest of an older snapshot, such as one from before a downgrade.
    newest = summary.backups.snapshots and summary.backups.snapshots.newest
    manifests = (view.snapshot for view in evidence.views if view.snapshot)
    needed = max((known.etcd_version for known in manifests if newest and known.name == newest.name), default="")

    # An agent that has already met the fault reports it itself.
    terminating = {row.instance for row in summary.members if row.terminating}
    by_fault: dict[tuple[str, str], list[str]] = {}
    for view in evidence.views:
        if view.instance not in terminating and view.activity.entry not in {*ABOUT_THE_SETUP, Reason.NEWER_SNAPSHOT}:
            for fault in _faults(view, needed):
                by_fault.setdefault(fault, []).append(view.instance)

    for (why, fix), names in by_fault.items():
        what = f"a replacement or a recovery could fail on {listed(names)}"
        yield Kind.CANNOT_HEAL.problem(what, why, instances=names, degrades=False).advising(repair(fix, *names))


def _faults(view: AgentView, needed: str) -> Iterator[tuple[str, str]]:
    """Yield each fault of this instance's etcd, with its fix. `needed` is the version of the newest snapshot."""
    installed = view.installation.etcd_version if view.installation else ""
    if is_newer_minor(needed, installed):
        why = f"a lost quorum needs etcd {needed} for the newest snapshot, and {installed} is installed"
        yield why, f"install etcd {needed} or later, also in the image. After a downgrade, take a snapshot instead"
    if bug := fatal_bug(installed):
        yield f"etcd {installed} {bug}", what_to_install(installed)
    yield from ((str(flag), f"for {flag.flag} in the settings: {flag.fix}") for flag in view.refused_flags)
