"""The safety checks reject a source that is not the best, whatever rule chooses it."""

from dataclasses import replace

from agent.model.bucket.generation import (
    FIRST_GENERATION,
    ReportedData,
)
from agent.model.bucket.snapshot import Manifest
from agent.model.decision.actions import (
    CreateGeneration,
)
from agent.model.decision.tasks import TakeSnapshot, TaskEnded
from agent.model.host.disk import Data, Disk
from tests.kit.examples import cluster
from tests.kit.examples.cluster import NOW, TIMEOUT, A, B, C, D, E
from tests.kit.examples.safety import is_rejected, naming_damage


class TestTheSource:
    """A snapshot is rejected if a surviving member has more data."""

    ready = cluster.a_lost_three(D).seeing(disk=Disk(None, Data.ABSENT, seeds=frozenset({cluster.manifest().sha256})))

    @staticmethod
    def from_(of: Manifest, source: str = "snapshot") -> CreateGeneration:
        return CreateGeneration(replace(cluster.record(D, E, generation=2), seed=cluster.seed(of, source)))

    def test_an_older_snapshot_is_rejected(self) -> None:
        assert is_rejected(self.from_(cluster.manifest()), self.ready)

    def test_the_members_rescue_is_allowed(self) -> None:
        made = cluster.rescue_of(cluster.data_report(A, B, C))
        for seen in ({"manifest": made}, {"work": TaskEnded(TakeSnapshot(FIRST_GENERATION), NOW, NOW, manifest=made)}):
            example = cluster.a_lost_three(A).seeing(**seen)
            assert not is_rejected(self.from_(made, "survivor i-a"), example)
            assert is_rejected(self.from_(made, "survivor i-b"), example.seeing(manifest=TIMEOUT))

    def test_a_snapshot_that_covers_its_log_is_allowed(self) -> None:
        covers = cluster.manifest(raft_index=1000)
        assert not is_rejected(self.from_(covers), self.ready.seeing(manifest=covers))
        for other in (
            replace(covers, raft_index=999),
            replace(covers, cluster_id=cluster.OTHER_CLUSTER),
            cluster.manifest(cluster.snapshot_name(1), raft_index=1000, sha256=covers.sha256),
            TIMEOUT,
        ):
            assert is_rejected(self.from_(covers), self.ready.seeing(manifest=other))
        assert is_rejected(CreateGeneration(cluster.record(D, E, generation=2)), self.ready.seeing(manifest=covers))

    def test_data_that_cannot_be_rescued_does_not_count_if_the_record_names_it(self) -> None:
        for report in (
            cluster.data_report(A, B, C, trouble="etcd panics"),
            cluster.data_report(A, data=ReportedData.DAMAGED, position=None, members=(), trouble="a checksum"),
        ):
            example = self.ready.seeing(reports=cluster.fresh(report, cluster.empty_report(D), cluster.empty_report(E)))
            assert is_rejected(self.from_(cluster.manifest()), example)
            assert not is_rejected(naming_damage(self.from_(cluster.manifest())), example)

    def test_a_raft_log_is_rejected_beside_a_longer_log_or_a_later_snapshot(self) -> None:
        made = cluster.rescue_of(cluster.data_report(A, B, C))
        example = cluster.a_lost_three(A).seeing(
            work=TaskEnded(TakeSnapshot(FIRST_GENERATION), NOW, NOW, manifest=made)
        )
        create = self.from_(made, "survivor i-a")
        assert not is_rejected(create, example)
        assert is_rejected(create, example.seeing(manifest=cluster.manifest(raft_index=1001)))
        longer = cluster.data_report(E, A, B, C, D, position=replace(cluster.POSITION, last_index=1001))
        failed = example.seeing(
            reports=cluster.fresh(cluster.data_report(A, B, C), cluster.empty_report(D), longer)
        ).checks_against(create)
        assert "cannot confirm that no surviving member has more than the source" in failed

    def test_an_older_snapshot_is_rejected_unless_the_newer_is_bad_and_named(self) -> None:
        example, create = cluster.all_terminated().seeing(disk=self.ready.observed.disk), self.from_(cluster.manifest())
        sound, bad = (
            (cluster.a_snapshot(), cluster.a_snapshot(cluster.snapshot_name(900), bad=each)) for each in (False, True)
        )
        assert is_rejected(naming_damage(create), example.seeing(snapshots=sound))
        assert is_rejected(create, example.seeing(snapshots=bad))
        assert not is_rejected(naming_damage(create), example.seeing(snapshots=bad))
