"""Which `/status` reports a spot interruption notice."""

from agent.cli.shared.spot_notices import reports_notice
from tests.kit.examples.cluster import SILENT, A, B


def test_a_notice_counts_only_in_the_status_of_that_instance():
    status = {"instance": A, "observation": {"spot": {"action": "terminate"}}}
    assert reports_notice(status, A)
    assert not reports_notice(status, B)
    assert not reports_notice({**status, "observation": {"spot": None}}, A)
    assert not reports_notice(SILENT, A)
