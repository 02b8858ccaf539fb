"""Finds the faults of an instance that only an operator can mend: a file, a program, a setting or a permission.

Such a fault is a `Cause`. It goes into the agent's view, and `status` says "i-0abc needs an operator". A cause has a
text, a fix, and the name of its entry in the runbook. It `blocks` if it keeps the agent from repairing the cluster,
that is, from bringing back the quorum or a missing member. Only such a cause can make the cluster count as degraded.

The agent keeps trying, so its rounds alternate between starts, reads and waits, and no single round shows every fault.
`Causes` therefore remembers a cause until the same check passes, or has not been made for `LONGEST_GAP`.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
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
from agent.summary.intake.failures import LONGEST_GAP, NO_REPAIR, REVIVING
from agent.summary.views import Cause

CONFIRMED_AFTER = timedelta(seconds=3)
"""A local fault must be seen twice, this far apart: a file may be missing while it is replaced."""

STAYS_UP_AFTER = timedelta(seconds=5)
"""An etcd that has run for this long has started successfully, which ends a cause that kept it from starting.

A cause of repeated exits needs a longer run to end: `STABLE_AFTER`.
"""

EXITS_FOR_A_CAUSE = 3
"""How many exits of etcd in a row are a cause.

A healthy join may fail once or twice, as during a downgrade, or while a peer's member list lags behind.
"""

# The three tuples below name the fields of the Observation whose failed reads can be a cause. Two kinds are left out:
# - `head` and `fleet`, which `outages.py` judges;
# - the other reads of AWS, because their IAM statements are optional, so a role may lack them.
LOCAL_READS = ("disk", "process", "etcd_version", "issued")
"""The reads of this instance's disk, its etcd, and the certificates that its agent has issued."""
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
"""The reads of AWS without which the agent may be unable to repair the cluster."""
OTHER_READS = ("dns", "targets")
"""The reads of AWS that no repair needs."""

MAY_BE_DENIED = (actions.WriteLocation, actions.ExpireSnapshots, *REVIVING)
"""The actions whose failure is no cause: an operator's own IAM policy, or S3's Object Lock, may deny them."""

DENIED_ENTRY = f"unknown-{UnknownReason.DENIED}"
"""The runbook's entry for a denied call."""

# The fixes that are advised.
ALLOW = "allow that call; the agent then goes on by itself"
CORRECT = "correct that; the agent keeps trying. If you change a setting, restart the agent"
_REPORT_THE_BUG = "this is a bug in the agent: keep its log and its disk, and follow the runbook"
FIXES_OF_BLOCKED_RESTART = {
    Blocker.UPGRADE: "take that step, or install the etcd that ran last; the agent then starts it",
    Blocker.SAFETY_CHECK: _REPORT_THE_BUG,
    Blocker.EXCEPTION: _REPORT_THE_BUG,
}
"""The waits that keep a stopped member from restarting, and that may never end by themselves. Each has its fix."""


@dataclass(frozen=True, slots=True)
class _Series:
    """The rounds in which one check has found a cause, without passing in between. `cause` is the latest."""

    first_at: datetime
    last_at: datetime
    cause: Cause


@dataclass(frozen=True, slots=True)
class Causes:
    """The causes that have not ended, by the check that found each."""

    series: Mapping[object, _Series] = frozendict()  # by the key that `_checks` gives the check

    def after(self, round_: Round) -> Causes:
        """Return the causes after this round."""
        series = dict(self.series)
        now = round_.observation.now
        for check, cause in _checks(round_):
            if cause is None:
                series.pop(check, None)
            else:
                series[check] = _Series(series[check].first_at if check in series else now, now, cause)

        return Causes({check: found for check, found in series.items() if now - found.last_at <= LONGEST_GAP})

    @property
    def first(self) -> Cause | None:
        """The cause to report, or None. First come those that stop a hook, block a repair, or stop the snapshots."""
        # A denial counts at once. Any other fault may be a passing one, and must be confirmed.
        confirmed = (
            series.cause
            for series in self.series.values()
            if series.cause.entry == DENIED_ENTRY or series.last_at - series.first_at >= CONFIRMED_AFTER
        )
        return min(
            confirmed,
            key=lambda cause: (not cause.stops_hook, not cause.blocks, not cause.stops_snapshots),
            default=None,
        )


def has_stayed_up(observed: Observation, memory: Memory) -> bool:
    """Return whether the local etcd is running, and has been for `STAYS_UP_AFTER`."""
    return observed.now - (memory.etcd.running_since or observed.now) >= STAYS_UP_AFTER


