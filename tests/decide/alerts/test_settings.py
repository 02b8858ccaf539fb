"""An instance with wrong settings alerts the operator, replaces no member, and is not chosen as an initial member."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

import pytest

from agent.decide.formation.initial_members import left_out
from agent.model.aws.fleet import Transition
from agent.model.bucket.generation import Report
from agent.model.decision.actions import CompleteHook, CreateGeneration, FileReport, HeartbeatHook, Wait
from agent.model.decision.reasons import Blocker, Reason
from agent.model.host.disk import StartFailure, StartFailureKind
from agent.model.known import NOT_ASKED
from agent.model.settings.shared_settings import SharedSettings
from tests.kit.examples.certificates import cut_off, over_tls
from tests.kit.examples.cluster import (
    LONG_AGO,
    NOW,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_healthy_three,
    a_lost_three,
    a_new_instance,
    a_snapshot,
    an_initial_member,
    before_the_first_generation,
    data_report,
    empty_report,
    filed,
    fresh,
    record,
    rescue_of,
)
from tests.kit.examples.decisions import alert_reason

PLAIN = SharedSettings(("off",), 2379, "prod")
FILES: dict[str, Any] = {"client_scheme": "https"}
CA: dict[str, Any] = {**FILES, "issues_certificates": True}
REFUSED = StartFailure(StartFailureKind.FLAGS, "etcd refuses log-level")


class TestANewInstance:
    @pytest.mark.parametrize(
        ("ours", "theirs", "said"),
        [
            (FILES, PLAIN, 'tls.mode is "files" here and "off"'),
            ({}, replace(PLAIN, tls_modes=("ca",)), 'tls.mode is "off" here and "ca"'),
            (CA, replace(PLAIN, tls_modes=("files",)), 'tls.mode is "ca" here and "files"'),
            ({"client_port": 4001}, PLAIN, "etcd.client_port is 4001 here and 2379"),
        ],
        ids=["tls-on", "tls-off", "another-mode", "client-port"],
    )
    def test_names_both_values(self, ours: dict[str, Any], theirs: SharedSettings, said: str) -> None:
        example = cut_off(a_new_instance().with_policy(**ours), theirs)
        assert alert_reason(example) is Reason.SETTINGS_DIFFER
        assert example.decided.because.endswith(f"{said} on {A}")

    def test_with_another_name_forms_no_second_cluster(self) -> None:
        example = cut_off(before_the_first_generation(C), replace(PLAIN, cluster="live"))
        assert alert_reason(example) is Reason.CLUSTER_ELSEWHERE
        assert 'cluster.name is "prod" here and "live"' in example.decided.because

    @pytest.mark.parametrize("authorities", [None, NOT_ASKED])
    def test_blames_the_tls_mode_and_not_a_missing_authority(self, authorities: object) -> None:
        example = cut_off(a_new_instance().with_policy(**CA)).seeing(issued=None, authorities=authorities)
        assert example.decided.because.endswith('tls.mode is "ca" here and "off" in generation 1')
        assert example.seeing(lifecycle_target="Terminated").action == CompleteHook(Transition.TERMINATING)

    def test_keeps_its_launching_hook_however_long(self) -> None:
        example = cut_off(a_new_instance(), PLAIN).remembering(launching_since=LONG_AGO, unsettled_since=LONG_AGO)
        assert example.action == Wait(Blocker.QUORUM)
        assert example.with_policy(**FILES).action == HeartbeatHook(Transition.LAUNCHING)

    def test_with_refused_flags_adds_no_member(self) -> None:
        assert alert_reason(a_new_instance().seeing(obstacle=REFUSED)) is Reason.UNFIT_FLAG

    @pytest.mark.parametrize(
        "example",
        [
            a_new_instance(),
            cut_off(a_new_instance(), PLAIN, replace(PLAIN, tls_modes=("files",))),
            cut_off(a_new_instance(), PLAIN).remembering(no_quorum_since=NOW),
            cut_off(a_new_instance(), PLAIN).seeing(lifecycle_target="Warmed:Stopped"),
            cut_off(an_initial_member(C), PLAIN),
            cut_off(a_healthy_three(C)),
        ],
        ids=["a-quorum-answers", "one-member-agrees", "an-election", "warm-pool", "initial-member", "outdated-record"],
    )
    def test_raises_no_false_alert(self, example: Example) -> None:
        assert alert_reason(example.with_policy(**FILES)) is None

    @pytest.mark.parametrize(
        "seen",
        [
            {"issued": None, "authorities": None},
            {"etcd_version": "3.5.1"},
            *({"obstacle": StartFailure(each, "")} for each in StartFailureKind),
        ],
    )
    def test_reports_that_it_cannot_start(self, seen: dict[str, Any]) -> None:
        action = a_lost_three(D).with_policy(**CA).seeing(**seen).action_as(FileReport)
        assert action.report.cannot_start
        assert Report.from_json(action.report.to_json()) == action.report


def as_released(report: Report) -> Report:
    fields = json.loads(report.to_json())
    for each in ("tls_mode", "client_port", "cannot_start"):
        del fields[each]
    return Report.from_json(json.dumps(fields))


def rescued(*reports: Report) -> Example:
    made = rescue_of(data_report(A, B, C))
    return a_lost_three().seeing(reports=fresh(*reports), snapshots=(a_snapshot(made.name),), manifest=made)


class TestInitialMembers:
    @pytest.mark.parametrize(
        ("others", "chosen"),
        [
            ([over_tls(D), over_tls(E)], {A}),
            ([as_released(over_tls(each)) for each in (D, E)], {A}),
            ([empty_report(each, client_port=4001) for each in (D, E)], {A}),
            ([empty_report(each, cannot_start="its disk is full") for each in (D, E)], {A}),
            ([as_released(empty_report(each)) for each in (D, E)], {A, D, E}),
        ],
    )
    def test_only_instances_that_can_start_are_chosen(self, others: list[Report], chosen: set[str]) -> None:
        action = rescued(data_report(A, B, C), *others).action_as(CreateGeneration)
        assert set(action.record.founders) == chosen

    def test_without_any_able_instance_no_generation_is_written(self) -> None:
        reports = (data_report(A, B, C), empty_report(D), empty_report(E))
        example = rescued(*(replace(each, cannot_start="its etcd refuses the settings") for each in reports))
        decided = example.seeing(obstacle=REFUSED).decided
        assert decided.action == Wait(Blocker.REPORTS)
        assert f"{D} is left out: its etcd refuses the settings" in decided.because

    def test_a_fleet_that_was_replaced_as_a_whole_keeps_its_new_mode(self) -> None:
        assert left_out([over_tls(D), over_tls(E)], record(A, B, C)) == {}

    def test_the_mode_of_the_last_generation_wins_and_else_the_majority(self) -> None:
        reports = [empty_report(C), over_tls(D), over_tls(E)]
        assert set(left_out(reports, record(A, B))) == {D, E}
        assert left_out(reports, None) == {C: f'its tls.mode is "off", and "files" on {D}'}

    def test_a_released_agent_does_not_bridge_two_modes(self) -> None:
        assert set(left_out([as_released(over_tls(C)), over_tls(D), over_tls(E, "ca")], None)) == {E}

    def test_the_first_cluster_forms_without_it_after_the_grace(self) -> None:
        example = before_the_first_generation(B).seeing(reports=(*fresh(over_tls(A)), filed(B), filed(C)))
        assert f"{A} is left out: its tls.mode" in example.decided.because
        action = example.remembering(no_generation_since=LONG_AGO).action_as(CreateGeneration)
        assert A not in action.record.founders
