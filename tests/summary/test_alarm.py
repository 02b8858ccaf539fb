"""Which problems raise the CloudWatch alarm, and what each agent sends. No operator looks at these summaries."""

import logging
from collections.abc import Mapping
from dataclasses import replace
from datetime import timedelta
from functools import partial

import pytest

from agent.daemon.alarm_sender import AlarmSender, pause_after
from agent.model.aws.alarm import Metric
from agent.model.aws.fleet import InstanceState
from agent.model.decision.advice import repair, wait
from agent.model.faults import CallError, Refused, Unavailable
from agent.model.hold import Hold
from agent.model.ids import InstanceId
from agent.model.known import Denial, UnknownReason
from agent.summary.alarm import OUTDATED_AFTER, alarming
from agent.summary.problem_kinds import Alarm, Kind
from agent.summary.values import Health, Problem
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B, C, D
from tests.summary.scene import Scene

FULL = ("memberID:12 alarm:NOSPACE ",)
WAIT = wait("the agents", "repair it", timedelta(minutes=10))
WARNING = Kind.AUTHORITY_DUE.problem("the CA expires in a year", degrades=False)
REPLACEMENT = Kind.MEMBER_MISSING.problem("a member is silent").advising(WAIT)


def counts(scene: Scene, problem: Problem) -> bool:
    return bool(alarming(replace(scene.summary(), problems=(problem,))))


def labels(scene: Scene) -> list[str | None]:
    return [each.label for each in alarming(scene.summary(watched=False))]


@pytest.mark.parametrize(
    "kind",
    [
        Kind.DATABASE_FULL,
        Kind.DISK_LOW,
        Kind.ARCHIVE_BEHIND,
        Kind.SNAPSHOT_OLD,
        Kind.RESTORE_TEST_FAILED,
        Kind.CERTIFICATE_DUE,
        Kind.AUTHORITY_DUE,
        Kind.CLIENT_CERTIFICATE_DUE,
        Kind.CANNOT_HEAL,
        Kind.NO_QUORUM,
    ],
)
def test_these_count_even_if_they_do_not_degrade_or_the_agents_work_on_them(scene: Scene, kind: Kind) -> None:
    assert counts(scene, kind.problem("trouble", degrades=False).advising(WAIT))


def test_each_kind_is_judged_by_its_own_row_whatever_entry_it_links(scene: Scene) -> None:
    for kind in Kind:
        problem = kind.problem("trouble", cause_entry=Kind.ON_HOLD.entry if kind.label else None)
        problem = problem.advising(repair("repair it"))
        assert counts(scene, problem) == (kind.value.alarm is not Alarm.NEVER), kind
    assert not counts(scene, Kind.CANNOT_HEAL.explaining(Kind.LACKS_VOTERS.problem("2 of 3")).advising(WAIT))


def test_a_recovery_counts_only_if_there_is_something_to_check(scene: Scene) -> None:
    restored = Kind.NEW_GENERATION.problem("running on restored data")
    assert not counts(scene, restored)
    assert counts(scene, restored.advising(repair("check whether writes were lost")))


def test_a_hold_does_not_count(scene: Scene) -> None:
    scene.passes(1)
    scene.quiet_round(B, hold=Hold("alice", "maintenance", NOW))
    assert scene.exported() == {"waiting-hold"}
    assert labels(scene) == []


def test_a_replacement_counts_only_once_it_is_overdue(scene: Scene) -> None:
    scene.loses(C, InstanceState.TERMINATED)
    scene.summary()  # it reads the fleet, as a round would
    for _ in range(10):
        assert labels(scene) == []
        scene.passes(61)
    assert "EtcdMemberMissing" in labels(scene)


class Agents:
    """The scene's senders, on a CloudWatch that does not answer the instances in `cut_off`."""

    def __init__(self, scene: Scene) -> None:
        self.scene = scene
        self.cut_off: set[InstanceId] = set()
        self.error: CallError = Unavailable(UnknownReason.TIMEOUT, "no answer")  # for those instances
        self._sent: dict[InstanceId, int] = {}
        self._senders: dict[InstanceId, AlarmSender] = {}

    def minute(self) -> dict[InstanceId, int]:
        """Let a minute pass, with the summaries of a healthy cluster. Return the value that each agent has sent."""
        running = [each for each in self.scene.agents if each not in self.scene.states]
        for _ in range(2):
            self.scene.passes(30)
            for name in running:
                self.scene.summary(name, watched=False)
        return self.turn(*running)

    def turn(self, *names: InstanceId) -> dict[InstanceId, int]:
        self._sent = {}
        for name in names:
            self._senders.setdefault(name, self._new_sender(name)).once()
        return self._sent

    def _new_sender(self, name: InstanceId) -> AlarmSender:
        return AlarmSender(self.scene.agents[name], partial(self._send, name), lambda: self.scene.now)

    def _send(self, name: InstanceId, values: Mapping[Metric, float]) -> None:
        self.scene.passes(0.01)
        if name in self.cut_off:
            raise self.error
        self._sent[name] = int(values[Metric.NEEDS_OPERATOR])


