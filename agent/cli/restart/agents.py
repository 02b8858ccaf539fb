"""Asks the cluster's agents, on their HTTP ports, what `restart` needs to know."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Protocol

from agent.cli.restart.plan import BY_HAND
from agent.cli.shared.on_an_instance import session_line
from agent.model.faults import Unavailable, try_read
from agent.model.known import Unknown, UnknownReason
from agent.settings.kinds import Address
from agent.summary.document import summary_in
from agent.summary.values import AgentState, Summary
from agent.summary.views import AgentAnswer
from agent.wiring.place import may_be_an_instance
from agent.wiring.status_client import ask_for_view, read_agent_status

if TYPE_CHECKING:
    from agent.wiring.clients import Wiring

MOST_ASKED = 8
"""For a summary. A fleet may have hundreds of instances, and the oldest are usually the members."""


class Agents(Protocol):
    """The HTTP ports of the cluster's agents."""

    def summary(self) -> Summary:
        """Return a new summary. Raise Unavailable if no agent gives one."""
        ...

    def view(self, instance: str, *, prompt: bool = False) -> AgentAnswer:
        """Ask one agent for its view. With `prompt`, its next round reads the request for a restart."""
        ...


class HttpAgents:
    """`Agents` on the instances that EC2 lists when the command begins."""

    def __init__(self, clients: Wiring) -> None:
        self._settings = settings = clients.settings
        up = sorted(clients.cloud.fleet(frozenset(), False).up_with_agent, key=lambda each: each.launched_at)
        # On a dual-stack instance, etcd may use IPv6 while the agent listens only on IPv4.
        ipv4 = {} if ":" in settings.http.listen.host else clients.cloud.others
        addresses = ((each.id, each.private_ip) for each in up if each.private_ip)
        self._addresses: dict[str, str] = {name: ipv4.get(ip, ip) if ":" in ip else ip for name, ip in addresses}
        self._asked = list(self._addresses)[:MOST_ASKED]

    def summary(self) -> Summary:
        """Ask the agent that answered last, and then the others."""
        states = []
        for instance in self._asked:
            answer = self.view(instance)
            if answer.state is AgentState.RUNNING and (found := self._summary_of(instance)):
                self._asked.sort(key=instance.__ne__)
                return found
            states.append(answer.state)
        raise Unavailable(UnknownReason.UNREACHABLE, self._why_none(states))

    def _summary_of(self, instance: str) -> Summary | None:
        http = self._settings.http
        there = replace(self._settings, http=replace(http, listen=Address(self._addresses[instance], http.listen.port)))
        status = try_read(partial(read_agent_status, there, fresh=True))
        return None if isinstance(status, Unknown) else summary_in(status)

    def _why_none(self, states: Sequence[AgentState]) -> str:
        if not states:
            return "EC2 lists no running instance of the cluster"
        if AgentState.OLDER in states:
            return f"the agents are too old for this command: upgrade them, or run {BY_HAND}"
        fix = "see `status`"
        if not may_be_an_instance(self._settings):
            fix = f"without a route, run `restart` on an instance: {session_line(self._settings)}"
        return f"no agent answers on port {self._settings.http.listen.port}; {fix}"

    def view(self, instance: str, *, prompt: bool = False) -> AgentAnswer:
        """An address may have passed to another instance."""
        if instance in self._addresses:
            answer = ask_for_view(self._settings, self._addresses[instance], query="?restart" if prompt else "")
            if answer.view is None or answer.view.instance == instance:
                return answer
        return AgentAnswer(AgentState.UNKNOWN)
