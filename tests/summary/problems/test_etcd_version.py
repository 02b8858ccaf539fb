"""What status says of an etcd that is newer than the supported lines, or that would stop a recovery."""

from dataclasses import replace

import pytest

from agent.model.etcd.credentials import Credentials
from agent.model.etcd.installation import Installation
from agent.model.hold import Hold
from agent.summary.alarm import alarming
from agent.summary.problem_kinds import Kind
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C
from tests.summary.scene import Scene


def test_an_untested_line_is_named_on_every_instance_and_degrades_nothing(scene: Scene) -> None:
    scene.reports(C, version="3.8.0")
    scene.quiet_round(C)
    summary = scene.summary(B)
    assert summary.verdict == (
        f"Healthy, but etcd 3.8.0 on {C} is newer than the agent supports: "
        "restarts, replacements and recoveries are untested."
    )
    assert "upgrade the agent" in summary.todo.lower()
    assert scene.exported() == {"untested-etcd"}


def has_installed(scene: Scene, version: str, manifest=None, extra=()) -> None:
    """Give C this binary of etcd. `manifest` is the last one that A's agent has read."""
    scene.quiet_round(A, manifest=manifest, snapshots=scene.listed)
    example = ex.a_healthy_three(C).seeing(
        etcd_version=version, installation=Installation(version, 2**31, Credentials())
    )
    del scene.agents[C]  # it restarts, and loads these settings
    scene.plays(replace(example, policy=replace(example.policy, etcd_extra=extra)))


@pytest.mark.parametrize(
    ("version", "needed", "extra", "what", "fix"),
    [
        ("3.6.18", "3.7.5", (), "a lost quorum needs etcd 3.7.5", "install etcd 3.7.5 or later"),
        ("3.6.2", "3.6.2", (), "etcd 3.6.2 can panic", "install the newest etcd 3.6"),
        ("3.6.18", "3.6.18", (("v2-deprecation", "not-yet"),), "refuses v2-deprecation", "remove it"),
    ],
)
def test_an_etcd_that_would_stop_a_recovery_is_the_verdict_and_raises_the_alarm(
    scene, version, needed, extra, what, fix
):
    scene.aws.put(Hold("anna", "a milder warning", ex.NOW))
    has_installed(scene, version, ex.manifest(etcd_version=needed), extra)
    summary = scene.summary(B)
    (problem,) = alarming(summary)
    assert Kind.CANNOT_HEAL.matches(problem)
    assert summary.verdict.startswith(f"Healthy, but a replacement or a recovery could fail on {C}")
    assert what in problem.what
    assert fix in summary.todo.lower()


def test_it_is_shown_without_a_quorum(scene: Scene) -> None:
    has_installed(scene, "3.6.18", ex.manifest(etcd_version="3.7.5"))
    scene.answers = dict.fromkeys((A, B, C), ex.SILENT)
    assert any("needs etcd 3.7.5" in problem.what for problem in scene.summary(B).problems)


@pytest.mark.parametrize(
    "manifest",
    [
        ex.manifest(etcd_version="3.6.20"),
        ex.manifest(etcd_version="3.5.30"),
        ex.manifest(ex.snapshot_name(minutes_ago=600), etcd_version="3.7.5"),
    ],
    ids=["a later patch", "during an upgrade", "from before a downgrade"],
)
def test_these_snapshots_stop_no_recovery(scene: Scene, manifest) -> None:
    has_installed(scene, "3.6.18", manifest)
    assert scene.summary(B).problems == ()
