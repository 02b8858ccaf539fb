"""Finds the blockers of the proof's condition (3): every known member is accounted for, or had left before."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from agent.decide.recovery.former_members import Former, former_by
from agent.decide.recovery.loss.facts import ProofFacts, member_lists_of
from agent.decide.recovery.loss.verdict import Blocked, BlockKind
from agent.model.bucket.generation import InitialSlot, ReportedData
from agent.model.bucket.handover import UNMANAGED, is_unmanaged
from agent.model.bucket.member_instance import instance_of
from agent.model.bucket.snapshot import Manifest
from agent.model.etcd.members import MemberEntry
from agent.model.ids import InstanceId


def member_blockers(facts: ProofFacts, former: Former) -> Iterator[Blocked]:
    """Yield the blockers of (3)."""
    for entry in known_members(facts):
        if (blocked := _why_unaccounted(facts, entry)) and not is_former(facts, former, entry):
            yield blocked
    if not facts.has_member_list:
        yield from _initial_member_blockers(facts, former)


def known_members(facts: ProofFacts) -> Sequence[MemberEntry]:
    """Return every member named by a report, fresh or stale, or by the newest manifest.

    A member appears once for each name that it has: a list may predate its first start, or a move of its volume.
    """
    entries = [entry for filed in facts.filed for members in member_lists_of(filed.report) for entry in members]
    entries += facts.manifest.members if facts.manifest is not None else ()
    if not facts.has_member_list:
        formed = facts.formed.voters if facts.formed is not None else {}
        # `_initial_member_blockers` covers the voters without a name.
        entries += [MemberEntry(member, name, ()) for member, name in formed.items() if name]

    # Keep an entry without a name only if no list has a name for that member.
    named = {(entry.id, entry.name): entry for entry in entries if entry.name}
    started = {member for member, _ in named}
    unstarted = {(entry.id, entry.name): entry for entry in entries if entry.id not in started}
    by_id_and_name = {**named, **unstarted}
    return [by_id_and_name[key] for key in sorted(by_id_and_name)]


def _why_unaccounted(facts: ProofFacts, entry: MemberEntry) -> Blocked | None:
    """Return the blocker for a member whose data is not accounted for, or None if it is."""
    # 1. A reporting instance has its data, or an operator or a quorum has ruled the member out.
    if any(report.member_id == entry.id for report in facts.with_data) or str(entry.id) in facts.excluded_ids:
        return None
    if entry.id in facts.removed_unmanaged or (UNMANAGED in facts.excluded_ids and _is_unmanaged(facts, entry)):
        return None

    # 2. Its instance is known, by the member's name or by the record. That instance's state and report decide.
    name = instance_of(entry, facts.record, facts.formed)
    if name:
        return _why_instance_unaccounted(facts, name, entry)

    # 3. It has no name, so only its peer URL says where it would run. It is accounted for if the instance at that
    #    address, or the one that took over its kept volume, reports no data or the data of another member.
    at_its_url = [
        report for report in facts.fresh.values() if {report.peer_url, report.moved_from} & {*entry.peer_urls}
    ]
    if any(report.data is ReportedData.NONE or report.member_id != entry.id for report in at_its_url):
        return None

    why = f"is not known to have started, and its instance is unknown (`--exclude {entry.id}` excludes it)"
    return Blocked(entry, why, BlockKind.MAY_SERVE if _is_unmanaged(facts, entry) else BlockKind.NO_INSTANCE)


def _is_unmanaged(facts: ProofFacts, entry: MemberEntry) -> bool:
    """Return whether the member has no agent, according to the handover or to the record of an adoption."""
    return is_unmanaged(entry, facts.handover) or any(member.matches(entry) for member in facts.record.adopted_members)


def _why_instance_unaccounted(facts: ProofFacts, name: InstanceId, subject: MemberEntry | InstanceId) -> Blocked | None:
    """Return the blocker for the member `subject` on the instance `name`, or None if that instance accounts for it.

    It does so if it is excluded or terminated, or if it has a fresh report and cannot start as an initial member.
    """
    if name in facts.excluded_ids or facts.terminations.is_proven(name):
        return None

    report = facts.fresh.get(name)
    if report is None:
        instance = facts.fleet.find(name)
        if name in facts.fleet.unheard_of and facts.terminations.activity_elsewhere:
            return Blocked(
                subject, f"is unknown to EC2, but {facts.terminations.activity_elsewhere}", BlockKind.MAY_SERVE
            )
        state = f"says {instance.state}" if instance else "does not prove termination"
        return Blocked(subject, f"has no fresh report, and EC2 {state}", BlockKind.SILENT_MEMBER)
    if report.seat is InitialSlot.OPEN:
        return Blocked(subject, "has no data, and may still start as an initial member", BlockKind.MAY_SERVE)

    return None


def _initial_member_blockers(facts: ProofFacts, former: Former) -> Iterator[Blocked]:
    """Yield the initial members that may still serve. This is for when no surviving data has a member list."""
    for name in sorted(facts.record.founders.keys() - former.instances):
        if blocked := _why_instance_unaccounted(facts, name, name):
            yield blocked
        elif why := _why_still_starting(facts, name):
            yield Blocked(name, why, BlockKind.MAY_SERVE)


def _why_still_starting(facts: ProofFacts, name: InstanceId) -> str | None:
    """Return why this initial member's etcd may be in its first start, or None.

    The caller has checked that no report has a member list. So intact data may be an empty raft log: etcd creates the
    log before the entries that make it a voter.
    """
    report = facts.fresh.get(name)
    if report is None or report.data is not ReportedData.INTACT:
        return None

    # If the generation formed without this member ID, the instance has joined again, as a learner without a vote.
    has_rejoined = facts.formed is not None and report.member_id not in (None, *facts.formed.voters)
    return None if has_rejoined else "is an initial member with an empty raft log, so it may still be starting"


# ---- Members that had left, and whose instances AWS has forgotten ----------------------------------------------------


def find_former(facts: ProofFacts) -> Former:
    """Return the instances and members that the later member list lets the proof drop (`former_members`)."""
    terminations = facts.terminations

    # Drop nothing if the cluster may run where this EC2 cannot see it, or if a member of that list might be overlooked.
    later = facts.later_manifest
    if later is None or not terminations.is_at_home or terminations.activity_elsewhere:
        return Former()
    if not terminations.has_asked_the_right_ec2 or not _is_covered(facts, later):
        return Former()
    former = former_by(later, terminations.documents, facts.observed)

    # A former member's instance may have joined again. So keep it if anything shows that it may still exist.
    in_ledger = {entry.instance for entry in facts.volumes_in_use}
    unknown = facts.fleet.unheard_of - terminations.expected - in_ledger
    return replace(former, instances=frozenset(filter(terminations.is_old_enough, former.instances & unknown)))


def _is_covered(facts: ProofFacts, later: Manifest) -> bool:
    """Return whether every member of the later list is checked by (3), or is accounted for anyway.

    (3) checks the newest manifest's list. If that is of a rescue, it may be stale, and lack members of the later list.
    """
    # A member has "" as its name until its first start, and the later list may be from that time. (3) covers such an
    # entry if it checks the same member ID under any name, so each checked ID is also added with "".
    checked = {(entry.id, name) for entry in known_members(facts) for name in (entry.name, "")}
    unchecked = (entry for entry in later.members if (entry.id, entry.name) not in checked)
    return all(_why_unaccounted(facts, entry) is None for entry in unchecked)


def is_former(facts: ProofFacts, former: Former, entry: MemberEntry) -> bool:
    """Return whether the proof drops this member: by its instance if that is known, and else by its member ID."""
    name = instance_of(entry, facts.record, facts.formed)
    return name in former.instances if name else entry.id in former.members
