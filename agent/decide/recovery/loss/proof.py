"""Checks all conditions of the proof of loss, and builds the verdict."""

from collections.abc import Collection, Iterable
from datetime import datetime
from typing import Any

from agent.decide.recovery.former_members import Former
from agent.decide.recovery.loss.conditions import handover_blockers, quorum_blockers, report_blockers, volume_blockers
from agent.decide.recovery.loss.facts import ProofFacts, proof_facts
from agent.decide.recovery.loss.members import find_former, is_former, known_members, member_blockers
from agent.decide.recovery.loss.verdict import Blocked, Lost, NotProven
from agent.model.bucket.generation import GenerationRecord, Report
from agent.model.bucket.member_instance import instance_of
from agent.model.bucket.provenance import Provenance, UsedReport
from agent.model.ids import InstanceId
from agent.model.memory import Memory
from agent.model.memory.expected_instances import unlisted
from agent.model.observation import Observation
from agent.model.policy import Policy


def judge_loss(
    observed: Observation, memory: Memory, policy: Policy, supposed_gone: Collection[str] = ()
) -> Lost | NotProven:
    """Return the proof that the newest generation can never have a leader again, or everything that blocks it.

    The instances and volumes in `supposed_gone` count as excluded. The verdict then is a forecast, and no proof.
    """
    # A cluster that has moved, or that runs in another account or region, would look terminated from here.
    if isinstance(observed.head, GenerationRecord) and (move := observed.head.move) is not None:
        return NotProven((Blocked("the cluster", f"has moved to {move.to}"),))
    if observed.is_foreign:
        why = f"belongs to {observed.location}, which the agents cannot observe (`recover --from MANIFEST` replaces it)"
        return NotProven((Blocked("the newest generation", why),))

    facts = proof_facts(observed, memory, policy, supposed_gone)
    if isinstance(facts, NotProven):
        return facts

    # Every condition is checked, so that the operator sees all blockers at once.
    former = find_former(facts)
    blockers = (
        *handover_blockers(facts),
        *report_blockers(facts, former),
        *member_blockers(facts, former),
        *quorum_blockers(facts),
        *volume_blockers(facts),
    )
    if not blockers:
        return Lost(facts.with_data, _evidence(facts, former), facts.excluded_ids, facts.fleet.forgotten)

    ended = frozenset(filter(facts.terminations.is_proven, facts.fleet.unheard_of))
    timers = _timers(facts, blockers)
    timed = frozenset(blocker for blocker in blockers if _instance_of(facts, blocker) in timers)
    return NotProven(blockers, former.instances, timers, ended, timed)


def _timers(facts: ProofFacts, blockers: Iterable[Blocked]) -> dict[InstanceId, datetime]:
    """Return when each blocking instance counts as terminated, if that is only a matter of time."""
    names = {_instance_of(facts, blocker) for blocker in blockers}
    silent = facts.fleet.forgotten.intersection(names).difference(facts.fresh)
    return {name: at for name in sorted(silent) if (at := facts.terminations.counts_as_terminated_at(name)) is not None}


def _instance_of(facts: ProofFacts, blocker: Blocked) -> str:
    """Return the blocker's subject, or its instance if it is a member. That is "" if the instance is unknown."""
    subject = blocker.subject
    return subject if isinstance(subject, str) else instance_of(subject, facts.record, facts.formed)


def _evidence(facts: ProofFacts, former: Former) -> dict[str, Any]:
    """Return what the proof of loss rests on, as JSON values for the next generation's record."""
    members = known_members(facts)
    # The listing adds the members that joined after the last snapshot, which no stored member list names.
    names = {member.name for member in members if member.name} | set(facts.record.founders)
    names |= {instance.id for instance in facts.fleet.instances}
    ended = {name: facts.terminations.evidence(InstanceId(name)) for name in sorted(names)}
    details: dict[str, Any] = {
        "judged_by": facts.observed.me.instance,
        "judged_at": facts.observed.wall.isoformat(),
        "unlisted": unlisted(facts.memory.recovery.expected, facts.fleet),
    }

    dropped = {
        *former.instances,
        *(member.name or str(member.id) for member in members if is_former(facts, former, member)),
    }
    if dropped and facts.later_manifest is not None:
        details["former"] = {"members": sorted(dropped), "by": str(facts.later_manifest.name)}

    return Provenance(
        lost_generation=facts.record.generation,
        reports={name: _summarize_report(report) for name, report in sorted(facts.fresh.items())},
        members=members,
        ended={name: why for name, why in ended.items() if why is not None},
        excluded=sorted(facts.excluded_ids),
        volumes=[entry.volume for entry in facts.volumes_in_use] or None,
    ).added_to(details)


def _summarize_report(report: Report) -> UsedReport:
    """Return what the next record keeps of a report. A field that is None is usually left out of the document."""
    return UsedReport(
        data=report.data.value,
        seat=report.seat.value,
        member_id=None if report.member_id is None else str(report.member_id),
        voters=[str(member.id) for member in report.members if not member.is_learner],
        position=report.position,
        leaderless_since=report.leaderless_since,
        roll_call=report.roll_call or None,
        volume=report.volume,
        parked=report.parked if report.volume or report.parked else None,
        # `status` later says that no write was lost if every voter's kept volume was intact and without `trouble`.
        trouble=report.trouble if report.volume and report.trouble else None,
    )
