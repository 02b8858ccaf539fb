"""Finds a database that is full or nearly so, and the next step that makes room.

The step follows from the sizes:

1. While the data is too large, delete keys and compact. No size shows that keys were deleted until they are compacted,
   so one advice has both.
2. While only a member's file is too large, defragment that member.
3. Once every file is below 90% of its quota, disarm the alarm NOSPACE. The agents use the same limit (`ROOM`).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import timedelta

from agent.decide.upkeep.maintenance import HINT, ROOM, is_safe_to_defragment
from agent.model.decision.advice import Advice, Step, repair, run
from agent.model.decision.reasons import Reason
from agent.model.etcd.cluster import MemberStatus
from agent.model.units import duration
from agent.summary import steps
from agent.summary.evidence import Evidence
from agent.summary.foreign_advice import unconfirmed
from agent.summary.problem_kinds import Kind
from agent.summary.problems import settings
from agent.summary.values import EtcdState, Problem, Role, Row, Summary

FILLING = 0.8
"""The share of its quota above which a database is a problem, as in the alert EtcdDatabaseNearlyFull."""
NEARLY_FULL = 0.9
"""The share from which it degrades the cluster."""
SAMPLE_EVERY = timedelta(minutes=5)
"""How often an agent samples a nearly full database for its largest prefix. An estimate is shown for twice as long."""

_ETCDCTL = "etcd-asg-agent etcdctl"
_DISARM = f"{_ETCDCTL} alarm disarm"
_RAISE_QUOTA = "raise etcd.quota_backend_bytes, then restart the agents and etcd"


def is_nearly_full(db_bytes: int, quota_bytes: int) -> bool:
    return db_bytes >= NEARLY_FULL * quota_bytes


def covers_alert_of(row: Row) -> bool:
    """Return whether `of_full` states the alert of this row's agent, so that the alert is no problem of its own.

    That is so if the agent alerts a full database, and its etcd answers, and thus shows whether the alarm still stands.
    """
    alerts = row.activity is not None and row.activity.entry == Reason.DATABASE_FULL
    return alerts and row.etcd is EtcdState.ANSWERS


def covered_labels(summary: Summary) -> list[str]:
    """Return the label of an agent's alert if the problem of a full database stands in for that alert.

    The metric `problem` still has that label then, because an operator's own alerting rules may rely on it.
    """
    is_full = any(map(Kind.DATABASE_FULL.matches, summary.problems))
    includes_an_alert = is_full and any(map(covers_alert_of, summary.members))
    return [str(Kind.AGENT_ALERTS.label)] if includes_an_alert else []


def of_full(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield the problem while the alarm NOSPACE stands, with the best advice that is known."""
    if not _has_alarm(summary):
        return

    # 1. What an operator would do next, by the sizes.
    too_large = _over(ROOM, summary)
    unmeasured = [row.instance for row in summary.members if row.member and None in (row.db_bytes, row.quota_bytes)]
    what = f"the database is full{_largest_prefix(summary, evidence)}"
    if too_large:
        by_hand = _to_shrink(too_large, summary, evidence)
    elif any(kind != "NOSPACE" for row in summary.members for kind in row.alarms):
        by_hand = (repair("resolve the other alarm first: disarming would end that too"),)
    elif unmeasured:
        by_hand = (repair(f"check that the database on {' and '.join(unmeasured)} has room, then run `{_DISARM}`"),)
    else:
        what = "the database has room again, but its alarm NOSPACE still stands"
        by_hand = (run(_DISARM, effect="it disarms the alarm, and etcd accepts writes again"),)

    # 2. An agent's alert has steps if the agent knows why it cannot make room. Prefer those steps, unless every
    # database is known to have room again.
    alerts = {row.instance: row.activity for row in summary.members if row.activity and covers_alert_of(row)}
    recent = {view.instance for view in evidence.recent_views}
    for name, alert in alerts.items():
        if alert.advice and (too_large or unmeasured):
            advice = alert.advice if name in recent else unconfirmed(alert.advice, name)
            # `decide/upkeep/maintenance.py` words the reason as "… the database is full …; <why no room is made>".
            why_no_room = alert.because.partition("; ")[2]
            yield Kind.DATABASE_FULL.problem(f"{what}; {why_no_room}").advising(*advice)
            return

    # 3. Wait for the agents if they will make room. An alert says that they will not.
    by_agents = () if alerts else _wait_for_agents(summary, evidence)
    yield Kind.DATABASE_FULL.problem(what).advising(*(by_agents or by_hand))


