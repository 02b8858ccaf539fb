"""Observes and decides as the agent on this instance would, for commands that show its view. It changes nothing."""

from __future__ import annotations

from dataclasses import replace
from datetime import datetime, timedelta

from agent.decide import decide
from agent.loop.facts import Reads
from agent.loop.rounds import plan
from agent.model.bucket.generation import GenerationRecord
from agent.model.decision.actions import BeginTask
from agent.model.decision.tasks import PrepareRescue, TaskEnded
from agent.model.known import NOT_ASKED, Unknown, known_or
from agent.model.memory import Memory, remember
from agent.model.memory.polling import PollingMemory
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.round import Round
from agent.safety.checks import failed_checks, rejected
from agent.wiring.instance import InstanceWiring

A_DAY = timedelta(days=1)


def observe(wiring: InstanceWiring) -> Observation:
    """Return the facts of an agent's first round."""
    polling = PollingMemory(asked_at=_without_bucket_check(wiring.clock.now()))
    return plan(wiring.clients, wiring.me, Memory(polling=polling), wiring.policy).observation


def plan_round(wiring: InstanceWiring) -> Round:
    """Plan a round. Without a quorum, plan again as if it had been lost long ago, so that recovery is evaluated."""
    now = wiring.clients.clock.now()
    asked_at = _without_bucket_check(now)
    polling = PollingMemory(as_of=now - A_DAY, asked_at=asked_at)  # a follower's check of the other members is due
    first = plan(wiring.clients, wiring.me, Memory(polling=polling), wiring.policy)
    observed = first.observation
    if not isinstance(observed.membership, Unknown) or not isinstance(observed.head, GenerationRecord):
        return first

    long_ago = now - A_DAY  # the running agents have known these facts for a while, so skip the grace periods
    ec2 = replace(
        first.memory.ec2,
        ended_since=dict.fromkeys(first.memory.ec2.ended_since, long_ago),
        listed_at=tuple(now - timedelta(seconds=ago) for ago in range(300, 0, -30)),
    )
    backdated = replace(first.memory, polling=replace(first.memory.polling, asked_at=asked_at), ec2=ec2)
    backdated = _with_outage(backdated, no_quorum_since=long_ago, leaderless_since=None)
    second = plan(wiring.clients, wiring.me, backdated, wiring.policy)
    return with_reported_leader_loss(second, backdated, wiring.policy)


def _without_bucket_check(now: datetime) -> dict[str, datetime]:
    """Return times of last reads with which the bucket check is not due, because it writes a probe."""
    return {Reads.BUCKET: now + A_DAY}


def _with_outage(memory: Memory, no_quorum_since: datetime | None, leaderless_since: datetime | None) -> Memory:
    cluster = replace(memory.cluster, no_quorum_since=no_quorum_since)
    return replace(memory, cluster=cluster, recovery=replace(memory.recovery, leaderless_since=leaderless_since))


def with_reported_leader_loss(second: Round, backdated: Memory, policy: Policy) -> Round:
    """Decide the round again, with the time without a leader and the answered roll call taken from the reports."""
    observed = second.observation
    if not isinstance(observed.membership, Unknown):
        return second

    since = _leaderless_since(observed)
    known = remember(_with_outage(backdated, no_quorum_since=since, leaderless_since=since), observed, policy)
    own = (filed.report for filed in known_or(observed.reports, ()) if filed.report.instance == observed.me.instance)
    answered = next((report.roll_call for report in own), "")
    known = replace(known, recovery=replace(known.recovery, roll_call=answered, roll_call_since=observed.now - A_DAY))
    decided = decide(observed, known, policy)
    if isinstance(decided.action, BeginTask) and isinstance(task := decided.action.task, PrepareRescue):
        done = TaskEnded(task, observed.now, observed.now)  # the running agent does that once, and then waits
        decided = decide(replace(observed, work=done), known, policy)

    rejections = failed_checks(decided, observed, known)
    decision = rejected(decided, rejections) if rejections else decided
    return replace(second, memory=known, decided=decided, objections=rejections, decision=decision)


def _leaderless_since(observed: Observation) -> datetime:
    """Return when the leader was lost: by this instance's report, else by the earliest report, else now."""
    reports = [] if isinstance(observed.reports, Unknown) else [filed.report for filed in observed.reports]
    local = [report for report in reports if report.instance == observed.me.instance]
    times = [report.leaderless_since for report in local or reports if report.leaderless_since is not None]
    return min(times, default=observed.now)


def unlisted(observed: Observation) -> str:
    """Return a warning if EC2's listing failed, or "". Members that were never asked would look silent."""
    if isinstance(observed.fleet, Unknown) and observed.fleet != NOT_ASKED:
        return f"EC2 did not list the instances, so this command may miss members: {observed.fleet.cause}"
    return ""
