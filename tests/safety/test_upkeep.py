"""The safety checks reject unsafe upkeep, whatever rule chooses it."""

from dataclasses import replace

from agent.model.decision.actions import (
    Disarm,
    ExpireSnapshots,
)
from agent.model.etcd.cluster import Alarm, AlarmKind
from agent.model.ids import MemberId
from agent.model.known import NOT_ASKED
from tests.kit.examples import cluster
from tests.kit.examples.cluster import MEMBERS, TIMEOUT, A, B, Example
from tests.kit.examples.safety import is_rejected


class TestExpiring:
    old, young = cluster.snapshot_name(700, minutes_ago=90), cluster.snapshot_name(800)
    listed = cluster.a_healthy_three().seeing(snapshots=(cluster.a_snapshot(old), cluster.a_snapshot(young)))

    def test_only_a_snapshot_older_than_the_newest_is_allowed(self) -> None:
        assert not is_rejected(ExpireSnapshots((self.old,)), self.listed)
        assert is_rejected(ExpireSnapshots((self.young,)), self.listed)
        assert is_rejected(ExpireSnapshots((self.old, self.young)), self.listed)

    @cluster.for_each(
        newer_one_is_bad=listed.seeing(snapshots=(cluster.a_snapshot(old), cluster.a_snapshot(young, bad=True))),
        source_of_the_generation=listed.seeing(
            head=replace(cluster.record(A), seed=cluster.seed(cluster.manifest(old)))
        ),
        snapshots_unknown=listed.seeing(snapshots=TIMEOUT),
        record_not_read=listed.seeing(head=NOT_ASKED),
    )
    def test_rejected(self, example: Example) -> None:
        assert is_rejected(ExpireSnapshots((self.old,)), example)


def test_only_the_nospace_alarm_of_a_former_member_is_disarmed() -> None:
    missing = Alarm(MemberId(0xDEAD), AlarmKind.NOSPACE)
    assert not is_rejected(Disarm(missing), cluster.a_healthy_three())
    assert is_rejected(Disarm(replace(missing, member=MEMBERS[B])), cluster.a_healthy_three())
    assert is_rejected(Disarm(replace(missing, kind=AlarmKind.CORRUPT)), cluster.a_healthy_three())
    assert is_rejected(Disarm(missing), cluster.a_healthy_three().seeing(membership=TIMEOUT))
