"""The retention under which a missing backup is judged: the least that any agent may have applied.

A backup counts as lost only if no agent may have expired it. So every `policy` in this folder has that retention.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace

from agent.model.bucket.snapshot import ListedSnapshot, SnapshotName
from agent.model.policy import Policy
from agent.summary.evidence import Target
from agent.summary.values import AgentState
from agent.summary.views import LEAST_POSSIBLE, AgentAnswer, Retention


def retention_of(policy: Policy) -> Retention:
    return Retention(policy.keep_newest, policy.keep_hourly, policy.keep_daily)


def with_retention(policy: Policy, retention: Retention) -> Policy:
    return replace(policy, keep_newest=retention.newest, keep_hourly=retention.hourly, keep_daily=retention.daily)


def least(*retentions: Retention) -> Retention:
    """Return the lowest value of each setting."""
    return Retention(
        newest=min(retention.newest for retention in retentions),
        hourly=min(retention.hourly for retention in retentions),
        daily=min(retention.daily for retention in retentions),
    )


def retention_in_fleet(asked: Collection[Target], answers: Mapping[str, AgentAnswer]) -> Retention:
    """Return the least retention that an agent may apply now.

    `asked` has the instances that the summary has asked for their views, and `answers` has the results by instance.
    """
    # Only the agents of members expire backups. Such an agent may run unless EC2 lists its instance as one on which no
    # agent is `expected`, such as a stopped one.
    members = [target for target in asked if target.member is not None and not target.member.is_unmanaged]
    running = (target.instance for target in members if target.machine is None or target.machine.expected)

    # An agent that gives no view may still run, with any settings. Only one that is down surely expires nothing.
    of_members = (answers.get(name, AgentAnswer(AgentState.UNKNOWN)) for name in running)
    if not members or any(answer.view is None and answer.state is not AgentState.DOWN for answer in of_members):
        return LEAST_POSSIBLE

    # An agent without a member counts too, which can only lower the result.
    stated = [answer.view.retention for answer in answers.values() if answer.view is not None]
    return least(*stated) if stated else LEAST_POSSIBLE


def counted_by_retention(listed: Iterable[ListedSnapshot]) -> set[SnapshotName]:
    """Return the snapshots that retention may have counted: those with a manifest (`committed`), and the bad ones.

    Before a bad snapshot was marked, it may have made an older one expire.
    """
    return {snapshot.name for snapshot in listed if snapshot.committed or snapshot.bad}
