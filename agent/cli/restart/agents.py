"""Asks the cluster's agents, on their HTTP ports, what `restart` needs to know."""

from collections.abc import Sequence
from typing import Protocol

from agent.cli.restart.plan import members_of
from agent.cli.shared.remote_cluster import ask_agents, read_fleet
from agent.cli.shared.spot_notices import Notices, read_notices
from agent.model.faults import Unavailable
from agent.model.known import Unknown, UnknownReason
from agent.summary.display.document import summary_in, without_summary
from agent.summary.values import AgentState, Summary
from agent.summary.views import AgentAnswer
from agent.wiring.clients import Wiring
from agent.wiring.status_client import ask_for_view, operators_patience


class Agents(Protocol):
    """The HTTP ports of the cluster's agents. `HttpAgents` is the real implementation, and tests pass their own."""

    def summary(self) -> Summary:
        """Return a new summary from the best informed agent. Raise Unavailable if there is none."""
        ...

    def view(self, instance: str, *, prompt: bool = False) -> AgentAnswer:
        """Ask one agent for its view. A failure raises nothing, and shows in the answer's `state`.

        `prompt` also makes the agent read the bucket's restart request in its next round.
        """
        ...

    def spot_notices(self, instances: Sequence[str]) -> Notices:
        """Ask these agents for their spot interruption notices, which neither EC2 nor another agent knows."""
        ...


class HttpAgents:
    """`Agents` on the instances that EC2 lists when the command begins."""

    def __init__(self, clients: Wiring) -> None:
        self._settings = clients.settings
        self._fleet = read_fleet(clients)  # if this is Unknown, `summary` raises with the reason
        up = () if isinstance(self._fleet, Unknown) else self._fleet.up
        # By instance ID. `summary` corrects an address if that instance's agent answers at its other one.
        self._addresses: dict[str, str] = {instance.id: instance.private_ip for instance in up if instance.private_ip}
        self._has_asked = False  # whether `summary` has been called

    def summary(self) -> Summary:
        # The first time, wait for every agent, to learn at which address each answers: an instance may have two.
        asked = ask_agents(self._settings, self._fleet, fresh=True, every=not self._has_asked)
        self._has_asked = True
        self._addresses |= asked.addresses

        # `deciding` is the status of the best informed agent that has answered.
        if (status := asked.deciding) is None:
            raise asked.failure(self._settings, "restart")
        if (new_summary := summary_in(status)) is None:
            raise Unavailable(UnknownReason.FAILED, without_summary(status))
        return new_summary

    def view(self, instance: str, *, prompt: bool = False) -> AgentAnswer:
        if instance in self._addresses:
            address = self._addresses[instance]
            timeout_seconds = operators_patience(self._settings)
            answer = ask_for_view(self._settings, address, timeout_seconds, query="?restart" if prompt else "")
            # The address may have passed to another instance, whose view must not count.
            if answer.view is None or answer.view.instance == instance:
                return answer

        # The instance has no known address, or another instance has answered there.
        return AgentAnswer(AgentState.UNKNOWN)

    def spot_notices(self, instances: Sequence[str]) -> Notices:
        return read_notices(self._settings, {instance: self._addresses.get(instance) for instance in instances})


def notices_of_members(agents: Agents, summary: Summary) -> Notices:
    """Return the spot interruption notices of all members that have an agent, also of those that do not restart."""
    return agents.spot_notices([row.instance for row in members_of(summary)])
