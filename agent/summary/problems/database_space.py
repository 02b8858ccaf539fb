"""Finds a database that is full or nearly so, and the next step that makes room.

Each member has three sizes: its database file (`db_bytes`), the data in that file (`db_in_use_bytes`), and its quota.
If a file reaches the quota, etcd raises its *alarm* NOSPACE, and refuses writes until that alarm is disarmed. With
`maintenance.nospace` the agents try to make room. Otherwise, or if they cannot, an agent *alerts* the operator.

For an operator, the next step follows from the sizes:

1. While the data is too large, delete keys and compact. The data shrinks only with the compaction, so the sizes cannot
   show whether keys have been deleted already. The advice therefore has both steps.
2. While only a member's file is too large, defragment that member.
3. Once no file is over `ROOM` (90%) of its quota, disarm the alarm. The agents use the same limit. With less room, the
   next writes would raise the alarm again.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from agent.decide.upkeep.maintenance import HINT, ROOM, is_safe_to_defragment
from agent.model.commands import PROGRAM
from agent.model.decision.advice import Advice, Step, repair, run
from agent.model.decision.reasons import Reason
from agent.model.etcd.cluster import MemberStatus
from agent.model.host.space import FILLING
from agent.model.units import all_of
from agent.summary import steps
from agent.summary.evidence import Evidence
from agent.summary.foreign_advice import unconfirmed
from agent.summary.problem_kinds import Kind
from agent.summary.problems import settings
from agent.summary.values import EtcdState, Problem, Role, Row, Summary

NEARLY_FULL = 0.9
"""The share of its quota from which a database degrades the cluster. It is independent of `ROOM`."""

_ETCDCTL = (PROGRAM, "etcdctl")
_DISARM = (*_ETCDCTL, "alarm", "disarm")
_RAISE_QUOTA = "raise etcd.quota_backend_bytes, then restart the agents and etcd"


def covers_alert_of(row: Row) -> bool:
    """Return whether this row's agent alerts a full database, and the summary leaves that alert to `of_full`.

    `verdict.py` makes a problem of every other alert. The row's etcd must have answered, because only its answer shows
    whether the alarm still stands. If the alarm has been disarmed since the agent's round, the alert is not shown.
    """
    alerts = row.activity is not None and row.activity.entry == Reason.DATABASE_FULL
    return alerts and row.etcd is EtcdState.ANSWERS


def _of_alarm(summary: Summary, what: str, detail: str = "") -> Problem:
    """Return the problem of the alarm NOSPACE, without advice yet. It may be shown in place of an agent's alert."""
    covers = (str(Kind.AGENT_ALERTS.label),) if any(map(covers_alert_of, summary.members)) else ()
    return replace(Kind.DATABASE_FULL.problem(what, detail), covers=covers)


