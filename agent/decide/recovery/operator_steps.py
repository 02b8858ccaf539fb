"""Finds the operator's steps when instances that have reported still block the proof of loss."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from agent.decide.recovery.loss import BlockKind, NotProven, excluded_ids
from agent.decide.recovery.source import best_survivors, has_every_write
from agent.model.bucket.generation import LeaderView, Report, ReportedData, fresh_reports
from agent.model.decision.advice import Advice, exclusion, repair
from agent.model.etcd.cluster import quorum_of
from agent.model.known import known_or
from agent.model.observation import Observation
from agent.model.policy import Policy


def way_out(proof: NotProven, o: Observation, policy: Policy) -> Advice:
    """Return no steps while the blockers may still end by themselves.

    Members that could elect a leader and do not are damaged, cut off from each other, or have outdated addresses or
    member lists. The most complete log is excluded last, and a log of unknown length is never taken for short.
    """
    fresh = fresh_reports(known_or(o.reports, ()), policy.report_max_age)
    crashing = {each.instance for each in fresh if each.is_crashing}
    if mute := [each.instance for each in fresh if each.sight is LeaderView.UNKNOWN and each.instance not in crashing]:
        return (repair(f"check etcd's log and disk on {' and '.join(mute)}: it runs, and answers nothing", *mute),)
    lasting = (BlockKind.ELECTABLE, BlockKind.NO_INSTANCE)
    if not all(each.kind in lasting or each.name in crashing for each in proof.blockers):
        return ()
    excluded = excluded_ids(known_or(o.exclusions, ()), o)
    with_data = [each for each in fresh if each.data is not ReportedData.NONE and each.instance not in excluded]
    names = sorted({each.instance for each in with_data})
    electable = {each.name for each in proof.blockers if each.kind is BlockKind.ELECTABLE}
    if not electable <= {*names} or not any(each.kind in lasting for each in proof.blockers):
        return ()  # the proof is from an earlier round, and a report that is not read now is unknown
    if unnamed := [each.name for each in proof.blockers if each.kind is BlockKind.NO_INSTANCE]:
        return (exclusion(unnamed, "every instance has reported, and none has that member's data"),)
    if damaged := _blocking_damage(with_data):
        return _without_damaged(damaged, with_data)
    ends = {each.instance: each.position.end for each in with_data if each.position and _is_complete(each)}
    if unclear := [each for each in proof.blockers if each.name not in ends]:
        name, why = unclear[0].name, unclear[0].why
        mend = repair(f"repair etcd's files or the disk on {name}, which {why}", name)
        there = (each for each in with_data if each.instance == name)
        return mend, exclusion(_with_volumes(there), "its log may be the longest", only_if="that is impossible")
    shortest = min((each for each in with_data if each.instance in ends), key=lambda r: (ends[r.instance], r.instance))
    network = f"check that etcd runs on {' and '.join(names)}, and that they reach each other's peer port"
    effect = "its log is the shortest, and the agents recover once too few voters are left"
    return repair(network, *names), exclusion(_with_volumes([shortest]), effect, only_if="that brings no leader")


def _blocking_damage(with_data: Sequence[Report]) -> list[Report]:
    """Return the reports of damaged data. A bad database heals by itself if the other voters can form a quorum."""
    sound = [each for each in with_data if each.data is ReportedData.INTACT and not each.bad_database]
    votes = {each.member_id for each in sound if not each.parked}
    lists = ({member.id for member in each.members if not member.is_learner} for each in sound)
    heals = any(len(voters & votes) >= quorum_of(len(voters)) for voters in lists if voters)
    return [each for each in with_data if each.data is ReportedData.DAMAGED or (each.bad_database and not heals)]


def _without_damaged(damaged: Sequence[Report], with_data: Sequence[Report]) -> Advice:
    """Return the steps that recover without this data, and what they lose. Data is valid only if its etcd answers."""
    where, names = [each.instance for each in damaged], _with_volumes(damaged)
    longest = best_survivors(with_data)
    best = [each.instance for each in longest if each not in damaged and each.running and _is_complete(each)]
    is_whole = has_every_write([each for each in with_data if _is_complete(each)])  # which counts the applied voters
    if best and is_whole and all(each.bad_database for each in damaged):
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
    return [name for each in reports for name in (each.instance, each.volume) if name]
