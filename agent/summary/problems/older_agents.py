"""Names the agents that are older than the oldest release that this one works beside.

Their views are not read, so the summary lacks what only they know. That degrades the cluster: a script that waits for
`status --check` must not take a skipped release for a finished upgrade.
"""

from collections.abc import Iterator, Sequence

from agent.model.decision.advice import repair
from agent.model.releases import OLDEST_RELEASE
from agent.summary.problem_kinds import Kind
from agent.summary.values import AgentState, Problem, Summary
from agent.summary.wording import listed


def older_agents(summary: Summary) -> list[str]:
    """Return the instances on which such an agent runs."""
    # The address of a terminated instance may have passed to an instance of another cluster.
    return [row.instance for row in summary.members if row.agent is AgentState.OLDER and not row.is_gone]


def of_older_agents(instances: Sequence[str]) -> Iterator[Problem]:
    """Yield one problem for the older agents on these instances, unless there is none."""
    if not instances:
        return

    agents, are, them = ("agent", "is", "it") if len(instances) == 1 else ("agents", "are", "them")
    what = f"the {agents} on {listed(instances)} {are} older than {OLDEST_RELEASE}"
    step = repair(f"upgrade {them} to {OLDEST_RELEASE} first, and only then to a later release", *instances)
    yield Kind.OLDER_AGENT.problem(what, instances=instances).advising(step)
