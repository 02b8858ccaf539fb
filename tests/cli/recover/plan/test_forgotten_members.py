"""`recover` on a cluster whose documents name instances that AWS has forgotten."""

import pytest

from agent.cli.recover.plan.suggestions import how_to_end_the_wait
from tests.cli.recover.plan.outcomes import planned
from tests.kit.examples.aged_cluster import FIRST, UNNAMED, back_from_zero, with_a_stale_report
from tests.kit.examples.recovery import recovery_report_of


@pytest.mark.parametrize("former", [FIRST.name, str(UNNAMED.id)])
def test_a_former_member_needs_no_exclusion(former):
    lost = recovery_report_of(with_a_stale_report(UNNAMED))
    assert planned(lost, None, former).idle


def test_it_leaves_instances_that_ec2_does_not_know_to_the_agents():
    said = how_to_end_the_wait(recovery_report_of(back_from_zero()))
    assert "`status` says whether they still wait" in said
    assert "--exclude" not in said
