"""Finds the blockers of the proof's conditions, as the package's docstring numbers them. `members` has (3)."""

from collections.abc import Collection, Iterable, Iterator

from agent.decide.recovery.exclusions import excluded_ids
from agent.decide.recovery.former_members import Former
from agent.decide.recovery.loss.facts import ProofFacts, member_lists_of
from agent.decide.recovery.loss.members import known_members
from agent.decide.recovery.loss.verdict import Blocked, BlockKind, describe_age
from agent.model.aws.fleet import Instance
from agent.model.bucket.generation import GenerationRecord, LeaderView, Report, ReportedData, fresh_reports
from agent.model.bucket.handover import UNMANAGED, may_have_unmanaged_members
from agent.model.bucket.kept_volumes import VolumeEntry
from agent.model.etcd.cluster import quorum_of
from agent.model.etcd.members import MemberEntry
from agent.model.ids import MemberId
from agent.model.known import Unknown, known_or
from agent.model.memory.expected_instances import missing
from agent.model.memory.roll_call import called_instances, roll_call
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.units import counted

# ---- (1) and (2): every instance has reported, and none sees a leader ------------------------------------------------

BLOCKING_LEADER_VIEWS = {
    LeaderView.LEADER: "sees a leader",
    LeaderView.UNKNOWN: "cannot tell whether its etcd sees a leader",
    LeaderView.LEADERLESS: "has been without a leader for less than the grace period",
}


def report_blockers(facts: ProofFacts, former: Former) -> Iterator[Blocked]:
    """Yield the blockers of (1) and (2)."""
    # Every listed instance that may have data must report. One that is shutting down counts: it may still serve.
    possible_holders = [instance for instance in facts.fleet.instances if facts.fleet.may_hold_data(instance)]
    for instance in possible_holders:
        if instance.id not in facts.fresh and instance.id not in facts.excluded_ids:
            yield Blocked(instance.id, _describe_missing_report(facts, instance), BlockKind.NO_REPORT)

    # So must any other instance that has once reported data, unless it is proven gone.
    checked = {instance.id for instance in possible_holders}
    for filed in facts.filed:
        if filed.report.instance not in checked and _may_return_with_data(facts, former, filed.report):
            why = f"has data, is not listed as live, and last reported {describe_age(filed.age_seconds)} ago"
            yield Blocked(filed.report.instance, why, BlockKind.NO_REPORT)

    # So must an instance that this listing omits, if it was seen earlier: it may be a member that no list names.
    for name in missing(facts.memory.recovery.expected, facts.fleet, facts.memory.ec2.ended_since, facts.observed.now):
        if name not in facts.fresh and name not in facts.excluded_ids and not facts.terminations.is_proven(name):
            why = "belonged to the fleet, has not reported, and EC2 does not give its state"
            yield Blocked(name, why, BlockKind.NO_REPORT)

    # No report may see a leader, or be unable to tell. One within the grace period passes only after a roll call.
    needs_grace = not _all_answered_the_roll_call(facts) or _has_lost_data_on_a_live_instance(facts)
    for name, report in facts.fresh.items():
        is_in_grace = report.sight is LeaderView.LEADERLESS
        if report.sight in BLOCKING_LEADER_VIEWS and (needs_grace or not is_in_grace):
            kind = BlockKind.IN_GRACE if is_in_grace else BlockKind.MAY_SERVE
            yield Blocked(name, BLOCKING_LEADER_VIEWS[report.sight], kind)

    yield from _outdated_reports(facts)


def _all_answered_the_roll_call(facts: ProofFacts) -> bool:
    """Return whether every report has the digest of the present listing and reports.

    An excluded instance need not report otherwise, but it must answer the roll call. If its report lacks the digest,
    that report may be left from an earlier outage, and the instance may have a leader by now.
    """
    called = roll_call(facts.fleet, facts.filed)
    answered = {filed.report.instance for filed in facts.filed if filed.report.roll_call == called}
    return bool(called) and answered >= {*called_instances(facts.fleet), *facts.fresh}


def _has_lost_data_on_a_live_instance(facts: ProofFacts) -> bool:
    """Return whether an instance that is known to have had a member reports that it has no data.

    A roll call is not enough then: that member may have admitted another one, which a lagging listing still lacks.
    """
    named = {*facts.record.founders, *(member.name for member in known_members(facts))}
    empty = (report for report in facts.fresh.values() if report.data is ReportedData.NONE)
    # A report without data has a member ID if the identity file still names one, as after its data was lost or fenced.
    return any(report.instance in named or report.member_id is not None for report in empty)


def _outdated_reports(facts: ProofFacts) -> Iterator[Blocked]:
    """Yield the reports that predate the last known termination. Agents renew them within seconds.

    The terminated member may have led until its end, and changed the others' member lists after they reported.
    """
    ended = facts.memory.ec2.ended_since  # when this agent first saw each instance terminated, or unknown to EC2
    last = max(ended, key=lambda name: ended[name], default=None)
    if last is None:
        return

    ago = (facts.observed.now - ended[last]).total_seconds()
    for filed in facts.filed:
        if filed.report.instance in facts.fresh and filed.age_seconds >= ago:
            why = f"last reported {describe_age(filed.age_seconds)} ago, before {last} was known to be terminated"
            yield Blocked(filed.report.instance, why, BlockKind.NO_REPORT)


