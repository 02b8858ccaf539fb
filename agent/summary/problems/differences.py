"""Names the members whose data differs from the majority's, and says how to replace each.

The member is removed, and not its instance: that keeps the data for a look, and a kept volume would bring it back.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from agent.model.decision.advice import Advice, repair, run
from agent.model.etcd.comparison import difference_in_words
from agent.summary import steps
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.values import Problem, Role, Row, Summary


def with_difference(row: Row, evidence: Evidence) -> Row:
    """Return the row with its finding, by the agent that has known of a difference for longest.

    One agent is enough, because it has asked a majority. If wrong data has gained the majority since then, an agent
    with a shorter memory names the sound member.
    """
    by_agent = (view.differing for view in evidence.recent_views if view.differing)
    oldest = min(by_agent, key=lambda findings: min(each.since for each in findings), default=())
    finding = next((each for each in oldest if each.member == row.member), None)
    return row if finding is None else replace(row, differs_since=finding.since, differs_by=finding.offset)


def of_differences(summary: Summary) -> Iterator[Problem]:
    """Without a quorum no member can be removed, and its problem comes first."""
    for row in summary.members if summary.no_quorum_since is None else ():
        if row.differs_by is not None:
            what = f"{row.instance} {difference_in_words(row.differs_by)}"
            yield Kind.MEMBER_DIFFERS.problem(what, since=row.differs_since).advising(*_replace(row, summary))


def _replace(row: Row, summary: Summary) -> Advice:
    name = row.instance
    remove = f"etcd-asg-agent etcdctl member remove {row.member}"
    if row.unmanaged:
        return (repair(f"remove it with `{remove}`, and let it join again with an empty data directory", name),)
    advice = [run(remove, effect=f"the agent on {name} then quarantines the data, and joins again with a new copy")]
    successor = next(iter(steps.a_working_voter(summary)), None)
    if row.role is Role.LEADER and successor is not None:
        effect = "a leader copies its data to each member that joins"
        advice.insert(0, run(f"etcd-asg-agent switchover --to {successor}", effect=effect))
    return *map(steps.release, steps.cluster_holds(summary)), *advice
