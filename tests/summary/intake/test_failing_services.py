"""`status` names the agents that cannot read the bucket or EC2, the error, and what that stops."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.known import Unknown, UnknownReason
from agent.model.memory.failed_reads import FailedReads, FailedReadsMemory
from agent.summary.values import Health
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, TIMEOUT, A, B, C, D, Example
from tests.summary.scene import Scene


def failing(example: Example, service: str, why: Unknown = TIMEOUT, first: float = 7200, last: float = 5) -> Example:
    """The reads of this service have failed from `first` until `last` seconds ago."""
    reads = FailedReads(NOW - timedelta(seconds=first), NOW - timedelta(seconds=last), why)
    memory = replace(example.memory, failed_reads=FailedReadsMemory(**{service: reads}))
    return replace(example, memory=memory).seeing(**{"head" if service == "bucket" else "fleet": ex.NOT_ASKED})


def test_a_replacement_that_cannot_read_the_bucket_is_not_said_to_be_joining() -> None:
    scene = Scene(first_rounds=False)
    scene.listing = ex.fleet(*map(ex.instance, (A, B, D)))
    for name in (A, B):
        members = ex.membership(ex.voter(A), ex.voter(B))
        scene.plays(ex.a_healthy_three(name).seeing(membership=members, fleet=scene.listing, answers=ex.answers(A, B)))
    scene.plays(failing(ex.a_new_instance(D), "bucket"))
    summary = scene.summary(B)
    assert summary.verdict.startswith(f"Degraded: {D} cannot read the bucket since")
    assert summary.problems[0].detail.startswith("no answer; an agent needs the bucket to join")
    assert summary.problems[0].since == NOW - timedelta(hours=2)
    assert summary.problems[1].todo == summary.todo, "no wait is promised"


@pytest.mark.parametrize(("service", "name"), [("bucket", "the bucket"), ("ec2", "EC2")])
def test_the_history_names_the_agent_and_the_service_but_not_the_error(scene: Scene, service: str, name: str) -> None:
    scene.loses(A)
    scene.plays(failing(ex.a_healthy_three(C), service, Unknown(UnknownReason.UNREACHABLE, "proxy.secret.example")))
    scene.summary(B)
    scene.passes(10)
    assert f"problem began: an agent cannot reach AWS or the quorum (i-c cannot read {name})" in scene.history(B)


def test_a_member_with_a_wrong_clock_is_named_and_does_not_degrade_a_whole_cluster() -> None:
    scene = Scene()
    scene.plays(failing(ex.a_healthy_three(C), "ec2", Unknown(UnknownReason.OURS, "its clock is 10 min ahead")))
    summary = scene.summary(B)
    assert (summary.health, summary.problems[0].entry) == (Health.HEALTHY, "unknown-ours")
    assert f"{C} cannot read EC2: its clock is 10 min ahead" in summary.problems[0].what


@pytest.mark.parametrize(
    "how", [{"first": 30}, {"last": 300}, {"why": Unknown(UnknownReason.MALFORMED)}], ids=["brief", "old", "invalid"]
)
def test_other_failures_are_not_shown(how: dict[str, object]) -> None:
    scene = Scene()
    scene.plays(failing(ex.a_healthy_three(C), "bucket", **how))
    assert scene.summary(B).problems == ()


def test_a_brief_failure_says_that_the_agent_retries() -> None:
    scene = Scene()
    scene.plays(failing(ex.a_healthy_three(C), "ec2", first=30))
    summary = scene.summary(B)
    assert (summary.health, summary.todo) == (Health.HEALTHY, "Wait: a read of EC2 has failed, and the agent retries.")


@pytest.mark.parametrize(
    ("service", "another_reads", "health"),
    [("bucket", False, Health.DEGRADED), ("bucket", True, Health.HEALTHY), ("ec2", False, Health.HEALTHY)],
)
def test_a_whole_cluster_is_degraded_if_no_agent_reads_the_bucket(service, another_reads, health) -> None:
    scene = Scene()
    scene.passes(100)
    scene.plays(failing(ex.a_healthy_three(A), service, first=-30, last=-95).seeing(hold=ex.NOT_ASKED))
    summary = scene.summary(B, watched=another_reads)
    assert (summary.health, summary.problems[0].entry) == (health, "unknown-timeout")
