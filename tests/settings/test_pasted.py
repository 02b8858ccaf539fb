"""The reason why `etcd.extra` refuses a flag is true."""

from pathlib import Path

import pytest

from agent.host.etcd_launch import EtcdSettings, ServerTls, etcd_environment, variable
from agent.model.decision.actions import Launch
from agent.settings.pasted import own_flag
from tests.kit.examples.cluster import A, peer

REFUSED = """
    name data-dir wal-dir config-file force-new-cluster heartbeat-interval election-timeout quota-backend-bytes
    auto-compaction-mode auto-compaction-retention listen-peer-urls listen-client-urls listen-client-http-urls
    listen-metrics-urls advertise-client-urls initial-advertise-peer-urls initial-cluster initial-cluster-state
    initial-cluster-token discovery discovery-srv discovery-token proxy proxy-dial-timeout cert-file key-file
    trusted-ca-file client-cert-file client-key-file client-cert-auth auto-tls peer-cert-file peer-key-file
    peer-trusted-ca-file peer-client-cert-file peer-client-key-file peer-client-cert-auth peer-auto-tls
"""
"""Flags of etcd 3.5 to 3.7."""
MISSPELT = """
    advertise-peer-urls initial-advertise-client-urls listen-urls initial-clusters auto-compaction-period
    client-trusted-ca-file peer-client-trusted-ca-file
"""


@pytest.mark.parametrize("flag", (REFUSED + MISSPELT).split())
def test_the_agent_is_said_to_set_only_the_flags_that_it_sets(flag: str) -> None:
    launch = Launch(A, peer(A), "new", "token", ((A, peer(A)),))
    settings = EtcdSettings(Path("data"), "10.0.0.1", tls=ServerTls(*[Path("file.pem")] * 6))
    is_set = variable(flag) in etcd_environment(launch, settings, "3.6.18")

    reason = own_flag(flag)
    assert flag in reason
    assert reason.startswith(f"the agent sets {flag} itself; ") == is_set