def _checks(round_: Round) -> Iterator[tuple[object, Cause | None]]:
    """Yield each check that this round has made, with the cause that it has found.

    None means that the check has passed, which ends its earlier cause. A check that is not yielded keeps its cause.
    The key of a check is any value that is the same in each round: a name, or the class of an action or a task.
    """
    observed = round_.observation
    memory = round_.memory

    # 1. The reads of this instance. Every round makes them. A malformed result is a cause here too, because a retry
    # reads the same file or program. While etcd runs, a failed read blocks a repair only if it is that of the disk.
    for name in LOCAL_READS:
        blocks = name == "disk" or not isinstance(observed.process, EtcdRunning)
        yield name, _of_failure(getattr(observed, name), UnknownReason.MALFORMED, blocks=blocks)

    # 2. Can etcd start? It can if it has stayed up, or answers. On a terminating instance it need not. An etcd that
    # has only just started shows nothing yet, so the earlier cause stays.
    etcd_answers = not isinstance(observed.local, Unknown)
    if has_stayed_up(observed, memory) or etcd_answers or memory.lifecycle.terminating_since:
        yield "start", None
    elif isinstance(observed.process, EtcdStopped):
        yield "start", _of_start(observed, observed.process, memory)

    # 3. Does etcd keep exiting? While it runs between two exits, the earlier cause stays.
    if not _keeps_exiting(observed, memory):
        yield "exits", None
    elif isinstance(observed.process, EtcdStopped):
        yield "exits", _of_exits(observed, observed.process, memory)

    # 4. Does a rule keep etcd down by waiting? The agent files reports and sends heartbeats in the middle of such a
    # wait. A round with one of those actions does not show that the wait has ended, so the earlier cause stays.
    if not round_.decision.action.only_interrupts:
        yield "restart", _of_blocked_restart(observed, round_.decision)

    # 5. The reads of AWS. Not every round makes them, and a read that was not made keeps its earlier cause.
    for name in (*NEEDED_READS, *OTHER_READS):
        if FACTS[name] == "s3" and memory.failed_reads.bucket is not None:
            yield name, None  # `outages.py` reports the bucket's outage once, in place of all its reads
        elif (fact := getattr(observed, name)) != NOT_ASKED:
            cause = _of_failure(fact, blocks=name in NEEDED_READS)
            is_denied_snapshot = name in ("snapshots", "manifest") and _is_denied_by_aws(fact)
            yield name, _stopping_snapshots(cause) if is_denied_snapshot else cause

    # 6. Has AWS denied the last snapshot? No repair needs that snapshot, so the cause does not block. The last task
    # stays in the observation long after it has ended, so only a recent one counts.
    if isinstance(observed.work, TaskEnded) and isinstance(observed.work.task, TakeSnapshot):
        is_recent = observed.now - observed.work.at <= LONGEST_GAP
        trouble = observed.work.trouble
        denial = _of_failure(trouble, blocks=False) if is_recent and _is_denied_by_aws(trouble) else None
        yield TakeSnapshot, _stopping_snapshots(denial)

    # 7. This round's action.
    yield type(round_.decision.action), _of_action(round_.decision.action, round_.result.trouble)


def _of_start(observed: Observation, process: EtcdStopped, memory: Memory) -> Cause | None:
    """Return what keeps the stopped etcd from starting or joining, or None. The most exact cause comes first."""
    # One of the TLS files cannot be used.
    if isinstance(observed.tls, LocalTls) and observed.tls.files.unusable:
        fix = "install a valid file that etcd's user can read"
        return Cause(observed.tls.files.unusable, fix, Reason.UNFIT_FLAG.value)

    # `obstacle` is the agent's own search for what keeps etcd from starting. It has found something, or has failed.
    if isinstance(observed.obstacle, StartFailure):
        alert = ALERTS[observed.obstacle.kind]
        is_handled = observed.obstacle.kind is StartFailureKind.DISK  # the rules replace a failed disk, or alert
        return None if is_handled else Cause(observed.obstacle.why, alert.hint, alert.reason.value)
    if failed_look := _of_failure(observed.obstacle):
        return failed_look

    # etcd has exited soon after its start, for lack of a file, a permission or a limit. If its data is damaged or
    # gone, that explains the exit, and the setup needs no repair.
    exits_on_setup = process.blames_the_setup and memory.etcd.quick_exits
    if exits_on_setup and not memory.etcd.damage and not _has_lost_its_data(observed):
        return Cause(process.cause, f"{CORRECT}. `journalctl -u etcd` has the details", Reason.ETCD_CRASHES.value)

    # The agent cannot ask the members, because its own certificate or login fails. That is expected while it has yet
    # to issue its certificates (`issued` is None).
    awaits_certificates = observed.issued is None
    membership = observed.membership
    if isinstance(membership, Unknown) and membership.why is UnknownReason.OURS and not awaits_certificates:
        fix = "compare the files and settings of [tls] and [auth] with those of a member"
        return Cause(f"it cannot ask the members: {membership.detail}", fix, f"unknown-{UnknownReason.OURS}")
    return None


def _of_blocked_restart(observed: Observation, decision: actions.Decision) -> Cause | None:
    """Return the wait that keeps this instance's own member down, if it may never end by itself."""
    action = decision.action
    disk = observed.disk
    identity = disk.identity if isinstance(disk, Disk) and disk.data is Data.PRESENT else None

    # The identity file names another instance if the data has moved here on a kept volume. Such data does not count:
    # if it does not start, its member is replaced.
    has_own_member = identity is not None and identity.instance == observed.me.instance
    is_down = isinstance(observed.process, EtcdStopped) and has_own_member
    if not is_down or not isinstance(action, actions.Wait) or action.blocker not in FIXES_OF_BLOCKED_RESTART:
        return None

    fix = FIXES_OF_BLOCKED_RESTART[action.blocker]
    return Cause(f"etcd stays down: {decision.because}", fix, str(runbook_entry(action)))


