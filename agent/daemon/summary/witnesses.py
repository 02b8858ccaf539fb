"""Builds the clients that the summary asks."""

from __future__ import annotations

from dataclasses import replace

from agent.aws.permissions import Feature, statements_for
from agent.bucket.replication import S3Replication
from agent.daemon.summary.copy_check import CopyCheck
from agent.daemon.summary.copy_schedule import CopySchedule
from agent.daemon.summary.summariser import Witnesses
from agent.etcd.files.largest_prefix import largest_prefix_in
from agent.host.disk import DataRoot
from agent.model.containment import OnException, reraise
from agent.summary.values import AgentState
from agent.summary.views import AgentAnswer
from agent.system.routes import bind_address, routes
from agent.wiring.call_counter import NullCounter
from agent.wiring.iam_scope import iam_scope
from agent.wiring.instance import InstanceWiring
from agent.wiring.status_client import ask_for_view


def witnesses(wiring: InstanceWiring, on_exception: OnException = reraise) -> Witnesses:
    """Return the clients that the summary asks. It has its own for etcd and EC2, so that it cannot block the loop."""
    settings = wiring.settings
    only_ipv4 = ":" not in bind_address(settings.http.listen.host, routes())

    def ask_agent(address: str) -> AgentAnswer:
        """On a dual-stack instance, etcd may use IPv6 while the agent listens only on IPv4."""
        listens_at = wiring.agent_address(address) if only_ipv4 else address
        return (
            AgentAnswer(AgentState.UNKNOWN) if only_ipv4 and ":" in listens_at else ask_for_view(settings, listens_at)
        )

    etcd = wiring.new_etcd(NullCounter())
    cloud = wiring.new_cloud(wiring.me)
    wall = wiring.clock.wall
    statements = statements_for(Feature.LOG_ARCHIVE, iam_scope(settings))
    data = DataRoot(settings.etcd.data_root, wiring.clock, boot_id="").data
    ask = Witnesses(etcd, wiring.bucket, cloud, ask_agent, wall, on_exception, archive_statements=statements)
    notices = None if settings.tls.mode == "off" else wiring.notices.in_force
    ask = replace(ask, s3_time=wiring.aws.s3_clock.now, notices=notices)
    chunks = wiring.chunks if wiring.policy.archive_interval else None
    replication = S3Replication(wiring.background_objects())  # a denial there raises no alert
    ask = replace(ask, copy=CopySchedule(CopyCheck(replication, wiring.bucket, chunks, wiring.policy.archive_interval)))
    if wiring.policy.issues_certificates:
        ask = replace(ask, client_records=wiring.background_clients().client_records)

    return replace(ask, chunks=chunks, largest_prefix=lambda: largest_prefix_in(data / "member" / "snap" / "db"))
