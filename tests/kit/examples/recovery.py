"""Recovery reports for tests, as `recover` would read them."""

from dataclasses import replace
from typing import Any

from agent.cli.recover.plan.report import RecoveryReport
from agent.model.aws.fleet import Fleet, InstanceState
from agent.model.bucket.generation import Exclusion, Report
from agent.model.ids import InstanceId
from agent.model.policy import Policy
from tests.kit.examples import cluster
from tests.kit.examples.cluster import NOW, A, B, C, Example
from tests.kit.examples.memories import memory_with


def recovery_report_of(example: Example, **changes: Any) -> RecoveryReport:
    """Return the recovery report that the command line would read in this example."""
    observed = example.observed
    assert isinstance(observed.fleet, Fleet)
    assert isinstance(observed.reports, tuple)
    assert isinstance(observed.snapshots, tuple)
    assert isinstance(observed.exclusions, tuple)
    head = example.memory.bucket.head
    found = RecoveryReport(
        observed=replace(observed, head=head),
        memory=memory_with(head=head, formed=example.memory.bucket.formed),
        policy=Policy(cluster="prod"),
        head=head,
        fleet=observed.fleet,
        filed=observed.reports,
        listed=observed.snapshots,
        exclusions=observed.exclusions,
        peer_urls={each.id: cluster.peer(each.id) for each in observed.fleet.up},
    )
    return replace(found, **changes)


def seeing(*reports: Report, within: Fleet | None = None, age_seconds: float = 1.0, **changes: Any) -> RecoveryReport:
    """Return the recovery report of a lost cluster with these reports, in the fleet `within`."""
    example = cluster.a_lost_three(A).seeing(reports=cluster.fresh(*reports, age_seconds=age_seconds))
    return recovery_report_of(example if within is None else example.seeing(fleet=within), **changes)


def two_of_three_unknown() -> RecoveryReport:
    """A reports, B runs without reporting, and C is stopped."""
    return seeing(
        cluster.data_report(A, B, C),
        within=cluster.fleet(cluster.instance(A), cluster.instance(B), cluster.instance(C, InstanceState.STOPPED)),
    )


def excluded(name: InstanceId) -> Exclusion:
    return Exclusion(name, "gone", "alice", NOW, cluster.POSITION.end)


ALIVE = recovery_report_of(
    cluster.a_lost_three(A).seeing(membership=cluster.membership(cluster.voter(A), cluster.voter(B), cluster.voter(C)))
)
SURVIVOR, NO_DATA, UNPROVEN = (
    recovery_report_of(cluster.a_lost_three(A)),
    recovery_report_of(cluster.all_terminated()),
    two_of_three_unknown(),
)
EMPTY_BUCKET = seeing(head=None, listed=())
