"""The fixtures of an empty store of authorities in moto's Parameter Store."""

from datetime import UTC, datetime
from uuid import uuid4

import pytest

from agent.aws.session import Aws
from agent.tls.authorities import AuthorityStore
from tests.kit.aws.moto_server import PATIENT, REGION, Gateway

NOW = datetime(2026, 1, 1, tzinfo=UTC)
CLUSTER = "s3://acme-etcd/etcd/prod"


@pytest.fixture(scope="module")
def aws(gateway: Gateway) -> Aws:
    return Aws(REGION, PATIENT, PATIENT)  # moto's first answer about parameters takes seconds


@pytest.fixture
def path(gateway: Gateway) -> str:
    gateway.clear()
    return f"/etcd-asg-agent/{uuid4().hex}"


@pytest.fixture
def store(aws: Aws, path: str) -> AuthorityStore:
    return AuthorityStore(aws, path, "", CLUSTER, lambda: NOW)
