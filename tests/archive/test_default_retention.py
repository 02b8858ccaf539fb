"""The default retention reaches back five days, and costs the requests that the manual states."""

from datetime import timedelta
from types import SimpleNamespace

import pytest

from agent.archive.search import archive_end
from agent.cli.give_back.candidates import Allowance, Scan
from agent.cli.give_back.scope import Scope
from agent.cli.give_back.stretches import Stretches
from agent.cli.past.reach import periods
from agent.model.bucket.log_archive import AtTime
from agent.model.policy import Policy
from tests.archive.generated_bucket import DEFAULT, HOUR, ONE_DAY, Bucket, a_bucket
from tests.archive.versioned_store import ONE, time_of
from tests.kit.checkout import ROOT
from tests.kit.examples.cluster import A, record


@pytest.mark.parametrize("minute", [0, 5, 30, 55])
def test_a_point_in_time_reaches_back_five_days(minute: int) -> None:
    bucket = a_bucket(DEFAULT, minute)
    (period,) = periods(bucket, bucket.all_manifests()[::-1])
    assert timedelta(days=5) <= period.until - period.since <= timedelta(days=5, hours=2)


def recovery(bucket: Bucket) -> None:
    assert bucket.replayer().to_end(archive_end(bucket, ONE).header).header.number == bucket.newest


def snapshot_list(bucket: Bucket) -> None:
    bucket.as_for_a_command()
    assert list(periods(bucket, bucket.all_manifests()[::-1]))


def recover_at(bucket: Bucket) -> None:
    """The worst point: just before the second-oldest hourly snapshot."""
    bucket.as_for_a_command()
    number = bucket.oldest + HOUR - 1
    assert bucket.replayer().to_point(AtTime(time_of(number))).header.number == number


def search_in_vain(bucket: Bucket) -> None:
    bucket.as_for_a_command()
    stretches = Stretches(bucket, bucket, (each.name for each in bucket.snapshots), pytest.fail)
    past = SimpleNamespace(stretches=stretches, chunks=bucket, snapshots=SimpleNamespace(head=record(A)))
    scan = Scan(past, lambda _: False, Scope(), None)
    assert len(list(scan.candidates(Allowance()))) == 0


def requests(job, policy: Policy) -> int:
    bucket = a_bucket(policy)
    job(bucket)
    return bucket.requests


def test_a_recovery_needs_no_more_requests_than_with_one_day() -> None:
    assert requests(recovery, DEFAULT) == requests(recovery, ONE_DAY)


@pytest.mark.tier("push")
@pytest.mark.parametrize(
    ("job", "row"),
    [
        (recovery, "a recovery"),
        (snapshot_list, "`snapshot list`"),
        (recover_at, "`recover --at`"),
        (search_in_vain, "`give-back --prefix`, if it finds no deletion"),
    ],
)
def test_the_page_of_bounds_has_the_requests(job, row: str) -> None:
    page = (ROOT / "contributing/bounds.md").read_text(encoding="utf-8")
    assert f"| {row} | {requests(job, DEFAULT):,} |" in page
