"""The check for vanished chunks, while the agents' retention differs and changes."""

from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass, replace
from datetime import timedelta

import pytest

from agent.daemon.summary.backup_check import BackupCheck
from agent.daemon.summary.chunk_check import Checked
from agent.model.bucket.log_archive import Shipping
from agent.model.bucket.snapshot import ListedSnapshot
from agent.summary.views import LEAST_POSSIBLE, Retention
from tests.archive.versioned_store import VersionedStore, snapshot_in, time_of
from tests.kit.examples.cluster import A, a_healthy_three, a_snapshot
from tests.kit.examples.rounds import round_of

DAY = 86_400
OURS = Retention(newest=1, hourly=122, daily=7)


@dataclass
class Listed:
    listed: tuple[ListedSnapshot, ...] = ()

    def snapshots(self) -> tuple[ListedSnapshot, ...]:
        return self.listed


def at_once(read: Callable[[], Checked]) -> Future[Checked | None]:
    future = Future[Checked | None]()
    future.set_result(read())
    return future


@pytest.mark.parametrize(
    ("meanwhile", "is_lost"),
    [(replace(OURS, hourly=1), False), (OURS, True), (LEAST_POSSIBLE, True)],
    ids=["another agent kept less", "all kept the same", "an agent did not answer"],
)
def test_a_longer_retention_misses_no_chunk_that_a_shorter_one_expired(meanwhile: Retention, is_lost: bool) -> None:
    """A daily snapshot has outlived its chunks. The longer retention counts it as an hourly one, which keeps them."""
    example = a_healthy_three(A).with_policy(keep_newest=1)
    check, store, bucket = BackupCheck(example.policy), VersionedStore(1, 2 * DAY), Listed()

    def refresh(number: int, retention: Retention) -> None:
        """Take a snapshot in the chunk with this number, and judge under the fleet's retention."""
        base, now = snapshot_in(number), time_of(number)
        bucket.listed = (*bucket.listed, a_snapshot(base.name))
        shipping = Shipping(newest=store.intact(number))
        round_ = round_of(replace(example.observed, now=now, snapshots=bucket.listed, shipping=shipping))
        snapshots = replace(round_.memory.snapshots, manifest=base)
        check.note(replace(round_, memory=replace(round_.memory, snapshots=snapshots), took=timedelta(0)))
        news = check.news()
        check.judge(news, retention, (), now)
        check.check_chunks(news, store, bucket, at_once, now)

    refresh(100, meanwhile)
    refresh(DAY, meanwhile)
    store.oldest = DAY
    for later in range(1, 6):
        refresh(DAY + 600 * later, OURS)
    assert (check.found is not None) is is_lost
