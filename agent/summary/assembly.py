"""Builds the `Summary` from the evidence: a row for each instance, the count of the voters, the backups and the holds.

`summarise` is the entry point. It passes the result to `problems/verdict.py`, which finds what is wrong in it.

The `Evidence` has four main parts:

- `roster` is the last member list that this agent has read.
- `statuses` are the answers that those members have just given to this instance's Status calls.
- `views` are what the agents, including this one, found in their last rounds. `recent_views` are only those of the
  last 30 s. A claim about the present, such as "this member is stalled", counts only from a recent view. An older view
  can still show what happened at a certain time, such as the start of a silence.
- `facts` are the last known state of EC2, the groups and the bucket. A fact that is None has never been read.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta

from agent.model.aws.standing import Grade
from agent.model.etcd.cluster import MemberStatus, quorum_of
from agent.model.hold import Hold, in_force
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.summary.access import access
from agent.summary.booting import booting_until
from agent.summary.evidence import Evidence, Target, targets
from agent.summary.images import oldest_image
from agent.summary.intake.rounds import KnownMember
from agent.summary.loss import loss
from agent.summary.outage_start import outage_start
from agent.summary.problems.copy import copy_in
from agent.summary.problems.differences import with_difference
from agent.summary.problems.handover import open_handover
from agent.summary.problems.replaced_members import is_replaced
from agent.summary.problems.sites import moved_to
from agent.summary.problems.terminations import without_unwanted_terminations
from agent.summary.problems.verdict import with_verdict
from agent.summary.refusals import refused_clients
from agent.summary.values import (
    ActiveHold,
    AgentState,
    Backups,
    EtcdState,
    Health,
    Role,
    Row,
    Summary,
    Voters,
    WaitingDefragmentation,
)
from agent.summary.views import AgentAnswer, Facts
from agent.summary.volumes import volumes, with_volume

NEWER_BY = timedelta(seconds=2)
"""The margin for clock skew. Another agent's round must be this much later than the leader's loss to count as later."""

CANNOT_ASK = frozenset({UnknownReason.NOT_ASKED, UnknownReason.OURS, UnknownReason.DENIED, UnknownReason.MALFORMED})
"""The failures of a Status call that say nothing about the member. Its etcd is then unknown, and not silent."""


def summarise(evidence: Evidence, before: Summary | None) -> Summary:
    """Return the summary. `before` is the previous one, which knows since when members have been silent."""
    # Is there a leader? That decides whether clients are served.
    answers = [_status(evidence, member) for member in evidence.roster.members]
    statuses = [status for status in answers if isinstance(status, MemberStatus)]
    leader = _elected(evidence, statuses)
    has_leader = leader is not None

    # `volumes` needs the rows to find where each kept volume is. So the rows are built first, and get their volumes
    # afterwards. A target is a member, or an instance that has no member.
    rows = tuple(
        _row(evidence, target, leader, before) for target in targets(evidence.roster, evidence.facts, evidence.instance)
    )
    rows = tuple(replace(row, booting_until=booting_until(row, rows, evidence, before)) for row in rows)
    kept_volumes = volumes(evidence, rows, serves=has_leader)
    rows = tuple(with_volume(row, kept_volumes) for row in rows)
    voters = [row for row in rows if row.votes]

    no_quorum_since = None if has_leader else _leaderless_since(before, evidence.now)
    quorum_health = Health.HEALTHY if no_quorum_since is None else _health_in_doubt(evidence, voters, no_quorum_since)
    outage = None
    if no_quorum_since is not None and quorum_health is Health.NO_QUORUM:
        outage = outage_start(evidence, no_quorum_since, before)

    holds = holds_in(evidence.facts)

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
        holds=holds and tuple(_dated(hold, evidence, before) for hold in holds),
        hold_read_at=evidence.facts.hold.read_at if evidence.facts.hold else None,
        volumes=kept_volumes,
        handover=open_handover(evidence.facts),
        replaced=has_leader and is_replaced(evidence),
        moved_to=moved_to(evidence.facts),
        client_certificates=evidence.client_certificates,
        defragmentation=_waiting_defragmentation(evidence, leader),
        retried=tuple(sorted(evidence.failed_reads.union(*(view.retried for view in evidence.recent_views)))),
        outage=outage,
        access=access(evidence),
        refused=refused_clients(evidence),
        image=oldest_image(evidence),
    )
    return without_unwanted_terminations(with_verdict(summary, evidence, before), evidence)


def _waiting_defragmentation(evidence: Evidence, leader: KnownMember | None) -> WaitingDefragmentation | None:
    """Return what waits for the maintenance window, by the view of the leader's agent.

    Only that agent defragments. This instance's own setting says nothing: the leader's may differ, as during a refresh.
    """
    of_leader = (view for view in evidence.recent_views if leader is not None and view.instance == leader.instance)
    view = next(of_leader, None)
    if view is None or view.defragmentation is None:
        return None

    # The window opens by the leader's clock, which may be wrong.
    due_at = evidence.on_own_clock(view, view.defragmentation.due_at)
    return replace(view.defragmentation, due_at=due_at)


def _leaderless_since(before: Summary | None, now: datetime) -> datetime:
    """Return since when this instance's summaries have had no leader. The present one has none."""
    return now if before is None or before.no_quorum_since is None else before.no_quorum_since


