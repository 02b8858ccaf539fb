"""What the summary and the gauge make of a check of the bucket's copy."""

import math
from dataclasses import replace
from datetime import timedelta

import pytest

from agent.summary import wording
from agent.summary.evidence import Evidence
from agent.summary.intake.rounds import Roster
from agent.summary.problems.copy import copy_in, of_copy
from agent.summary.values import Copy, CopyGap
from agent.summary.views import Facts
from agent.telemetry.gauges import SUMMARY_GAUGES
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, B
from tests.summary.scene import Scene

(GAUGE,) = (each for each in SUMMARY_GAUGES if each.name == "copy_lag_seconds")


@pytest.mark.parametrize(
    ("fact", "unsaved", "gauge", "problem"),
    [
        (Copy(NOW, None, is_on=False), 0, None, ""),
        (Copy(NOW, 0), 0, {"none": 0}, ""),
        (Copy(NOW, 0), 3000, {"none": 3000}, ""),
        (Copy(NOW, 0), None, {"none": math.nan}, ""),
        (Copy(NOW - timedelta(minutes=6), 0), 0, {"none": math.nan}, "lag is unknown"),
        (Copy(NOW, 1200), 1, {"none": 1200}, "the copy lags by 20 min"),
        (Copy(NOW, None, is_empty=True), 1, {"none": math.inf}, "none of the bucket's snapshots"),
        (Copy(NOW, 0, gap=CopyGap("k", has_failed=False)), 0, {"older": 0}, "predate the replication"),
        (Copy(NOW, 9, gap=CopyGap("k", has_failed=True)), 0, {"failed": 9}, "failed to copy"),
    ],
)
def test_the_gauge_the_line_and_the_problem(scene: Scene, fact: Copy, unsaved: int, gauge: dict, problem: str) -> None:
    e = Evidence(NOW, ex.a_healthy_three().policy, B, Roster(), Facts(copy=fact), {}, {})
    s = scene.summary()
    s = replace(s, backups=replace(s.backups, unsaved_seconds=unsaved, copy=copy_in(e, unsaved)))
    assert repr(GAUGE.value(s)) == repr(gauge)
    assert ("copy" in dict(wording.facts(s))) is fact.is_on
    assert [problem in each.what for each in of_copy(s, e)] == [True] * bool(problem)
