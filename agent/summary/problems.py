"""Finds what is wrong in a summary, in the order of urgency, and states the verdict."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta

from agent.model.cluster import MOST_VOTERS, MemberStatus, quorum_of
from agent.model.fleet import SHUTTING_DOWN_OR_TERMINATED, InstanceState
from agent.model.generation import ADOPTED, REWRITTEN
from agent.model.hold import HOLD_TAG
from agent.model.known import UnknownReason
from agent.model.risky_flags import RISKS
from agent.model.snapshot import RestoreTestResult
from agent.summary.evidence import Evidence
from agent.summary.handover import next_step
from agent.summary.loss import overdue_after
from agent.summary.outages import NEEDED_TO
from agent.summary.tls import failing_connections, tls_warnings
from agent.summary.values import (
    AgentState,
    EtcdState,
    HandoverPhase,
    Health,
    Problem,
    Role,
    Row,
    Summary,
    Volume,
    VolumeState,
)
from agent.summary.wording import LABELS, counted, duration, keeps_all_voters, label, since

TOO_FAR_BEHIND = 5000
"""Raft entries. etcd refuses writes on a member that has this many left to apply."""
NEARLY_FULL = 0.9
"""The share of its quota above which a database is a problem."""
SAMPLE_EVERY = timedelta(minutes=5)
"""How often an agent samples such a database for its largest prefix. An estimate is shown for twice as long."""
NO_SNAPSHOT_FOR, SNAPSHOT_OLD_AFTER, NEW_FOR = timedelta(minutes=30), timedelta(hours=1), timedelta(hours=1)
"""As in the alerts EtcdNoSnapshot, EtcdSnapshotOld and EtcdNewGeneration."""

A_YEAR = 365 * 86400
"""Seconds. It bounds a duration that another agent states."""

NOTHING_TO_DO = "Nothing to do."
RELEASE = "The agents repair nothing on hold. End it with `etcd-asg-agent hold off`, or remove its tag."
START_AGENT = "See `journalctl -u etcd-asg-agent` there, then `systemctl start etcd-asg-agent`."
_MISSING = "EtcdMemberMissing"
_HUNG = "waiting-hung-instances"


def with_verdict(s: Summary, e: Evidence) -> Summary:
    """Return the summary with its problems and its verdict. Its health is, so far, only that of the quorum."""
    if s.handover is not None and s.stands_aside:
        return _standing_aside(s, next_step(s.handover))
    urgent = (*_alerts(s), *failing_connections(e), *_quorum(s, e), *_outages(s, e))
    found = (*_members(s, e), *_size(s, e), *_databases(s, e), *_agents(s), *_backups(s, e), *tls_warnings(s, e))
    notes = (*_new_generation(s, e), *_flags(e))
    problems = tuple(
        sorted(
            (*urgent, *found, *_log_archive(s, e), *_aws(s, e), *_holds(s), *_handover(s), *notes),
            key=lambda each: not each.degrades,
        )
    )
    degraded = s.health is Health.HEALTHY and any(each.degrades for each in problems)
    health = Health.DEGRADED if degraded else s.health
    if not problems:
        return replace(s, verdict=f"{LABELS[health]}: {_answering(s)}.", todo=NOTHING_TO_DO)
    first = problems[0]
    start = f"{LABELS[health]}{', but' if health is Health.HEALTHY else ':'}"
    verdict = f"{start} {first.what}{since(first.since, s.at)}."
    return replace(s, health=health, verdict=verdict, todo=first.todo, problems=problems)


def _standing_aside(s: Summary, step: Problem) -> Summary:
    """The cluster is in other hands, so neither its quorum nor its backups are this fleet's problem."""
    return replace(
        s,
        health=Health.HEALTHY if s.phase is HandoverPhase.HANDED_OVER else Health.UNKNOWN,
        verdict=f"{label(s)}: {step.what}{since(step.since, s.at)}.",
        todo=step.todo,
        problems=(step, *_alerts(s), *(_holds(s) if s.phase is HandoverPhase.RECORDED else ())),
        no_quorum_since=None,
    )


def _answering(s: Summary) -> str:
    if s.voters is None:
        return "no member list is known"
    verb = "answers" if s.voters.answering == 1 else "answer"
    return f"{s.voters.answering} of {counted(s.voters.present, 'voter')} {verb}"


def _automatic(s: Summary, what_agents_do: str) -> str:
    return RELEASE if _is_held(s) else f"Wait: {what_agents_do}."


