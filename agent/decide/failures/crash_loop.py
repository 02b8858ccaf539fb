"""Handles an etcd that keeps crashing: rejoin as a new member, else ask for a new instance or alert the operator.

*Quick exits* are exits of etcd without a stable run in between. An exit is *unexplained* if no cause on the host has
been found since, and the installed version has not changed (`agent.model.memory.local_etcd`).
In a round in which etcd keeps failing, the loop looks for the cause. `s.observed.obstacle` is a cause on the host, such
as a full disk: None if there is none, and Unknown if the host was not checked. `s.observed.survey` is the inspection of
etcd's files. An *entry* is this member's entry in the member list.

The rules are tried in the order of this file. If none applies, the rules in `membership/restart.py` restart etcd.

    quick exits in a row   cause found while etcd is down          other members       action
    1                      -                                       -                   back off, restart
    2 or more              full disk, port in use, refused flags,  -                   alert, and keep restarting
                           etcd missing or older than the data
    2 or more              failing or read-only disk               quorum without it   ask for a new instance
    2 or more              damaged data files                      quorum without it   remove this member
    2 or more              etcd reports damage or lost entries     quorum without it   remove this member
    2 or more              damage, again within RECENT_QUARANTINE  quorum without it   ask for a new instance
    `LEARNER_EXITS`        none on the host, and it is a learner   quorum              remove it; see `failed_join`
    2 or more              etcd reports data of the v2 API         -                   alert, and keep restarting
    `EXITS_BEFORE_ALERT`   none                                    -                   alert, and keep restarting
    2 or more              any, and the instance is terminating    quorum without it   remove this member
    2 or more              bad data, and no member ID is recorded  quorum              alert
    any                    -                                       no such quorum, or  back off, restart: the data
                                                                   unknown             may be needed
    any                    a handover names this member            -                   never remove it

These rules only remove the member. The fencing and joining rules do the rest, as for any member removed while
down. A member ID must never return with an empty or older raft log, so the other members' quorum removes the old ID
first. No data is lost: that quorum has every acknowledged write, and the old data stays in quarantine.

- Only evidence of damage blames a voter's data. A crash alone is none: a new member may crash on the same entries.
- Even then it takes two unexplained exits, so that etcd gets new attempts after a cause on the host is fixed.
- A cause that a new member on this instance would also hit does not justify a removal. Otherwise a full disk or a wrong
  binary on every instance would remove one member after another.
- A cause that cannot be checked is not assumed to be absent.
- A new instance is requested only with `autoscaling.replace_unhealthy`. Otherwise the agent alerts the operator.
"""

from dataclasses import replace
from datetime import timedelta

from agent.decide.alerts.settings import REFUSED_FLAG
from agent.decide.lifecycle.replacement import have_instance_replaced
from agent.decide.membership.restart import describe_exits, etcd_start_due_in
from agent.decide.shared.fitness import REMOVE, why_needed
from agent.decide.situation import Situation, do
from agent.model.bucket.generation import GenerationRecord
from agent.model.decision.actions import AlertOperator, Decision, RemoveMember
from agent.model.decision.advice import repair, terminate
from agent.model.decision.reasons import Reason
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.etcd.members import Damaged
from agent.model.etcd.v2_data import V2_DATA_FIX
from agent.model.etcd.versions import is_newer_minor
from agent.model.host.disk import EtcdStopped, Stage, StartFailure, StartFailureKind
from agent.model.known import Unknown
from agent.model.memory.local_etcd import CRASH_LOOP_EXITS, LEARNER_EXITS
from agent.model.units import counted

EXITS_BEFORE_ALERT = 8
"""Unexplained exits in a row before an alert without a known cause. That takes about 90 s of backoff."""

RECENT_QUARANTINE = timedelta(hours=1)
"""If a second member fails on the same instance within this time, the data was not the only cause."""


def remove_own_broken_member(s: Situation) -> Decision | None:
    """Remove this member when etcd cannot run on its data and the other voters have a quorum without it."""
    broken = _why_data_is_broken(s)
    entry = removable_entry(s)
    # A removal cannot be undone. So a termination counts here only if IMDS reports it in this round.
    if s.imds_reports_termination and broken is None:
        broken = _crash_loop(s)  # whatever the cause, etcd will not come up on this instance again
    # A member is unmanaged if a handover names it. It is then never removed from here.
    if broken is None or entry is None or entry.is_unmanaged:
        return None

    # If the host is at fault, or data broke here recently, a new member would fail too. A removal then helps only if
    # this instance is terminating anyway.
    if not s.imds_reports_termination and (quarantined_recently(s) or find_start_failure(s) is not None):
        return None
    return do(RemoveMember(entry.id), f"{broken}; the others have a quorum, and {entry} rejoins as a new member")


