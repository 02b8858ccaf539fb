"""The safety check of the members that a proof of loss drops, because only outdated documents list them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from agent.model.aws.fleet import Fleet
from agent.model.aws.location import Location
from agent.model.bucket.generation import FiledReport, Formed, GenerationRecord, RecordAges, Report, ReportedData
from agent.model.bucket.snapshot import Manifest, Origin
from agent.model.etcd.members import LogPosition, MemberEntry
from agent.model.known import Unknown, known_or
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.handover import absent_unmanaged_members

BEFORE_ANY_ENTRY = LogPosition(0, 0, 0)


@dataclass(frozen=True, slots=True)
class _Document:
    instances: Sequence[str]  # that it names besides its members
    members: Sequence[MemberEntry]
    age_seconds: float
    position: LogPosition | None


def only_former_members_are_dropped(
    current: Sequence[Report], accounted: set[str], fleet: Fleet, observed: Observation, memory: Memory
) -> bool:
    """Require a later member list for each instance and learner that a document names, and nothing accounts for.

    `accounted` has what is terminated or excluded, or is left to another check. `current` has the recent reports.
    """
    assert not isinstance(observed.reports, Unknown), "`check_loss` has rejected that"
    documents = [*_documents(observed.reports, current, observed)]
    listed = [member for document in documents for member in document.members]
    settled = {report.member_id for report in current if report.data is not ReportedData.NONE}
    settled |= absent_unmanaged_members(listed, accounted, observed, memory)
    settled |= {member.id for member in listed if str(member.id) in accounted}
    started = {member.id for member in listed if member.name}
    addresses = {url for report in current for url in (report.peer_url, report.moved_from)}
    reporting = {report.instance for report in current}

    for document in documents:
        members = [member for member in document.members if member.id not in settled]
        instances = {*document.instances, *(member.name for member in members if member.name)} - accounted - reporting
        unstarted = (member for member in members if member.is_learner and member.id not in started)
        learners = {member.id for member in unstarted if addresses.isdisjoint(member.peer_urls)}
        if not instances and not learners:
            continue
        later = _later_members(document, observed)
        is_still_listed = any(member.name in instances or member.id in learners for member in later)
        if not later or is_still_listed or not instances <= fleet.unheard_of:
            return False

    return True


def _documents(reports: Sequence[FiledReport], current: Sequence[Report], observed: Observation) -> Iterator[_Document]:
    """Yield the reports of data and the newest manifest and, unless a survivor lists members, the initial ones."""
    for filed in reports:
        report = filed.report
        if report.data is not ReportedData.NONE:
            members = (*report.members, *report.restart_members)
            yield _Document([report.instance], members, filed.age_seconds, report.position)
    if not isinstance(observed.head, GenerationRecord):
        return
    if isinstance(observed.manifest, Manifest) and observed.manifest.name.generation == observed.head.generation:
        yield _Document((), observed.manifest.members, 0, None)
    if any(report.members for report in current):
        return

    ages = known_or(observed.record_ages, RecordAges())
    yield _Document([*observed.head.founders], (), ages.record_seconds, BEFORE_ANY_ENTRY)
    if isinstance(observed.formed, Formed):
        voters = [MemberEntry(member, name, ()) for member, name in observed.formed.voters.items()]
        yield _Document((), voters, ages.formed_seconds, BEFORE_ANY_ENTRY)


def _later_members(document: _Document, observed: Observation) -> Sequence[MemberEntry]:
    """Return the members of a serving member's valid snapshot that follows the document in one history, or none."""
    manifest = observed.served_manifest
    position = document.position
    if not isinstance(manifest, Manifest) or not isinstance(observed.formed, Formed) or position is None:
        return ()
    if isinstance(observed.snapshots, Unknown):
        return ()
    own = (snapshot for snapshot in observed.snapshots if snapshot.name.generation == manifest.name.generation)
    stored_since = [snapshot for snapshot in own if snapshot.age_seconds < document.age_seconds]
    conditions = (
        isinstance(observed.location, Location),
        manifest.cluster_id == observed.formed.cluster_id,
        manifest.origin is not Origin.RESCUE,
        manifest.raft_index > position.last_index,
        any(snapshot.name == manifest.name and snapshot.sound for snapshot in stored_since),
        not any(snapshot.undone for snapshot in stored_since),
    )
    return manifest.members if all(conditions) else ()