def _is_held(s: Summary) -> bool:
    return any(each.instance is None for each in s.holds or ())


def _alerts(s: Summary) -> Iterator[Problem]:
    for row in s.members:
        if row.activity is not None and row.activity.hint is not None:
            hint = f"{row.activity.hint[:1].upper()}{row.activity.hint[1:].rstrip('.')}."
            yield Problem(f"{row.instance} needs an operator: {row.activity.because}", hint, row.activity.entry)


def _quorum(s: Summary, e: Evidence) -> Iterator[Problem]:
    """Yield the problems while this instance sees no quorum. The health says whether the members still have one."""
    if s.no_quorum_since is None:
        return
    if s.health is Health.DEGRADED:
        what = f"{s.instance} cannot reach the members, but they have a quorum"
        yield Problem(what, f"Run `etcd-asg-agent doctor` on {s.instance}.", "unknown-unreachable", s.no_quorum_since)
    elif s.health is Health.UNKNOWN:
        what = f"{s.instance} cannot tell whether the members have a quorum"
        yield Problem(what, "Ask another instance, and run `etcd-asg-agent doctor` here.", "waiting-ignorance")
    else:
        noticed = (each.no_quorum_since for each in e.views if each.no_quorum_since is not None)
        lost_at = min([s.no_quorum_since, *noticed])
        awaited = _awaited_volumes(s, e)
        countdown = next((each.activity for each in e.views if each.activity.entry == _HUNG), None)
        if countdown is not None:
            todo = f"Wait: {countdown.because}. To stop that, run `etcd-asg-agent hold on`."
            yield Problem(f"{_answering(s)}; no leader", todo, _HUNG, lost_at)
            return
        if awaited:
            named = " and ".join(f"{each.volume} in {each.zone}" for each in awaited)
            what = f"the recovery waits for {named}; no leader"
            yield Problem(what, _advice_on_volumes(s, awaited), "waiting-volume", lost_at)
        if not awaited or _missing_instances(s, e):
            yield _without_quorum(s, e, lost_at)


def _without_quorum(s: Summary, e: Evidence, lost_at: datetime) -> Problem:
    """Return why there is no leader: the cluster has not formed yet, it is recovering, or it has no quorum."""
    head = e.facts.generation
    proofs = [each.recovery for each in e.views if each.recovery is not None]
    if head is not None and head.number <= 1 and not head.formed and not any(each.proven_lost for each in proofs):
        todo = _automatic(s, "the agents form it once the group's instances are up")
        return Problem(
            "the cluster has not formed yet", todo, "waiting-formation" if head.number else "waiting-assembly"
        )
    if any(each.proven_lost for each in proofs):
        todo = _automatic(s, "the agents restore the newest data into the next generation")
        return Problem("recovering from the loss of the majority; no leader", todo, "EtcdGenerationLost", lost_at)
    if head is not None and not head.formed:
        todo = _automatic(s, "it serves once most of its members have restored the data")
        return Problem(f"recovering into generation {head.number}; no leader", todo, "waiting-formation", lost_at)
    return Problem(f"{_answering(s)}; no leader", _advice_without_quorum(s, e), "EtcdNoQuorum", lost_at)


def _awaited_volumes(s: Summary, e: Evidence) -> list[Volume]:
    """Return the volumes without an instance. Once an agent judges the loss, its proof also knows the exclusions."""
    proofs = [each.recovery for each in e.views if each.recovery is not None]
    away = [each for each in _moving(s) if each.instance is None]
    return [each for each in away if not proofs or any(each.volume in proof.volumes for proof in proofs)]


def _moving(s: Summary) -> list[Volume]:
    return [each for each in s.volumes.listed if each.state is VolumeState.MOVING] if s.volumes else []


def _advice_on_volumes(s: Summary, awaited: Sequence[Volume]) -> str:
    """An instance takes a volume only at its boot, so one that has another is in the way, unless a third one boots."""
    in_ledger = {each.volume for each in s.volumes.listed} if s.volumes else set()
    non_members = [each for each in s.members if not each.member and not each.terminating]
    zones = {each.zone for each in awaited} - {each.zone for each in non_members if each.volume is None}
    in_the_way = next((each for each in non_members if each.zone in zones and each.volume not in in_ledger), None)
    todo = _automatic(s, "the agents recover once the group has launched an instance for each volume")
    if in_the_way is not None:
        todo = f"Terminate {in_the_way.instance}: it has another volume, and its replacement takes the right one."
    gone = awaited[0].volume if len(awaited) == 1 else "VOLUME"
    return f"{todo} If one is gone for good, run `etcd-asg-agent recover --exclude {gone}`: writes may be lost."


