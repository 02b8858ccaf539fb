"""Whether the newest generation still serves, which an operator must know before replacing it."""

from dataclasses import replace

from agent.cli.recover.plan.report import Liveness, liveness_of, silent, without_fresh_report
from agent.decide.recovery.loss import Lost, NotProven
from agent.model.aws.location import Location
from agent.model.bucket.generation import LeaderView
from tests.kit.examples import cluster
from tests.kit.examples.cluster import TIMEOUT, A, B, C, D, E
from tests.kit.examples.recovery import excluded, recovery_report_of, seeing, two_of_three_unknown


def test_a_proven_loss_is_reported_as_lost() -> None:
    case = recovery_report_of(cluster.a_lost_three(A))
    assert liveness_of(case).state is Liveness.LOST
    assert isinstance(case.verdict, Lost)
    assert [each.instance for each in case.with_data] == [A]
    assert [each.instance for each in case.fresh] == [A, D, E]


def test_a_cluster_whose_quorum_answers_serves() -> None:
    example = cluster.a_lost_three(A).seeing(
        membership=cluster.membership(cluster.voter(A), cluster.voter(B), cluster.voter(C))
    )
    life, why = liveness_of(recovery_report_of(example))
    assert life is Liveness.SERVES
    assert "a quorum answers at http://10.0.0.1:2379" in why


def test_a_cluster_serves_if_any_agent_or_member_sees_a_leader() -> None:
    by_report = seeing(cluster.empty_report(D, sight=LeaderView.LEADER))
    by_status = recovery_report_of(cluster.a_lost_three(A), answers={B: cluster.status(B)})
    for case, name in ((by_report, D), (by_status, B)):
        assert liveness_of(case) == (Liveness.SERVES, f"a leader is seen by {name}")


def test_a_silent_running_instance_may_serve() -> None:
    case = two_of_three_unknown()
    life, why = liveness_of(case)
    assert life is Liveness.UNKNOWN
    assert why.startswith(f"silent, and possibly running: {B};")
    assert silent(case) == {B}
    assert without_fresh_report(case) == (B, C)
    assert isinstance(case.verdict, NotProven)


def test_the_cluster_does_not_serve_if_every_running_instance_is_accounted_for() -> None:
    case = two_of_three_unknown()
    assert liveness_of(case.with_exclusions((excluded(B),))).state is Liveness.LEADERLESS
    assert liveness_of(replace(case, answers={B: cluster.status(B, leader=None)})).state is Liveness.LEADERLESS


def test_an_etcd_that_keeps_crashing_on_its_database_is_not_silent_during_a_start() -> None:
    starting = cluster.data_report(A, B, C, sight=LeaderView.UNKNOWN)
    crashing = replace(starting, bad_database=True)
    assert A in silent(seeing(starting))
    assert A not in silent(seeing(crashing))
    assert A in silent(seeing(crashing, unreachable="no route"))


def test_stale_reports_are_ignored() -> None:
    case = seeing(cluster.data_report(A, B, C), cluster.empty_report(D), cluster.empty_report(E), age_seconds=60)
    assert case.fresh == ()
    assert liveness_of(case).state is Liveness.UNKNOWN


def test_without_a_record_only_empty_disks_are_no_cluster() -> None:
    empty = seeing(cluster.empty_report(A), head=None)
    assert liveness_of(empty).state is Liveness.NONE
    assert liveness_of(seeing(cluster.data_report(A, B, C), head=None)).state is Liveness.UNKNOWN
    assert liveness_of(replace(empty, answers={B: cluster.status(B, leader=None)})).state is Liveness.UNKNOWN
    life, why = liveness_of(replace(empty, listening=frozenset({B})))
    assert life is Liveness.UNKNOWN, "an etcd that refuses the certificate counts too"
    assert B in why


def test_a_repeated_exclusion_counts_once() -> None:
    case = two_of_three_unknown().with_exclusions((excluded(B),))
    assert case.excluded_ids == {B}
    again = case.with_exclusions((excluded(B), excluded(C)))
    assert [each.instance for each in again.exclusions] == [B, C]
    assert again.observed.exclusions == again.exclusions
    assert isinstance(again.verdict, Lost), str(again.verdict)


def test_a_cluster_of_another_region_may_serve_there() -> None:
    example = cluster.a_lost_three(D)
    here = replace(example.observed.me, location=Location("111111111111", "us-west-2"))
    case = recovery_report_of(example.seeing(me=here, location=Location("111111111111", "eu-west-1")))
    assert liveness_of(case) == (Liveness.UNKNOWN, "it belongs to account 111111111111, eu-west-1, and may serve there")


def test_an_unreadable_location_leaves_the_liveness_unknown() -> None:
    listed = cluster.fleet(cluster.instance(D), cluster.instance(E), unheard_of=frozenset({A, B, C}))
    example = cluster.a_lost_three(D).seeing(
        fleet=listed, reports=cluster.fresh(cluster.empty_report(D), cluster.empty_report(E))
    )
    assert liveness_of(recovery_report_of(example)).state is Liveness.LEADERLESS
    assert liveness_of(recovery_report_of(example.seeing(location=TIMEOUT))).state is Liveness.UNKNOWN
