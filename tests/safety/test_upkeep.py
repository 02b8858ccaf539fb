"""The safety checks reject unsafe upkeep, whatever rule chooses it."""

from __future__ import annotations

from dataclasses import replace

from agent.model.decision.actions import (
    Disarm,
    ExpireSnapshots,
)
from agent.model.etcd.cluster import Alarm, AlarmKind
from agent.model.ids import MemberId
from agent.model.known import NOT_ASKED
from tests.kit.examples.cluster import (
    MEMBERS,
    TIMEOUT,
    A,
    B,
    Example,
    a_healthy_three,
    a_snapshot,
    for_each,
    manifest,
    record,
    seed,
    snapshot_name,
)
from tests.kit.examples.safety import is_rejected


class TestExpiring:
    old, young = snapshot_name(700, minutes_ago=90), snapshot_name(800)
    listed = a_healthy_three().seeing(snapshots=(a_snapshot(old), a_snapshot(young)))

    def test_only_a_snapshot_older_than_the_newest_is_allowed(self) -> None:
        assert not is_rejected(ExpireSnapshots((self.old,)), self.listed)
        assert is_rejected(ExpireSnapshots((self.young,)), self.listed)
        assert is_rejected(ExpireSnapshots((self.old, self.young)), self.listed)

    @for_each(
        newer_one_is_bad=listed.seeing(snapshots=(a_snapshot(old), a_snapshot(young, bad=True))),
        source_of_the_generation=listed.seeing(head=replace(record(A), seed=seed(manifest(old)))),
        snapshots_unknown=listed.seeing(snapshots=TIMEOUT),
        record_not_read=listed.seeing(head=NOT_ASKED),
    )
    def test_rejected(self, example: Example) -> None:
        assert is_rejected(ExpireSnapshots((self.old,)), example)


def test_only_the_nospace_alarm_of_a_former_member_is_disarmed() -> None:
    missing = Alarm(MemberId(0xDEAD), AlarmKind.NOSPACE)
    assert not is_rejected(Disarm(missing), a_healthy_three())
    assert is_rejected(Disarm(replace(missing, member=MEMBERS[B])), a_healthy_three())
    assert is_rejected(Disarm(replace(missing, kind=AlarmKind.CORRUPT)), a_healthy_three())
    assert is_rejected(Disarm(missing), a_healthy_three().seeing(membership=TIMEOUT))
