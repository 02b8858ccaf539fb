"""Observes and decides as the agent on this instance would, for commands that show its view. It changes nothing.

A running agent remembers for how long each condition has held, and many rules wait for that. A command starts with an
empty memory, so during an outage it would only ever show a wait. `plan_round` therefore makes up an older memory.

`loop/planning.py` is the agent's own round without its action: it observes, decides and runs the safety checks.
"""

from dataclasses import replace
from datetime import datetime, timedelta

from agent.decide import decide
from agent.loop.facts import Reads
from agent.loop.planning import plan
from agent.model.bucket.generation import GenerationRecord
from agent.model.decision.actions import BeginTask
from agent.model.decision.tasks import FetchBase, PrepareRescue, TaskEnded
from agent.model.known import NOT_ASKED, Unknown, known_or
from agent.model.memory import Memory, remember
from agent.model.memory.polling import PollingMemory
from agent.model.memory.recovery import RollCall
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.round import Round
from agent.safety.checks import failed_checks, rejected
from agent.wiring.instance import InstanceWiring

A_DAY = timedelta(days=1)
"""Stands for "longer than any interval or grace period"."""


def observe(wiring: InstanceWiring) -> Observation:
    """Return the facts of an agent's first round. This is for a command that needs facts, but no decision."""
    polling = PollingMemory(asked_at=_without_bucket_check(wiring.clock.now()))
    return plan(wiring.clients, wiring.me, Memory(polling=polling), wiring.policy).observation


def plan_round(wiring: InstanceWiring) -> Round:
    """Return the round that the running agent would probably plan now."""
    # 1. Plan as a new agent whose last round was long ago. A follower's agent polls the other members only now and
    # then, and after such a pause that poll is due.
    now = wiring.clients.clock.now()
    asked_at = _without_bucket_check(now)
    polling = PollingMemory(as_of=now - A_DAY, asked_at=asked_at)
    first = plan(wiring.clients, wiring.me, Memory(polling=polling), wiring.policy)

    # The member list is known only if a quorum answers. Then, or without a generation, there is no loss to prove, and
    # this round stands.
    observed = first.observation
    if not isinstance(observed.membership, Unknown) or not isinstance(observed.head, GenerationRecord):
        return first

    # 2. The running agents have lacked a quorum for a while, so backdate the memory past its waits. Forget when the
    # facts were read, so that all are read again.
    long_ago = now - A_DAY
    ec2 = replace(
        first.memory.ec2,
        # The instances that EC2 shows as terminated, or does not know, count as having been so for long.
        ended_since=dict.fromkeys(first.memory.ec2.ended_since, long_ago),
        # An instance that EC2 does not know counts as gone only after five minutes. The safety check of that proof
        # wants an answer of EC2 in each of those minutes, so make one up for every 30 s of the last 300 s.
        listed_at=tuple(now - timedelta(seconds=ago) for ago in range(300, 0, -30)),
    )
    backdated = replace(first.memory, polling=replace(first.memory.polling, asked_at=asked_at), ec2=ec2)
    # No time is made up for the loss of the leader. Step 3 takes that from the reports.
    backdated = _with_outage(backdated, no_quorum_since=long_ago, leaderless_since=None)

    # 3. Plan again. The long outage makes the round read the facts of a recovery, such as the reports. Those state when
    # the outage really began, so the last decision uses their time instead of the made-up one.
    second = plan(wiring.clients, wiring.me, backdated, wiring.policy)
    return with_reported_leader_loss(second, backdated, wiring.policy)


def _without_bucket_check(now: datetime) -> dict[str, datetime]:
    """Return times of the last reads (`asked_at`) with which only the bucket check is not due.

    That check writes `probe.json` to the bucket, and a command that only shows something must not write.
    """
    return {Reads.BUCKET: now + A_DAY}


def _with_outage(memory: Memory, no_quorum_since: datetime | None, leaderless_since: datetime | None) -> Memory:
    """Return the memory with these two times: since when no quorum has answered, and since when no leader was seen."""
    cluster = replace(memory.cluster, no_quorum_since=no_quorum_since)
    return replace(memory, cluster=cluster, recovery=replace(memory.recovery, leaderless_since=leaderless_since))


def with_reported_leader_loss(planned: Round, backdated: Memory, policy: Policy) -> Round:
    """Return the round decided again on the same facts, with the memory that the agents' reports imply.

    `backdated` is the memory with which it was planned. A round in which a quorum answers is returned unchanged.
    """
    observed = planned.observation
    if not isinstance(observed.membership, Unknown):  # a quorum answers
        return planned

    # 1. The proof of a loss waits until no leader has been seen for long enough, or until all agents have answered a
    # roll call. The running agent remembers both, and states them in its report. Copy them from there.
    since = _leaderless_since(observed)
    memory = remember(_with_outage(backdated, no_quorum_since=since, leaderless_since=since), observed, policy)

    reports = (filed.report for filed in known_or(observed.reports, ()))
    own_roll_call = next((report.roll_call for report in reports if report.instance == observed.me.instance), "")
    answered = RollCall(own_roll_call, since=observed.now - A_DAY) if own_roll_call else None
    memory = replace(memory, recovery=replace(memory.recovery, roll_call=answered))

    # 2. Decide. The running agent prepares a rescue or fetches a base only once, and then waits. Show what follows.
    decided = decide(observed, memory, policy)
    if isinstance(decided.action, BeginTask) and isinstance(task := decided.action.task, PrepareRescue | FetchBase):
        done = TaskEnded(task, observed.now, observed.now)  # as if it had begun and succeeded just now
        decided = decide(replace(observed, work=done), memory, policy)

    # 3. Run the safety checks, as the agent's loop does. `decided` is the rules' choice. `decision` is the same, or a
    # wait if a check has rejected it.
    rejections = failed_checks(decided, observed, memory)
    decision = rejected(decided, rejections) if rejections else decided
    return replace(planned, memory=memory, decided=decided, objections=rejections, decision=decision)


def _leaderless_since(observed: Observation) -> datetime:
    """Return when the leader was lost: by this instance's report, else by the earliest report, else now."""
    reports = [] if isinstance(observed.reports, Unknown) else [filed.report for filed in observed.reports]
    local = [report for report in reports if report.instance == observed.me.instance]
    times = [report.leaderless_since for report in local or reports if report.leaderless_since is not None]
    return min(times, default=observed.now)


def unlisted(observed: Observation) -> str:
    """Return the warning for a command's round in which EC2's listing failed, or "" if it did not fail.

    Without the listing, some members may never have been asked, and would look silent.
    """
    if isinstance(observed.fleet, Unknown) and observed.fleet != NOT_ASKED:
        return f"EC2 did not list the instances, so this command may miss members: {observed.fleet.cause}"
    return ""
