"""Finds the faults of an instance that only an operator can mend: a file, a program, a setting or a permission.

The agent keeps trying, so its rounds alternate between starts, reads and waits. A cause stays until the same check
passes, or is no longer made.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from agent.decide.failures.crash_loop import ALERTS
from agent.model.decision import actions
from agent.model.decision.names import runbook_entry
from agent.model.decision.reasons import Blocker, Reason
from agent.model.decision.tasks import TakeSnapshot, TaskEnded
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.host.disk import Data, Disk, EtcdRunning, EtcdStopped, Stage, StartFailure, StartFailureKind
from agent.model.host.tls import LocalTls
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.memory import Memory
from agent.model.memory.local_etcd import STABLE_AFTER
from agent.model.observation import FACTS, Observation
from agent.model.round import Round
from agent.summary.intake.failures import LONGEST_GAP, NO_REPAIR
from agent.summary.views import Cause

CONFIRMED_AFTER = timedelta(seconds=3)
"""A local fault must be seen twice, this far apart: a file may be missing while it is replaced."""

STAYS_UP_AFTER = timedelta(seconds=5)

EXITS = 3
"""In a row, before they are a cause. A join may fail once or twice: on a downgrade, or on a member list that lags."""

LOCAL_READS = ("disk", "process", "etcd_version", "issued")
NEEDED_READS = (
    "bucket",
    "formed",
    "claim",
    "reports",
    "exclusions",
    "hold",
    "snapshots",
    "manifest",
    "source_manifest",
    "authorities",
)
OTHER_READS = ("dns", "targets")
"""Fields of the Observation. `outages.py` has `head` and `fleet`. A released policy may deny the rest."""

MAY_BE_DENIED = (actions.WriteLocation, actions.ExpireSnapshots)
"""By a released policy, or by Object Lock."""

DENIED = f"unknown-{UnknownReason.DENIED}"
ALLOW = "allow that call; the agent then goes on by itself"
CORRECT = "correct that; the agent keeps trying. If you change a setting, restart the agent"

_REPORT_THE_BUG = "this is a bug in the agent: keep its log and this disk, and follow the runbook"
HOLD_BACK_A_RESTART = {
    Blocker.UPGRADE: "take that step, or install the etcd that ran last; the agent then starts it",
    Blocker.SAFETY_CHECK: _REPORT_THE_BUG,
    Blocker.EXCEPTION: _REPORT_THE_BUG,
}
"""The waits before a restart in place that need not end by themselves, each with its fix."""


@dataclass(frozen=True, slots=True)
class _Series:
    first_at: datetime
    last_at: datetime
    cause: Cause


@dataclass(frozen=True, slots=True)
class Causes:
    """The causes that have not ended, by the check that found each."""

    series: Mapping[object, _Series] = field(default_factory=dict)

    def after(self, round_: Round) -> Causes:
        series = dict(self.series)
        now = round_.observation.now
        for check, cause in _checks(round_):
            if cause is None:
                series.pop(check, None)
            else:
                series[check] = _Series(series[check].first_at if check in series else now, now, cause)
        return Causes({check: each for check, each in series.items() if now - each.last_at <= LONGEST_GAP})

    @property
    def first(self) -> Cause | None:
        found = (
            each.cause
            for each in self.series.values()
            if each.cause.entry == DENIED or each.last_at - each.first_at >= CONFIRMED_AFTER
        )
        return min(found, key=lambda each: not each.blocks, default=None)


def has_stayed_up(observed: Observation, memory: Memory) -> bool:
    return observed.now - (memory.etcd.running_since or observed.now) >= STAYS_UP_AFTER


def _checks(round_: Round) -> Iterator[tuple[object, Cause | None]]:
    """Yield each check that this round has made, and what it has found."""
    observed = round_.observation
    memory = round_.memory
    for name in LOCAL_READS:
        blocks = name == "disk" or not isinstance(observed.process, EtcdRunning)
        yield name, _cause(getattr(observed, name), UnknownReason.MALFORMED, blocks=blocks)
    if has_stayed_up(observed, memory) or not isinstance(observed.local, Unknown) or memory.lifecycle.terminating_since:
        yield "start", None
    elif isinstance(observed.process, EtcdStopped):
        yield "start", _of_start(observed, observed.process, memory)
    if not _keeps_exiting(observed, memory):
        yield "exits", None
    elif isinstance(observed.process, EtcdStopped):
        yield "exits", _of_exits(observed, observed.process, memory)
    if not isinstance(round_.decision.action, actions.FileReport | actions.HeartbeatHook):  # they interrupt a wait
        yield "restart", _of_held_restart(observed, round_.decision)

    for name in (*NEEDED_READS, *OTHER_READS):
        if FACTS[name] == "s3" and memory.outages.bucket is not None:
            yield name, None  # the outage stands for all of these
        elif (fact := getattr(observed, name)) != NOT_ASKED:
            yield name, _cause(fact, blocks=name in NEEDED_READS)
    if isinstance(observed.work, TaskEnded) and isinstance(observed.work.task, TakeSnapshot):
        is_current = observed.now - observed.work.at <= LONGEST_GAP and _is_denied_by_aws(observed.work.trouble)
        yield TakeSnapshot, _cause(observed.work.trouble, blocks=False) if is_current else None

    yield type(round_.decision.action), _of_action(round_.decision.action, round_.result.trouble)


def _of_start(observed: Observation, process: EtcdStopped, memory: Memory) -> Cause | None:
    """Return what keeps the stopped etcd from starting or joining. The rules replace a failed disk, or alert."""
    if isinstance(observed.tls, LocalTls) and observed.tls.files.unusable:
        return Cause(
            observed.tls.files.unusable, "install a valid file that etcd's user can read", Reason.UNFIT_FLAG.value
        )
    if isinstance(observed.obstacle, StartFailure):
        alert = ALERTS[observed.obstacle.kind]
        is_handled = observed.obstacle.kind is StartFailureKind.DISK
        return None if is_handled else Cause(observed.obstacle.why, alert.hint, alert.reason.value)
    if found := _cause(observed.obstacle):
        return found
    if (
        process.blames_the_setup
        and memory.etcd.quick_exits
        and not memory.etcd.damage
        and not _has_lost_its_data(observed)
    ):
        return Cause(process.cause, f"{CORRECT}. `journalctl -u etcd` has the details", Reason.ETCD_CRASHES.value)
    if (
        isinstance(observed.membership, Unknown)
        and observed.membership.why is UnknownReason.OURS
        and observed.issued is not None
    ):
        fix = "compare the files and settings of [tls] and [auth] with those of a member"
        return Cause(f"it cannot ask the members: {observed.membership.detail}", fix, f"unknown-{UnknownReason.OURS}")

    return None


def _of_held_restart(observed: Observation, decision: actions.Decision) -> Cause | None:
    """Return the wait that keeps this instance's own member down. A member that has moved here is replaced in time."""
    action = decision.action
    identity = (
        observed.disk.identity if isinstance(observed.disk, Disk) and observed.disk.data is Data.PRESENT else None
    )
    is_down = (
        isinstance(observed.process, EtcdStopped) and identity is not None and identity.instance == observed.me.instance
    )
    if not is_down or not isinstance(action, actions.Wait) or action.blocker not in HOLD_BACK_A_RESTART:
        return None
    return Cause(
        f"etcd stays down: {decision.because}", HOLD_BACK_A_RESTART[action.blocker], str(runbook_entry(action))
    )


