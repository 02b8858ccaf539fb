"""What would stop the recovery even if the silent instances were terminated."""

from dataclasses import replace

import pytest

from agent.decide.recovery.outlook import obstacle_after_terminations
from agent.decide.table import build_situation
from agent.model.aws.archived_objects import Archived
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.generation import LeaderView
from agent.model.decision.actions import ClaimRevival, FileReport, Outcome
from agent.model.decision.tasks import FetchSource, NoTask, TakeSnapshot, TaskEnded
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.observation import BucketUnsound
from tests.kit.examples import cluster
from tests.kit.examples.cluster import NOW, TIMEOUT, A, B, C, D, E, Example
from tests.kit.examples.hung_instances import all_hang, listing
from tests.kit.examples.kept_volumes import ledger
from tests.kit.examples.log_archive import LAST, SERIES, ending_with, header, replay_of
from tests.kit.examples.revivals import after, revival, two_stopped
from tests.kit.examples.successors import FIT

TWO, ALL = two_stopped(), all_hang()
OWN, SURVIVOR = cluster.empty_report(D), cluster.data_report(A, B, C)
DENIED = Unknown(UnknownReason.DENIED, "no right")
INVALID = Unknown(UnknownReason.MALFORMED, "no JSON")
NEWEST = cluster.snapshot_name()
OLDER = cluster.a_snapshot(cluster.snapshot_name(700, minutes_ago=64))
LATER = cluster.a_snapshot(cluster.snapshot_name(generation=2))
FROM_THE_START = header(series=replace(SERIES, cluster_id=ALL.observed.head.initial_cluster_id, first_index=1))
CUT_SHORT = replay_of(LAST, 1100, "chunk 20 is missing")
FRAGMENT = replace(CUT_SHORT, replayed=replace(CUT_SHORT.replayed, is_on_start=True))
FETCHED = frozenset({cluster.manifest().sha256})
FILLS_THE_QUOTA = ALL.seeing(reports=cluster.fresh(replace(OWN, installation=replace(FIT, quota_bytes=1000))))


def obstacle(example: Example) -> str:
    return obstacle_after_terminations(build_situation(*example.values))


def reporting(example: Example, *reports) -> Example:
    return example.seeing(reports=cluster.fresh(*reports))


def in_glacier(*, restoring: bool) -> Example:
    return ALL.seeing(snapshots=(cluster.a_snapshot(archived=(Archived("acme", f"{NEWEST}", "GLACIER", restoring),)),))


OBSTACLES = {
    "i-d cannot write to the bucket (no right)": after(TWO, FileReport(1, OWN), Outcome.REFUSED, DENIED),
    "i-d cannot write to the bucket (": TWO.seeing(bucket=TIMEOUT).after_round().seeing(bucket=NOT_ASKED),
    "i-d cannot read the bucket (no right)": TWO.seeing(log_archive=DENIED).after_round(),
    "i-d cannot read the bucket (no JSON)": TWO.seeing(exclusions=INVALID).after_round(),
    "i-d cannot read EC2": TWO.seeing(fleet=TIMEOUT).after_round().seeing(fleet=NOT_ASKED),
    "it overwrites": TWO.seeing(bucket=BucketUnsound("it overwrites", "use S3")),
    "lacks the record": ALL.seeing(head=None),
    "but the bucket has": TWO.seeing(snapshots=(LATER,)),
    "i-a: may still be elected": reporting(
        listing(TWO, B, state=InstanceState.RUNNING), SURVIVOR, cluster.data_report(B, A, C), OWN
    ),
    "i-a: cannot tell whether": reporting(TWO, replace(SURVIVOR, sight=LeaderView.UNKNOWN), OWN),
    "nothing to restore it from": ALL.seeing(snapshots=(), manifest=NOT_ASKED),
    "is invalid: no JSON": ALL.seeing(manifest=INVALID).after_round(),
    "only a fragment": ALL.seeing(
        snapshots=(cluster.a_snapshot(FRAGMENT.name),), manifest=FRAGMENT, log_archive=ending_with(LAST)
    ),
    "S3 has archived it": in_glacier(restoring=False),
    "has failed to fetch": ALL.seeing(work=TaskEnded(FetchSource(cluster.manifest()), NOW, NOW, DENIED))
    .after_round()
    .seeing(work=NoTask()),
    "i-d cannot read the bucket (timed out": TWO.seeing(earlier_records=TIMEOUT),
    "the source needs 3.7.0 or later": TWO.seeing(manifest=cluster.manifest(etcd_version="3.7.0")),
    "etcd would refuse every write": FILLS_THE_QUOTA.seeing(disk=replace(ALL.observed.disk, seeds=FETCHED)),
    "the source needs 3.6.5 or later": ALL.seeing(manifest=cluster.manifest(etcd_version="3.6.5")),
    "whether the restore tool can bump": TWO.seeing(can_bump_revisions=Unknown(UnknownReason.OURS, "no etcdutl")),
}


@pytest.mark.parametrize("named", OBSTACLES)
def test_the_obstacle_is_named(named: str) -> None:
    assert named in obstacle(OBSTACLES[named])


@cluster.for_each(
    a_member_survives=TWO.seeing(snapshots=(), manifest=NOT_ASKED),
    a_snapshot_is_left=ALL,
    the_log_archive_is_left=ALL.seeing(snapshots=(), manifest=NOT_ASKED, log_archive=ending_with(FROM_THE_START)),
    the_write_has_worked_since=after(after(TWO, FileReport(1, OWN), Outcome.MAYBE), FileReport(1, OWN)),
    only_a_boot_would_fail=after(TWO.seeing(revivals=DENIED).after_round(), ClaimRevival(1, revival(B)), Outcome.MAYBE),
    an_older_snapshot_is_valid=ALL.seeing(snapshots=(OLDER, cluster.a_snapshot()), manifest=INVALID).after_round(),
    s3_restores_the_snapshot=in_glacier(restoring=True),
    another_task_has_failed=ALL.seeing(work=TaskEnded(TakeSnapshot(1, "schedule"), NOW, NOW, DENIED)).after_round(),
    only_the_manifest_fills_the_quota=FILLS_THE_QUOTA,
    one_instance_can_start=reporting(listing(ALL, E), OWN, cluster.empty_report(E, etcd_version="3.6.5")).seeing(
        manifest=cluster.manifest(etcd_version="3.6.5")
    ),
    the_volumes_are_kept=ALL.seeing(volumes=ledger(), snapshots=()),
    a_grace_period_runs=reporting(TWO, replace(SURVIVOR, sight=LeaderView.LEADERLESS), OWN),
    no_instance_is_silent=cluster.all_terminated().seeing(snapshots=()),
    the_reports_were_not_read=ALL.seeing(reports=NOT_ASKED, snapshots=()),
)
def test_there_is_no_obstacle(example: Example) -> None:
    assert obstacle(example) == ""