def _elected(evidence: Evidence, statuses: Sequence[MemberStatus]) -> KnownMember | None:
    """Return the leader that a quorum of the voters names, or None. It may be silent, as during a defragmentation."""
    # Members with hung disks name a leader for ever. So no leader counts while an agent's linearizable reads keep
    # failing, and no agent's read succeeds.
    views = evidence.recent_views
    if any(view.reads_fail for view in views) and not any(view.quorum for view in views):
        return None

    # A member's Status names the leader that it follows.
    votes = Counter(status.leader for status in statuses if status.sees_a_leader)
    return next((member for member in evidence.roster.members if votes[member.id] >= evidence.roster.quorum), None)


def _health_in_doubt(evidence: Evidence, voters: Sequence[Row], since: datetime) -> Health:
    """Return the health while this instance has found no leader, which has been so since `since`.

    This instance may be cut off or misconfigured, so the members may still have a quorum. The result is DEGRADED if
    there is evidence of that, UNKNOWN if too little could be asked, and otherwise NO_QUORUM.
    """
    # An agent has reached a quorum in a round that began after `since`. An earlier round proves nothing.
    if any(view.quorum and evidence.on_own_clock(view, view.at) >= since + NEWER_BY for view in evidence.views):
        return Health.DEGRADED
    # An expired certificate keeps an agent from asking its etcd. If that agent still finds that its etcd has a leader,
    # it says so in the state of its TLS.
    if any(tls.has_leader for tls in evidence.tls.values()):
        return Health.DEGRADED

    # Without a member list, no member was asked. The quorum then counts as lost if the bucket has been read, and no
    # agent reports a quorum.
    if not voters:
        lacks_quorum = evidence.facts.generation is not None and not any(view.quorum for view in evidence.views)
        return Health.NO_QUORUM if lacks_quorum else Health.UNKNOWN

    # The voters that could not be asked may complete a quorum.
    unasked = [voter for voter in voters if voter.etcd is EtcdState.UNKNOWN]
    may_serve = unasked and len(unasked) + sum(voter.works for voter in voters) >= quorum_of(len(voters))
    return Health.UNKNOWN if may_serve else Health.NO_QUORUM


def _status(evidence: Evidence, member: KnownMember) -> MemberStatus | Unknown:
    """Return the member's answer to Status, or why there is none."""
    status = evidence.statuses.get(member.client_url, NOT_ASKED)
    if isinstance(status, Unknown):
        return status

    # After a replacement or a recovery, another etcd may answer at the member's address. If the roster has no cluster
    # ID, only the member ID can be compared.
    is_this_member = status.member_id == member.id and evidence.roster.cluster_id in (None, status.cluster_id)
    return status if is_this_member else Unknown(UnknownReason.UNREACHABLE, "another member answers at its address")


