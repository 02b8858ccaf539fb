"""The row `endpoint` of `status`: where clients connect, and whether TLS and authentication are on."""

from concurrent.futures import Future
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.daemon.summary.authentication import AuthenticationCheck
from agent.model.aws.dns import DnsNames
from agent.model.etcd.cluster import MemberStatus
from agent.model.known import Unknown
from agent.summary import wording
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C, local_tls
from tests.summary.scene import NO_ANSWER, Scene

VOTERS = ", ".join(map(ex.client, (A, B, C)))
CA = {"client_scheme": "https", "issues_certificates": True}


def row(scene: Scene, *answers: bool | Exception, watched: bool = True) -> str:
    """Return the row after a refresh in which the reads of the database have these results, and all are used."""
    remaining = list(answers)

    def authenticates() -> bool:
        if isinstance(answer := remaining.pop(), Exception):
            raise answer
        return answer

    summary = scene.agents[B].refresh(replace(scene.witnesses, authenticates=authenticates), watched=watched)
    assert summary is not None
    assert remaining == []
    return dict(wording.facts(summary))["endpoint"].text


@pytest.mark.parametrize(
    ("settings", "said"),
    [
        ({}, f"{VOTERS}; no TLS"),
        ({"client_scheme": "https"}, f"{VOTERS}; TLS with your own CA"),
        (
            CA | {"certificate_names": ("etcd.acme", "*.acme")},
            f"{VOTERS}; TLS with the cluster's CA, also for etcd.acme",
        ),
        (
            CA | {"dns": DnsNames("etcd.acme.", timedelta(seconds=5)), "certificate_names": ("etcd.acme",)},
            "https://etcd.acme:2379; TLS with the cluster's CA",
        ),
        (CA | {"tls_also": "off"}, f"{VOTERS}; the TLS mode is changing"),
    ],
)
def test_the_row_follows_the_settings(settings: dict[str, Any], said: str) -> None:
    scene = Scene(first_rounds=False)
    scene.plays(ex.a_healthy_three(B).with_policy(**settings))
    assert row(scene, False) == f"{said}; authentication off"


def test_an_agent_without_tls_sees_that_another_has_begun_a_change(scene: Scene) -> None:
    scene.quiet_round(C, tls=local_tls())
    assert "; the TLS mode is changing;" in row(scene, False)


def test_the_database_is_read_only_for_an_operator_and_an_old_result_has_its_age(scene: Scene) -> None:
    assert row(scene, watched=False).endswith("authentication unknown")
    assert row(scene, False).endswith("authentication off")
    assert row(scene, True).endswith("authentication on")
    scene.passes(120)
    assert row(scene, NO_ANSWER).endswith("authentication on (read 2 min ago)")


@pytest.mark.parametrize(
    "local", [ex.SILENT, replace(ex.status(B), is_learner=True), replace(ex.status(B), leader=None)]
)
def test_a_database_that_may_be_outdated_is_not_read(scene: Scene, local: MemberStatus | Unknown) -> None:
    scene.quiet_round(B, local=local)
    assert row(scene).endswith("authentication unknown")


def test_a_read_that_hangs_is_not_repeated() -> None:
    check, hanging = AuthenticationCheck(), Future[bool | Unknown]()
    assert check.read(lambda: hanging, ex.status(B), ex.NOW) == [hanging]
    assert check.read(Future, ex.status(B), ex.NOW) == []
    assert check.known is None
