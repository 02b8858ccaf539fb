"""Pairs of features that cannot work together are refused in both orders, and a lockout is named with its remedy."""

from dataclasses import replace
from itertools import product
from types import SimpleNamespace

import pytest

from agent.cli.adopt.plan.values import Goal, Refusal, Step
from agent.cli.upgrade.plan import plan
from agent.decide.alerts.combinations import alert_on_refused_pair
from agent.decide.table import build_situation
from agent.loop.reads.other_members import with_others
from agent.model.bucket.handover import Direction, Phase
from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.reasons import Reason
from agent.model.known import NOT_ASKED
from agent.model.settings.combinations import PAIRS, Feature, clash
from agent.model.settings.lockout import LoginRefused
from tests.kit.checkout import ROOT
from tests.kit.examples import cluster
from tests.kit.examples.cluster import SILENT, TIMEOUT, Example
from tests.kit.examples.cluster import A as LOCAL
from tests.kit.examples.etcd_versions import V6, V7, on_versions
from tests.kit.examples.handover import OWN, Scene, handover
from tests.kit.examples.kept_volumes import an_arrived_volume

LOCKED_OUT = LoginRefused("Status at http://10.0.0.1:2379: etcdserver: user name is empty").unknown


def test_the_table_has_no_order_and_refuses_nothing_else() -> None:
    listed = {frozenset(each.features) for each in PAIRS}
    for one, other in product(Feature, Feature):
        assert (clash({one}, {other}) is not None) == (frozenset({one, other}) in listed)


def test_the_manual_lists_as_many_pairs() -> None:
    page = (ROOT / "docs/reference/limits.md").read_text()
    section = page.partition("## Features that exclude each other")[2].partition("\n## ")[0]
    assert section.count("\n| ") - 1 == len(PAIRS)


# ---- a handover and a downgrade --------------------------------------------------------------------------------------


def test_no_release_begins_during_a_downgrade() -> None:
    scene = Scene(OWN, None, leader=OWN[0]).reading(record=cluster.record(LOCAL))
    assert isinstance(scene.next(Goal.SHARE, Direction.RELEASE), Step)
    enabled = {name: replace(each, downgrade_to="3.5.0") for name, each in scene.facts.statuses.items()}
    refusal = scene.reading(statuses=enabled).next(Goal.SHARE, Direction.RELEASE)
    assert isinstance(refusal, Refusal)
    assert "no member join during a downgrade" in refusal.text


@pytest.mark.parametrize("phase", Phase)
def test_no_downgrade_begins_during_a_handover(phase: Phase) -> None:
    running = on_versions(V7, V7)
    (step,) = plan(replace(running, observed=replace(running.observed, handover=handover(phase))), "3.6")
    assert any("a handover is open" in each.fact for each in step.problems) == (phase is not Phase.TAKEN_OVER)


def test_an_unfinished_upgrade_may_be_taken_back_during_a_handover() -> None:
    running = on_versions(V6, V7)
    (step,) = plan(replace(running, observed=replace(running.observed, handover=handover(Phase.SHARED))), "3.6")
    assert not step.problems


# ---- a release and the cluster's own authority -----------------------------------------------------------------------


def with_own_authority(example: Example, direction: Direction, phase: Phase) -> Decision | None:
    seen = example.with_policy(issues_certificates=True, client_scheme="https", tls_also="off")
    return alert_on_refused_pair(build_situation(*seen.seeing(handover=handover(phase, direction=direction)).values))


@pytest.mark.parametrize("example", [cluster.a_new_instance(), cluster.a_moved_member()], ids=["new", "moved"])
@pytest.mark.parametrize(("direction", "phase"), list(product(Direction, Phase)))
def test_no_instance_brings_its_own_authority_into_a_release(
    example: Example, direction: Direction, phase: Phase
) -> None:
    found = with_own_authority(example, direction, phase)
    assert (found is not None) == (direction is Direction.RELEASE and phase in (Phase.SHARED, Phase.HANDING_OVER))
    assert found is None or "release --back" in found.action.hint


def test_without_a_quorum_no_member_is_kept_out_for_a_release() -> None:
    assert (
        with_own_authority(cluster.a_moved_member().seeing(membership=TIMEOUT), Direction.RELEASE, Phase.SHARED) is None
    )


# ---- authentication and plain text -----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "example", [cluster.a_new_instance(), cluster.a_healthy_three().seeing(local=LOCKED_OUT)], ids=["new", "serving"]
)
@pytest.mark.parametrize(
    ("policy", "remedy"),
    [
        ({}, "`etcd-asg-agent auth disable` on an instance that has TLS"),
        ({"login_user": "agent"}, "put the password of etcd's user 'agent'"),
        ({"client_scheme": "https"}, "give the user that its certificate names the role root"),
    ],
)
def test_a_lockout_is_named_with_its_remedy(example: Example, policy: dict[str, str], remedy: str) -> None:
    locked = example.with_policy(**policy).seeing(membership=LOCKED_OUT)
    alert = locked.action_as(AlertOperator)
    assert alert.reason is Reason.LOCKED_OUT
    assert remedy in alert.hint
    assert "user name is empty" in locked.checked.because


def membership_seen(example: Example, **by_scheme: object) -> object:
    etcd = SimpleNamespace(statuses=lambda urls: {url: by_scheme[url.partition(":")[0]] for url in urls})
    return with_others(SimpleNamespace(etcd=etcd), *example.seeing(membership=NOT_ASKED).values).membership


def test_a_refused_login_is_not_taken_for_silence() -> None:
    assert membership_seen(cluster.a_new_instance(), http=LOCKED_OUT) == LOCKED_OUT
    assert membership_seen(cluster.a_healthy_three().seeing(local=LOCKED_OUT), http=SILENT) == LOCKED_OUT


def test_a_refusal_that_proves_nothing_is_no_lockout() -> None:
    assert membership_seen(cluster.a_healthy_three().seeing(local=cluster.status(LOCAL)), http=LOCKED_OUT) != LOCKED_OUT
    changing = cluster.a_new_instance().with_policy(client_scheme="https", tls_also="off")
    assert membership_seen(changing, https=SILENT, http=LOCKED_OUT) != LOCKED_OUT


def test_a_member_that_has_moved_with_its_volume_names_the_lockout_too() -> None:
    assert an_arrived_volume().seeing(membership=LOCKED_OUT).action_as(AlertOperator).reason is Reason.LOCKED_OUT
