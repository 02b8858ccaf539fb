"""Builds the clients that the summary asks."""

from __future__ import annotations

from dataclasses import replace

from agent.aws.permissions import Feature, statements_for
from agent.daemon.summariser import Witnesses
from agent.etcd.files.largest_prefix import largest_prefix_in
from agent.host.disk import DataRoot
from agent.model.containment import OnException, reraise
from agent.settings.schema import Settings
from agent.summary.values import AgentState
from agent.summary.views import AgentAnswer
from agent.system.clock import SystemClock
from agent.system.routes import bind_address, routes
from agent.wiring.call_counter import NullCounter
from agent.wiring.clients import Wired, _etcd, cloud_client
from agent.wiring.iam_scope import iam_scope
from agent.wiring.status_client import ask_for_view


def witnesses(settings: Settings, wired: Wired, on_exception: OnException = reraise) -> Witnesses:
    """Return the clients that the summary asks. It has its own for etcd and EC2, so that it cannot block the loop."""
    only_ipv4 = ":" not in bind_address(settings.http.listen.host, routes())

    def ask_agent(address: str) -> AgentAnswer:
        """On a dual-stack instance, etcd may use IPv6 while the agent listens only on IPv4."""
        listens_at = wired.other_addresses().get(address) if only_ipv4 and ":" in address else address
        return AgentAnswer(AgentState.UNKNOWN) if listens_at is None else ask_for_view(settings, listens_at)

    etcd = _etcd(settings, NullCounter())
    cloud = cloud_client(settings, wired.aws, wired.me)
    wall = wired.clients.clock.wall
    statements = statements_for(Feature.LOG_ARCHIVE, iam_scope(settings))
    data = DataRoot(settings.etcd.data_root, SystemClock(), boot_id="").data
    ask = Witnesses(etcd, wired.clients.bucket, cloud, ask_agent, wall, on_exception, archive_statements=statements)
    return replace(ask, largest_prefix=lambda: largest_prefix_in(data / "member" / "snap" / "db"))
