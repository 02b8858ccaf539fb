"""Combines the evidence into a summary. `problems` finds what is wrong in it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta

from agent.model.aws.standing import Grade
from agent.model.etcd.cluster import MemberStatus, quorum_of
from agent.model.hold import Hold, in_force
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.summary.evidence import Evidence, Target, targets
from agent.summary.intake.rounds import KnownMember
from agent.summary.loss import loss
from agent.summary.problems.copy import copy_in
from agent.summary.problems.differences import with_difference
from agent.summary.problems.handover import open_handover
from agent.summary.problems.replaced_members import is_replaced
from agent.summary.problems.sites import moved_to
from agent.summary.problems.verdict import with_verdict
from agent.summary.values import ActiveHold, AgentState, Backups, EtcdState, Health, Role, Row, Summary, Voters
from agent.summary.views import AgentAnswer, Facts
from agent.summary.volumes import volumes, with_volume

NEWER_BY = timedelta(seconds=2)
"""How much later than the first doubt a round must confirm the quorum to outweigh it. This covers clock skew."""

CANNOT_ASK = frozenset({UnknownReason.NOT_ASKED, UnknownReason.OURS, UnknownReason.DENIED, UnknownReason.MALFORMED})
"""Failures of a Status call that say nothing about the member."""


def summarise(evidence: Evidence, before: Summary | None) -> Summary:
    """Return the summary. `before` is the previous one, which knows since when members have been silent."""
    answers = [_status(evidence, member) for member in evidence.roster.members]
    statuses = [status for status in answers if isinstance(status, MemberStatus)]
    leader = _elected(evidence, statuses)
    has_leader = leader is not None

    rows = tuple(
        _row(evidence, target, leader, before) for target in targets(evidence.roster, evidence.facts, evidence.instance)
    )
    kept_volumes = volumes(evidence, rows, serves=has_leader)
    rows = tuple(with_volume(row, kept_volumes) for row in rows)
    voters = [row for row in rows if row.votes]

    no_quorum_since = None if has_leader else _leaderless_since(before, evidence.now)
    quorum_health = Health.HEALTHY if no_quorum_since is None else _health_in_doubt(evidence, voters, no_quorum_since)

    # Problems are found in the finished summary. `with_verdict` fills them in, and may lower the health.
    summary = Summary(
        at=evidence.now,
        instance=evidence.instance,
        health=quorum_health,
        verdict="",
        todo="",
        problems=(),
        generation=evidence.facts.generation.number if evidence.facts.generation else None,
        members=rows,
        members_confirmed_at=evidence.roster.confirmed_at,
        ec2_read_at=evidence.facts.machines.read_at if evidence.facts.machines else None,
        voters=_voters(voters, evidence.facts) if voters else None,
        no_quorum_since=no_quorum_since,
        backups=_backups(evidence, rows, statuses, before, serves=has_leader),
        holds=holds_in(evidence.facts),
        hold_read_at=evidence.facts.hold.read_at if evidence.facts.hold else None,
        volumes=kept_volumes,
        handover=open_handover(evidence.facts),
        replaced=has_leader and is_replaced(evidence),
        moved_to=moved_to(evidence.facts),
        client_certificates=evidence.client_certificates,
    )
    return with_verdict(summary, evidence, before)


def _leaderless_since(before: Summary | None, now: datetime) -> datetime:
    return now if before is None or before.no_quorum_since is None else before.no_quorum_since


def _elected(evidence: Evidence, statuses: Sequence[MemberStatus]) -> KnownMember | None:
    """Return the leader that a quorum of the voters names. It may itself be silent, as during a defragmentation.

    There is none if linearizable reads keep failing, and no agent's succeeded.
    """
    views = evidence.recent_views
    if any(view.reads_fail for view in views) and not any(view.quorum for view in views):
        return None
    votes = Counter(status.leader for status in statuses if status.sees_a_leader)
    return next((member for member in evidence.roster.members if votes[member.id] >= evidence.roster.quorum), None)


def _health_in_doubt(evidence: Evidence, voters: Sequence[Row], since: datetime) -> Health:
    """Return the health while too few voters answer this instance. The cause may be on this instance."""
    if any(view.quorum and view.at >= since + NEWER_BY for view in evidence.views):
        return Health.DEGRADED
    if any(each.has_leader for each in evidence.tls.values()):
        return Health.DEGRADED  # an expired certificate is no lost quorum
    if not voters:
        told = evidence.facts.generation is not None and not any(view.quorum for view in evidence.views)
        return Health.NO_QUORUM if told else Health.UNKNOWN
    unasked = [voter for voter in voters if voter.etcd is EtcdState.UNKNOWN]
    may_serve = unasked and len(unasked) + sum(voter.works for voter in voters) >= quorum_of(len(voters))
    return Health.UNKNOWN if may_serve else Health.NO_QUORUM


def _status(evidence: Evidence, member: KnownMember) -> MemberStatus | Unknown:
    """Return the member's answer. After a replacement or a recovery, another etcd may answer at its address."""
    found = evidence.statuses.get(member.client_url, NOT_ASKED)
    if isinstance(found, Unknown):
        return found
    same = found.member_id == member.id and evidence.roster.cluster_id in (None, found.cluster_id)
    return found if same else Unknown(UnknownReason.UNREACHABLE, "another member answers at its address")


