"""Finds the operator's steps when instances that have reported still block the proof of loss."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from agent.decide.recovery.loss import BlockKind, NotProven, excluded_ids
from agent.decide.recovery.source import best_survivors, has_every_write
from agent.model.bucket.generation import LeaderView, Report, ReportedData, fresh_reports
from agent.model.decision.advice import Advice, Step, exclusion, repair
from agent.model.etcd.cluster import quorum_of
from agent.model.etcd.members import LogEnd
from agent.model.ids import InstanceId
from agent.model.known import known_or
from agent.model.observation import Observation
from agent.model.policy import Policy


def way_out(proof: NotProven, observed: Observation, policy: Policy) -> Advice:
    """Return no steps while the blockers may still end by themselves.

    Members that could elect a leader and do not are damaged, cut off from each other, or have outdated addresses or
    member lists. The most complete log is excluded last, and a log of unknown length is never taken for short.
    """
    fresh = fresh_reports(known_or(observed.reports, ()), policy.report_max_age)
    crashing = {report.instance for report in fresh if report.is_crashing}
    mute = [report.instance for report in fresh if report.sight is LeaderView.UNKNOWN]
    if hanging := [name for name in mute if name not in crashing]:
        check = f"check etcd's log and disk on {' and '.join(hanging)}: it runs, and answers nothing"
        return (repair(check, *hanging),)
    if disk_check := steps_beside_a_leader(fresh):
        return disk_check
    if not _will_last(proof, crashing):
        return ()

    excluded = excluded_ids(known_or(observed.exclusions, ()), observed)
    with_data = [report for report in fresh if report.data is not ReportedData.NONE and report.instance not in excluded]
    reporting = {report.instance for report in with_data}
    if not reporting.issuperset(_blockers(proof, BlockKind.ELECTABLE)):
        return ()  # the proof is from an earlier round, and a report that is not read now is unknown
    if without_instance := _blockers(proof, BlockKind.NO_INSTANCE):
        return (exclusion(without_instance, "every instance has reported, and none has that member's data"),)
    if damaged := _blocking_damage(with_data):
        return _without_damaged(damaged, with_data)

    return _without_unknown_log(proof, with_data) or _without_shortest_log(with_data)


def steps_beside_a_leader(fresh: Iterable[Report]) -> Advice:
    """Return the step for the members that report a leader, if any do. An agent reports only while its reads fail."""
    led = [report.instance for report in fresh if _names_a_leader(report)]
    return (check_of_disks(led),) if led else ()


def check_of_disks(names: Sequence[str]) -> Step:
    """Return the step for members that name a leader and serve no read, as they do while most disks hang."""
    return repair(f"check the disks of {' and '.join(names)}: etcd names a leader there, but no read succeeds", *names)


def _names_a_leader(report: Report) -> bool:
    """An agent whose etcd cannot run only repeats what the other members say."""
    may_run = report.data is ReportedData.INTACT and not report.parked and not report.is_crashing
    return may_run and report.sight is LeaderView.LEADER


def _will_last(proof: NotProven, crashing: set[InstanceId]) -> bool:
    """Return whether a blocker never ends by itself, and all others are members that keep crashing."""
    lasting = (BlockKind.ELECTABLE, BlockKind.NO_INSTANCE)
    others = [blocker.name for blocker in proof.blockers if blocker.kind not in lasting]
    has_a_lasting_one = len(others) < len(proof.blockers)
    return has_a_lasting_one and crashing.issuperset(others)


def _blockers(proof: NotProven, kind: BlockKind) -> list[str]:
    return [blocker.name for blocker in proof.blockers if blocker.kind is kind]


def _log_ends(with_data: Sequence[Report]) -> dict[InstanceId, LogEnd]:
    """Return the end of each raft log whose report is complete."""
    return {report.instance: report.position.end for report in with_data if report.position and _is_complete(report)}


def _without_unknown_log(proof: NotProven, with_data: Sequence[Report]) -> Advice:
    """Return the steps for the first blocker whose log has an unknown length, if there is one."""
    ends = _log_ends(with_data)
    unclear = next((blocker for blocker in proof.blockers if blocker.name not in ends), None)
    if unclear is None:
        return ()
    mend = repair(f"repair etcd's files or the disk on {unclear.name}, which {unclear.why}", unclear.name)
    names = _with_volumes(report for report in with_data if report.instance == unclear.name)
    return mend, exclusion(names, "its log may be the longest", only_if="that is impossible")


def _without_shortest_log(with_data: Sequence[Report]) -> Advice:
    """Return the steps for members that could elect a leader, and have sound data."""
    names = sorted({report.instance for report in with_data})
    network = f"check that etcd runs on {' and '.join(names)}, and that they reach each other's peer port"
    ends = _log_ends(with_data)
    measured = (report for report in with_data if report.instance in ends)
    shortest = min(measured, key=lambda report: (ends[report.instance], report.instance))
    effect = "its log is the shortest, and the agents recover once too few voters are left"
    return repair(network, *names), exclusion(_with_volumes([shortest]), effect, only_if="that brings no leader")


def _blocking_damage(with_data: Sequence[Report]) -> list[Report]:
    """Return the reports of damaged data. A bad database heals by itself if the other voters can form a quorum."""
    sound = [report for report in with_data if report.data is ReportedData.INTACT and not report.bad_database]
    votes = {report.member_id for report in sound if not report.parked}
    lists = ({member.id for member in report.members if not member.is_learner} for report in sound)
    heals = any(len(voters & votes) >= quorum_of(len(voters)) for voters in lists if voters)
    return [
        report for report in with_data if report.data is ReportedData.DAMAGED or (report.bad_database and not heals)
    ]


def _without_damaged(damaged: Sequence[Report], with_data: Sequence[Report]) -> Advice:
    """Return the steps that recover without this data, and what they lose. Data is valid only if its etcd answers."""
    where = [report.instance for report in damaged]
    names = _with_volumes(damaged)
    longest = best_survivors(with_data)
    best = [report.instance for report in longest if report not in damaged and report.running and _is_complete(report)]
    is_whole = has_every_write(
        [report for report in with_data if _is_complete(report)]
    )  # which counts the applied voters
    if best and is_whole and all(report.bad_database for report in damaged):
        effect = f"the agents then recover from {best[0]}, whose raft log has every acknowledged write"
        return (replace(exclusion(names, effect), may_lose_writes=False),)

    mend = repair(f"back up the damaged data on {' and '.join(where)}, and repair it", *where)
    effect = (
        "the agents then recover from the remaining disks and the backups, without any write that only "
        f"{' or '.join(where)} has"
    )
    return mend, exclusion(names, effect, only_if="that data cannot be repaired")


def _is_complete(report: Report) -> bool:
    """Return whether it tells where its log ends, and which members it lists."""
    position = report.position
    return position is not None and not position.pending_changes and bool(report.members or not position.last_index)


def _with_volumes(reports: Iterable[Report]) -> list[str]:
    return [name for report in reports for name in (report.instance, report.volume) if name]
