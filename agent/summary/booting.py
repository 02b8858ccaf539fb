"""Finds the instances that are booting, so that their silence needs no operator yet.

An instance boots until its agent answers. Three things show that a boot has begun:

- A launch or a start. EC2 gives the time of the last one as `launched_at`.
- A reboot. EC2 does not show it. But an instance that gave no answer at all begins to refuse connections once its
  network is up, before its agent runs. A reboot that ends between two summaries goes unnoticed.
- The agents' own start or reboot (`revivals.py`). That boot gets the time which they give it.

Any other boot gets `BOOTS_WITHIN`. After that, the instance gets the same advice as any other that is silent.
"""

from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta

from agent.decide.lifecycle.revival.progress import Progress
from agent.model.aws.fleet import BOOTS_WITHIN, SHUTTING_DOWN_OR_TERMINATED, InstanceState
from agent.model.decision.advice import Do, Step
from agent.model.units import all_of
from agent.summary.evidence import RECENT, Evidence
from agent.summary.revivals import attempt_on, under_way
from agent.summary.values import AgentState, EtcdState, Row, Summary
from agent.summary.views import Machine
from agent.summary.volumes import AT_WORK
from agent.summary.wording import listed

SYSTEMD = "systemd"


def booting_until(row: Row, rows: Sequence[Row], evidence: Evidence, before: Summary | None) -> datetime | None:
    """Return until when the row's instance may take to boot, or None if it is not known to be booting."""
    machine = evidence.machine(row.instance)
    is_silent = row.agent in (AgentState.DOWN, AgentState.UNKNOWN) and (not row.member or row.etcd is EtcdState.SILENT)
    if machine is None or not is_silent:
        return None

    # This comes before EC2's state, because EC2 may list an instance as stopped for a while after its start.
    # A termination ends any boot. The agents may then read the attempts no more, so their last state is outdated.
    attempt = under_way(evidence).get(row.instance)
    if attempt is not None and machine.state not in SHUTTING_DOWN_OR_TERMINATED:
        return attempt.until
    if not machine.expected:
        return None

    limits = (_after_start(machine, row, rows, evidence), _after_reboot(row, evidence.now, before))
    return next((limit for limit in limits if limit is not None and limit > evidence.now), None)


def _after_start(machine: Machine, row: Row, rows: Sequence[Row], evidence: Evidence) -> datetime | None:
    """Return the limit of the boot that EC2 has begun last, or None if that boot is known to have ended."""
    if machine.launched_at is None:
        return None

    # The agents' start has had its time. It gets no second one as a launch.
    attempt = attempt_on(row.instance, evidence)
    if attempt is not None and attempt.progress == Progress.NOT_CURED and machine.launched_at < attempt.until:
        return None

    # A member may fail minutes after its launch. Its answer in between shows that it has booted.
    has_answered = any(member == row.member and at > machine.launched_at for member, at in evidence.last_answers)

    # So does a kept volume's entry in the ledger, which the agent has written. A member's may be from before a stop.
    entries = evidence.facts.volumes.used if evidence.facts.volumes else ()
    own_entries = [entry for entry in entries if entry.instance == row.instance]
    has_written = any(row.member is None or entry.at > machine.launched_at for entry in own_entries)

    # A member is younger than its generation. So an instance that was launched earlier has since run its agent.
    head = evidence.facts.generation
    created_at = head.created_at if head is not None and head.number == evidence.roster.generation else None
    has_joined = row.member is not None and created_at is not None and created_at > machine.launched_at
    if has_answered or has_written or has_joined:
        return None

    # With kept volumes, an agent starts only once its instance has a volume. So a new instance waits `volume_wait` for
    # one in its zone that a terminating instance still has. If no agent completes that hook, it waits for the timeout.
    last_users = (evidence.machine(entry.instance) for entry in entries if entry.zone == machine.zone)
    terminating = (user for user in last_users if user and user.terminating and row.member is None)
    holders = {user.instance for user in terminating if user.state not in SHUTTING_DOWN_OR_TERMINATED}
    limit = machine.launched_at + BOOTS_WITHIN + (evidence.policy.volume_wait if holders else timedelta(0))
    awaits_hook_timeout = bool(holders - {other.instance for other in rows if other.agent in AT_WORK})
    return max(limit, evidence.now + BOOTS_WITHIN) if awaits_hook_timeout else limit


def _after_reboot(row: Row, now: datetime, before: Summary | None) -> datetime | None:
    """Return the limit of a boot that the previous summary knew of, or that has begun since that summary."""
    earlier = next((other for other in before.members if other.instance == row.instance), None) if before else None
    if before is None or earlier is None:
        return None
    if earlier.booting_until is not None:
        return earlier.booting_until

    # An old summary does not show when the instance came back.
    was_away = earlier.ec2 == InstanceState.RUNNING and earlier.agent is AgentState.UNKNOWN
    was_silent = earlier.etcd is EtcdState.SILENT and now - before.at <= RECENT
    return now + BOOTS_WITHIN if was_away and was_silent and row.agent is AgentState.DOWN else None


def wait_for_boots(rows: Iterable[Row]) -> Step:
    """Return the wait for these instances, of which at least one is booting."""
    return wait_until_booted({row.instance: row.booting_until for row in rows if row.booting_until is not None})


def wait_until_booted(limits: dict[str, datetime]) -> Step:
    """Return the wait for the instances that have these limits. The advice changes at the first of them."""
    names = tuple(sorted(limits))
    what = f"start the agent on {all_of(names)}"
    return Step(Do.WAIT, what, names, who=SYSTEMD, seconds=BOOTS_WITHIN.seconds, until=min(limits.values()))


def is_for_a_boot(wait: Step) -> bool:
    """Return whether `wait_until_booted` has made this wait. No other wait knows its limit in advance."""
    return wait.who == SYSTEMD and wait.until is not None


def are_booting(names: Sequence[str]) -> str:
    return f"{listed(names)} {'is' if len(names) == 1 else 'are'} booting"
