"""An instance with wrong settings alerts the operator, and replaces no member."""

from dataclasses import replace
from typing import Any

import pytest

from agent.model.aws.fleet import Transition
from agent.model.bucket.generation import Report
from agent.model.decision.actions import CompleteHook, FileReport, HeartbeatHook, Wait
from agent.model.decision.reasons import Blocker, Reason
from agent.model.host.disk import StartFailure, StartFailureKind
from agent.model.known import NOT_ASKED
from agent.model.settings.shared_settings import SharedSettings
from tests.kit.examples import cluster
from tests.kit.examples.certificates import cut_off
from tests.kit.examples.cluster import NOW, A, C, D, Example
from tests.kit.examples.decisions import alert_reason

PLAIN = SharedSettings(("off",), 2379, "prod")
FILES: dict[str, Any] = {"client_scheme": "https"}
CA: dict[str, Any] = {**FILES, "issues_certificates": True}
REFUSED = StartFailure(StartFailureKind.FLAGS, "etcd refuses log-level")


class TestANewInstance:
    @pytest.mark.parametrize(
        ("ours", "theirs", "said"),
        [
            (FILES, PLAIN, 'tls.mode is "files" in its settings and "off"'),
            ({}, replace(PLAIN, tls_modes=("ca",)), 'tls.mode is "off" in its settings and "ca"'),
            (CA, replace(PLAIN, tls_modes=("files",)), 'tls.mode is "ca" in its settings and "files"'),
            ({"client_port": 4001}, PLAIN, "etcd.client_port is 4001 in its settings and 2379"),
        ],
        ids=["tls-on", "tls-off", "another-mode", "client-port"],
    )
    def test_names_both_values(self, ours: dict[str, Any], theirs: SharedSettings, said: str) -> None:
        example = cut_off(cluster.a_new_instance().with_policy(**ours), theirs)
        assert alert_reason(example) is Reason.SETTINGS_DIFFER
        assert example.decided.because.endswith(f"{said} on {A}")

    def test_with_another_name_forms_no_second_cluster(self) -> None:
        example = cut_off(cluster.before_the_first_generation(C), replace(PLAIN, cluster="live"))
        assert alert_reason(example) is Reason.CLUSTER_ELSEWHERE
        assert 'cluster.name is "prod" in its settings and "live"' in example.decided.because

    @pytest.mark.parametrize("authorities", [None, NOT_ASKED])
    def test_blames_the_tls_mode_and_not_a_missing_authority(self, authorities: object) -> None:
        example = cut_off(cluster.a_new_instance().with_policy(**CA)).seeing(issued=None, authorities=authorities)
        assert example.decided.because.endswith('tls.mode is "ca" in its settings and "off" in generation 1')
        assert example.seeing(lifecycle_target="Terminated").action == CompleteHook(Transition.TERMINATING)

    def test_keeps_its_launching_hook_however_long(self) -> None:
        example = cut_off(cluster.a_new_instance(), PLAIN).remembering(
            launching_since=cluster.LONG_AGO, unsettled_since=cluster.LONG_AGO
        )
        assert example.action == Wait(Blocker.QUORUM)
        assert example.with_policy(**FILES).action == HeartbeatHook(Transition.LAUNCHING)

    def test_with_refused_flags_adds_no_member(self) -> None:
        assert alert_reason(cluster.a_new_instance().seeing(obstacle=REFUSED)) is Reason.UNFIT_FLAG

    @pytest.mark.parametrize(
        "example",
        [
            cluster.a_new_instance(),
            cut_off(cluster.a_new_instance(), PLAIN, replace(PLAIN, tls_modes=("files",))),
            cut_off(cluster.a_new_instance(), PLAIN).remembering(no_quorum_since=NOW),
            cut_off(cluster.a_new_instance(), PLAIN).seeing(lifecycle_target="Warmed:Stopped"),
            cut_off(cluster.an_initial_member(C), PLAIN),
            cut_off(cluster.a_healthy_three(C)),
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
        action = cluster.a_lost_three(D).with_policy(**CA).seeing(**seen).action_as(FileReport)
        assert action.report.cannot_start
        assert Report.from_json(action.report.to_json()) == action.report
