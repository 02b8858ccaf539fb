"""A point in time, and recovery reports with a log archive."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

from agent.cli.past.points import Reached
from agent.cli.recover.plan.other_backups import LiveBucket
from agent.cli.recover.plan.report import RecoveryReport
from agent.model.bucket.log_archive import ArchiveEnd, ChunkHeader, ListedChunk, Series
from agent.model.bucket.snapshot import Replayed
from agent.model.etcd.members import LogEnd
from agent.model.ids import GenerationNumber
from tests.kit.examples.cluster import (
    CLUSTER,
    NOW,
    OTHER_CLUSTER,
    A,
    B,
    C,
    a_healthy_three,
    client,
    manifest,
    snapshot_name,
    status,
)
from tests.kit.examples.recovery import recovery_report_of

SERIES = Series(1, 850, CLUSTER, "3.5.30")
LAST = ChunkHeader(GenerationNumber(1), 50, SERIES, 990, LogEnd(7, 1000), 0, 890, NOW - timedelta(seconds=20), A)
POINT = Reached("revision 820", snapshot_name(), 820, NOW - timedelta(minutes=3), "3.5.30")
OF_THE_POINT = manifest(snapshot_name(820, generation=0, minutes_ago=0), replayed=Replayed(POINT.base, 9, POINT.at))


def seeing_too(report: RecoveryReport, **changes: Any) -> RecoveryReport:
    return replace(report, observed=replace(report.observed, **changes))


def with_archive(report: RecoveryReport, last: ChunkHeader | None = LAST) -> RecoveryReport:
    return seeing_too(report, log_archive=ArchiveEnd(ListedChunk(LAST.number, 20), last))


def living() -> RecoveryReport:
    """Three voters answer at revision 900, and the log archive has revision 890."""
    example = a_healthy_three()
    example = example.seeing(reports=(), exclusions=(), snapshots=example.memory.snapshots.listed, manifest=manifest())
    report = recovery_report_of(example, answers={each: status(each) for each in (A, B, C)})
    return with_archive(replace(report, client_urls={each: client(each) for each in (A, B, C)}))


def of_another_cluster() -> RecoveryReport:
    """Three voters answer at revision 5,000, with another cluster ID than the bucket has for generation 1."""
    report = living()
    answers = {name: replace(each, cluster_id=OTHER_CLUSTER, revision=5000) for name, each in report.answers.items()}
    membership = replace(report.observed.membership, cluster_id=OTHER_CLUSTER)
    return replace(seeing_too(report, membership=membership), answers=answers)


def as_of_before(**changes: Any) -> RecoveryReport:
    """Generation 2 serves, and the facts are of a time in generation 1. `changes` are fields of `LiveBucket`."""
    live = LiveBucket("the bucket as of noon", newest_record=2, serving_generation=2, followed_generation=2)
    return replace(of_another_cluster(), live=replace(live, **changes))
