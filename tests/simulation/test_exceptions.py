"""The daemon's loop on a simulated cluster, with an exception raised in a chosen function.

A profile hook raises it, so the code under test is the unchanged code.
"""

import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import timedelta
from types import FrameType

import pytest

from agent.decide.membership.removal import remove_terminated_member
from agent.loop.act import act
from agent.loop.observe import observe
from agent.loop.rounds import MAX_FAILED_ROUNDS, TooManyFailedRounds, run, run_round
from agent.model.containment import Where
from agent.model.decision.actions import Outcome, RemoveMember, StartEtcd, Wait
from agent.model.decision.reasons import Blocker
from agent.model.memory import remember
from agent.model.round import Round
from agent.safety.checks import failed_checks
from tests.simulation.scenes.scenarios import Begin, a_follower, whole
from tests.simulation.simulator.agents import Agent
from tests.simulation.simulator.fakes.fake_services import SimClock, SimMetadata
from tests.simulation.simulator.sim import Sim

Function = Callable[..., object]
PLACES: dict[Function, Where] = {
    observe: Where.ROUND,
    remember: Where.ROUND,
    remove_terminated_member: Where.RULE,
    failed_checks: Where.SAFETY_CHECK,
    act: Where.ACTION,
}


class Bug(Exception):
    pass


def arm(function: Function | None, at: str = "call") -> None:
    """Raise at the next call of the function, or at its next return. Python removes a hook that has raised."""

    def hook(frame: FrameType, event: str, _: object) -> None:
        if function is not None and event == at and frame.f_code is function.__code__:
            raise Bug

    sys.setprofile(None if function is None else hook)


@contextmanager
def raising(function: Function | None, at: str = "call") -> Iterator[None]:
    arm(function, at)
    try:
        yield
    finally:
        arm(None)


class SleepingClock(SimClock):
    def sleep(self, duration: timedelta) -> None:
        self.sim.now += duration
        self.sim.raft.pass_time()  # a follower that stood still would count as stalled


@dataclass
class Daemon:
    """One agent's loop, while the other agents stand still."""

    agent: Agent
    rounds: list[Round] = field(default_factory=list)
    caught: list[Where] = field(default_factory=list)

    def run(self, bugs: Sequence[Function | None]) -> None:
        """Run one round per entry, and raise in the entry's function."""
        agent, left = self.agent, list(bugs)

        def tell(played: Round | Exception) -> None:
            self.rounds += [played] if isinstance(played, Round) else []
            agent.effects = 0
            left.pop(0)
            arm(left[0] if left else None)

        clients, agent.effects = replace(agent.clients, clock=SleepingClock(agent)), 0
        with raising(left[0]):
            run(
                clients,
                agent.policy,
                clients.metadata.me(),
                tell,
                lambda: not left,
                agent.memory,
                on_exception=self.catch,
            )

    def catch(self, where: Where, error: Exception) -> None:
        if not isinstance(error, Bug):
            raise error
        self.caught.append(where)


@pytest.fixture
def sim(begin: Begin) -> Sim:
    """A follower has just been terminated."""
    sim = whole(begin, 0)
    sim.terminate(a_follower(sim))
    return sim


@pytest.mark.parametrize("function", PLACES)
def test_failed_rounds_change_nothing_and_end_the_agent(sim: Sim, function: Function) -> None:
    daemon = Daemon(sim.leader_agent())
    with pytest.raises(TooManyFailedRounds):
        daemon.run([function] * 20)
    assert daemon.caught == [PLACES[function]] * MAX_FAILED_ROUNDS
    assert len(sim.voters()) == 3


@pytest.mark.parametrize("function", PLACES)
def test_timers_are_kept_and_repairs_go_on(sim: Sim, function: Function) -> None:
    daemon, since = Daemon(sim.leader_agent()), sim.leader_agent().memory.etcd.serving_since
    daemon.run(([function] * (MAX_FAILED_ROUNDS - 1) + [None]) * 2 + [None] * 20)
    assert since is not None
    assert {each.memory.etcd.serving_since for each in daemon.rounds} == {since}
    assert len(sim.voters()) == 2


def test_an_exception_in_a_safety_check_rejects_the_action(sim: Sim) -> None:
    daemon = Daemon(sim.leader_agent())
    daemon.run([failed_checks] * (MAX_FAILED_ROUNDS - 1))
    removals = [each for each in daemon.rounds if isinstance(each.decided.action, RemoveMember)]
    assert {each.decision.action for each in removals} == {Wait(Blocker.SAFETY_CHECK)}


def test_an_exception_in_a_read_makes_only_that_fact_unknown(sim: Sim) -> None:
    daemon = Daemon(sim.leader_agent())
    daemon.run([SimMetadata.spot_notice] * 60)
    assert daemon.caught.count(Where.READ) == len(daemon.caught) > MAX_FAILED_ROUNDS
    assert "spot" in daemon.rounds[-1].observation.failed_reads()
    assert len(sim.voters()) == 2


def test_starts_that_raise_are_not_crashes_of_etcd(begin: Begin) -> None:
    sim = whole(begin, 0)
    daemon = Daemon(sim.leader_agent())
    sim.kill_etcd(daemon.agent.name)
    daemon.run([type(daemon.agent.clients.host).start] * 9)
    starts = [each for each in daemon.rounds if isinstance(each.decision.action, StartEtcd)]
    assert len(starts) > 2
    assert {(each.result.outcome, each.memory.etcd.quick_exits) for each in starts} == {(Outcome.MAYBE, 1)}


def test_an_effect_that_landed_before_the_exception_is_not_repeated(sim: Sim) -> None:
    agent, outcomes = sim.leader_agent(), []
    with raising(type(agent.clients.etcd).remove, at="return"):
        for _ in range(20):
            sim.now, agent.effects = sim.now + timedelta(seconds=3), 0
            played = run_round(
                agent.clients, agent.clients.metadata.me(), agent.memory, agent.policy, Daemon(agent).catch
            )
            agent.memory = played.memory
            outcomes += [played.result.outcome] if isinstance(played.decision.action, RemoveMember) else []
    assert (outcomes, len(sim.voters())) == ([Outcome.MAYBE], 2)


@pytest.mark.parametrize("function", [*PLACES, SimMetadata.spot_notice])
def test_the_simulation_itself_fails_on_any_exception(sim: Sim, function: Function) -> None:
    with raising(function), pytest.raises(Bug):
        sim.run(30)