def remove_own_crashing_learner(s: Situation) -> Decision | None:
    """Remove this learner when it keeps crashing. It has no vote and nothing that the voters lack, but blocks joins."""
    entry = removable_entry(s)
    if _crash_loop(s) is None or entry is None or not entry.is_learner or entry.is_unmanaged:
        return None
    # A last exit by a stop signal or with status 0 is no crash, whatever the exits before it were.
    if isinstance(s.process, EtcdStopped) and s.process.ended_on_purpose:
        return None

    # The host must have been checked, and found to be fine: `obstacle` is then None, and not Unknown. If the host is at
    # fault, the next learner here would fail too.
    if s.memory.etcd.unexplained_exits < LEARNER_EXITS or s.observed.obstacle is not None or find_start_failure(s):
        return None

    return do(RemoveMember(entry.id), f"the learner {entry} does not serve: {describe_exits(s)}")


def request_replacement(s: Situation) -> Decision | None:
    """Ask for a new instance when this one cannot run a member and the other voters have a quorum without it."""
    why = _why_instance_is_unfit(s)
    if why is None or s.terminating or removable_entry(s) is None:
        return None
    if s.policy.replace_unhealthy:
        return have_instance_replaced(s, why)
    return _alert_during_backoff(s, alert_to_replace(s, Reason.UNFIT_INSTANCE), why)


def alert_to_replace(s: Situation, reason: Reason) -> AlertOperator:
    """Return the alert for an instance that cannot run a member, and that the quorum does not need."""
    instance = s.me.instance
    termination = replace(terminate(instance, effect="the group launches another"), by_group=True)

    # For a kept volume, advise a repair first. A termination alone may not help: unless a terminating hook gives this
    # agent the time to retire the volume, the next instance attaches the same failing volume.
    if reason is Reason.DISK_FAILS and s.disk.volume is not None:
        mend = repair(f"repair {s.disk.volume} on {instance}", instance)
        return AlertOperator.advising(reason, mend, replace(termination, only_if="it is beyond repair"))
    return AlertOperator.advising(reason, termination)


def alert_on_start_failure(s: Situation) -> Decision | None:
    """Alert the operator when etcd keeps failing and a new member would fail too, or the member ID is unknown."""
    failure = find_start_failure(s)
    broken = _why_data_is_broken(s)

    # The first alert: the data is damaged and a quorum answers, so a removal would help. But the identity file has no
    # member ID, so `remove_own_broken_member` cannot tell which member to remove.
    unnamed = s.identity is not None and s.identity.member_id is None
    if failure is None and broken is not None and unnamed and not isinstance(s.observed.membership, Unknown):
        return _alert_during_backoff(s, NO_MEMBER_ID_ALERT, f"{broken}; it exited before it reported its member ID")

    # The second alert: a cause on the host. It waits for a crash loop, so that a single failed start raises no alert.
    if failure is None or _crash_loop(s) is None:
        return None
    return _alert_during_backoff(s, ALERTS[failure.kind], str(failure))


def alert_on_crashes(s: Situation) -> Decision | None:
    """Alert the operator, with etcd's last words, when it keeps exiting and neither data nor host is found at fault."""
    # This alert is for an unknown cause, so any known damage rules it out. The memory knows of more damage than
    # `_why_data_is_broken`, such as a damaged page that was found while no quorum answered.
    if not isinstance(s.process, EtcdStopped) or s.memory.etcd.damage or _why_data_is_broken(s) is not None:
        return None
    # If etcd's message names data of the v2 API, the cause is known, and the alert need not wait for more exits.
    if s.memory.etcd.unexplained_exits < (CRASH_LOOP_EXITS if s.process.met_v2_data else EXITS_BEFORE_ALERT):
        return None

    hint = V2_DATA_FIX if s.process.met_v2_data else "fix the cause that etcd's log or the kernel's shows"
    alert = AlertOperator(f"{hint}; the data stays, and etcd is restarted meanwhile", Reason.ETCD_CRASHES)
    return _alert_during_backoff(s, alert, describe_exits(s))


NO_MEMBER_ID_ALERT = AlertOperator(
    "move data/ and identity.json away from etcd.data_root: the instance then joins as a new member",
    Reason.UNNAMED_DATA,
)

ALERTS = {
    StartFailureKind.FLAGS: REFUSED_FLAG,
    StartFailureKind.DISK: AlertOperator(
        "look at the kernel's log, and repair the disk or move its volume: the quorum may need its data",
        Reason.DISK_FAILS,
    ),
    StartFailureKind.FULL: AlertOperator(
        "make room on the disk of etcd.data_root (quarantine/ may hold old data), or enlarge it", Reason.DISK_FULL
    ),
    StartFailureKind.PORT: AlertOperator(
        "stop whatever listens there, or choose other ports in [etcd]", Reason.PORT_TAKEN
    ),
    StartFailureKind.BINARY: AlertOperator(
        "install the etcd that the other members run, or correct etcd.binary", Reason.WRONG_ETCD
    ),
}
"""The alert for each cause on the host that keeps etcd from starting."""


