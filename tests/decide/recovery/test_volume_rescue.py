"""A recovery with kept volumes alerts the operator when it cannot get at the raft log that it needs."""

from dataclasses import replace

import pytest

from agent.decide.recovery.volume_rescue import alert_on_unrescued_volume
from agent.model.decision.actions import AlertOperator
from tests.kit.examples.cluster import POSITION, A, B, C, D, E, data_report
from tests.kit.examples.kept_volumes import VOLUMES, having_reported, parked_report, with_two_parked


@pytest.mark.parametrize(("failing", "alerts"), [((E,), False), ((D, E), True), ((A, D, E), True)])
def test_a_failed_rescue_gives_up_no_acknowledged_write(failing: tuple[str, ...], alerts: bool) -> None:
    longer = replace(POSITION, last_index=2000)
    reports = data_report(A, B, C, volume=VOLUMES[A]), parked_report(B, D), parked_report(C, E, position=longer)
    example = with_two_parked(*(replace(r, trouble="etcd exits") if r.instance in failing else r for r in reports))
    assert isinstance(having_reported(example).action, AlertOperator) is alerts


def test_a_copy_is_no_part_of_a_quorum_of_usable_logs() -> None:
    own = data_report(A, B, C, volume=VOLUMES[A])
    failing = parked_report(C, E, position=replace(POSITION, last_index=2000), trouble="etcd exits")
    assert alert_on_unrescued_volume([own, parked_report(B, D), failing], own, None) is None
    assert alert_on_unrescued_volume([own, parked_report(B, D, moved_from=None), failing], own, None) is not None
