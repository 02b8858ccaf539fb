"""Real static members, and the agents' client for them."""

from collections.abc import Iterator

import pytest

from agent.cli.adopt.checks.old_cluster import Reader
from tests.kit.etcd.cluster import Cluster, running
from tests.kit.etcd.old_members import reader
from tests.kit.etcd.versions import EtcdVersion


@pytest.fixture
def agents() -> Iterator[Reader]:
    with reader() as agents:
        yield agents


@pytest.fixture(scope="module")
def three(version: EtcdVersion, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Only the environment sets their quota and their limit of operations. No election disturbs a busy machine."""
    environment = {"ETCD_QUOTA_BACKEND_BYTES": "123456789", "ETCD_MAX_TXN_OPS": "500", "ETCD_ELECTION_TIMEOUT": "3000"}
    with running(version.etcd, tmp_path_factory.mktemp("three"), 3, None, **environment) as cluster:
        yield cluster