def of_full(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield the problem while the alarm NOSPACE stands, with the best advice that is known."""
    if not _has_alarm(summary):
        return

    # 1. Work out what an operator would do next. `alarm disarm` ends every alarm, and helps only if every member has
    # room. So it is advised outright only if there is no other alarm, and all sizes are known.
    too_large = _over(ROOM, summary)
    unmeasured = [row.instance for row in summary.members if row.member and None in (row.db_bytes, row.quota_bytes)]
    what = "the database is full"
    if too_large:
        by_hand = _to_shrink(too_large, summary, evidence)
    elif any(kind != "NOSPACE" for row in summary.members for kind in row.alarms):
        by_hand = (repair("resolve the other alarm first: disarming would end that too"),)
    elif unmeasured:
        check = f"check that the database on {all_of(unmeasured)} has room, then disarm the alarm"
        by_hand = (repair(check, by_hand=_DISARM),)
    else:
        what = "the database has room again, but its alarm NOSPACE still stands"
        by_hand = (run(_DISARM, effect="it disarms the alarm, and etcd accepts writes again"),)

    # 2. An agent's alert has steps if the agent knows why it cannot make room. Prefer those steps, unless every
    # database is known to have room again. From an outdated view, a risky step is kept only if it has a condition.
    alerts = {row.instance: row.activity for row in summary.members if row.activity and covers_alert_of(row)}
    recent = {view.instance for view in evidence.recent_views}
    for name, alert in alerts.items():
        if alert.advice and (too_large or unmeasured):
            advice = alert.advice if name in recent else unconfirmed(alert.advice, name)
            yield _of_alarm(summary, what, alert.because).advising(*advice)
            return

    # 3. If the agents will make room, advise to wait for them. An alert says that they will not.
    by_agents = () if alerts else _wait_for_agents(summary, evidence)
    yield _of_alarm(summary, what).advising(*(by_agents or by_hand))


def of_nearly_full(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield a database that is over `FILLING` of its quota, unless it has raised the alarm."""
    filling = _over(FILLING, summary)
    if not filling or _has_alarm(summary):
        return

    nearly_full = _over(NEARLY_FULL, summary)
    share = NEARLY_FULL if nearly_full else FILLING
    name = (nearly_full or filling)[0].instance
    what = f"the database on {name} is over {share:.0%} of its quota"
    problem = Kind.DATABASE_NEARLY_FULL.problem(what, instances=[name], degrades=bool(nearly_full))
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
    # All voters have the same data, but a member's figure drops only at its next commit after a compaction. So one
    # voter whose data fits is enough, and the data is too large only if every measured voter says so.
    measured = (row for row in summary.members if row.votes and row.db_bytes and row.quota_bytes)
    return all(_exceeds(row.db_in_use_bytes, FILLING, row) for row in measured)


def _wait_for_agents(summary: Summary, evidence: Evidence) -> Advice:
    """Return the advice to wait until the agents have made room, or () if they will not.

    They do so only with `maintenance.nospace`, and only while every member answers and has an agent.
    """
    all_answer = all(row.etcd is EtcdState.ANSWERS and not row.unmanaged for row in summary.members if row.member)
    if not evidence.policy.nospace or not all_answer:
        return ()

    frees = "take a snapshot, compact, defragment and disarm the alarm"
    wait = steps.wait(steps.AGENTS, frees, evidence.policy, plus=evidence.policy.maintenance_after)
    return wait, steps.if_late(repair(HINT))


def _to_shrink(too_large: Sequence[Row], summary: Summary, evidence: Evidence) -> Advice:
    """Return the next steps that shrink these members' files, or give them more room. `too_large` is not empty."""
    # If the agent's settings have a higher quota than etcd runs with, a restart of etcd is enough.
    if restart := settings.step_to_raised_quota(too_large[0].instance, summary, evidence):
        return (restart,)

    # Every way to shrink a file ends in a defragmentation, so first rule out the members that cannot have one.
    # An unknown version of etcd counts as unsafe.
    voters = sorted((row for row in too_large if row.votes), key=lambda row: row.role is Role.LEADER)  # leader last
    if not voters:
        name = too_large[0].instance
        return (repair(f"replace the learner {name}: etcd defragments only voters", name),)
    if not all(is_safe_to_defragment(row.etcd_version or "") for row in voters):
        return (repair(f"{_RAISE_QUOTA}: defragmenting may corrupt this version of etcd"),)
    # A defragmentation frees only unused pages. If the data itself is too large, the data has to shrink first.
    if _has_too_much_data(summary):
        return _to_shrink_data(evidence)

    return (_defragment(voters, summary),)


def _to_shrink_data(evidence: Evidence) -> Advice:
    """Return the steps that delete and compact data. The caller has a voter's size, so some member has answered."""
    # Compact at a revision that every answering member has reached.
    revision = min(status.revision for status in evidence.statuses.values() if isinstance(status, MemberStatus))
    # The screen joins consecutive steps with the same sentence, so these two commands show as one block.
    shows = "it shows which keys, or old revisions, fill the database"
    return (
        run("etcd-asg-agent snapshot take", effect=shows),
        run("etcd-asg-agent space", effect=shows),
        repair("delete any keys that you do not need. Then run `status` again, and the compaction that it prints"),
        run(
            (*_ETCDCTL, "compact", "--physical", "--command-timeout", "10m", revision),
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
    return run((*_ETCDCTL, "defrag", "--member", voters[0].member), effect=effect)
