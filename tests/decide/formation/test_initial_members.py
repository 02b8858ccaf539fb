"""An instance that cannot start, or whose settings conflict with the others', is not chosen as an initial member."""

import json
from dataclasses import replace

import pytest

from agent.decide.formation.initial_members import left_out
from agent.model.bucket.generation import Report
from agent.model.decision.actions import CreateGeneration, Wait
from agent.model.decision.reasons import Blocker
from agent.model.host.disk import StartFailure, StartFailureKind
from tests.kit.examples import cluster
from tests.kit.examples.certificates import over_tls
from tests.kit.examples.cluster import A, B, C, D, E, Example

REFUSED = StartFailure(StartFailureKind.FLAGS, "etcd refuses log-level")


def as_released(report: Report) -> Report:
    fields = json.loads(report.to_json())
    for each in ("tls_mode", "client_port", "cannot_start"):
        del fields[each]
    return Report.from_json(json.dumps(fields))


def rescued(*reports: Report) -> Example:
    made = cluster.rescue_of(cluster.data_report(A, B, C))
    return cluster.a_lost_three().seeing(
        reports=cluster.fresh(*reports), snapshots=(cluster.a_snapshot(made.name),), manifest=made
    )


class TestInitialMembers:
    @pytest.mark.parametrize(
        ("others", "chosen"),
        [
            ([over_tls(D), over_tls(E)], {A}),
            ([as_released(over_tls(each)) for each in (D, E)], {A}),
            ([cluster.empty_report(each, client_port=4001) for each in (D, E)], {A}),
            ([cluster.empty_report(each, cannot_start="its disk is full") for each in (D, E)], {A}),
            ([as_released(cluster.empty_report(each)) for each in (D, E)], {A, D, E}),
        ],
    )
    def test_only_instances_that_can_start_are_chosen(self, others: list[Report], chosen: set[str]) -> None:
        action = rescued(cluster.data_report(A, B, C), *others).action_as(CreateGeneration)
        assert set(action.record.founders) == chosen

    def test_without_any_able_instance_no_generation_is_written(self) -> None:
        reports = (cluster.data_report(A, B, C), cluster.empty_report(D), cluster.empty_report(E))
        example = rescued(*(replace(each, cannot_start="its etcd refuses the settings") for each in reports))
        decided = example.seeing(obstacle=REFUSED).decided
        assert decided.action == Wait(Blocker.REPORTS)
        assert f"{D} is left out: its etcd refuses the settings" in decided.because

    def test_a_fleet_that_was_replaced_as_a_whole_keeps_its_new_mode(self) -> None:
        assert left_out([over_tls(D), over_tls(E)], cluster.record(A, B, C)) == {}

    def test_the_mode_of_the_last_generation_wins_and_else_the_majority(self) -> None:
        reports = [cluster.empty_report(C), over_tls(D), over_tls(E)]
        assert set(left_out(reports, cluster.record(A, B))) == {D, E}
        assert left_out(reports, None) == {C: f'its tls.mode is "off", and "files" on {D}'}

    def test_a_released_agent_does_not_bridge_two_modes(self) -> None:
        assert set(left_out([as_released(over_tls(C)), over_tls(D), over_tls(E, "ca")], None)) == {E}

    def test_the_first_cluster_forms_without_it_after_the_grace(self) -> None:
        example = cluster.before_the_first_generation(B).seeing(
            reports=(*cluster.fresh(over_tls(A)), cluster.filed(B), cluster.filed(C))
        )
        assert f"{A} is left out: its tls.mode" in example.decided.because
        action = example.remembering(no_generation_since=cluster.LONG_AGO).action_as(CreateGeneration)
        assert A not in action.record.founders
