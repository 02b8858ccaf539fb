"""The default retention reaches back five days, and costs the requests that the manual states."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from datetime import timedelta

import pytest

from agent.archive.replay import Replayer
from agent.archive.search import archive_end
from agent.cli.give_back.stretches import stretches
from agent.cli.snapshot.reach import periods
from agent.model.bucket.log_archive import AtTime, Chunk
from agent.model.bucket.retention import kept_for, starts_of_replays
from agent.model.bucket.snapshot import Manifest, SnapshotName
from agent.model.policy import Policy
from tests.archive.versioned_store import ONE, VersionedStore, snapshot_in, time_of
from tests.kit.checkout import ROOT
from tests.kit.examples.cluster import A, a_snapshot, record

HOUR, DAY = 3600, 86_400
INTERVAL = 300
DEFAULT = Policy("prod")
ONE_DAY = replace(DEFAULT, keep_hourly=24)


@dataclass
class Bucket(VersionedStore):
    """Clients have written in every second for a year. Its `requests` include those for manifests and chunks."""

    def keep(self, policy: Policy) -> None:
        stored = [snapshot_in(each) for each in range(self.newest - 7 * DAY - INTERVAL, self.newest, INTERVAL)]
        kept = kept_for((a_snapshot(each.name) for each in stored), record(A), policy)
        self._manifests = {each.name: each for each in stored if each.name in kept}
        self.snapshots = [a_snapshot(name) for name in self._manifests]
        # The first of the generated snapshots stands for none: the generation is a year old.
        first = next(name for name in starts_of_replays(self.snapshots, policy) if name != stored[0].name)
        self.oldest = self._manifests[first].raft_index // 10

    def manifest(self, name: SnapshotName) -> Manifest:
        self.requests += 1
        return self._manifests[name]

    def chunks(self, generation: int, numbers: range) -> Iterator[Chunk]:
        for number in numbers:
            yield Chunk(self.header(generation, number), (b"",) * 10)

    def replayer(self) -> Replayer:
        return Replayer(self, self.snapshots, self.manifest, lambda base: Database(base.raft_index))

    def all_manifests(self) -> list[Manifest]:
        return [self.manifest(each.name) for each in self.snapshots]


@dataclass
class Database:
    """Each entry is one write."""

    index: int

    @property
    def revision(self) -> int:
        return self.index

    def ends_with(self, entry: bytes) -> bool:
        return True

    def stage_bytes(self, *, short: bool) -> int:
        return 1 << 30

    def with_entries(self, entries: Iterable[bytes]) -> Database:
        return Database(self.index + len(list(entries)))

    def discard(self) -> None:
        pass


def a_bucket(policy: Policy, minute: int = 0) -> Bucket:
    bucket = Bucket(1, 365 * DAY + 60 * minute)
    bucket.keep(policy)
    return bucket


@pytest.mark.parametrize("minute", [0, 5, 30, 55])
def test_a_point_in_time_reaches_back_five_days(minute: int) -> None:
    bucket = a_bucket(DEFAULT, minute)
    (period,) = periods(bucket, bucket.all_manifests()[::-1])
    assert timedelta(days=5) <= period.until - period.since <= timedelta(days=5, hours=2)


def recovery(bucket: Bucket) -> None:
    assert bucket.replayer().to_end(archive_end(bucket, ONE).header).header.number == bucket.newest


def snapshot_list(bucket: Bucket) -> None:
    assert list(periods(bucket, bucket.all_manifests()[::-1]))


def recover_at(bucket: Bucket) -> None:
    """The worst point: just before the second-oldest hourly snapshot."""
    number = bucket.oldest + HOUR - 1
    assert bucket.replayer().to_point(AtTime(time_of(number))).header.number == number


def search_one_day(bucket: Bucket) -> None:
    """Read the stretches as `give-back` does, back to a deletion of 22 hours ago."""
    for stretch in reversed(list(stretches(bucket, bucket.all_manifests()))):
        assert sum(1 for _ in stretch.entries(bucket))
        if stretch.base.name.taken_at <= time_of(bucket.newest - 22 * HOUR):
            return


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
        (search_one_day, "`give-back --namespace`, for a deletion of 22 hours ago"),
    ],
)
def test_the_manual_has_the_requests(job, row: str) -> None:
    page = (ROOT / "docs/reference/costs.md").read_text(encoding="utf-8")
    assert f"| {row} | {requests(job, DEFAULT):,} |" in page
