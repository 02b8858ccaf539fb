"""The safety checks reject a rescue without a proof of loss, whatever rule chooses it."""

from datetime import timedelta

from agent.decide.recovery.exclusions import known_log_end
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.generation import Exclusion
from agent.model.decision.actions import StopEtcd, StopReason
from tests.kit.examples.cluster import (
    LONG_AGO,
    MEMBERS,
    NOW,
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    a_healthy_three,
    a_lost_three,
    data_report,
    empty_report,
    fleet,
    fresh,
    instance,
)
from tests.kit.examples.safety import is_rejected


class TestStoppingEtcdForARescue:
    stop = StopEtcd(StopReason.RESCUE)

    def test_allowed_only_after_a_proven_loss(self) -> None:
        assert not is_rejected(self.stop, a_lost_three(A))
        assert is_rejected(self.stop, a_lost_three(A).seeing(membership=a_healthy_three().observed.membership))
        assert is_rejected(self.stop, a_lost_three(A).seeing(reports=fresh(empty_report(D), empty_report(E))))
        assert is_rejected(self.stop, a_lost_three(A).seeing(reports=fresh(data_report(A, B, C), empty_report(D))))
        assert is_rejected(self.stop, a_healthy_three())

    def test_an_instance_that_ec2_does_not_know_is_gone_only_if_the_location_was_read(self) -> None:
        listed = fleet(
            instance(A), instance(B, InstanceState.TERMINATED), *map(instance, (D, E)), unheard_of=frozenset({C})
        )
        each_minute = tuple(NOW - timedelta(minutes=each) for each in range(6))
        forgotten = a_lost_three(A).seeing(fleet=listed).remembering(ended_since={C: LONG_AGO}, listed_at=each_minute)
        assert not is_rejected(self.stop, forgotten)
        assert is_rejected(self.stop, forgotten.seeing(location=TIMEOUT))
        assert not is_rejected(self.stop, a_lost_three(A).seeing(location=TIMEOUT)), "EC2 lists both as terminated"
        unread = a_lost_three(A).seeing(location=TIMEOUT, head=TIMEOUT).checks_against(self.stop)
        assert "cannot confirm that the cluster is in this account and region" in unread

    def test_a_member_that_is_excluded_by_its_id_needs_no_location(self) -> None:
        listed = fleet(
            instance(A), instance(B, InstanceState.TERMINATED), *map(instance, (D, E)), unheard_of=frozenset({C})
        )
        unread = a_lost_three(A).seeing(fleet=listed, location=TIMEOUT)
        for member, rejected in ((B, True), (C, False)):
            exclusion = Exclusion(str(MEMBERS[member]), "", "ann", NOW, known_log_end(unread.observed))
            assert is_rejected(self.stop, unread.seeing(exclusions=(exclusion,))) is rejected
