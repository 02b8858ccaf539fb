"""A cluster that loses all instances when it is months old. Its first member's instance is long forgotten."""

from dataclasses import replace
from datetime import timedelta

from agent.model.aws.location import Location
from agent.model.bucket.generation import FiledReport, Formed, RecordAges
from agent.model.etcd.members import LogPosition, MemberEntry
from agent.model.ids import MemberId
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A_MINUTE_AGO, NOW, A, B, C, D, E, Example

DAY = 86400
HERE = Location("123456789012", "eu-west-1")
FIRST = MemberEntry(MemberId(0xF1), "i-f1", ("http://10.0.1.1:2380",))
UNNAMED = MemberEntry(MemberId(0xF2), "", ("http://10.0.1.2:2380",), is_learner=True)


def an_old_loss() -> Example:
    """A, B and C have just been terminated. EC2 has not known `FIRST` for the minute in which D has asked."""
    lost = ex.all_terminated()
    head = replace(ex.record(A), founders={FIRST.name: FIRST.peer_urls[0]}, created_at=NOW - timedelta(days=104))
    formed = Formed(ex.CLUSTER, {FIRST.id: FIRST.name})
    asked_since = dict.fromkeys((A, B, C, FIRST.name), A_MINUTE_AGO)
    return lost.seeing(
        me=replace(lost.observed.me, location=HERE),
        location=HERE,
        head=head,
        formed=formed,
        record_ages=RecordAges(104 * DAY, 104 * DAY),
        served_manifest=ex.manifest(),
        fleet=replace(lost.observed.fleet, unheard_of=frozenset({FIRST.name})),
    ).remembering(head=head, formed=formed, ended_since=asked_since, named_since=asked_since)


def with_a_stale_report(*members: MemberEntry, age_seconds: float = 60 * DAY, **changes) -> Example:
    """A was once cut off, and reported these members beside itself."""
    report = ex.data_report(A, members=(ex.entry(A), *members), position=LogPosition(5, 300, 300))
    lost = an_old_loss()
    return lost.seeing(reports=(*lost.observed.reports, FiledReport(replace(report, **changes), age_seconds)))


def back_from_zero(age_seconds: float = 44 * DAY) -> Example:
    """AWS has forgotten the members of the last snapshot too."""
    listed = ex.fleet(ex.instance(D), ex.instance(E), unheard_of=frozenset({A, B, C, FIRST.name}))
    return an_old_loss().seeing(fleet=listed, snapshots=(ex.a_snapshot(age_seconds=age_seconds),))
