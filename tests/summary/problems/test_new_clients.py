"""What the verdict says of a member that serves its open connections, and fails requests on new ones."""

from dataclasses import replace

import pytest

from agent.model.etcd.new_client import FailedRequest, Limits, Symptom, Usage
from agent.model.host.disk import EtcdRunning, EtcdStopped
from agent.model.host.tls import Refusal
from agent.summary.problems.new_clients import LASTING
from agent.summary.values import Health
from agent.summary.wording import impact
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import C, local_tls
from tests.summary.scene import Scene

LONG_ENOUGH = LASTING.total_seconds()
ROOMY = Limits(Usage(40, 65536), Usage(900, 1000))
UNANSWERED = FailedRequest(Symptom.UNANSWERED, ROOMY)
OUT_OF_FILES = FailedRequest(Symptom.UNANSWERED, Limits(Usage(65400, 65536)))
HANGS = {"local": ex.SILENT, "membership": ex.SILENT, "leader_seen": ex.SILENT}


def requests(scene: Scene, failed: FailedRequest | None, seconds: float = LONG_ENOUGH) -> bool:
    """Let C's requests end in this way for some time. Return whether the last one is news."""
    agent = scene.agents[C]
    agent.note_request(agent.new_clients.pid, failed, scene.now)
    scene.passes(seconds)
    return agent.note_request(agent.new_clients.pid, failed, scene.now)


def is_shown(scene: Scene) -> bool:
    return "new clients" in str(scene.summary().problems)


@pytest.mark.parametrize(
    ("failed", "cause", "advice"),
    [
        (OUT_OF_FILES, "etcd has too many open files (65400, with a limit of 65536)", "LimitNOFILE"),
        (FailedRequest(Symptom.DROPPED, Limits(None, Usage(999, 1000))), "tracked connections", "nf_conntrack_max"),
        (FailedRequest(Symptom.DROPPED, ROOMY), "does not answer an attempt to connect", "firewall"),
        (FailedRequest(Symptom.REFUSED), "refuses connections", "firewall"),
        (FailedRequest(Symptom.CLOSED), "closed without an answer", "journalctl"),
        (UNANSWERED, "gets no answer", "journalctl"),
    ],
)
def test_every_instance_names_the_cause_until_a_request_succeeds(scene: Scene, failed, cause, advice) -> None:
    assert requests(scene, failed)
    s = scene.summary()
    assert s.verdict.startswith(f"Degraded: new clients cannot connect to {C}: ")
    assert cause in s.verdict
    assert advice in s.todo
    assert "new connections fail" in impact(s)
    assert scene.exported() == {"new-clients-fail"}
    requests(scene, None, 0)
    assert scene.summary().health is Health.HEALTHY


def test_failures_between_successes_are_no_problem(scene: Scene) -> None:
    for failed in (UNANSWERED, None, UNANSWERED):
        assert not requests(scene, failed, LONG_ENOUGH - 1)
    assert scene.summary().health is Health.HEALTHY


def test_failures_end_with_the_process(scene: Scene) -> None:
    requests(scene, OUT_OF_FILES)
    old = scene.agents[C].new_clients.pid
    scene.quiet_round(C, process=EtcdRunning(old + 1))
    for _ in range(2):
        scene.agents[C].note_request(old, OUT_OF_FILES, scene.now)
        scene.passes(LONG_ENOUGH)
    assert not is_shown(scene)


def test_an_etcd_that_hangs_is_only_silent_unless_the_system_shows_why(scene: Scene) -> None:
    scene.answers[C] = ex.SILENT
    scene.quiet_round(C, **HANGS)
    requests(scene, FailedRequest(Symptom.DROPPED, ROOMY))
    assert not is_shown(scene)
    requests(scene, OUT_OF_FILES)
    assert "too many open files" in scene.summary().verdict


def test_an_etcd_that_catches_up_is_no_problem_before_or_after(scene: Scene) -> None:
    scene.answers[C] = ex.SILENT
    scene.quiet_round(C, **HANGS | {"leader_seen": True})
    requests(scene, UNANSWERED)
    assert not is_shown(scene)
    scene.reports(C)
    scene.quiet_round(C)
    assert not is_shown(scene)


def test_an_agent_without_an_open_connection_goes_on_trying(scene: Scene) -> None:
    scene.quiet_round(C, **HANGS | {"leader_seen": True})
    requests(scene, UNANSWERED)
    assert is_shown(scene), "it answers the other agents"


@pytest.mark.parametrize(
    "seen",
    [
        {"process": EtcdStopped(0)},
        {"local": replace(ex.status(C), is_learner=True)},
        {"tls": local_tls(client_refusal=Refusal("rejected", by_etcd=True))},
    ],
)
def test_no_request_is_made_that_is_bound_to_fail(scene: Scene, seen) -> None:
    scene.quiet_round(C, **seen)
    assert scene.agents[C].new_clients.pid is None


def test_a_handshake_without_an_answer_is_not_blamed_on_a_certificate(scene: Scene) -> None:
    scene.quiet_round(C, tls=local_tls(client_refusal=Refusal("no handshake in time", unanswered=True)))
    s = scene.summary()
    assert s.verdict == f"Degraded: new clients cannot connect to {C}: no handshake in time."
    assert "certificate" not in s.todo
    requests(scene, OUT_OF_FILES)
    [problem] = scene.summary().problems
    assert "too many open files" in problem.what
