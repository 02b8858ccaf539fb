"""Single requests to S3, of which `Faults.s3_fails` get a 503. The product's retry policy repeats them.

Every other fault of a fake client stands for the outcome of a call after its retries.

Retry pauses are added up. They pass before the round's write to S3, or else before the next round or task step. Rounds
nest on one stack, so if each pause passed at once, an agent would also wait for the pauses of all others.
"""

from datetime import timedelta

from agent.aws.retries import Retries
from agent.model.faults import Unavailable
from agent.model.known import UnknownReason
lazy from tests.simulation.simulator.agents import Agent


class S3Requests:
    """The requests of one agent process. A call returns once S3 has accepted them, or raises Unavailable."""

    def __init__(self, agent: Agent) -> None:
        self._agent, self._sim = agent, agent.sim
        self._paused = timedelta(0)
        self._retries = Retries(self._pause, lambda: self._paused / timedelta(seconds=1), self._sim.random.random)

    def call(self, requests: int = 1) -> None:
        """Make requests with the retries of `Aws.call`."""
        for _ in range(requests if self._agent.faults.s3_fails else 0):
            self._retries.call(self._attempt)

    def transfer(self, requests: int) -> None:
        """Make requests with the retries of the snapshot client."""
        for _ in range(requests if self._agent.faults.s3_fails else 0):
            self._transfer(1)

    def _transfer(self, attempt: int) -> None:
        try:
            self._attempt()
        except Unavailable:
            seconds = self._retries.transfer_retry_delay(attempt)
            if seconds is None:
                raise
            self._pause(timedelta(seconds=seconds))
            self._transfer(attempt + 1)
        else:
            self._retries.answered()

    def _attempt(self) -> None:
        if self._sim.random.random() < self._agent.faults.s3_fails:
            self._agent.calls["s3-503"] += 1
            raise Unavailable(UnknownReason.THROTTLED, "s3: 503 SlowDown")

    def _pause(self, duration: timedelta) -> None:
        self._paused += duration

    def wait(self) -> None:
        """Let the pauses pass before a write, so that it is as late and its facts are as old as on AWS."""
        if self._paused and self._sim.can_go_on:
            self._sim.go_on_without(self._agent, self.take_pauses().total_seconds())

    def take_pauses(self) -> timedelta:
        """Return and reset the accumulated pauses. The caller lets that time pass."""
        paused, self._paused = self._paused, timedelta(0)
        return paused