def _row(evidence: Evidence, target: Target, leader: KnownMember | None, before: Summary | None) -> Row:
    """Return one instance's row. If it has a member, the row includes its role and the state of its etcd."""
    row = _instance_row(evidence, target)
    member = target.member
    if member is None:
        return row

    role = Role.LEADER if member == leader else Role.LEARNER if member.is_learner else Role.VOTER
    row = replace(row, member=str(member.id), role=role, unmanaged=member.is_unmanaged)
    stalled = (at for view in evidence.recent_views for each, at in view.stalled_since if each == row.member)
    row = with_difference(replace(row, stalled_since=min(stalled, default=None)), evidence)
    status = _status(evidence, member)
    if isinstance(status, MemberStatus):
        return _with_status(row, status, _status(evidence, leader) if leader else NOT_ASKED)
    if status.why in CANNOT_ASK:
        return row
    if status.why is UnknownReason.FAILED:  # it answered, but the call needs a login, and that needs a leader
        return replace(row, etcd=EtcdState.LEADERLESS)

    since = _silent_since(str(member.id), evidence, before)
    return replace(row, etcd=EtcdState.SILENT, silent_since=since, started=member.started)


def _instance_row(evidence: Evidence, target: Target) -> Row:
    """Return a row without a member: only what EC2 and the instance's agent report."""
    agent = evidence.agents.get(target.instance, AgentAnswer(AgentState.UNKNOWN))
    machine = target.machine
    return Row(
        target.instance,
        Role.NONE,
        zone=machine.zone if machine else None,
        ec2=machine.state if machine else None,
        terminating=machine is not None and machine.terminating,
        lifecycle=machine.lifecycle if machine else None,
        quota_bytes=agent.view.quota_bytes if agent.view else None,
        agent=agent.state,
        agent_version=agent.view.version if agent.view else None,
        activity=agent.view.activity if agent.view else None,
        page=agent.page,
        volume=agent.view.volume if agent.view else None,
    )


def _with_status(row: Row, status: MemberStatus, leader: MemberStatus | Unknown) -> Row:
    alarms = tuple(kind for kind in ("NOSPACE", "CORRUPT") if any(kind in fault for fault in status.faults))
    behind = None if isinstance(leader, Unknown) else max(0, leader.applied_index - status.applied_index)
    return replace(
        row,
        etcd=EtcdState.LEADERLESS if status.leader is None else EtcdState.ANSWERS,
        behind=behind,
        stalled_since=None if behind == 0 and not status.leads else row.stalled_since,
        db_bytes=status.db_size_bytes,
        db_in_use_bytes=status.db_size_in_use_bytes,
        alarms=(*alarms, "RECOVER") if status.refuses_puts_for_recovery else alarms,
        etcd_version=status.version,
    )


