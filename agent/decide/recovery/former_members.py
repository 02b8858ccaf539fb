"""Finds the members that had left before the loss, so that its proof (`loss`) need not wait for their instances.

Once a cluster is months old, the record, `formed.json` and stale reports name instances that AWS has forgotten. Say the
record names A, B and C, which were replaced long ago, and yesterday's snapshot lists D, E and F. That *later list*
supersedes the record, and the proof need not ask what became of A, B and C.

The later list is the one in this generation's newest valid snapshot of a serving member. Other snapshots do not count:
a replay only repeats an older snapshot's list under a new date, and a rescue has one survivor's, which may be stale.

A *document* is the record, `formed.json`, a report or a manifest. It *lists* members, and *names* instances. A document
is *in force* unless the later list supersedes it (`_supersedes`). A member or instance is *former* if it appears only
in superseded documents. This module finds those, and `loss.members` decides which of them the proof drops:

- A former member whose instance no document names is dropped by its member ID.
- A former member's instance is dropped only if EC2, asked by ID, does not know it, it is over an hour old, it was not
  seen around this outage (`expected`), and the ledger of kept volumes does not name it.

Why this is safe:

- A serving member applies only committed changes, and no member ID returns. So a member that an earlier list has and
  the later list lacks was removed by a quorum. Removed members alone elect no leader, because raft's quorums overlap
  from one list to the next.
- If the later list has the member under another instance's name, it has moved with its kept volume. So its old instance
  has no data.
- The proof still accounts for every member of the later list, and for every member that a survivor lists.
- Two dangers remain: a former member's instance has joined again, or it does not know of its removal and asks a
  survivor for its vote. In both cases the instance exists. EC2 knows every instance that exists and is not new, so the
  proof does not drop it.

Limit: EC2 and Auto Scaling might both wrongly deny an old instance that exists. If only superseded documents name that
instance, the proof drops it at once, where it would otherwise wait five minutes. It may even have a member, because the
later list lacks every member that has joined since its snapshot.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import timedelta

from agent.model.bucket.generation import FiledReport, GenerationRecord, RecordAges, ReportedData
from agent.model.bucket.member_instance import instance_of
from agent.model.bucket.rollback import seconds_since_rollback
from agent.model.bucket.snapshot import Manifest
from agent.model.etcd.members import LogEnd, MemberEntry
from agent.model.ids import ClusterId, InstanceId, MemberId
from agent.model.known import known_or
from agent.model.observation import Observation

BEGINNING = LogEnd(0, 0)
"""The position of a document that describes no raft log, such as the record. Every snapshot is later."""


@dataclass(frozen=True, slots=True)
class Mentions:
    """One document of the bucket, reduced to the instances and members that it names, and to its place in time."""

    instances: frozenset[InstanceId]
    members: tuple[MemberEntry, ...]
    age_seconds: float  # by S3's clock; 0 if that is unknown, so that nothing supersedes it and it proves no age
    end: LogEnd | None  # of the raft log that it describes; None: nothing may supersede this document


@dataclass(frozen=True, slots=True)
class Former:
    """The instances and members that only superseded documents name."""

    instances: frozenset[InstanceId] = frozenset()
    members: frozenset[MemberId] = frozenset()


def mentions_in(observed: Observation, record: GenerationRecord, fresh_for: timedelta) -> Iterator[Mentions]:
    """Yield the documents: the record, `formed.json`, each report, and this generation's known manifests.

    The caller must have read the reports and `formed.json`, or a document that is in force could be overlooked.
    A report is fresh until it is `fresh_for` old.
    """
    formed = known_or(observed.formed, None)
    ages = known_or(observed.record_ages, RecordAges())

    def instances_of(members: Iterable[MemberEntry]) -> frozenset[InstanceId]:
        return frozenset(filter(None, (instance_of(member, record, formed) for member in members)))

    yield Mentions(frozenset(record.founders), (), ages.record_seconds, BEGINNING)
    if formed is not None:
        voters = tuple(MemberEntry(member, name, ()) for member, name in formed.voters.items())
        yield Mentions(instances_of(voters), voters, ages.formed_seconds, BEGINNING)

    # A fresh report is never superseded: a member that a survivor still lists could vote for that survivor.
    # Nor is a stale one before `formed.json` exists, because only that file says which cluster's log is this one's.
    for filed in known_or(observed.reports, ()):
        members = (*filed.report.members, *filed.report.restart_members)
        is_fresh = filed.age_seconds <= fresh_for.total_seconds()
        end = None if is_fresh or formed is None else _log_end(filed, formed.cluster_id)
        yield Mentions(instances_of(members) | {filed.report.instance}, members, filed.age_seconds, end)

    # A manifest is never superseded either. `manifest` is of the newest snapshot of any kind. `served_manifest` is of
    # the newest one that a serving member took, and so has the later list itself. They may be the same.
    for manifest in (observed.manifest, observed.served_manifest):
        if isinstance(manifest, Manifest) and manifest.name.generation == record.generation:
            age_seconds = _age_seconds(manifest, observed) or 0
            yield Mentions(instances_of(manifest.members), manifest.members, age_seconds, end=None)


def _log_end(filed: FiledReport, cluster: ClusterId) -> LogEnd | None:
    """Return how far the reporting member had come, or None if that cannot be compared with this cluster's log."""
    report = filed.report
    if report.data is ReportedData.NONE:
        return BEGINNING
    if report.position is None or report.cluster_id != cluster:
        return None
    # The commit index may come from the running etcd, and so be newer than the last index, which is from its files.
    return LogEnd(report.position.last_term, max(report.position.last_index, report.position.committed_index))