def _missing_instances(s: Summary, e: Evidence) -> list[str]:
    """Return the instances that are silent or block the recovery, and that could still come back."""
    silent = {each.instance for each in s.members if each.etcd is EtcdState.SILENT}
    gone = {each.instance for each in s.members if _is_gone(each) or each.moving}
    settled = {each.instance for each in e.views} | gone
    return sorted(silent.union(*(each.recovery.waits_for for each in e.views if each.recovery)) - settled)


def _advice_without_quorum(s: Summary, e: Evidence) -> str:
    """Return what an operator should do about a lost quorum while no agent has proven the loss."""
    missing = _missing_instances(s, e)
    stuck = [each.instance for each in s.members if each.etcd is EtcdState.ANSWERS and each.role is Role.VOTER]
    enough_answer = s.voters is not None and s.voters.answering >= quorum_of(s.voters.present)
    if stuck and enough_answer and any(each.reads_fail for each in e.views):
        return f"Check the disks of {' and '.join(stuck)}: etcd names a leader there, but no read succeeds."
    if not missing and s.handover is None:
        return _automatic(s, "the agents restart etcd, or recover once the loss is proven")
    if _may_be_cut_off(s, e):
        return "Ask another instance first: this one reaches neither them nor EC2, so it may be cut off."
    if s.handover is not None:
        return (
            f"Bring back {' and '.join(missing) or 'the members'}. The agents recover nothing during a handover. "
            f"To recover, keep the unmanaged members' writes: {_saving_unmanaged(e)}. "
            "Only if their data is gone or the group has more, stop them for good and run "
            "`etcd-asg-agent recover --exclude unmanaged`."
        )
    otherwise = "Terminate only what is beyond repair: the agents then recover, and writes may be lost."
    if keeps_all_voters(s):
        otherwise = "Or terminate what is beyond repair: its volume then moves to the next instance in its zone."
    return f"Bring back {' and '.join(missing)}. {'The agents recover nothing on hold.' if _is_held(s) else otherwise}"


def _saving_unmanaged(e: Evidence) -> str:
    """Return the command that takes an unmanaged member's data, with the most complete one that is known to answer."""
    answers = ((e.statuses.get(each.client_url), each.client_url) for each in e.roster.members if each.is_unmanaged)
    best = max(((status.revision, url) for status, url in answers if isinstance(status, MemberStatus)), default=None)
    if best is not None:
        return f"run `etcd-asg-agent recover --from {best[1]}` before you stop them"
    return "run `etcd-asg-agent recover --from SOURCE` with the client URL or the data directory of one"


def _may_be_cut_off(s: Summary, e: Evidence) -> bool:
    """Return whether no other agent answers, and EC2 has neither explained the silence nor answered since it began."""
    alone = all(each.instance == s.instance for each in e.views)
    unexplained = all(each.ec2 in (None, InstanceState.RUNNING) for each in s.members if each.member)
    return alone and unexplained and (s.ec2_read_at is None or s.ec2_read_at < (s.no_quorum_since or s.at))


def _is_gone(row: Row) -> bool:
    return row.ec2 in SHUTTING_DOWN_OR_TERMINATED


def _outages(s: Summary, e: Evidence) -> Iterator[Problem]:
    """Yield a problem for each service that agents cannot read. It comes first while the cluster needs a repair."""
    needs_repair = s.voters is None or s.voters.answering < s.voters.present or lacks_voters(s)
    for service, needed_to in NEEDED_TO.items():
        found = {view.instance: each for view in e.views for each in view.outages if each.service == service}
        if not found:
            continue
        name = max(found, key=lambda each: found[each].seconds)
        first = found[name]
        cause = f" ({first.detail})" if first.detail else ""
        needs = "it needs" if len(found) == 1 else "they need"
        what = f"{' and '.join(found)} cannot read {service}{cause}, which {needs} to {needed_to}"
        todo = f"Run `etcd-asg-agent doctor` on {name}. Members keep serving: terminate none until this is fixed."
        entry = f"unknown-{first.reason}" if first.reason in {*UnknownReason} else "EtcdAgentCannotTell"
        yield Problem(what, todo, entry, s.at - timedelta(seconds=min(first.seconds, A_YEAR)), degrades=needs_repair)