def _silent_since(member: str, evidence: Evidence, before: Summary | None) -> datetime:
    """Return the earliest time at which any agent found the member silent, without an answer since."""
    known = [at for view in evidence.views for each, at in view.silent_since if each == member]
    known += [
        row.silent_since for row in (before.members if before else ()) if row.member == member and row.silent_since
    ]
    answers = (*evidence.answered_at, *(each for view in evidence.views for each in view.answered_at))
    last = max((at for each, at in answers if each == member and at <= evidence.now), default=None)
    return min([*(at for at in known if last is None or at >= last), evidence.now])


def _voters(voters: Sequence[Row], facts: Facts) -> Voters:
    """Count the voters, and work out how many of them and which zones may fail without a loss of quorum."""
    working = [voter for voter in voters if voter.standing.grade < Grade.GOES]
    quorum = quorum_of(len(voters))
    zones = sorted({voter.zone or "" for voter in voters if voter.works})
    may_fail = [zone for zone in zones if sum(row.zone != zone for row in working) >= quorum]
    known = "" not in zones
    return Voters(
        wanted=facts.groups.voters_wanted if facts.groups else None,
        present=len(voters),
        answering=sum(voter.etcd in (EtcdState.ANSWERS, EtcdState.LEADERLESS) for voter in voters),
        may_fail=max(0, len(working) - quorum),
        zones_that_may_fail=tuple(may_fail) if known else None,
        zones_that_must_not_fail=tuple(zone for zone in zones if zone not in may_fail) if known else None,
        unmanaged=sum(voter.unmanaged for voter in voters),
    )


def _backups(
    evidence: Evidence, rows: Sequence[Row], statuses: Sequence[MemberStatus], before: Summary | None, *, serves: bool
) -> Backups:
    """A listing counts only if it is known to be about the newest generation. A member that differs does not count."""
    differing = {row.member for row in rows if row.differs_since is not None}
    statuses = [status for status in statuses if str(status.member_id) not in differing]
    facts = evidence.facts
    snapshots = evidence.facts.snapshots
    if snapshots is not None and (facts.generation is None or snapshots.generation != facts.generation.number):
        snapshots = None

    newest = snapshots.newest if snapshots else None
    revision = max((status.revision for status in statuses), default=None)
    unsaved = None if newest is None or revision is None else max(0, revision - newest.revision)
    earlier = None if before is None else before.backups.log_archive
    working = {row.instance for row in rows if row.votes and row.works}
    lost = loss(evidence, working, statuses if serves else (), snapshots, earlier)
    backups = Backups(snapshots, unsaved, facts.restore_test, lost.seconds, lost.archive, lost.is_protected)
    backups = replace(backups, saved_until=lost.saved_until)
    return replace(
        backups,
        vanished=evidence.vanished,
        vanished_unknown=evidence.vanished_unknown,
        copy=copy_in(evidence, lost.seconds),
    )


def holds_in(facts: Facts) -> tuple[ActiveHold, ...] | None:
    """Return the holds in the bucket and in tags. If none is known and one source was never read, return None."""
    in_bucket = facts.hold.hold if facts.hold else None
    on_instances = [machine.hold for machine in facts.machines.listed if machine.expected] if facts.machines else []
    on_groups = (*facts.groups.holds, *facts.groups.for_adoption) if facts.groups else ()
    has_generation = bool(facts.generation and facts.generation.number)
    read = filter(None, (in_bucket, *on_groups, *on_instances))
    found = tuple(
        hold for hold in read if in_force(Hold(hold.who, hold.why, hold.since), has_generation=has_generation)
    )
    return found if found or None not in (facts.hold, facts.groups, facts.machines) else None
