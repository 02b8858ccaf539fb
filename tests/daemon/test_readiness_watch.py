"""`/readyz` follows the local etcd, whatever the rounds do."""

from dataclasses import dataclass, field, replace

import pytest

from agent.daemon.readiness_watch import ReadinessWatch
from agent.model.containment import reraise
from agent.model.host.tls import Refusal
from agent.telemetry.metrics import Metrics
from agent.telemetry.reporter import Reporter
from agent.telemetry.status import Verdict
from tests.kit.examples import cluster
from tests.kit.examples.cluster import LONG_AGO, TIMEOUT, B, Example, for_each
from tests.kit.examples.rounds import DENIED, POLICY, round_of

SERVES, HANGS, STUCK = (True, "it serves"), (False, "it hangs"), (False, "no progress")
HEALTHY = cluster.a_healthy_three(B)


@dataclass
class Agent:
    """The parts around the watch."""

    etcd: Verdict | None = SERVES
    loop: Verdict = (True, "it beats")
    address: str | None = "10.0.0.2"
    asked: list[str] = field(default_factory=list)
    reporter: Reporter = field(default_factory=lambda: Reporter(POLICY, Metrics(version="0", rules=[], blockers=[])))

    def after(self, example: Example) -> Agent:
        self.reporter.report_round(replace(round_of(example.observed), memory=example.memory))
        return self

    def watch(self) -> ReadinessWatch:
        watch = ReadinessWatch(self._ask, self.reporter, lambda: self.loop, reraise, self.address)
        watch.check()
        return watch

    def readyz(self) -> Verdict:
        return self.watch().ready()

    def _ask(self, address: str) -> Verdict | None:
        self.asked.append(address)
        return self.etcd


def test_it_passes_before_the_first_round_has_ended() -> None:
    assert Agent().readyz() == SERVES


def test_it_passes_while_a_round_waits_for_minutes() -> None:
    assert Agent(loop=STUCK).after(HEALTHY).readyz() == SERVES


def test_the_check_for_alarms_also_needs_an_agent_that_works() -> None:
    locked_out = Agent().after(HEALTHY.seeing(membership=TIMEOUT))
    agents = (Agent().after(HEALTHY), Agent(), Agent(loop=STUCK).after(HEALTHY), locked_out)
    assert [each.watch().ready_by_round()[0] for each in agents] == [True, False, False, False]


def test_it_passes_after_a_lost_round() -> None:
    agent = Agent().after(HEALTHY)
    agent.reporter.record_failed_round(KeyError())
    assert agent.readyz() == SERVES


@for_each(
    it_met_an_election=HEALTHY.seeing(membership=TIMEOUT),
    the_agent_is_locked_out=HEALTHY.seeing(local=DENIED, membership=DENIED),
    systemd_did_not_answer=HEALTHY.seeing(process=TIMEOUT, local=TIMEOUT, membership=TIMEOUT),
)
def test_it_passes_after_a_round_that_could_not_read_etcd(example: Example) -> None:
    assert Agent().after(example).readyz() == SERVES


def test_it_fails_for_a_hung_etcd_before_the_next_round_ends() -> None:
    assert Agent(etcd=HANGS).after(HEALTHY).readyz() == HANGS


@for_each(
    terminating=HEALTHY.remembering(group_terminates_since=LONG_AGO),
    fenced=cluster.a_fenced_member(running=True),
    learner=cluster.a_learner(),
    new_clients_cannot_connect=HEALTHY.seeing(tls=cluster.local_tls(client_refusal=Refusal("bad certificate"))),
)
def test_etcd_cannot_overrule_a_reason_to_avoid_the_member(example: Example) -> None:
    agent = Agent().after(example)
    agent.reporter.record_failed_round(KeyError())
    assert not agent.readyz()[0]
    assert agent.asked == []


def test_a_new_reason_counts_before_the_next_check() -> None:
    agent = Agent().after(HEALTHY)
    watch = ReadinessWatch(lambda _: SERVES, agent.reporter, lambda: agent.loop, reraise, agent.address)
    watch.check()
    agent.after(HEALTHY.remembering(group_terminates_since=LONG_AGO))
    assert "is terminating" in watch.ready()[1]


@pytest.mark.parametrize("unknown", ["etcd", "address"])
def test_the_rounds_decide_if_etcd_cannot_tell(unknown: str) -> None:
    agent = Agent(etcd=None) if unknown == "etcd" else Agent(address=None)
    assert agent.readyz() == (False, "no round has ended yet")
    assert agent.after(HEALTHY).readyz()[0]
    agent.loop = STUCK
    assert agent.readyz() == STUCK


def test_a_check_that_raises_leaves_no_stale_answer() -> None:
    answers, raised = [SERVES], list[Exception]()
    agent = Agent()
    watch = ReadinessWatch(
        lambda _: answers.pop(), agent.reporter, lambda: agent.loop, lambda _, error: raised.append(error), "10.0.0.2"
    )
    watch.check()
    assert watch.ready() == SERVES
    watch.check()
    assert (watch.ready()[0], len(raised)) == (False, 1)