def of_waiting_agent(waits_for: str) -> Cause:
    """Return the cause for an agent that cannot begin its rounds, because IMDS does not identify its instance."""
    fix = "check the instance's metadata options, its firewall and etcd.address_family; the agent keeps trying"
    return Cause(f"its agent starts no etcd without {waits_for}", fix, f"waiting-{Blocker.UNKNOWN_FACT}")


def _has_lost_its_data(observed: Observation) -> bool:
    """Return whether the identity file names a member whose data is gone. Such a member never starts again."""
    if not isinstance(observed.disk, Disk) or observed.disk.identity is None:
        return False
    return observed.disk.identity.stage is Stage.MEMBER and observed.disk.data is not Data.PRESENT


def _keeps_exiting(observed: Observation, memory: Memory) -> bool:
    """Return whether etcd keeps exiting while the others have a quorum, and no rule is about to heal that."""
    # `unexplained_exits` counts only the exits since a start failure was last found, or etcd's version changed.
    etcd = memory.etcd
    if etcd.unexplained_exits < EXITS_FOR_A_CAUSE or not isinstance(observed.membership, Membership):
        return False

    # A damaged member joins again with new data, and a terminating instance is replaced.
    will_be_healed = bool(etcd.damage) or memory.lifecycle.terminating_since is not None

    # An etcd that has run for `STABLE_AFTER` has stopped exiting. That is not so if it had no data at its last exit.
    # It is then still joining, and a join may run for long and still fail.
    is_stable = observed.now - (etcd.running_since or observed.now) >= STABLE_AFTER and not etcd.exited_without_data
    return not will_be_healed and not is_stable and not isinstance(observed.local, MemberStatus)


def _of_exits(observed: Observation, process: EtcdStopped, memory: Memory) -> Cause | None:
    """Return the repeated exits as the cause, or None if a more exact one is known or the member rejoins by itself."""
    # `lost_entries` means that the disk is an old copy. The agent mends that by joining again with new data.
    if process.lost_entries or _of_start(observed, process, memory) is not None:
        return None

    fix = "fix the cause that `journalctl -u etcd` shows; the agent keeps trying"
    if not memory.etcd.exited_without_data:
        return Cause(f"its etcd keeps exiting; {process.cause}", fix, Reason.ETCD_CRASHES.value)

    # etcd has exited before it got any data, so its join fails.
    if process.reached_no_peer:
        port = observed.me.peer_url.rpartition(":")[2]
        fix = (
            f"open the peer port ({port}) between {observed.me.instance} and the members, "
            "both ways; the agent keeps trying. "
            "`etcd-asg-agent doctor` there tests that port, and the certificates"
        )
    return Cause(f"its etcd keeps exiting before it has joined; {process.cause}", fix, Reason.JOIN_FAILS.value)


def _of_action(action: actions.Action, trouble: Unknown | None) -> Cause | None:
    """Return the cause of the action's failure (`trouble`), or None if it has succeeded or a retry may succeed."""
    if trouble is None or isinstance(action, MAY_BE_DENIED):
        return None

    # Many refusals go away by themselves, such as etcd's refusal of an early promotion. Only three kinds of failure
    # can last: a denial by AWS, a fault of this instance (`OURS`), and a failed start or stop of etcd. A heartbeat is
    # exempt from the second kind, because its group refuses it whenever no hook waits.
    is_local = trouble.why is UnknownReason.OURS and not isinstance(action, actions.HeartbeatHook)
    starts_or_stops = isinstance(action, actions.StartEtcd | actions.StopEtcd)
    lasts = _is_denied_by_aws(trouble) or is_local or starts_or_stops
    cause = _of_failure(trouble, blocks=not isinstance(action, NO_REPAIR)) if lasts else None
    if cause is not None and isinstance(action, actions.CompleteHook) and _is_denied_by_aws(trouble):
        return replace(cause, stops_hook=True)
    return cause


def _is_denied_by_aws(fact: object) -> bool:
    return isinstance(fact, Unknown) and fact.denial is not None


def _stopping_snapshots(cause: Cause | None) -> Cause | None:
    return None if cause is None else replace(cause, stops_snapshots=True)


def _of_failure(fact: object, *further_reasons: UnknownReason, blocks: bool = True) -> Cause | None:
    """Return the cause if `fact` is an Unknown that no retry ends, and else None.

    That is a denial, a fault of this instance (`OURS`), or one of the `further_reasons`. A denial by AWS gets the fix
    `ALLOW`. Any other failure, also a denial by something other than AWS, gets `CORRECT`.
    """
    if not isinstance(fact, Unknown) or fact.why not in (UnknownReason.DENIED, UnknownReason.OURS, *further_reasons):
        return None
    return Cause(fact.detail, ALLOW if _is_denied_by_aws(fact) else CORRECT, f"unknown-{fact.why}", blocks)