@pytest.fixture
def agents(scene: Scene) -> Agents:
    """The database is full, and only the leader's agent has read the group's tag."""
    found = Agents(scene)
    scene.reads_alarm_tag(A, is_on=True)
    scene.reports(A, errors=FULL)
    return found


@pytest.fixture
def healthy(scene: Scene) -> Agents:
    found = Agents(scene)
    scene.reads_alarm_tag(A, is_on=True)
    return found


def test_each_agent_of_a_healthy_cluster_sends_0_in_every_minute(healthy: Agents) -> None:
    assert [healthy.minute() for _ in range(3)] == [{A: 0, B: 0, C: 0}] * 3


@pytest.mark.parametrize(
    ("problems", "value"),
    [
        ([WARNING], 1),
        ([WARNING, Kind.DATABASE_FULL.problem("full")], 2),
        ([REPLACEMENT], 0),
        ([REPLACEMENT, WARNING], 1),
    ],
)
def test_only_a_problem_that_needs_an_operator_and_degrades_is_urgent(
    healthy: Agents, problems: list[Problem], value: int
) -> None:
    summary = healthy.scene.summary(watched=False)
    healthy.scene.agents[summary.instance].summary = replace(summary, problems=tuple(problems))
    assert healthy.turn(summary.instance) == {summary.instance: value}


@pytest.mark.parametrize(
    ("error", "step"),
    [
        (Unavailable(UnknownReason.TIMEOUT, "no answer"), "the VPC endpoint `monitoring`"),
        (Unavailable(UnknownReason.UNREACHABLE, "no such name"), "the VPC endpoint `monitoring`"),
        (Refused("denied", denial=Denial(role_can_help=True)), "RaiseAlarm"),
        (Refused("denied", denial=Denial(role_can_help=False)), "change the policy"),
        (Unavailable(UnknownReason.OURS, "expired"), "has the error"),
    ],
)
def test_status_names_a_failing_call_until_a_retry_succeeds(healthy: Agents, error: CallError, step: str) -> None:
    healthy.cut_off, healthy.error = {C}, error
    assert [healthy.minute() for _ in range(2)] == [{A: 0, B: 0}] * 2
    summary = healthy.scene.summary(B)
    assert summary.verdict.startswith(f"Healthy, but {C} cannot raise the CloudWatch alarm: ")
    assert step in summary.todo
    assert summary.health is Health.HEALTHY
    assert healthy.scene.exported() == set()

    healthy.cut_off = set()
    assert healthy.minute() == {A: 0, B: 0, C: 0}
    assert healthy.scene.summary(B).problems == ()


def test_without_the_tag_a_failure_is_no_problem(healthy: Agents) -> None:
    healthy.cut_off = {A, B, C}
    healthy.minute()
    assert "3 agents cannot raise" in healthy.scene.summary().verdict
    healthy.scene.reads_alarm_tag(A, is_on=False)
    assert healthy.scene.summary().problems == ()


def test_without_the_tag_nothing_is_sent(agents: Agents) -> None:
    assert agents.minute()
    agents.scene.reads_alarm_tag(A, is_on=False)
    assert agents.minute() == {}


def test_a_full_database_is_urgent_until_the_repair_and_is_logged_once(
    agents: Agents, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "agent.daemon")
    assert [agents.minute() for _ in range(3)] == [{A: 2, B: 2, C: 2}] * 3
    agents.scene.reports(A)
    assert agents.minute() == {A: 0, B: 0, C: 0}
    assert caplog.messages == ["the alarm's metric is sent"] * 3


def test_an_agent_that_cannot_send_warns_once(agents: Agents, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.WARNING, "agent.daemon")
    agents.cut_off = {B, C}
    assert [agents.minute() for _ in range(3)] == [{A: 2}] * 3
    assert caplog.messages == ["the alarm's metric cannot be sent"] * 2


def test_an_outdated_summary_sends_nothing(agents: Agents) -> None:
    agents.minute()
    agents.scene.passes(OUTDATED_AFTER.total_seconds() + 1)
    assert agents.turn(A, B, C) == {}


def test_an_agent_without_a_summary_sends_nothing(agents: Agents) -> None:
    assert agents.turn(A) == {}


def test_an_instance_without_a_row_sends_nothing(agents: Agents) -> None:
    scene = agents.scene
    scene.plays(ex.a_healthy_three(A).seeing(me=ex.me(D)))
    assert alarming(scene.summary(D, watched=False))
    assert not scene.agents[D].is_listed()
    assert agents.turn(D) == {}


@pytest.mark.parametrize(("second", "pause"), [(0, 90), (29.9, 60.1), (30, 60), (37, 53), (59, 31)])
def test_each_turn_is_in_the_middle_of_the_next_minute(second: float, pause: float) -> None:
    now = NOW.replace(second=0) + timedelta(seconds=second)
    assert pause_after(now).total_seconds() == pytest.approx(pause, abs=0.001)