def of_nearly_full(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield a database that is over `FILLING` of its quota, unless it has raised the alarm."""
    filling = _over(FILLING, summary)
    if not filling or _has_alarm(summary):
        return

    nearly_full = _over(NEARLY_FULL, summary)
    share = NEARLY_FULL if nearly_full else FILLING
    name = (nearly_full or filling)[0].instance
    what = f"the database on {name} is over {share:.0%} of its quota{_largest_prefix(summary, evidence)}"
    problem = Kind.DATABASE_NEARLY_FULL.problem(what, degrades=bool(nearly_full))
    yield problem.advising(*_to_shrink(filling, summary, evidence))


def _has_alarm(summary: Summary) -> bool:
    return any("NOSPACE" in row.alarms for row in summary.members)


def _over(share: float, summary: Summary) -> list[Row]:
    """Return the members whose database file is over this share of their quota."""
    return [row for row in summary.members if _exceeds(row.db_bytes, share, row)]


def _exceeds(size_bytes: int | None, share: float, row: Row) -> bool:
    return bool(size_bytes and row.quota_bytes and size_bytes > share * row.quota_bytes)


def _has_too_much_data(summary: Summary) -> bool:
    """Return whether a defragmentation would leave the database over `FILLING` of its quota."""
    # Voters have the same data, so the lowest figure counts: etcd notices freed pages only at its next commit.
    measured = (row for row in summary.members if row.votes and row.db_bytes and row.quota_bytes)
    return all(_exceeds(row.db_in_use_bytes, FILLING, row) for row in measured)


def _wait_for_agents(summary: Summary, evidence: Evidence) -> Advice:
    """Return the wait for the agents, or no step if they will not make room (`maintenance.nospace`)."""
    all_answer = all(row.etcd is EtcdState.ANSWERS and not row.unmanaged for row in summary.members if row.member)
    if not evidence.policy.nospace or not all_answer:
        return ()

    frees = "take a snapshot, compact, defragment and disarm the alarm"
    wait = steps.wait(steps.AGENTS, frees, evidence.policy, plus=evidence.policy.maintenance_after)
    return wait, steps.if_late(repair(HINT))


def _to_shrink(too_large: Sequence[Row], summary: Summary, evidence: Evidence) -> Advice:
    """Return the next steps that shrink these members' files until they are no problem any more."""
    # If the agent's settings have a higher quota than etcd runs with, a restart of etcd is enough.
    if restart := settings.step_to_raised_quota(too_large[0].instance, summary, evidence):
        return (restart,)

    voters = sorted((row for row in too_large if row.votes), key=lambda row: row.role is Role.LEADER)  # leader last
    if not voters:
        name = too_large[0].instance
        return (repair(f"replace the learner {name}: etcd defragments only voters", name),)
    if not all(is_safe_to_defragment(row.etcd_version or "") for row in voters):
        return (repair(f"{_RAISE_QUOTA}: defragmenting may corrupt this version of etcd"),)
    if _has_too_much_data(summary):
        return _to_shrink_data(evidence)

    return (_defragment(voters, summary),)


def _to_shrink_data(evidence: Evidence) -> Advice:
    """Return the steps that delete and compact data. They are for a voter that has answered, so a revision is known."""
    revision = min(status.revision for status in evidence.statuses.values() if isinstance(status, MemberStatus))
    # The screen joins consecutive steps with the same sentence, so these two commands show as one block.
    shows = "it shows which keys, or old revisions, fill the database"
    return (
        run("etcd-asg-agent snapshot take", effect=shows),
        run("etcd-asg-agent space", effect=shows),
        repair("delete any keys that you do not need. Then run `status` again, and the compaction that it prints"),
        run(
            f"{_ETCDCTL} compact --physical --command-timeout 10m {revision}",
            effect="it drops old revisions, so a watcher that lags must read its keys again",
            only_if="no keys are left to delete",
        ),
        repair(_RAISE_QUOTA, only_if="you need all the data"),
    )


def _defragment(voters: Sequence[Row], summary: Summary) -> Step:
    """Return the step that defragments the first of these voters."""
    # A member serves nothing while it defragments. So name one at a time, and only while all voters work.
    if not all(row.works for row in summary.members if row.votes):
        return repair("defragment one member at a time, once every voter works")
    effect = f"it frees the unused space on {voters[0].instance}. Then run `status` again"
    return run(f"{_ETCDCTL} defrag --member {voters[0].member}", effect=effect)


def _largest_prefix(summary: Summary, evidence: Evidence) -> str:
    """Return a remark in brackets on the prefix that takes most space, or "" if no recent estimate applies."""
    estimate = evidence.facts.largest_prefix
    if estimate is None or estimate.prefix is None or summary.at - estimate.read_at > 2 * SAMPLE_EVERY:
        return ""
    if not _has_too_much_data(summary):
        return ""  # free pages fill the file, and the estimate may be from before a deletion

    age = summary.at - estimate.read_at
    when = f", {duration(age)} ago" if age >= timedelta(minutes=1) else ""
    return f" (largest prefix: {estimate.prefix} with about {estimate.percent}% of it{when})"
