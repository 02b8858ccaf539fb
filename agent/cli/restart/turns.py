"""Restarts one member after another: asks its agent through the bucket, and waits until the new etcd serves.

The agents stop and start etcd, and transfer the leadership. So the command needs no access to etcd, and a command that
dies leaves no member down.

The bucket has room for one *request*, which names the etcd process that is to restart. A member's *turn* has these
steps, and each poll finds from the agents' answers which of them applies:

1. While the old process works, keep the request in the bucket.
2. Wait until a new process serves.
3. Wait until that process has served for `HEALTHY_FOR`.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import partial
from typing import NamedTuple

from agent.bucket.client import S3Bucket
from agent.cli.restart import plan
from agent.cli.restart.agents import Agents, notices_of_members
from agent.cli.shared import console
from agent.cli.shared.recording import changed
from agent.cli.shared.waiting import wait_for
from agent.decide.upkeep.certificates import HEALTHY_FOR
from agent.interfaces import Clock
from agent.model.bucket.restart_request import LAPSES_AFTER_SECONDS, RestartRequest
from agent.model.commands import PROGRAM, Options, command_line
from agent.model.faults import CallError, Refused
from agent.model.ids import Nonce
from agent.model.units import duration
from agent.summary.values import AgentState, Role, Summary
from agent.summary.views import AgentView

RENEW_AFTER_SECONDS = LAPSES_AFTER_SECONDS / 3
"""A request lapses, so that a killed command's request ends. A running command writes it again well before that."""


class _Serving(NamedTuple):
    """A restarted etcd that has served in every poll so far."""

    process: str
    since: datetime


class _GiveUp(Exception):
    """Waiting cannot help. It is no CallError, because `wait_for` tries again after those."""


def why_busy(found: RestartRequest | None, own: Nonce | None = None) -> str:
    """Return why this run must wait if the request in force, `found`, is another run's. Otherwise return ""."""
    if found is None or found.nonce == own:
        return ""
    return f"{found.who} runs `restart` too; if that command was killed, try again in {LAPSES_AFTER_SECONDS} s"