def of_waiting_agent(waits_for: str) -> Cause:
    """Return the cause for an agent that cannot begin its rounds, because IMDS does not identify its instance."""
    fix = "check the instance's metadata options, its firewall and etcd.address_family; the agent keeps trying"
    return Cause(f"its agent starts no etcd without {waits_for}", fix, f"waiting-{Blocker.UNKNOWN_FACT}")


def _has_lost_its_data(observed: Observation) -> bool:
    """Such a member never starts again, so the files that its etcd has missed need no repair."""
    if not isinstance(observed.disk, Disk) or observed.disk.identity is None:
        return False
    return observed.disk.identity.stage is Stage.MEMBER and observed.disk.data is not Data.PRESENT


def _keeps_exiting(observed: Observation, memory: Memory) -> bool:
    """Return whether etcd exits beside a quorum, and no rule is about to heal that. Each run may last for a while."""
    etcd = memory.etcd
    if etcd.unexplained_exits < EXITS or not isinstance(observed.membership, Membership):
        return False
    is_healed = bool(etcd.damage) or memory.lifecycle.terminating_since is not None
    has_lasted = observed.now - (etcd.running_since or observed.now) >= STABLE_AFTER and not etcd.exited_without_data
    return not is_healed and not has_lasted and not isinstance(observed.local, MemberStatus)


def _of_exits(observed: Observation, process: EtcdStopped, memory: Memory) -> Cause | None:
    """Return the exits as the cause, unless a more exact one is known, or the member rejoins by itself."""
    if process.lost_entries or _of_start(observed, process, memory) is not None:
        return None
    fix = "fix the cause that `journalctl -u etcd` shows; the agent keeps trying"
    if not memory.etcd.exited_without_data:
        return Cause(f"its etcd keeps exiting; {process.cause}", fix, Reason.ETCD_CRASHES.value)
    if process.reached_no_peer:
        port = observed.me.peer_url.rpartition(":")[2]
        fix = (
            f"open the peer port ({port}) between {observed.me.instance} and the members, "
            "both ways; the agent keeps trying. "
            "`etcd-asg-agent doctor` there tests that port, and the certificates"
        )
    return Cause(f"its etcd keeps exiting before it has joined; {process.cause}", fix, Reason.JOIN_FAILS.value)


def _of_action(action: actions.Action, trouble: Unknown | None) -> Cause | None:
    """Many refusals pass, such as etcd's of an early promotion, or a group's of a heartbeat without a hook."""
    if trouble is None or isinstance(action, MAY_BE_DENIED):
        return None
    is_local = trouble.why is UnknownReason.OURS and not isinstance(action, actions.HeartbeatHook)
    by_systemd = isinstance(action, actions.StartEtcd | actions.StopEtcd)
    lasts = _is_denied_by_aws(trouble) or is_local or by_systemd
    return _cause(trouble, blocks=not isinstance(action, NO_REPAIR)) if lasts else None


def _is_denied_by_aws(trouble: Unknown | None) -> bool:
    return trouble is not None and trouble.denial is not None


def _cause(fact: object, *also: UnknownReason, blocks: bool = True) -> Cause | None:
    if not isinstance(fact, Unknown) or fact.why not in (UnknownReason.DENIED, UnknownReason.OURS, *also):
        return None
    return Cause(fact.detail, ALLOW if _is_denied_by_aws(fact) else CORRECT, f"unknown-{fact.why}", blocks)