def _members(s: Summary, e: Evidence) -> Iterator[Problem]:
    """Voters come first. Without a quorum, its problem covers the members."""
    for row in sorted(s.members, key=lambda each: each.role is Role.LEARNER) if s.no_quorum_since is None else ():
        look = f"Run `etcd-asg-agent doctor` on {row.instance}"
        if row.unmanaged:
            look = f"Read etcd's log on {row.instance}"
        if volume := next((each for each in _moving(s) if row.moving and each.volume == row.volume), None):
            yield _moves(row, volume, s, e)
        elif row.stalled_since is not None and row.role is not Role.LEARNER and not _is_gone(row):
            yield _stalled(row, s, e)
        elif row.etcd is EtcdState.SILENT:
            yield _silent(row, s)
        elif row.etcd is EtcdState.LEADERLESS and row.role is Role.VOTER:
            yield Problem(f"{row.instance} sees no leader", f"{look}, and check its peer port.", _MISSING)
        elif row.role is Role.VOTER and (row.behind or 0) >= TOO_FAR_BEHIND:
            yield Problem(f"{row.instance} is far behind the leader", f"{look} if it does not catch up.", _MISSING)
        elif row.etcd is EtcdState.UNKNOWN and row.member is not None:
            what = f"{s.instance} cannot ask the etcd on {row.instance}"
            yield Problem(what, f"{look}, and compare its TLS settings.", "unknown-ours")


def _moves(row: Row, volume: Volume, s: Summary, e: Evidence) -> Problem:
    what = f"the member of {row.instance} is moving with {volume.volume}"
    if volume.instance is not None:
        todo = _automatic(s, "the agent there updates the member's address, and starts etcd")
        return Problem(f"{what} to {volume.instance}, silent", todo, "waiting-volume", row.silent_since)
    todo = _automatic(
        s,
        f"the next instance in {volume.zone} takes it over. If none does within {duration(e.policy.volume_wait)} of "
        "the termination, or the group fills up without one, the agents retire the volume and replace the member",
    )
    return Problem(f"{what} in {volume.zone}, silent", todo, "waiting-volume", row.silent_since)


def _stalled(row: Row, s: Summary, e: Evidence) -> Problem:
    voters = [each for each in s.members if each.votes]
    todo = "Check its disk. If that does not recover, terminate the instance: the group then replaces it."
    if row.unmanaged:
        todo = "Check its disk. No agent restarts or replaces an unmanaged member."
    elif sum(each.works for each in voters) < quorum_of(len(voters)):
        todo = "Check its disk. Do not terminate the instance: the quorum may rest on its vote."
    elif row.terminating:
        todo = _automatic(s, "its instance is terminating")
    elif _is_held(s):
        todo = "Check its disk. The agents replace no member on hold."
    elif e.policy.replace_unhealthy and s.handover is None:
        after = duration(e.policy.join_timeout)
        todo = f"Check its disk. After {after} the agents have it replaced, if no instance is launching."
    return Problem(
        f"{row.instance} is stalled: its etcd runs, but applies no write", todo, "EtcdVoterStalled", row.stalled_since
    )


def _silent(row: Row, s: Summary) -> Problem:
    """Return the problem of a member whose etcd does not answer, with advice that fits its instance's state."""
    no_replacement = "The agents replace no member on hold."
    state = "is silent"
    todo = f"Check the instance. {no_replacement if _is_held(s) else 'If it is beyond repair, terminate it.'}"
    if row.unmanaged and row.started:
        state, todo = "is unmanaged, and silent", "Bring its etcd back yourself: no agent restarts or replaces it."
    elif row.unmanaged:
        state, todo = "is unmanaged, and has not started", "Start its etcd, with the flags that `release` prints."
    elif _is_gone(row) or row.terminating:
        state = "is terminated, silent" if _is_gone(row) else "is terminating, silent"
        todo = _automatic(s, "the agents remove its member, and the group replaces it if needed")
    elif row.ec2 in (InstanceState.STOPPING, InstanceState.STOPPED):
        state = f"is {row.ec2}, silent"
        todo = (
            f"Start it. {no_replacement}" if _is_held(s) else "Start it, or terminate it: the group then replaces it."
        )
    elif not row.started:
        state = "is joining"
        todo = _automatic(s, "its agent starts etcd, or the others remove the learner")
    elif row.agent is AgentState.DOWN and row.ec2 == InstanceState.RUNNING:
        state, todo = "has no agent running, and is silent", START_AGENT
    elif row.agent is AgentState.RUNNING:
        state, todo = "runs, but its etcd is silent", "If its agent does not bring it back, run `status` there."
    return Problem(f"{row.instance} {state}", todo, _MISSING, row.silent_since)


