"""Answers `/readyz` from a thread that asks the local etcd, so that the answer does not depend on the rounds.

A round may wait minutes for AWS, fail, or have its login to etcd refused. Clients must neither leave a healthy member
for that, nor stay on a hung one. The first row that applies decides:

    the last round found a reason to avoid this member   not ready
    etcd gave its own verdict                            that verdict
    etcd cannot tell, or its address is unknown          the last round's verdict, unless the loop is stuck

A reason to avoid a member holds even if its etcd serves reads. For example, the member is a learner or is fenced, its
instance is terminating, or new TLS connections to it fail.
"""

import threading
from collections.abc import Callable
from dataclasses import dataclass, field

from agent.model.containment import OnException, Where, attempt
from agent.telemetry.reporter import Reporter
from agent.telemetry.status import Verdict

INTERVAL_SECONDS = 1


@dataclass(slots=True)
class ReadinessWatch:
    """The source of `/readyz`. A `Verdict` is a pair: whether the check passes, and why."""

    ask_etcd: Callable[[str], Verdict | None]  # at an address, with a deadline; None if that etcd cannot tell
    reporter: Reporter  # has what the last round has found
    alive: Callable[[], Verdict]  # whether the loop makes progress
    on_exception: OnException
    address: str | None = None  # of the local etcd; None: not known yet
    _answer: Verdict | None = field(default=None, init=False)  # etcd's verdict at the last check; None: it gave none

    def run(self, stop: threading.Event, find_address: Callable[[], str | None]) -> None:
        """Ask etcd at each interval, until `stop` is set. `find_address` returns the address of a running etcd."""
        # `run.py` sets `address` once IMDS has answered. That may take long, and an etcd that an earlier run of the
        # agent has started may serve meanwhile. So begin with the address of that etcd.
        running_at = attempt(Where.TELEMETRY, find_address, self.on_exception)
        if isinstance(running_at, str) and self.address is None:
            self.address = running_at

        while not stop.is_set():
            self.check()
            stop.wait(INTERVAL_SECONDS)

    def check(self) -> None:
        """Ask etcd once. After an exception there is no answer, so that an old one cannot pass for current."""
        answer = attempt(Where.TELEMETRY, self._ask, self.on_exception)
        self._answer = None if isinstance(answer, Exception) else answer

    def _ask(self) -> Verdict | None:
        # Skip a member that is avoided anyway: a standby learner's etcd would log a warning for each check.
        return None if self.address is None or self.reporter.why_to_avoid() else self.ask_etcd(self.address)

    def ready(self) -> Verdict:
        """Return whether clients should use this member. It never waits."""
        if why := self.reporter.why_to_avoid():
            return False, why
        return self._answer or self.ready_by_round()  # only None falls through: a failing verdict is a non-empty tuple

    def ready_by_round(self) -> Verdict:
        """Return whether the member served the agent's last round. `/readyz?agent` shows this verdict alone.

        Unlike etcd's own verdict, it also fails if the loop is stuck, or if the agent cannot log in to etcd.
        """
        is_alive, why = self.alive()
        return self.reporter.ready() if is_alive else (is_alive, why)
