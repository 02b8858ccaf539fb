"""Finds the operator's steps when instances that have reported still block the proof of loss.

The usual case is that a majority of the voters has data, and yet elects no leader. Those members are damaged, cut off
from each other, or have outdated addresses or member lists. The operator then repairs them, or excludes some until the
loss can be proven. The most complete log is excluded last, and a log of unknown length is never taken for short.

The result is only advice, which `status` shows. So an unread fact may count as empty here: nothing acts on the result.

Data can be damaged in two ways. `ReportedData.DAMAGED` means that etcd cannot start from the files. `bad_database`
means that etcd keeps exiting on its database, while the raft log is readable and can still be compared with the others.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from agent.decide.recovery.exclusions import excluded_ids
from agent.decide.recovery.loss import NotProven
from agent.decide.recovery.loss.verdict import BlockKind
from agent.decide.recovery.source import best_survivors, has_every_write
from agent.model.bucket.generation import LeaderView, Report, ReportedData, fresh_reports
from agent.model.decision.advice import Advice, Step, exclusion, repair
from agent.model.etcd.cluster import quorum_of
from agent.model.etcd.members import LogEnd
from agent.model.ids import InstanceId
from agent.model.known import known_or
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.units import all_of, one_of


def way_out(proof: NotProven, observed: Observation, policy: Policy) -> Advice:
    """Return the steps that end this outage, or no steps while it may still end by itself."""
    # 1. An etcd that may still serve is to be examined, not excluded. A report's `sight` says whether it sees a leader.
    #    If that is UNKNOWN, its etcd runs and answers nothing. That counts as a hang, unless it keeps crashing.
    fresh = fresh_reports(known_or(observed.reports, ()), policy.report_max_age)
    if any(report.is_sign_of_life for report in fresh):
        return ()  # a quorum serves, and this instance is only cut off from it
    crashing = {report.instance for report in fresh if report.is_crashing}
    unresponsive = [report.instance for report in fresh if report.sight is LeaderView.UNKNOWN]
    if hanging := [name for name in unresponsive if name not in crashing]:
        check = f"check etcd's log and disk on {all_of(hanging)}: it runs, and answers nothing"
        return (repair(check, *hanging),)
    if disk_check := steps_beside_a_leader(fresh):
        return disk_check
    # The wait for instances that EC2 has forgotten hides nothing. Otherwise `status` would promise a recovery at its
    # end, and name the operator's step only then. The proof still waits for those instances after that step.
    proof = replace(proof, blockers=tuple(blocker for blocker in proof.blockers if blocker not in proof.timed))
    if not _will_last(proof, crashing):
        return ()

    # 2. Choose what to exclude. The proof may be from an earlier round. Give no advice if a member that it found
    #    electable has since been excluded, or no longer has a fresh report of data.
    excluded = excluded_ids(known_or(observed.exclusions, ()), observed)
    with_data = [report for report in fresh if report.data is not ReportedData.NONE and report.instance not in excluded]
    reporting = {report.instance for report in with_data}
    if not reporting.issuperset(_blockers(proof, BlockKind.ELECTABLE)):
        return ()

    # The cheapest loss comes first: a member whose data no instance has, then damaged data, and intact data last.
    if without_instance := _blockers(proof, BlockKind.NO_INSTANCE):
        effect = "every instance that EC2 knows has reported, and none has that member's data"
        return (exclusion(without_instance, effect),)
    if damaged := _blocking_damage(with_data):
        return _steps_for_damage(damaged, with_data)

    return _steps_for_unknown_log(proof, with_data) or _steps_for_intact_members(with_data)


def steps_beside_a_leader(fresh: Iterable[Report]) -> Advice:
    """Return the step for the members that report a leader, if any do.

    Except for a sign of life, an agent reports only while it cannot read the member list through a quorum. So a leader
    that such a report names serves no reads, as happens while most disks hang.
    """
    with_a_leader = [report.instance for report in fresh if _names_a_leader(report) and not report.is_sign_of_life]
    return (check_of_disks(with_a_leader),) if with_a_leader else ()


def check_of_disks(names: Sequence[str]) -> Step:
    """Return the step for members that name a leader and serve no read, as they do while most disks hang."""
    return repair(f"check the disks of {all_of(names)}: etcd names a leader there, but no read succeeds", *names)


def _names_a_leader(report: Report) -> bool:
    """Return whether this instance's own etcd names a leader.

    If no etcd can run on the instance, its report only repeats what other members say, and does not count.
    """
    may_run = report.data is ReportedData.INTACT and not report.parked and not report.is_crashing
    return may_run and report.sight is LeaderView.LEADER


def _will_last(proof: NotProven, crashing: set[InstanceId]) -> bool:
    """Return whether some blocker never ends by itself, and all other blockers are members that keep crashing.

    Two kinds never end: a surviving member whose voters with data could elect a leader (`ELECTABLE`), and a listed
    member whose instance is unknown (`NO_INSTANCE`).
    """
    lasting = (BlockKind.ELECTABLE, BlockKind.NO_INSTANCE)
    others = [blocker.name for blocker in proof.blockers if blocker.kind not in lasting]
    has_a_lasting_one = len(others) < len(proof.blockers)
    return has_a_lasting_one and crashing.issuperset(others)


def _blockers(proof: NotProven, kind: BlockKind) -> list[str]:
    """Return the names of the blockers of this kind."""
    return [blocker.name for blocker in proof.blockers if blocker.kind is kind]


def _log_ends(with_data: Sequence[Report]) -> dict[InstanceId, LogEnd]:
    """Return the end of each raft log whose report is complete."""
    return {report.instance: report.position.end for report in with_data if report.position and _is_complete(report)}


def _steps_for_unknown_log(proof: NotProven, with_data: Sequence[Report]) -> Advice:
    """Return the steps for the first blocker whose log has an unknown length, or no steps if there is none.

    Such a log cannot be ranked, and may be the longest. So the advice is to repair it before anything is excluded.
    """
    ends = _log_ends(with_data)
    unclear = next((blocker for blocker in proof.blockers if blocker.name not in ends), None)
    if unclear is None:
        return ()

    mend = repair(f"repair etcd's files or the disk on {unclear.name}, which {unclear.why}", unclear.name)
    names = _with_volumes(report for report in with_data if report.instance == unclear.name)
    return mend, exclusion(names, "its log may be the longest", only_if="that is impossible")


def _steps_for_intact_members(with_data: Sequence[Report]) -> Advice:
    """Return the steps for members that could elect a leader: check the network, or else exclude the shortest log.

    `way_out` gets here only if there is an `ELECTABLE` blocker, and every blocker's log has a known end. Such a blocker
    is not parked, unless the proof is from before its report.
    """
    # A parked member's etcd may not run, and to exclude it would take no vote away.
    with_data = [report for report in with_data if not report.parked]
    ends = _log_ends(with_data)
    if not ends:
        return ()

    names = sorted({report.instance for report in with_data})
    network = f"check that etcd runs on {all_of(names)}, and that they reach each other's peer port"

    measured = (report for report in with_data if report.instance in ends)
    shortest = min(measured, key=lambda report: (ends[report.instance], report.instance))
    effect = "its log is the shortest of those, and the agents recover once too few voters are left"
    return repair(network, *names), exclusion(_with_volumes([shortest]), effect, only_if="that brings no leader")


def _blocking_damage(with_data: Sequence[Report]) -> list[Report]:
    """Return the reports whose damage needs an operator: all damaged files, and bad databases without a quorum."""
    # A member with a bad database joins again by itself, once the other voters have formed a quorum. They can if the
    # undamaged members that are not parked are a majority of the voters in some undamaged member's list.
    sound = [report for report in with_data if report.data is ReportedData.INTACT and not report.bad_database]
    can_vote = {report.member_id for report in sound if not report.parked}
    voter_sets = ({member.id for member in report.members if not member.is_learner} for report in sound)
    others_are_a_quorum = any(len(voters & can_vote) >= quorum_of(len(voters)) for voters in voter_sets if voters)
    return [
        report
        for report in with_data
        if report.data is ReportedData.DAMAGED or (report.bad_database and not others_are_a_quorum)
    ]


def _steps_for_damage(damaged: Sequence[Report], with_data: Sequence[Report]) -> Advice:
    """Return the steps that recover without the damaged data, and say which writes that loses."""
    where = [report.instance for report in damaged]
    names = _with_volumes(damaged)

    # Nothing is lost if an undamaged member has the longest log. Its etcd must answer, which shows that its data works.
    longest = best_survivors(with_data)
    best = [report.instance for report in longest if report not in damaged and report.running and _is_complete(report)]

    # The longest log has every write only if a majority of the voters' logs was compared. Only complete reports count
    # for that. A member with a bad database counts too, because its raft log is still readable. Damaged files were not
    # compared and may have the longest log, so a loss is ruled out only if each damage is a bad database.
    majority_was_compared = has_every_write([report for report in with_data if _is_complete(report)])
    if best and majority_was_compared and all(report.bad_database for report in damaged):
        effect = f"the agents then recover from {best[0]}, whose raft log has every acknowledged write"
        return (replace(exclusion(names, effect), may_lose_writes=False),)

    mend = repair(f"back up the damaged data on {all_of(where)}, and repair it", *where)
    effect = (
        "the agents then recover from the remaining disks and the backups, without any write that only "
        f"{one_of(where)} has"
    )
    return mend, exclusion(names, effect, only_if="that data cannot be repaired")


def _is_complete(report: Report) -> bool:
    """Return whether the report says where its log ends, and has a member list that no unapplied entry can change.

    The advice calls a log the shortest or the longest only if its report is complete.
    An empty log needs no member list.
    """
    position = report.position
    return position is not None and not position.pending_changes and bool(report.members or not position.last_index)


def _with_volumes(reports: Iterable[Report]) -> list[str]:
    """Return the names to exclude: each instance and, if it has one, its kept volume. The proof waits for both."""
    return [name for report in reports for name in (report.instance, report.volume) if name]
