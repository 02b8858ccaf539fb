"""Tells whether the bucket lacks this disk's generation, and whether the data may start all the same.

The bucket cannot say then whether the generation was replaced, so the members and the other agents are asked:

    what is known                                                       a stopped etcd
    a member has another cluster ID, or a report of this generation     stays down
    a report or a snapshot has a newer generation                       stays down
    a quorum of this data's cluster answers                             starts: it adds no cluster
    no such quorum, and every instance has reported or had time to      starts, as while S3 is unreadable

An older record may be that of a cluster that formed after the bucket was emptied, unless a snapshot of this generation
is left. That cluster's agents have no reason to report. So no time is enough then, and an older report counts too.
"""

from __future__ import annotations

from datetime import timedelta

from agent.decide.situation import Situation
from agent.model.bucket.generation import Report, fresh_reports
from agent.model.decision.advice import repair, run
from agent.model.etcd.cluster import Membership
from agent.model.host.disk import Disk, Identity
from agent.model.known import Unknown, known_or
from agent.model.memory import Memory
from agent.model.observation import Observation

MISSING_RECORDS_ADVICE = (
    repair("check storage.bucket, storage.prefix and cluster.name, and restore deleted records from their versions"),
    run(
        "etcd-asg-agent recover --records",
        effect="it keeps the old data",
        only_if="those settings are right, and the records are gone for good",
    ),
    run(
        "etcd-asg-agent recover --from empty",
        only_if="those settings are right, and you want a fresh start without the old data",
        may_lose_writes=True,
    ),
)


def lacks_own_generation(observed: Observation, memory: Memory) -> bool:
    """Return whether the disk names a later generation than the bucket's last answer did."""
    identity = observed.disk.identity if isinstance(observed.disk, Disk) else None
    head = known_or(observed.head, memory.bucket.head)
    if identity is None:
        return False
    if head is None:
        return observed.head is None or memory.bucket.no_generation_since is not None
    return head.generation < identity.generation


def why_not_to_start(s: Situation, identity: Identity) -> str | None:
    """Return why data of a generation that the bucket lacks must not start now, or None if it may."""
    return _sign_of_another_cluster(s, identity) or _open_question(s, identity)


def _sign_of_another_cluster(s: Situation, identity: Identity) -> str | None:
    """Return what shows another cluster or a newer generation. What the bucket showed outlasts a failed read."""
    for url, cluster_id in sorted(known_or(s.observed.other_clusters, {}).items()):
        return f"cluster {cluster_id} answers at {url}"

    filed = known_or(s.observed.reports, s.memory.bucket.reports_without_record)
    for report in (each.report for each in filed):
        if (report.generation or 0) > identity.generation:
            return f"{report.instance} has reported data of generation {report.generation}"

    for report in fresh_reports(filed, s.policy.report_max_age):
        is_older = report.generation is not None and report.generation < identity.generation
        is_replaced = is_older and (_has_quorum(s, identity) or not _may_have_begun_anew(s, identity))
        if not is_replaced and report.cluster_id not in (None, identity.cluster_id):
            return f"{report.instance} reports data of cluster {report.cluster_id}"
    if (newest := _newest_saved_generation(s)) > identity.generation:
        return f"the bucket has a snapshot of generation {newest}"

    formed = s.memory.bucket.formed
    if formed is not None and formed.cluster_id == identity.cluster_id:
        return "the bucket has this cluster ID in another generation"

    return None


def _open_question(s: Situation, identity: Identity) -> str | None:
    """Return what the start still waits for, or None.

    A successor may be out of reach, and its agents report only once they read the records again.
    """
    has_quorum = _has_quorum(s, identity)
    if isinstance(s.observed.other_clusters, Unknown):
        return "the members have not been asked yet"
    if s.record is not None and has_quorum:
        return None

    fleet = s.recent_fleet
    since = s.memory.bucket.no_generation_since or s.memory.cluster.no_quorum_since
    patience = s.policy.leaderless_grace + (timedelta(0) if has_quorum else s.policy.head_interval)
    if s.observed.now - (since or s.observed.now) >= patience and not _may_have_begun_anew(s, identity):
        return None
    if fleet is None or isinstance(s.observed.reports, Unknown):
        return "the fleet or its reports have not been read yet"

    reports = fresh_reports(s.observed.reports, s.policy.report_max_age)
    cleared = {s.me.instance, *(report.instance for report in reports if _clears(s, identity, report))}
    others = fleet.live if _may_have_begun_anew(s, identity) else fleet.up  # no wait makes a stopped instance report
    awaited = ", ".join(
        instance.id for instance in others if instance.id not in cleared and instance.group not in fleet.agentless
    )
    return f"{awaited} may yet report another cluster" if awaited and not has_quorum else None


def _clears(s: Situation, identity: Identity, report: Report) -> bool:
    """Return whether the report rules its instance out. An initial member with an empty disk may be about to start."""
    is_initial = s.record is not None and report.instance in s.record.founders
    return report.generation == identity.generation or not (is_initial and _may_have_begun_anew(s, identity))


def _has_quorum(s: Situation, identity: Identity) -> bool:
    return isinstance(s.observed.membership, Membership) and s.observed.membership.cluster_id == identity.cluster_id


def _may_have_begun_anew(s: Situation, identity: Identity) -> bool:
    """Return whether the bucket's record may be that of a new cluster. None forms while any snapshot is left."""
    return s.record is not None and _newest_saved_generation(s) < identity.generation


def _newest_saved_generation(s: Situation) -> int:
    return max(
        (snapshot.name.generation for snapshot in known_or(s.observed.snapshots, s.memory.snapshots.listed or ())),
        default=0,
    )
