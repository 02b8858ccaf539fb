"""Tells whether the bucket lacks this disk's generation, and whether the data may start all the same.

This happens if the bucket was emptied, or if the settings name another bucket. The bucket then cannot say whether the
generation was replaced, and replaced data must not serve beside its successor. So the members and the other agents'
reports are asked instead:

    what is known                                                     a stopped etcd
    a member answers with another cluster ID                          stays down
    a report has another cluster ID, for this generation              stays down
    a report or a snapshot has a newer generation                     stays down
    a quorum of this data's cluster answers                           starts: it adds no second cluster
    no such quorum, and every instance has reported or had time to    starts: nothing shows a successor

One case is stricter (`_may_have_begun_anew`). Say that this disk has generation 3, and the bucket has only the record
of generation 1, and no snapshot of generation 3. That record may belong to a new cluster, which formed after the bucket
was emptied. Its agents see nothing wrong, and file no reports. So the wait for reports has no time limit then, and a
report of an older generation's data keeps etcd down too.

In this module, `identity` describes this disk's data. `s.record` is the bucket's newest record, so it is None or of an
older generation than that data.
"""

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
        # `head` is None in two cases: the bucket has answered that it has no record, or it has never answered. Only the
        # first counts. `no_generation_since` remembers that answer through later failed reads.
        return observed.head is None or memory.bucket.no_generation_since is not None
    return head.generation < identity.generation


def why_not_to_start(s: Situation, identity: Identity) -> str | None:
    """Return why data of a generation that the bucket lacks must not start now, or None if it may."""
    return _sign_of_another_cluster(s, identity) or _open_question(s, identity)


def _sign_of_another_cluster(s: Situation, identity: Identity) -> str | None:
    """Return what shows another cluster or a newer generation, or None.

    If a read of the bucket has failed, what the memory has kept of its last answer counts.
    """
    # 1. What answers at the members' addresses.
    if other_clusters := known_or(s.observed.other_clusters, {}):
        url = min(other_clusters)
        return f"cluster {other_clusters[url]} answers at {url}"

    # 2. Any report of a newer generation, however old: that generation has replaced this one.
    filed_reports = known_or(s.observed.reports, s.memory.bucket.reports_without_record)
    for report in (filed.report for filed in filed_reports):
        if (report.generation or 0) > identity.generation:
            return f"{report.instance} has reported data of generation {report.generation}"

    # 3. A fresh report of another cluster. An older generation's data is harmless if it is only a predecessor of this
    #    data. But a new cluster counts from generation 1 again, so its data looks older too.
    for report in fresh_reports(filed_reports, s.policy.report_max_age):
        is_older = report.generation is not None and report.generation < identity.generation
        is_predecessor = is_older and (_has_quorum(s, identity) or not _may_have_begun_anew(s, identity))
        if not is_predecessor and report.cluster_id not in (None, identity.cluster_id):
            return f"{report.instance} reports data of cluster {report.cluster_id}"

    # 4. A snapshot of a newer generation.
    if (newest := _newest_saved_generation(s)) > identity.generation:
        return f"the bucket has a snapshot of generation {newest}"

    # 5. A contradiction. `formed` has the cluster ID of the bucket's older generation. Each generation has its own
    #    cluster ID, so this data cannot have that one and be of a later generation.
    formed = s.memory.bucket.formed
    if formed is not None and formed.cluster_id == identity.cluster_id:
        return "the bucket has this cluster ID in another generation"

    return None


def _open_question(s: Situation, identity: Identity) -> str | None:
    """Return what the start still waits for although nothing shows another cluster, or None if it need not wait."""
    has_quorum = _has_quorum(s, identity)
    if isinstance(s.observed.other_clusters, Unknown):
        return "the members have not been asked yet"

    # 1. If a quorum of its own cluster answers, the member adds no second cluster. If the bucket has an older record,
    #    that is enough. If it has none, the start still waits for step 2 or 3.
    if s.record is not None and has_quorum:
        return None

    # 2. The time limit. A successor may be out of reach, and its agents report only once they read the records again,
    #    which takes up to `head_interval`. So that interval is added, unless this data's own quorum answers.
    #    The time counts from when the bucket was first seen without a record. If the bucket has an older record, the
    #    time counts from the loss of the quorum.
    fleet = s.recent_fleet
    since = s.memory.bucket.no_generation_since or s.memory.cluster.no_quorum_since
    time_limit = s.policy.leaderless_grace + (timedelta(0) if has_quorum else s.policy.head_interval)
    if s.observed.now - (since or s.observed.now) >= time_limit and not _may_have_begun_anew(s, identity):
        return None

    # 3. Until then the reports must have been read, so that `_sign_of_another_cluster` has seen them.
    if fleet is None or isinstance(s.observed.reports, Unknown):
        return "the fleet or its reports have not been read yet"
    if has_quorum:
        return None

    # 4. Without a quorum, every other instance must have reported. A stopped instance cannot report, so it is awaited
    #    only if it may belong to a new cluster: `fleet.live` includes the stopped instances, and `fleet.up` does not.
    reports = fresh_reports(s.observed.reports, s.policy.report_max_age)
    cleared = {s.me.instance, *(report.instance for report in reports if _starts_no_other_cluster(s, identity, report))}
    others = fleet.live if _may_have_begun_anew(s, identity) else fleet.up
    awaited = ", ".join(
        instance.id for instance in others if instance.id not in cleared and instance.group not in fleet.agentless
    )
    return f"{awaited} may yet report another cluster" if awaited else None


def _starts_no_other_cluster(s: Situation, identity: Identity, report: Report) -> bool:
    """Return whether the report shows that its instance is not about to start another cluster.

    A report of another cluster's data need not be tested for: `_sign_of_another_cluster` has already judged that.
    """
    if report.generation == identity.generation:
        return True

    # An initial member of a new cluster reports an empty disk until it starts, so its report does not clear it.
    is_initial = s.record is not None and report.instance in s.record.founders
    may_start_new_cluster = is_initial and _may_have_begun_anew(s, identity)
    return not may_start_new_cluster


def _has_quorum(s: Situation, identity: Identity) -> bool:
    """Return whether a quorum of this data's own cluster answers."""
    return isinstance(s.observed.membership, Membership) and s.observed.membership.cluster_id == identity.cluster_id


def _may_have_begun_anew(s: Situation, identity: Identity) -> bool:
    """Return whether the bucket's record may be that of a new cluster, which formed after the bucket was emptied.

    A snapshot of this generation rules that out, because no first cluster forms while the bucket has any snapshot.
    """
    return s.record is not None and _newest_saved_generation(s) < identity.generation


def _newest_saved_generation(s: Situation) -> int:
    """Return the newest generation of which the bucket has a snapshot, or 0."""
    snapshots = known_or(s.observed.snapshots, s.memory.snapshots.listed or ())
    return max((snapshot.name.generation for snapshot in snapshots), default=0)
