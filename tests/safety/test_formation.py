"""The safety checks reject an unsafe first generation, whatever rule chooses it."""

from dataclasses import replace

from agent.model.aws.fleet import InstanceState
from agent.model.bucket.generation import GenerationRecord
from agent.model.decision.actions import CreateGeneration
from agent.model.host.disk import Data, Disk
from agent.model.known import NOT_ASKED
from agent.model.observation import BucketUnsound
from tests.kit.examples import cluster
from tests.kit.examples.cluster import TIMEOUT, A, B, C, D, Example
from tests.kit.examples.safety import is_rejected


def creating(record: GenerationRecord) -> CreateGeneration:
    return CreateGeneration(record, plain_text_chosen=True)


class TestCreatingTheFirstGeneration:
    ready = cluster.before_the_first_generation()

    def test_allowed_with_an_empty_bucket_and_empty_disks(self) -> None:
        assert not is_rejected(creating(cluster.record(A, B, C)), self.ready)

    @cluster.for_each(
        record_exists=ready.seeing(head=cluster.record(A, B, C)),
        record_unknown=ready.seeing(head=TIMEOUT),
        snapshots_exist=ready.seeing(snapshots=(cluster.a_snapshot(),)),
        snapshots_unknown=ready.seeing(snapshots=TIMEOUT),
        local_data=ready.seeing(disk=Disk(cluster.identity(A), Data.PRESENT)),
        disk_unknown=ready.seeing(disk=TIMEOUT),
        reported_data=ready.seeing(reports=(cluster.filed(A), cluster.filed(B), cluster.filed(C, "intact"))),
        reports_unknown=ready.seeing(reports=TIMEOUT),
        etcd_listens=ready.seeing(listening=frozenset({D})),
        ports_not_probed=ready.seeing(listening=NOT_ASKED),
        rules_unknown=ready.seeing(bucket_rules=TIMEOUT),
        records_expire=ready.seeing(bucket_rules=cluster.RECORDS_EXPIRE),
        bucket_unknown=ready.seeing(bucket=TIMEOUT),
        bucket_unsafe=ready.seeing(bucket=BucketUnsound("ignores", "use S3")),
    )
    def test_rejected(self, example: Example) -> None:
        assert is_rejected(creating(cluster.record(A, B, C)), example)

    def test_rejected_while_reported_data_can_return(self) -> None:
        create = creating(cluster.record(A, B, C))
        on_d = self.ready.seeing(
            reports=(cluster.filed(A), cluster.filed(B), cluster.filed(C), cluster.filed(D, "intact"))
        )
        old = self.ready.seeing(
            reports=(cluster.filed(A), cluster.filed(B), cluster.filed(C), cluster.filed(D, "intact", age_seconds=9000))
        )
        ended = cluster.fleet(*map(cluster.instance, (A, B, C)), cluster.instance(D, InstanceState.TERMINATED))
        assert is_rejected(create, on_d), "unlisted, with a fresh report"
        assert is_rejected(create, on_d.seeing(fleet=TIMEOUT).remembering(fleet=None)), "its state is unknown"
        assert not is_rejected(create, on_d.seeing(fleet=ended)), "terminated"
        assert not is_rejected(create, old), "it is not listed, and has been silent for hours"

    def test_rejected_without_initial_members_that_have_reported(self) -> None:
        assert is_rejected(creating(cluster.record(A, B, D)), self.ready)
        assert is_rejected(creating(replace(cluster.record(A), founders={})), self.ready)

    def test_rejected_with_a_later_number(self) -> None:
        assert is_rejected(creating(cluster.record(A, B, C, generation=2)), self.ready)

    def test_rejected_without_tls_unless_the_settings_turn_it_off(self) -> None:
        unasked = CreateGeneration(cluster.record(A, B, C))
        with_tls = [cluster.empty_report(name, tls_mode="ca") for name in (A, B, C)]
        assert is_rejected(unasked, self.ready)
        assert not is_rejected(unasked, self.ready.seeing(reports=cluster.fresh(*with_tls, cluster.empty_report(D))))
