"""Alerts the operator when a recovery with kept volumes cannot get at the raft log that it needs."""

from __future__ import annotations

from collections.abc import Sequence

from agent.decide.recovery.loss import excluded_ids, member_lists_of
from agent.decide.recovery.source import holds_all_of
from agent.decide.situation import Situation, do
from agent.model.bucket.generation import GenerationRecord, Report, ReportedData, fresh_reports
from agent.model.bucket.handover import UNMANAGED
from agent.model.bucket.snapshot import Manifest
from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.advice import exclusion, repair, run
from agent.model.decision.reasons import Reason
from agent.model.etcd.cluster import quorum_of
from agent.model.known import known_or
from agent.model.observation import Observation


def alert_on_unrescued_volume(
    with_data: Sequence[Report], survivor: Report | None, newest: Manifest | None
) -> Decision | None:
    """Alert instead of using a shorter log, when an intact kept volume cannot be rescued on its present instance.

    The cause may be that instance, such as its etcd version. A quorum of usable logs has every acknowledged write.
    A copy is no such log: it may lack what its member acknowledged later.
    """
    intact = [report for report in with_data if report.data is ReportedData.INTACT]
    usable = {report.member_id for report in intact if not report.trouble and not report.is_copy}
    for each in intact:
        if each.volume is None or not each.trouble or each.position is None:
            continue
        voters = {one.id for one in each.members if not one.is_learner}
        is_covered = (
            survivor is not None and survivor.position is not None and survivor.position.end >= each.position.end
        )
        if not (
            is_covered or (newest and holds_all_of(newest, each)) or len(usable & voters) >= quorum_of(len(voters))
        ):
            fix = repair(f"fix the cause on {each.instance}, and restart its agent", each.instance)
            give_up = exclusion((each.instance, each.volume), only_if="that is impossible")
            why = (
                f"{each.volume} on {each.instance} may have acknowledged writes, and cannot be rescued: {each.trouble}"
            )
            return do(AlertOperator.advising(Reason.RECOVERY_STUCK, fix, give_up), why)

    return None


def alert_on_older_agent(observed: Observation, record: GenerationRecord, survivor: Report) -> Decision | None:
    """Alert when the best log belongs to an agent of release 0.1.0, which kept volumes keep from proving the loss."""
    is_guarded = any(entry.generation == record.generation for entry in known_or(observed.volumes, ()))
    if survivor.tls_mode or not is_guarded:
        return None
    why = f"{survivor.instance} has the most complete log, but its agent is too old to rescue a kept volume"
    upgrade = repair(f"upgrade the agent on {survivor.instance}, in place", survivor.instance)
    return do(AlertOperator.advising(Reason.RECOVERY_STUCK, upgrade), why)


def alert_on_parked_handover(s: Situation) -> Decision | None:
    """Alert when a handover forbids the recovery, and the members that are not parked can never be a quorum.

    Every quorum then includes a parked member, so their volumes have every acknowledged write.
    """
    if (
        s.handover is None
        or not s.handover.is_open
        or UNMANAGED in excluded_ids(known_or(s.observed.exclusions, ()), s.observed)
    ):
        return None

    reports = fresh_reports(known_or(s.observed.reports, ()), s.policy.report_max_age)
    intact = [
        report for report in reports if report.data is ReportedData.INTACT and report.members and not report.is_copy
    ]
    parked = {report.member_id for report in intact if report.parked}
    lists = [
        {one.id for one in members if not one.is_learner} for report in intact for members in member_lists_of(report)
    ]
    if not parked or any(len(voters - parked) >= quorum_of(len(voters)) for voters in lists):
        return None

    stop = repair("stop every member without an agent for good")
    exclude = run(f"etcd-asg-agent recover --exclude {UNMANAGED}", effect="no write is lost")
    why = "too many members have moved with their volumes for a quorum to return, and the handover blocks the recovery"
    return do(AlertOperator.advising(Reason.RECOVERY_STUCK, stop, exclude), why)