@dataclass
class Turns:
    """One run of the command. The caller calls `run` once, and then reads `restarted` and `gone`."""

    agents: Agents
    bucket: S3Bucket
    clock: Clock
    who: str  # the operator
    nonce: Nonce  # identifies this run's requests in the bucket
    timeout: timedelta  # for each member's turn
    same_cluster: Options  # the options that a printed command repeats
    summary: Summary  # the one that was read last

    # The progress of the run
    restarted: list[plan.Target] = field(default_factory=list)
    gone: list[plan.Target] = field(default_factory=list)  # they left the cluster before their restart had ended
    _asked: list[plan.Target] = field(default_factory=list)  # so that each request is recorded once for `history`
    _serving: _Serving | None = None  # of the member whose turn it is

    def run(self, targets: Sequence[plan.Target]) -> None:
        """Restart them all. If that ends early, say how to go on, and raise a CallError or KeyboardInterrupt."""
        remaining = list(targets)
        try:
            while remaining:
                target = plan.next_of(remaining, self.summary)
                console.note(f"[{len(targets) - len(remaining) + 1}/{len(targets)}] {target.instance}")
                self._serving = None
                # `wait_for` polls until the list is empty. It retries after a CallError, and raises at the timeout.
                wait_for(partial(self._poll, target), self.clock, self.timeout, self._how_to_go_on(remaining))
                remaining.remove(target)
        except _GiveUp as error:
            raise Refused(f"{error}. {self._how_to_go_on(remaining)}") from None
        except KeyboardInterrupt:
            console.note(f"Interrupted. A restart that has begun finishes by itself. {self._how_to_go_on(remaining)}")
            raise
        finally:
            self._withdraw()

    def _poll(self, target: plan.Target) -> list[str]:
        """Take the next step for this member, and return what it waits for. An empty list ends its turn."""
        # The new etcd must serve in every poll for `HEALTHY_FOR`. So clear the time, and set it again only in step 3:
        # a read that raises, or an earlier return, then starts that wait again.
        serving = self._serving
        self._serving = None

        # Read the summary after the view. Otherwise the old process's health could pass for that of the new one.
        answer = self.agents.view(target.instance)
        summary = self.summary = self.agents.summary()
        row = plan.row_of(target, summary)
        view = answer.view
        if plan.has_left(target, summary):
            console.note(f"{target.instance} has left the cluster, and is skipped")
            self.gone.append(target)
            return []

        # Without a row and a running agent's view, no step can be told. Wait for them, until the timeout.
        if row is None or view is None or answer.state is not AgentState.RUNNING:
            return [f"waiting for the agent on {target.instance} ({answer.state}); see `status`"]

        # 1. The old process still works: ask for the restart.
        if view.restart.process == target.process and row.works:
            return [self._ask(target, view, leads=row.role is Role.LEADER)]

        # 2. etcd is stopping, down or catching up, or the old process has ceased to work.
        if not view.restart.process or not plan.serves(row, summary):
            return [f"waiting until etcd on {target.instance} serves again{_trouble(view)}"]

        # 3. A new process serves. It must go on doing so before the next member stops.
        now = self.clock.now()
        if serving is None or serving.process != view.restart.process:
            serving = _Serving(view.restart.process, now)
        self._serving = serving
        if now - serving.since < HEALTHY_FOR:
            return [f"etcd on {target.instance} has restarted; waiting until it has served for {duration(HEALTHY_FOR)}"]

        self.restarted.append(target)
        return []

    def _ask(self, target: plan.Target, view: AgentView, *, leads: bool) -> str:
        """Ask the agent for the restart, unless the cluster cannot spare the member now. Return what is awaited."""
        # An obstacle needs an operator, so give up. The reasons below may pass by themselves, so wait for those.
        if view.restart.obstacle:
            raise _GiveUp(plan.would_stay_down(target.instance, view.restart.obstacle))

        noticed = notices_of_members(self.agents, self.summary).found
        if why := plan.why_not_now(self.summary, [target.instance], noticed):
            return f"waiting: {why}"

        # The request names one etcd process. So only its agent acts on it, and only once.
        self._keep_in_force(RestartRequest(target.process, self.who, self.nonce))
        if target not in self._asked:
            self._asked.append(target)
            changed("restart", f"`restart` asked the agent on {target.instance} to restart etcd")

        # Make the agent read the request at once. What it answers shows only in the view of the next poll.
        self.agents.view(target.instance, prompt=True)
        if view.restart.delay:  # what the agent itself waits for, before it stops etcd
            return f"the agent on {target.instance} waits: {view.restart.delay}"

        what = "transfer the leadership, and restart etcd" if leads else "restart etcd"
        return f"asking the agent on {target.instance} to {what}{_trouble(view)}"

    def _keep_in_force(self, request: RestartRequest) -> None:
        """Write the request, unless the bucket has it already and it needs no renewal. Give up at another run's.

        The request is no lock, because the read and the write are separate. In a rare race, two runs can stop two
        members. That costs seconds without a quorum, and no data.
        """
        try:
            in_force = self.bucket.restart_request()
            if why := why_busy(in_force, self.nonce):
                raise _GiveUp(why)
            # The comparison of two requests ignores their ages.
            if in_force is None or in_force != request or in_force.age_seconds >= RENEW_AFTER_SECONDS:
                self.bucket.request_restart(request)
        except Refused as refusal:  # as for a missing permission. `wait_for` would retry that until the timeout
            raise _GiveUp(str(refusal)) from None

    def _withdraw(self) -> None:
        """Withdraw this run's request. A failure is ignored, because the request lapses anyway."""
        with suppress(CallError):
            in_force = self.bucket.restart_request()
            if in_force is not None and in_force.nonce == self.nonce:
                self.bucket.request_restart(None)

    def _how_to_go_on(self, remaining: Sequence[plan.Target]) -> str:
        """Return the end of a failure's message: what has restarted, and the command that restarts the rest."""
        done = ", ".join(target.instance for target in self.restarted) or "none"
        names = (target.instance for target in remaining)
        command = command_line(PROGRAM, "restart", *names, options=self.same_cluster)
        return f"Restarted: {done}. To go on, run `{command}`"


def _trouble(view: AgentView) -> str:
    """Return what the agent waits for or alerts about, as a suffix. "" if it does neither."""
    is_untroubled = view.activity.entry is None  # only a wait or an alert has an entry in the runbook
    return "" if is_untroubled else f" (its agent says: {view.activity.because})"
