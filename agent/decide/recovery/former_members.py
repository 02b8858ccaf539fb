"""Finds the members that had left before the loss, so that its proof (`loss`) need not wait for their instances.

The record, `formed.json` and stale reports name instances that AWS has forgotten once a cluster is months old. A later
member list supersedes such a document. That list is the one in this generation's newest valid snapshot of a serving
member. A replay only repeats its base's list under a new date, and a rescue has one survivor's, which may be stale.

A document is superseded if all of these hold:

1.  The snapshot is later by raft position. Dates alone would mislead: an upload can be slow, and a copied bucket has
    new ones. A document that describes no raft log counts as the beginning of the log.
2.  It is later by S3's date. Positions alone would mislead: disks that were put back report an earlier one.
3.  No rollback was marked after the document, because two histories have no order.
4.  It is no fresh report.

A member is *former* if only superseded documents list it. The proof drops one without a name by its ID. It drops an
instance only if EC2, asked by ID, does not know it, it is over an hour old, and it is neither expected nor in the
ledger of kept volumes.

Why this is safe. A serving member applies only committed changes, and no member ID returns. So a member that an earlier
list has and the later one lacks was removed by a quorum. Removed members alone elect no leader, because raft's quorums
overlap from one list to the next. A member that it has under another name has moved with its kept volume, so its old
instance has no data.

The proof accounts for every member of the later list, and for every member that a survivor lists. That leaves an
instance that has joined again, or that does not know of its removal and asks a survivor for its vote. Such an instance
exists, and EC2 lags only for a new one. So EC2 knows it, and it is not dropped.

Limit: if EC2 and Auto Scaling both deny an old instance that exists, and the later list lacks it, the proof misses it
at once, and not after five minutes. It misses any member that joined after the last snapshot in the same way.
"""

from __future__ import annotations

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


@dataclass(frozen=True, slots=True)
class Mentions:
    """The instances and members that one document of the bucket names."""

    instances: frozenset[InstanceId]
    members: tuple[MemberEntry, ...]
    age_seconds: float  # by S3's clock; 0 if that is unknown
    end: LogEnd | None  # of the raft log that it describes; None: nothing supersedes it


@dataclass(frozen=True, slots=True)
class Former:
    """What only superseded documents name."""

    instances: frozenset[InstanceId] = frozenset()
    members: frozenset[MemberId] = frozenset()


def mentions_in(observed: Observation, record: GenerationRecord, fresh_for: timedelta) -> Iterator[Mentions]:
    """Yield what the record, `formed.json`, each report and this generation's manifests name."""
    formed = known_or(observed.formed, None)
    ages = known_or(observed.record_ages, RecordAges())

    def instances_of(members: Iterable[MemberEntry]) -> frozenset[InstanceId]:
        return frozenset(filter(None, (instance_of(member, record, formed) for member in members)))

    yield Mentions(frozenset(record.founders), (), ages.record_seconds, BEGINNING)
    if formed is not None:
        voters = tuple(MemberEntry(member, name, ()) for member, name in formed.voters.items())
        yield Mentions(instances_of(voters), voters, ages.formed_seconds, BEGINNING)

    for filed in known_or(observed.reports, ()):
        members = (*filed.report.members, *filed.report.restart_members)
        is_fresh = filed.age_seconds <= fresh_for.total_seconds()
        end = None if is_fresh or formed is None else _log_end(filed, formed.cluster_id)
        yield Mentions(instances_of(members) | {filed.report.instance}, members, filed.age_seconds, end)

    for manifest in (observed.manifest, observed.served_manifest):
        if isinstance(manifest, Manifest) and manifest.name.generation == record.generation:
            yield Mentions(
                instances_of(manifest.members), manifest.members, _age_seconds(manifest, observed) or 0, None
            )


def _log_end(filed: FiledReport, cluster: ClusterId) -> LogEnd | None:
    """Return how far the reporting member had come, or None if that cannot be compared with this cluster's log."""
    report = filed.report
    if report.data is ReportedData.NONE:
        return BEGINNING
    if report.position is None or report.cluster_id != cluster:
        return None
    return LogEnd(report.position.last_term, max(report.position.last_index, report.position.committed_index))


def _age_seconds(manifest: Manifest, observed: Observation) -> float | None:
    """Return None unless the snapshot is listed as valid."""
    valid = (snapshot for snapshot in known_or(observed.snapshots, ()) if snapshot.sound)
    return next((snapshot.age_seconds for snapshot in valid if snapshot.name == manifest.name), None)


def later_list(observed: Observation, record: GenerationRecord) -> Manifest | None:
    """Return the manifest whose member list may supersede documents, if there is one."""
    manifest = known_or(observed.served_manifest, None)
    formed = known_or(observed.formed, None)
    if manifest is None or formed is None:
        return None
    is_of_this_cluster = manifest.name.generation == record.generation and manifest.cluster_id == formed.cluster_id
    return manifest if is_of_this_cluster and manifest.is_of_a_serving_member and manifest.members else None


def former_by(later: Manifest, documents: Sequence[Mentions], observed: Observation) -> Former:
    """Return the instances and members that only the documents name which this manifest supersedes."""
    standing = [document for document in documents if not _supersedes(later, document, observed)]
    listed = [member for document in documents for member in document.members]
    still_listed = [member for document in standing for member in document.members]

    named = {name for document in documents for name in document.instances}
    still_named = {name for document in standing for name in document.instances}
    # A superseded document may be the only one that tells the instance of a member which is still listed.
    unnamed = {member.id for member in still_listed if not member.name}
    still_named.update(InstanceId(member.name) for member in listed if member.id in unnamed)

    removed = {member.id for member in listed} - {member.id for member in still_listed}
    return Former(frozenset(named - still_named), frozenset(removed))


def _supersedes(later: Manifest, document: Mentions, observed: Observation) -> bool:
    age_seconds = _age_seconds(later, observed)
    if document.end is None or age_seconds is None:
        return False
    is_later_in_the_log = later.end.index > document.end.index and later.end.term >= document.end.term
    is_later_by_date = age_seconds < document.age_seconds
    is_one_history = document.age_seconds < seconds_since_rollback(
        known_or(observed.snapshots, ()), later.name.generation
    )
    return is_later_in_the_log and is_later_by_date and is_one_history