def _age_seconds(manifest: Manifest, observed: Observation) -> float | None:
    """Return the snapshot's age by S3's clock, or None unless it is listed as valid."""
    valid = (snapshot for snapshot in known_or(observed.snapshots, ()) if snapshot.sound)
    return next((snapshot.age_seconds for snapshot in valid if snapshot.name == manifest.name), None)


def later_list(observed: Observation, record: GenerationRecord) -> Manifest | None:
    """Return the manifest that has the later list, or None if no snapshot qualifies."""
    manifest = known_or(observed.served_manifest, None)
    formed = known_or(observed.formed, None)
    if manifest is None or formed is None:
        return None
    is_of_this_cluster = manifest.name.generation == record.generation and manifest.cluster_id == formed.cluster_id
    return manifest if is_of_this_cluster and manifest.is_of_a_serving_member and manifest.members else None


def former_by(later: Manifest, documents: Sequence[Mentions], observed: Observation) -> Former:
    """Return the instances and members that are named only in documents which the manifest `later` supersedes."""
    in_force = [document for document in documents if not _supersedes(later, document, observed)]
    listed = [member for document in documents for member in document.members]
    still_listed = [member for document in in_force for member in document.members]

    named = {name for document in documents for name in document.instances}
    still_named = {name for document in in_force for name in document.instances}

    # A member has no name until its first start. Say a document in force lists member 7 without a name, and only a
    # superseded one says that 7 runs on instance A. Then A is still needed, and must not be dropped.
    unnamed = {member.id for member in still_listed if not member.name}
    still_named.update(InstanceId(member.name) for member in listed if member.id in unnamed)

    removed = {member.id for member in listed} - {member.id for member in still_listed}
    return Former(frozenset(named - still_named), frozenset(removed))


def _supersedes(later: Manifest, document: Mentions, observed: Observation) -> bool:
    """Return whether the snapshot's member list is certainly later than what the document says."""
    age_seconds = _age_seconds(later, observed)
    if document.end is None or age_seconds is None:
        return False

    # Dates alone would mislead: an upload can be slow, and copying a bucket gives its objects new dates. So the
    # snapshot must have a higher index. Its term may be equal, because the term changes only with an election.
    is_later_in_the_log = later.end.index > document.end.index and later.end.term >= document.end.term

    # Positions alone would mislead too: disks that were restored to an older state report an earlier position.
    is_later_by_date = age_seconds < document.age_seconds

    # A rollback begins a second history, whose positions cannot be compared with those of the first. So the document
    # must be younger than the last rollback. Without a rollback, `since_rollback` is infinite.
    since_rollback = seconds_since_rollback(known_or(observed.snapshots, ()), later.name.generation)
    is_one_history = document.age_seconds < since_rollback

    return is_later_in_the_log and is_later_by_date and is_one_history