def _row(evidence: Evidence, target: Target, leader: KnownMember | None, before: Summary | None) -> Row:
    """Return one instance's row. If it has a member, the row includes its role and the state of its etcd."""
    row = _instance_row(evidence, target)
    member = target.member
    if member is None:
        return row

    role = Role.LEADER if member == leader else Role.LEARNER if member.is_learner else Role.VOTER
    row = replace(row, member=str(member.id), role=role, unmanaged=member.is_unmanaged)

    # What the agents' rounds have found: that the member is stalled, or that its data differs. If several agents report
    # a stall, the earliest time counts.
    stalled = (
        evidence.on_own_clock(view, at)
        for view in evidence.recent_views
        for member_id, at in view.stalled_since
        if member_id == row.member
    )
    row = with_difference(replace(row, stalled_since=min(stalled, default=None)), evidence)

    # What the member has just answered.
    status = _status(evidence, member)
    if isinstance(status, MemberStatus):
        return _with_status(row, status, _status(evidence, leader) if leader else NOT_ASKED)
    if status.why in CANNOT_ASK:
        return row  # its `etcd` keeps the default, UNKNOWN
    # FAILED means that etcd has answered with an error, so it is not silent. A login needs a leader, so a member
    # without a leader fails a call that needs a login.
    if status.why is UnknownReason.FAILED:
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
    """Return the row with the member's answer to Status. `leader` is the leader's answer."""
    alarms = tuple(kind for kind in ("NOSPACE", "CORRUPT") if any(kind in fault for fault in status.faults))
    behind = None if isinstance(leader, Unknown) else max(0, leader.applied_index - status.applied_index)
    # An agent's report of a stall may be outdated: the stall is over once the member has caught up with the leader.
    # The leader itself is always 0 behind, even if it is stalled, so a report about the leader stands.
    has_caught_up = behind == 0 and not status.leads
    return replace(
        row,
        etcd=EtcdState.LEADERLESS if status.leader is None else EtcdState.ANSWERS,
        behind=behind,
        stalled_since=None if has_caught_up else row.stalled_since,
        db_bytes=status.db_size_bytes,
        db_in_use_bytes=status.db_size_in_use_bytes,
        # RECOVER is the summary's own name for the alarm with which `recover` stops writes.
        alarms=(*alarms, "RECOVER") if status.refuses_puts_for_recovery else alarms,
        etcd_version=status.version,
    )


def _silent_since(member: str, evidence: Evidence, before: Summary | None) -> datetime:
    """Return the earliest time at which any agent found the member silent, without an answer since."""
    # Collect the starts of a silence from the agents' views, and from this instance's previous summary.
    silences = [
        evidence.on_own_clock(view, at)
        for view in evidence.views
        for member_id, at in view.silent_since
        if member_id == member
    ]
    earlier_rows = before.members if before else ()
    silences += [row.silent_since for row in earlier_rows if row.member == member and row.silent_since]

    # An agent may have missed an answer that another agent got. A silence from before that answer has ended.
    answers = evidence.last_answers
    last_answer = max((at for member_id, at in answers if member_id == member and at <= evidence.now), default=None)
    unbroken = [at for at in silences if last_answer is None or at >= last_answer]
    return min([*unbroken, evidence.now])


def _voters(voters: Sequence[Row], facts: Facts) -> Voters:
    """Count the voters, and work out how many of them and which zones may fail without a loss of quorum."""
    # Grades run from best to worst. So this leaves out the voters that are stalled or silent, and also those that still
    # work but are about to stop (`GOES`).
    reliable = [voter for voter in voters if voter.standing.grade < Grade.GOES]
    quorum = quorum_of(len(voters))

    # A zone may fail if the reliable voters outside it are a quorum. "" stands for an unknown zone.
    zones = sorted({voter.zone or "" for voter in voters if voter.works})
    zones_are_known = "" not in zones
    dispensable_zones = [zone for zone in zones if sum(row.zone != zone for row in reliable) >= quorum]
    needed_zones = [zone for zone in zones if zone not in dispensable_zones]
    return Voters(
        wanted=facts.groups.voters_wanted if facts.groups else None,
        present=len(voters),
        answering=sum(voter.etcd in (EtcdState.ANSWERS, EtcdState.LEADERLESS) for voter in voters),
        may_fail=max(0, len(reliable) - quorum),
        zones_that_may_fail=tuple(dispensable_zones) if zones_are_known else None,
        zones_that_must_not_fail=tuple(needed_zones) if zones_are_known else None,
        unmanaged=sum(voter.unmanaged for voter in voters),
    )


