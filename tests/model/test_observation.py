"""What an observation derives from its facts."""

from agent.model.known import NOT_ASKED
from tests.kit.examples.cluster import SILENT, THROTTLED, A, B, a_healthy_three


def test_an_observation_lists_its_failed_reads() -> None:
    example = a_healthy_three().seeing(fleet=THROTTLED, head=NOT_ASKED)
    assert example.observed.failed_reads() == {"fleet": THROTTLED}


def test_the_local_member_is_leader_only_by_its_own_status() -> None:
    assert a_healthy_three(seen_by=A).observed.local_is_leader
    assert not a_healthy_three(seen_by=B).observed.local_is_leader
    assert not a_healthy_three(seen_by=A).seeing(local=SILENT).observed.local_is_leader
