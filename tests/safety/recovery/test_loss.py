"""The safety checks reject a rescue without a proof of loss, whatever rule chooses it."""

from __future__ import annotations

from agent.model.decision.actions import (
    StopEtcd,
    StopReason,
)
from tests.kit.examples.cluster import (
    A,
    B,
    C,
    D,
    E,
    a_healthy_three,
    a_lost_three,
    data_report,
    empty_report,
    fresh,
)
from tests.kit.examples.safety import is_rejected


class TestStoppingEtcdForARescue:
    stop = StopEtcd(StopReason.RESCUE)

    def test_allowed_only_after_a_proven_loss(self) -> None:
        assert not is_rejected(self.stop, a_lost_three(A))
        assert is_rejected(self.stop, a_lost_three(A).seeing(membership=a_healthy_three().o.membership))
        assert is_rejected(self.stop, a_lost_three(A).seeing(reports=fresh(empty_report(D), empty_report(E))))
        assert is_rejected(self.stop, a_lost_three(A).seeing(reports=fresh(data_report(A, B, C), empty_report(D))))
        assert is_rejected(self.stop, a_healthy_three())