def _size(s: Summary, e: Evidence) -> Iterator[Problem]:
    """Yield a problem if the cluster has a quorum but fewer voters than it wants."""
    if s.no_quorum_since is not None or s.voters is None or not lacks_voters(s):
        return
    staying = [each for each in s.members if not each.terminating and not each.unmanaged]
    non_voters = [each for each in staying if each.role in (Role.LEARNER, Role.NONE)]
    joining = [each for each in non_voters if each.agent is not AgentState.DOWN]
    todo = "No instance is there to join. If that lasts, check the Auto Scaling group's activity history."
    blocked = {each.instance: each.outages[0].service for each in e.views if each.outages}
    if joining and all(each.instance in blocked for each in joining):
        todo = f"{joining[0].instance} joins once its agent can read {blocked[joining[0].instance]}."
    elif joining:
        todo = _automatic(s, f"{joining[0].instance} is joining")
    elif non_voters:
        first = non_voters[0].instance
        todo = f"No agent runs on {first}. Unless it is booting, see `journalctl -u etcd-asg-agent` there."
    whose = "group" if s.voters.unmanaged else "cluster"
    present = s.voters.present - s.voters.unmanaged
    yield Problem(f"the {whose} has {present} of {s.voters.wanted} wanted voters", todo, "EtcdInstanceCannotJoin")


def lacks_voters(s: Summary) -> bool:
    """Return whether the fleet has fewer voters than it wants, although more may join."""
    v = s.voters
    if v is None or s.phase is HandoverPhase.HANDING_OVER:
        return False
    return v.present - v.unmanaged < (v.wanted or 0) and v.present < MOST_VOTERS


def _databases(s: Summary, e: Evidence) -> Iterator[Problem]:
    """Yield a problem for each kind of alarm, and for a database that is close to its quota."""
    alarms = {kind for each in s.members for kind in each.alarms}
    if "CORRUPT" in alarms:
        yield Problem("etcd found corrupt data, and refuses requests", "Follow the runbook.", "corruption")
    if "RECOVER" in alarms:
        todo = "If that command no longer runs, `etcd-asg-agent hold off` brings the cluster back."
        yield Problem("`recover --at` has stopped writes", todo, "waiting-hold")
    free = "Delete keys and compact, or raise etcd.quota_backend_bytes. `etcd-asg-agent space` shows what fills it."
    full = [r.instance for r in s.members if r.quota_bytes and is_nearly_full(r.db_bytes or 0, r.quota_bytes)]
    largest = _largest_prefix(s, e)
    if "NOSPACE" in alarms:
        yield Problem(f"a database is full{largest}, and etcd refuses writes", free, "database-full")
    elif full:
        what = f"the database on {full[0]} is over {NEARLY_FULL:.0%} of its quota{largest}"
        yield Problem(what, free, "database-full")


def is_nearly_full(db_bytes: int, quota_bytes: int) -> bool:
    return db_bytes >= NEARLY_FULL * quota_bytes


def _largest_prefix(s: Summary, e: Evidence) -> str:
    found = e.facts.largest_prefix
    if found is None or found.prefix is None or s.at - found.read_at > 2 * SAMPLE_EVERY:
        return ""
    return f" (largest prefix: {found.prefix} with about {found.percent}% of it)"


def _agents(s: Summary) -> Iterator[Problem]:
    """Only members count: the agent of a new instance may not have started yet."""
    for row in s.members:
        if row.agent is AgentState.STUCK:
            todo = "Restart it there: `systemctl restart etcd-asg-agent`. etcd keeps running."
            yield Problem(f"the agent on {row.instance} is stuck", todo, "EtcdAgentStuck")
        elif row.agent is AgentState.DOWN and row.member is not None and row.etcd is not EtcdState.SILENT:
            yield Problem(f"the agent on {row.instance} is down", START_AGENT, "EtcdAgentDown")


