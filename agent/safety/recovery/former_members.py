"""Checks the members that a proof of loss *drops*: it does not wait for them, because they had left before the loss.

`check_loss` covers the members that surviving data lists. Stale reports, the newest manifest, the record and
`formed.json` may name others. Each of those must be accounted for too, or a later snapshot's member list must show that
it had left. For example, the record names A, B and C, which AWS has long forgotten, and yesterday's snapshot lists D, E
and F. The proof may then drop A, B and C. `agent.decide.recovery.former_members` argues why that is safe.
"""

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
    """What one document of the bucket names, and its place in time."""

    instances: Sequence[str]  # the instances that it names besides its members
    members: Sequence[MemberEntry]
    age_seconds: float
    position: LogPosition | None  # of the raft log that it describes; None: no snapshot can supersede this document


def only_former_members_are_dropped(
    current: Sequence[Report], accounted: set[str], fleet: Fleet, observed: Observation, memory: Memory
) -> bool:
    """Return whether every instance and unstarted learner that a document names is accounted for, or may be dropped.

    `current` has the recent reports. `accounted` has the IDs that need no check here: those that are terminated or
    excluded, and those for which `check_loss` has conditions of its own (live instances, and what a survivor lists).

    A member is tracked by its name, which is its instance's ID. A learner that has never started has no name, so it is
    tracked by its member ID and its peer URL.
    """
    assert not isinstance(observed.reports, Unknown), "`check_loss` has rejected that"
    documents = [*_documents(observed.reports, current, observed)]
    listed = [member for document in documents for member in document.members]

    # A member needs no further check if its data is reported, a quorum has removed it in a handover, or an operator has
    # excluded it.
    explained = {report.member_id for report in current if report.data is not ReportedData.NONE}
    explained |= absent_unmanaged_members(listed, accounted, observed, memory)
    explained |= {member.id for member in listed if str(member.id) in accounted}

    # Nor does an instance that reports, or an unstarted learner at the peer URL of such an instance. `moved_from` is
    # the peer URL from which a reporting instance's kept volume has come.
    reporting = {report.instance for report in current}
    reporting_urls = {url for report in current for url in (report.peer_url, report.moved_from)}
    started = {member.id for member in listed if member.name}

    for document in documents:
        members = [member for member in document.members if member.id not in explained]
        instances = {*document.instances, *(member.name for member in members if member.name)} - accounted - reporting
        unstarted = (member for member in members if member.is_learner and member.id not in started)
        learners = {member.id for member in unstarted if reporting_urls.isdisjoint(member.peer_urls)}
        if not instances and not learners:
            continue

        # The proof drops these instances and learners. So a member list that is later than the document must lack them.
        # EC2, asked by ID, must also not know the instances, because an instance that exists may have joined again.
        later = _later_members(document, observed)
        is_still_listed = any(member.name in instances or member.id in learners for member in later)
        if not later or is_still_listed or not instances <= fleet.unheard_of:
            return False

    return True


def _documents(reports: Sequence[FiledReport], current: Sequence[Report], observed: Observation) -> Iterator[_Document]:
    """Yield the reports of data, the newest manifest and, if no survivor lists members, the record and formed.json."""
    for filed in reports:
        report = filed.report
        if report.data is not ReportedData.NONE:
            members = (*report.members, *report.restart_members)
            yield _Document([report.instance], members, filed.age_seconds, report.position)

    if not isinstance(observed.head, GenerationRecord):
        return
    if isinstance(observed.manifest, Manifest) and observed.manifest.name.generation == observed.head.generation:
        # The members of the newest manifest are never dropped. Without a position, no snapshot counts as later.
        yield _Document(instances=(), members=observed.manifest.members, age_seconds=0, position=None)
    if any(report.members for report in current):
        return

    # No survivor has a member list, so every initial member may still exist. If the ages are unknown, they are 0. No
    # snapshot is then younger than these two documents, and nothing that they name may be dropped.
    ages = known_or(observed.record_ages, RecordAges())
    yield _Document([*observed.head.founders], (), ages.record_seconds, BEFORE_ANY_ENTRY)
    if isinstance(observed.formed, Formed):
        voters = [MemberEntry(member, name, ()) for member, name in observed.formed.voters.items()]
        yield _Document((), voters, ages.formed_seconds, BEFORE_ANY_ENTRY)


def _later_members(document: _Document, observed: Observation) -> Sequence[MemberEntry]:
    """Return the member list of a serving member's snapshot that is later than the document. Empty if there is none."""
    manifest = observed.served_manifest  # of the newest snapshot that is neither a rescue nor a replay
    position = document.position
    if not isinstance(manifest, Manifest) or not isinstance(observed.formed, Formed) or position is None:
        return ()
    if isinstance(observed.snapshots, Unknown):
        return ()

    own = (snapshot for snapshot in observed.snapshots if snapshot.name.generation == manifest.name.generation)
    stored_since = [snapshot for snapshot in own if snapshot.age_seconds < document.age_seconds]

    # If the bucket names no location, the cluster may run where this EC2 knows none of its instances.
    has_location = isinstance(observed.location, Location)
    is_of_this_cluster = manifest.cluster_id == observed.formed.cluster_id
    is_no_rescue = manifest.origin is not Origin.RESCUE  # a rescue has one survivor's list, which may be stale
    # The snapshot must be later in both ways. A date alone misleads after a slow upload, and a position alone misleads
    # if disks were restored to an older state. A rollback since the document leaves two histories, which have no order.
    is_later_in_the_log = manifest.raft_index > position.last_index
    is_valid_and_later_by_date = any(snapshot.name == manifest.name and snapshot.sound for snapshot in stored_since)
    is_one_history = not any(snapshot.undone for snapshot in stored_since)

    is_later = is_later_in_the_log and is_valid_and_later_by_date and is_one_history
    return manifest.members if has_location and is_of_this_cluster and is_no_rescue and is_later else ()
