"""The gauges that derive from a round: their values, when they are unknown, and when they keep the last value."""

from dataclasses import replace
from datetime import timedelta
from math import nan
from typing import Any

import pytest

from agent.model.aws.spot import SpotAction, SpotNotice
from agent.model.bucket.snapshot import RestoreTestRecord, RestoreTestResult
from agent.model.hold import Hold
from agent.model.host.tls import Port, Refusal
from agent.telemetry.metrics import Metrics
from agent.telemetry.reporter import Reporter
from tests.kit.examples import cluster
from tests.kit.examples.cluster import NOW, TIMEOUT, A, B, C, Example, a_snapshot, snapshot_name
from tests.kit.examples.memories import memory_with
from tests.kit.examples.rounds import HEALTHY, POLICY, round_of

VOTER, LEARNER = cluster.a_healthy_three(B), cluster.a_learner()
LEADER = cluster.a_healthy_three(A)
CUT_OFF = VOTER.seeing(local=cluster.status(B, leader=None))
UNREAD = replace(VOTER, observed=HEALTHY, memory=memory_with())
LISTED = UNREAD.remembering(
    head=cluster.record(A),
    snapshots=(a_snapshot(), a_snapshot(snapshot_name(900), bad=True), a_snapshot(snapshot_name(950), committed=False)),
    snapshots_read_at=NOW,
)
FAILED_TEST = RestoreTestRecord(snapshot_name(), A, RestoreTestResult.FAILED, "differs", 2.5, age_seconds=60)
WEEK, YEAR = NOW + timedelta(days=7), NOW + timedelta(days=365)
TRUSTED = cluster.a_certificate(left=YEAR - NOW, is_authority=True, is_needed=False)
ISSUED = UNREAD.seeing(tls=cluster.local_tls(cluster.a_certificate(Port.PEER, WEEK - NOW), TRUSTED))
LASTING = UNREAD.seeing(tls=cluster.local_tls(cluster.a_certificate(left=2 * (YEAR - NOW)), TRUSTED))
REFUSED = VOTER.seeing(local=TIMEOUT, leader_seen=True, tls=cluster.local_tls(client_refusal=Refusal("expired")))


def seeing(fact: str, *values: Any) -> list[Example]:
    return [UNREAD.seeing(**{fact: each}) for each in values]


SPOT = seeing("spot", SpotNotice(SpotAction.STOP, NOW), TIMEOUT, None)
RESTORE_TESTS = seeing("last_drill", TIMEOUT, None, FAILED_TEST, TIMEOUT)
COMPARED = seeing("last_drill", *(replace(FAILED_TEST, compared_keys=each) for each in (True, False, None)))
LISTINGS = [UNREAD, LISTED, UNREAD, LISTED.remembering(snapshots=())]
ONE_SILENT = [LEADER, LEADER.seeing(answers=cluster.answers(A, B, silent=(C,))), UNREAD]

CASES: dict[str, tuple[list[Example], list[float]]] = {
    "generation": ([VOTER, UNREAD, cluster.a_new_instance()], [1, nan, 0]),
    "member": ([VOTER, UNREAD], [1, nan]),
    "learner": ([VOTER, LEARNER, UNREAD], [0, 1, nan]),
    "leader": ([VOTER, LEADER, UNREAD], [0, 1, nan]),
    # A learner names its last leader for as long as it runs, which would suppress the alert for a lost quorum.
    "has_leader": ([VOTER, CUT_OFF, LEARNER, REFUSED, REFUSED.seeing(leader_seen=False)], [1, 0, nan, 1, nan]),
    "quorum_margin": (ONE_SILENT, [1, 0, nan]),
    "members state=voter": (ONE_SILENT, [3, 2, nan]),
    "members state=unreachable": (ONE_SILENT, [0, 1, nan]),
    "generation_cause cause=first": ([LISTED, UNREAD], [1, nan]),
    "generation_cause cause=other": ([LISTED], [0]),
    "hold": ([UNREAD, *seeing("hold", Hold("anna", "we move the volumes", NOW), None)], [nan, 1, 0]),
    "spot_interruption action=stop": (SPOT, [1, 1, 0]),
    "spot_interruption action=terminate": (SPOT, [0, 0, 0]),
    "rebalance_recommended": (seeing("rebalance", NOW, TIMEOUT, None), [1, 1, 0]),
    "etcd_version_advice why=lost-promotions": (seeing("etcd_version", "3.5.16", TIMEOUT, "3.5.37"), [1, 1, 0]),
    "certificate_expiry_timestamp_seconds": (
        [ISSUED, LASTING, UNREAD],
        [WEEK.timestamp(), (YEAR + (YEAR - NOW)).timestamp(), nan],
    ),
    "authority_expires_soon": (
        [
            UNREAD.seeing(tls=cluster.local_tls(cluster.a_certificate(left=timedelta(days=1), is_authority=True))),
            VOTER.seeing(tls=cluster.local_tls()),
            UNREAD,
        ],
        [1, 0, nan],
    ),
    "certificate_expires_soon": ([ISSUED, LASTING, UNREAD], [1, 0, nan]),
    "tls_failing port=client": ([ISSUED, REFUSED, UNREAD], [0, 1, nan]),
    "tls_failing port=peer": ([REFUSED], [0]),
    "authority_expiry_timestamp_seconds": ([ISSUED, UNREAD], [YEAR.timestamp(), nan]),
    "etcd_reload_due": ([ISSUED, ISSUED.remembering(must_reload=True), UNREAD], [0, 1, nan]),
    "snapshot_newest_revision": (LISTINGS, [nan, 800, 800, 0]),
    "snapshot_newest_timestamp_seconds": (LISTINGS, [nan, NOW.timestamp() - 240, NOW.timestamp() - 240, 0]),
    **{f"snapshots state={each}": (LISTINGS, [nan, 1, 1, 0]) for each in ("sound", "bad", "unfinished")},
    "snapshot_behind_since_timestamp_seconds": (
        [VOTER.remembering(behind_since=None), VOTER.remembering(behind_since=NOW), LEARNER, CUT_OFF],
        [0, NOW.timestamp(), nan, nan],
    ),
    # No restore test counts as an old one, so that tests that never end raise the alert.
    "drill_last_timestamp_seconds": (RESTORE_TESTS, [nan, 0, *[HEALTHY.now.timestamp() - 60] * 2]),
    "drill_last_duration_seconds": (RESTORE_TESTS, [nan, nan, 2.5, 2.5]),
    "drill_last_result result=failed": (RESTORE_TESTS, [nan, nan, 1, 1]),
    "drill_last_result result=passed": (RESTORE_TESTS, [nan, nan, 0, 0]),
    "drill_last_compared_keys": (COMPARED, [1, 0, nan]),
}
"""For each series: consecutive rounds, and its value after each."""


@pytest.mark.parametrize("series", CASES)
def test_the_value_after_each_round(series: str) -> None:
    metrics = Metrics(version="0", rules=[], blockers=[])
    reporter, (name, *labels) = Reporter(POLICY, metrics), series.split()
    for example, expected in zip(*CASES[series], strict=True):
        reporter.report_round(replace(round_of(example.observed), memory=example.memory))
        found = metrics.registry.get_sample_value(f"etcd_asg_agent_{name}", dict(each.split("=") for each in labels))
        assert str(found) == str(float(expected))  # as text, because NaN equals nothing