def _backups(s: Summary, e: Evidence) -> Iterator[Problem]:
    """Yield a failed restore test and, while there is a quorum, a snapshot that is stray, missing or overdue."""
    snapshots, test, head = s.backups.snapshots, s.backups.restore_test, e.facts.generation
    take = "Run `etcd-asg-agent snapshot take` to see why."
    if test is not None and test.result == RestoreTestResult.FAILED:
        todo = "Run `etcd-asg-agent snapshot take`, then `etcd-asg-agent snapshot drill`."
        yield Problem("the last restore test failed", todo, "EtcdDrillFailed")
    if snapshots is None or s.no_quorum_since is not None:
        return
    if snapshots.later is not None:
        what = f"{snapshots.later} is of a later generation, so the agents would not recover this one"
        todo = "If it is another cluster's, move it out of snapshots/. Otherwise its generation has replaced this one."
        yield Problem(what, todo, "records-missing")
    if snapshots.newest is None:
        if head is not None and head.created_at is not None and snapshots.read_at - head.created_at > NO_SNAPSHOT_FOR:
            yield Problem(f"generation {head.number} has had no snapshot", take, "EtcdNoSnapshot", head.created_at)
        return
    limit = max(SNAPSHOT_OLD_AFTER, 3 * e.policy.snapshot_interval)
    unsaved_for_long = any(each.unsaved_since is not None and s.at - each.unsaved_since > limit for each in e.views)
    if s.backups.unsaved_revisions and unsaved_for_long and snapshots.read_at - snapshots.newest.stored_at > limit:
        yield Problem("no snapshot has saved the writes", take, "EtcdSnapshotOld", snapshots.newest.stored_at)


def _log_archive(s: Summary, e: Evidence) -> Iterator[Problem]:
    archive = s.backups.log_archive
    if archive is not None and archive.behind_since and s.at - archive.behind_since > overdue_after(e.policy):
        todo = "Fix the cause that the line `log archive` gives. Until then, only snapshots save the writes."
        yield Problem("the log archive has not kept up", todo, "EtcdLogArchiveBehind", archive.behind_since)


def _aws(s: Summary, e: Evidence) -> Iterator[Problem]:
    """Some agent reads each service at least once in the longest of these intervals."""
    limit = 3 * max(e.policy.fleet_interval, e.policy.groups_interval, e.policy.head_interval)
    for service, fact in (("EC2", e.facts.machines), ("the bucket", e.facts.generation)):
        if fact is not None and s.at - fact.read_at > limit:
            todo = "Run `etcd-asg-agent doctor`. The agents need it to repair and back up the cluster."
            yield Problem(f"{service} has not been read", todo, "EtcdAgentCannotTell", fact.read_at)


def _holds(s: Summary) -> Iterator[Problem]:
    """A hold does not degrade the cluster: a script that restarts one member at a time waits for `status --check`."""
    for each in s.holds or ():
        if each.instance is None:
            yield Problem(f"on hold by {each.who}", RELEASE, "waiting-hold", each.since, degrades=False)
        else:
            todo = f"Remove the instance's tag {HOLD_TAG} when you are done."
            yield Problem(f"the agent on {each.instance} is on hold", todo, "waiting-hold", degrades=False)


def _flags(e: Evidence) -> Iterator[Problem]:
    """A flag that voids a guarantee is the operator's choice, so it does not degrade the cluster."""
    for flag, risk in RISKS.items():
        if found := [each.instance for each in e.views if flag in each.risky_flags]:
            where = found[0] if len(found) == 1 else counted(len(found), "instance")
            todo = f"{risk.fix[:1].upper()}{risk.fix[1:]}."
            yield Problem(f"{flag} is set on {where}: {risk.impact}", todo, degrades=False)


def _handover(s: Summary) -> Iterator[Problem]:
    if s.handover is not None:
        yield next_step(s.handover)


def _new_generation(s: Summary, e: Evidence) -> Iterator[Problem]:
    head = e.facts.generation
    if head is None or head.cause in (ADOPTED, REWRITTEN):
        return  # it served before its record was written
    if head.number > 1 and head.formed and head.created_at and s.at - head.created_at < NEW_FOR:
        what, todo = f"running on restored data (generation {head.number})", "Check whether the last writes were lost."
        if head.began_empty:
            what = f"generation {head.number} began empty"
            todo = "Nothing was restored. If clients had stored data, write it again, or run `etcd-asg-agent recover`."
        elif head.wholly_lost:
            todo = f"If generation {head.wholly_lost} took writes, all are lost: it left no usable snapshot or disk."
        elif head.had_every_volume:
            todo = "No acknowledged write was lost: the recovery had the kept volume of every voter."
        elif head.replay is not None and head.replay.ended_early:
            todo = "Check which writes were lost: the log archive was not replayed to its end, and `history` says why."
        elif head.passed_over:
            todo = "Check which writes were lost: some data was passed over, and `history` says which and why."
        yield Problem(what, todo, "EtcdNewGeneration", head.created_at, degrades=False)
