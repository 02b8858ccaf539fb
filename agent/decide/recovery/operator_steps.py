"""Finds the operator's steps when instances that have reported still block the proof of loss."""

from __future__ import annotations

from collections.abc import Iterable

from agent.decide.recovery.loss import BlockKind, NotProven, excluded_ids
from agent.model.bucket.generation import LeaderView, Report, ReportedData, fresh_reports
from agent.model.decision.advice import Advice, exclusion, repair
from agent.model.known import known_or
from agent.model.observation import Observation
from agent.model.policy import Policy


def way_out(proof: NotProven, o: Observation, policy: Policy) -> Advice:
    """Return no steps while the blockers may still end by themselves.

    Members that could elect a leader and do not are damaged, cut off from each other, or have outdated addresses or
    member lists. The most complete log is excluded last, and a log of unknown length is never taken for short.
    """
    fresh = fresh_reports(known_or(o.reports, ()), policy.report_max_age)
    if mute := [each.instance for each in fresh if each.sight is LeaderView.UNKNOWN]:
        return (repair(f"check etcd's log and disk on {' and '.join(mute)}: it runs, and answers nothing", *mute),)
    if not all(each.kind in (BlockKind.ELECTABLE, BlockKind.NO_INSTANCE) for each in proof.blockers):
        return ()
    excluded = excluded_ids(known_or(o.exclusions, ()), o)
    with_data = [each for each in fresh if each.data is not ReportedData.NONE and each.instance not in excluded]
    names = sorted({each.instance for each in with_data})
    electable = {each.name for each in proof.blockers if each.kind is BlockKind.ELECTABLE}
    if not electable <= {*names}:
        return ()  # the proof is from an earlier round, and a report that is not read now is unknown
    if unnamed := [each.name for each in proof.blockers if each.kind is BlockKind.NO_INSTANCE]:
        return (exclusion(unnamed, "every instance has reported, and none has that member's data"),)
    if damaged := [each for each in with_data if each.data is ReportedData.DAMAGED]:
        where = [each.instance for each in damaged]
        mend = repair(f"save a copy of the damaged data on {' and '.join(where)}, and repair it", *where)
        effect = "its vote then no longer blocks a recovery"
        return mend, exclusion(_with_volumes(damaged), effect, only_if="that data cannot be repaired")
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


def _is_complete(report: Report) -> bool:
    """Return whether it tells where its log ends, and which members it lists."""
    position = report.position
    return position is not None and not position.pending_changes and bool(report.members or not position.last_index)


def _with_volumes(reports: Iterable[Report]) -> list[str]:
    return [name for each in reports for name in (each.instance, each.volume) if name]