def _alert_during_backoff(s: Situation, alert: AlertOperator, why: str) -> Decision | None:
    """Return the alert while the pause before etcd's next start lasts, and otherwise None.

    These rules precede the restart in the table. An alert in every round would keep etcd from being started again, even
    after the operator has fixed the cause.
    """
    due = etcd_start_due_in(s)
    return do(alert, why) if due is not None and due > timedelta(0) else None


# What is to blame


def _crash_loop(s: Situation) -> str | None:
    """Return a phrase about the exits if the stopped etcd keeps exiting on its data, or else None."""
    exits = s.memory.etcd.quick_exits
    if s.running or not s.holds_data or exits < CRASH_LOOP_EXITS:
        return None
    return f"etcd exited {counted(exits, 'time')} soon after its start"


def _why_data_is_broken(s: Situation) -> str | None:
    """Return why the data is blamed for a crash loop, or None if it is not.

    That takes enough unexplained exits, a host that was checked in this round, and evidence of damage.
    """
    crashes = _crash_loop(s)
    exits = s.memory.etcd.unexplained_exits
    if crashes is None or exits < CRASH_LOOP_EXITS or isinstance(s.observed.obstacle, Unknown):
        return None

    if isinstance(s.observed.survey, Damaged):
        return f"{crashes}, and its data is damaged ({s.observed.survey.why})"
    if isinstance(s.process, EtcdStopped) and s.process.lost_entries:
        return f"{crashes}, and its disk was rolled back to an older state (etcd: {s.process.message})"
    if isinstance(s.process, EtcdStopped) and s.process.found_damage:
        return f"{crashes}, and its data is damaged (etcd: {s.process.message})"

    return None


def _why_instance_is_unfit(s: Situation) -> str | None:
    """Return why the instance, and not only its data, is blamed for the stopped etcd, or None if it is not."""
    failure = s.observed.obstacle
    if s.running or not s.holds_data:
        return None

    # A failing disk needs no count of exits: it is evidence by itself.
    if isinstance(failure, StartFailure) and failure.kind is StartFailureKind.DISK:
        return str(failure)

    # Damaged data blames the instance only if it has just happened here before, and no cause on the host explains it.
    broken = _why_data_is_broken(s)
    if broken is None or find_start_failure(s) is not None or not quarantined_recently(s):
        return None
    return f"{broken}; the instance already rejoined as a new member within the last hour"


def quarantined_recently(s: Situation) -> bool:
    """Return whether data on which etcd kept exiting went to this disk's quarantine within `RECENT_QUARANTINE`.

    If the clock was set back, that time lies in the future. With `abs`, a time far in the future is not recent.
    """
    return any(abs(s.observed.wall - at) < RECENT_QUARANTINE for at in s.disk.broken_at)


def find_start_failure(s: Situation) -> StartFailure | None:
    """Return the cause on this host that keeps etcd from starting. None: none was found, or the host was not checked.

    Besides the host's own finding, an installed etcd that is too old for the other members is such a cause.
    """
    if isinstance(s.observed.obstacle, StartFailure):
        return s.observed.obstacle

    # Compare with the format of each member's data (`storage_version`), or else with its version. In a downgrade, the
    # format is already that of the older version.
    installed = s.observed.etcd_version
    statuses = [status for status in s.observed.answers.of.values() if isinstance(status, MemberStatus)]
    newer = [
        status.version
        for status in statuses
        if is_newer_minor(status.storage_version or status.version, str(installed))
    ]
    # The installed etcd is blamed only if every member that answers is newer. A mix of versions is an upgrade or a
    # downgrade under way, in which the older version still works.
    if not newer or len(newer) < len(statuses):
        return None

    why = f"etcd {installed} is installed, and the other members run {max(newer)}"
    return StartFailure(StartFailureKind.BINARY, why)


# Whether the member may be removed


def removable_entry(s: Situation) -> Member | None:
    """Return this disk's entry in the member list if the cluster can spare that member, and otherwise None.

    The member must be silent, and the working voters must be a quorum without it. The list must be that of this disk's
    own cluster and of the newest generation. A caller that removes the member must check that it is not unmanaged.
    """
    identity = s.identity
    membership = s.observed.membership
    if identity is None or identity.member_id is None or identity.stage is Stage.FENCED:
        return None
    if isinstance(membership, Unknown) or not _is_own_cluster(s, membership) or not _is_newest_generation(s):
        return None

    entry = membership.find(identity.member_id)
    if entry is None or s.observed.answers.answered(entry.id):
        return None
    return None if why_needed(s, entry, REMOVE) else entry


def _is_own_cluster(s: Situation, membership: Membership) -> bool:
    return s.identity is not None and membership.cluster_id == s.identity.cluster_id


def _is_newest_generation(s: Situation) -> bool:
    """Return whether the disk belongs to the newest generation. The fencing rules deal with older data."""
    head = s.record
    identity = s.identity
    return isinstance(head, GenerationRecord) and identity is not None and head.generation == identity.generation
