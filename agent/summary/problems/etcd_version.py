"""Finds the members whose etcd is of a newer line than this agent supports.

The agents let no such line in, but an agent of another release may have done so. The cluster serves, so it is not
degraded.
"""

from collections.abc import Iterator

from agent.model.decision.advice import repair
from agent.model.etcd.versions import WHAT_IS_UNTESTED, is_untested
from agent.model.units import all_of, counted
from agent.summary.problem_kinds import Kind
from agent.summary.values import Problem, Summary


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
