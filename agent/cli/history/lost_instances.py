"""Says which instances a lost generation had, and what became of each, for `history`. It reads nothing.

The proof of loss has the instances' states, so no agent needs to have seen their end. But after the loss of all
members, its member list may be as old as the last snapshot. The agents' changes bring that list up to date.
"""

from collections.abc import Iterable
from datetime import datetime

from agent.model.bucket.generation import GenerationRecord, ReportedData
from agent.model.bucket.provenance import Provenance
from agent.model.change import Change
from agent.model.documents import Document
from agent.summary.changes import memberships_in


def proof_in(record: GenerationRecord) -> Provenance:
    """Return the record's proof of loss, the agents' or that of `recover`. Without one, its fields are None."""
    noted = record.provenance
    return Provenance.from_document(Document(noted.proof or {})) if record.cause.kind == "operator" else noted


def all_lost_by(record: GenerationRecord) -> datetime | None:
    """Return when new instances first found no cluster, or None unless the record proves that no member was left."""
    reports = (proof_in(record).reports or {}).values()
    if not reports or any(report.member_id for report in reports):
        return None
    return min(report.leaderless_since or record.created_at for report in reports)


def fates(proof: Provenance, changes: Iterable[Change]) -> str:
    """Return how the members' instances were lost, and where data was left, such as "i-0abc was terminated".

    `changes` are those of the lost generation's lifetime, oldest first.
    """
    reports = proof.reports or {}
    with_data = {name for name, report in reports.items() if report.member_id}

    by_fate: dict[tuple[str, str], list[str]] = {}
    for name in sorted(_members(proof, changes) | with_data):
        if (fate := _fate(name, proof)) is not None:
            by_fate.setdefault(fate, []).append(name)

    phrases = [f"{', '.join(names)} {one if len(names) == 1 else several}" for (one, several), names in by_fate.items()]
    if survivors := sorted(name for name in with_data if _fate(name, proof) is None):
        phrases.append(f"members' data was left on {', '.join(survivors)}")
    return "; ".join(phrases) or "none of its members reported"


def _members(proof: Provenance, changes: Iterable[Change]) -> set[str]:
    """Return the instances that had a member when the quorum was lost."""
    listed = {member.name for member in proof.members or () if member.name}
    is_member = dict.fromkeys(listed.difference(proof.former or ()), True)
    is_member.update(memberships_in(changes))
    return {name for name in is_member if is_member[name]}


def _fate(name: str, proof: Provenance) -> tuple[str, str] | None:
    """Return how this member's instance was lost, in words for one instance and for several. None: it was not lost."""
    if name in (proof.ended or {}):
        return "was terminated", "were terminated"
    if name in (proof.excluded or ()):
        return "was excluded by an operator", "were excluded by an operator"

    report = (proof.reports or {}).get(name)
    if report is None:  # as for an unmanaged member, or one that the record's proof does not name
        return "did not report", "did not report"
    if report.data == ReportedData.DAMAGED:
        return "had damaged data", "had damaged data"
    if report.member_id is None:
        return "had lost its data", "had lost their data"
    return None