def _backups(
    evidence: Evidence, rows: Sequence[Row], statuses: Sequence[MemberStatus], before: Summary | None, *, serves: bool
) -> Backups:
    """Return the state of the backups, and which writes they lack. `serves`: the cluster has a leader."""
    # A member that differs has a wrong revision, which must not count as unsaved writes.
    differing = {row.member for row in rows if row.differs_since is not None}
    statuses = [status for status in statuses if str(status.member_id) not in differing]

    # A listing of the snapshots counts only if it is known to be about the newest generation.
    facts = evidence.facts
    snapshots = facts.snapshots
    if snapshots is not None and (facts.generation is None or snapshots.generation != facts.generation.number):
        snapshots = None

    newest = snapshots.newest if snapshots else None
    revision = max((status.revision for status in statuses), default=None)
    unsaved_revisions = None if newest is None or revision is None else max(0, revision - newest.revision)

    # `loss` works out how many seconds of writes are in neither a snapshot nor the log archive.
    archive_before = None if before is None else before.backups.log_archive
    working_voters = {row.instance for row in rows if row.votes and row.works}
    at_risk = loss(evidence, working_voters, statuses if serves else (), snapshots, archive_before)

    return Backups(
        snapshots=snapshots,
        unsaved_revisions=unsaved_revisions,
        restore_test=facts.restore_test,
        unsaved_seconds=at_risk.seconds,
        log_archive=at_risk.archive,
        protected=at_risk.is_protected,
        saved_until=at_risk.saved_until,
        saved_by_archive_alone=at_risk.is_saved_by_archive_alone,
        vanished=evidence.vanished,
        vanished_unknown=evidence.vanished_unknown,
        copy=copy_in(evidence, at_risk.seconds),
    )


def holds_in(facts: Facts) -> tuple[ActiveHold, ...] | None:
    """Return the holds that are in force, from the bucket and from the tags of groups and instances.

    Return None if no hold was found, but one of those three was never read: there may then be a hold.
    """
    in_bucket = facts.hold.hold if facts.hold else None
    # A tag on an instance pauses only the agent on that instance. So it counts only where an agent is `expected`.
    on_instances = [machine.hold for machine in facts.machines.listed if machine.expected] if facts.machines else []
    on_groups = (*facts.groups.holds, *facts.groups.for_adoption) if facts.groups else ()
    all_holds = filter(None, (in_bucket, *on_groups, *on_instances))

    # A hold tag with the value `adopt` only keeps the fleet from forming a cluster. So `in_force` drops such a hold
    # once there is a generation.
    has_generation = facts.generation is not None and facts.generation.exists
    active = tuple(
        hold for hold in all_holds if in_force(Hold(hold.who, hold.why, hold.since), has_generation=has_generation)
    )

    has_read_every_source = None not in (facts.hold, facts.groups, facts.machines)
    return active if active or has_read_every_source else None


def _dated(hold: ActiveHold, evidence: Evidence, before: Summary | None) -> ActiveHold:
    """Return a tag's hold with the time at which any agent first saw it. One that waits for `adopt` gets none."""
    if hold.since is not None or Hold(hold.who, hold.why).awaits_adoption:
        return hold

    # The views count too, so that the restart of an agent does not begin the time again.
    sights = [own.seen_at for own in (before and before.holds) or () if own == hold and own.seen_at]
    for view in evidence.views:
        sights += (evidence.on_own_clock(view, seen.seen_at) for seen in view.holds if seen == hold and seen.seen_at)
    return replace(hold, seen_at=min([evidence.now, *sights]))