def _describe_missing_report(facts: ProofFacts, instance: Instance) -> str:
    ages = [filed.age_seconds for filed in facts.filed if filed.report.instance == instance.id]
    last_report = f"its last report is {describe_age(min(ages))} old" if ages else "it has not reported"
    return f"EC2 says {instance.state}, and {last_report}"


def _may_return_with_data(facts: ProofFacts, former: Former, report: Report) -> bool:
    """Return whether a stale report has data, and its instance (unlisted, or in a warm pool) may still exist."""
    name = report.instance
    silent = name not in facts.fresh and name not in facts.excluded_ids and name not in former.instances
    return silent and report.data is not ReportedData.NONE and not facts.terminations.is_proven(name)


# ---- (4): no surviving member can reach a quorum ---------------------------------------------------------------------


def quorum_blockers(facts: ProofFacts) -> Iterator[Blocked]:
    """Yield the blockers of (4)."""
    # Parked data starts only after a quorum has answered. A removed unmanaged member may still run, and vote for a
    # survivor whose old list has it.
    possible_voters = {report.member_id for report in facts.with_data if not report.parked}
    possible_voters.update(() if UNMANAGED in facts.excluded_ids else facts.removed_unmanaged)

    for report in facts.with_data:
        why = _why_electable(report, possible_voters)
        if why is not None:
            yield Blocked(report.instance, why, BlockKind.ELECTABLE)


def _why_electable(report: Report, possible_voters: set[MemberId | None]) -> str | None:
    """Return why this member may still be elected under one of its member lists, or None."""
    if report.data is ReportedData.DAMAGED and not report.members:
        return None  # a member cannot campaign without a readable member list
    if report.position is not None and report.position.last_index == 0 and not report.members:
        return None  # a learner that has received nothing yet cannot campaign either

    # Any other member counts as electable unless its lists are known and final.
    if report.position is None or not report.members:
        return f"has data, but its log end or members are unknown{f' ({report.trouble})' if report.trouble else ''}"
    if report.position.pending_changes:
        return "has membership changes that are committed and not applied yet"

    # A parked member does not run, so it is no candidate. Its list may be long outdated, and no leader can update it.
    if report.parked:
        return None

    quorums = (_describe_quorum(members, possible_voters) for members in member_lists_of(report))
    return next(filter(None, quorums), None)


def _describe_quorum(members: tuple[MemberEntry, ...], possible_voters: set[MemberId | None]) -> str | None:
    """Describe the quorum that this member list still has among the possible voters, or return None if it has none."""
    voters = [member for member in members if not member.is_learner]
    present = [voter for voter in voters if voter.id in possible_voters]
    if len(present) < quorum_of(len(voters)):
        return None
    names = ", ".join(sorted(member.name or str(member.id) for member in present))
    count = counted(len(voters), "voter still has its", "voters still have their")
    return f"may still be elected: {len(present)} of its {count} data ({names})"


# ---- (5): every kept volume has found an instance --------------------------------------------------------------------


def volume_blockers(facts: ProofFacts) -> Iterator[Blocked]:
    for entry in _unreported_volumes(facts.observed, facts.record, facts.fresh.values(), facts.excluded_ids):
        why = f"no instance in {entry.zone} reports this volume; {entry.instance} used it last"
        yield Blocked(entry.volume, why, BlockKind.VOLUME)


def missing_volumes(observed: Observation, record: GenerationRecord | None, policy: Policy) -> tuple[VolumeEntry, ...]:
    """Return the kept volumes that a recovery is known to wait for. Return none if the facts for that are unread.

    This is condition (5) for callers outside the proof. It needs no listing from EC2, so unlike the proof it also
    believes the fresh report of an instance that is terminated or excluded.
    """
    if record is None or isinstance(observed.reports, Unknown) or isinstance(observed.exclusions, Unknown):
        return ()
    fresh = fresh_reports(observed.reports, policy.report_max_age)
    return _unreported_volumes(observed, record, fresh, excluded_ids(observed.exclusions, observed))


def _unreported_volumes(
    observed: Observation, record: GenerationRecord, reports: Iterable[Report], excluded: Collection[str]
) -> tuple[VolumeEntry, ...]:
    """Return the ledger's volumes that are in use, and neither named by one of these reports nor excluded."""
    accounted = {*(report.volume for report in reports), *excluded}
    ledger = known_or(observed.volumes, ())
    return tuple(entry for entry in ledger if entry.is_in_use(record.generation) and entry.volume not in accounted)


# ---- (6): no member without an agent may be serving ------------------------------------------------------------------


def handover_blockers(facts: ProofFacts) -> Iterator[Blocked]:
    """Yield the blocker of (6).

    If this round has not read the handover, the remembered one counts. That is safe, because the loop reads it and
    decides again before any step of a recovery.
    """
    if "handover" in facts.observed.failed_reads():
        yield Blocked("the state of a handover", str(facts.observed.handover))
    elif may_have_unmanaged_members(facts.record, facts.handover) and UNMANAGED not in facts.excluded_ids:
        yield Blocked(UNMANAGED, f"members without an agent may still serve (`--exclude {UNMANAGED}` excludes them)")
