"""The database of a running etcd shows at once whether authentication is on."""

from pathlib import Path

import pytest

from agent.daemon.summary.authentication import is_on_in
from agent.etcd.files.data_directory import database_in
from agent.model.faults import try_read
from agent.model.known import Unknown
from tests.kit.etcd.calls import PASSWORD, enable_auth, etcdctl
from tests.kit.etcd.cluster import running
from tests.kit.etcd.versions import EtcdVersion


@pytest.mark.etcd
@pytest.mark.every_line
def test_each_switch_shows_at_once(version: EtcdVersion, tmp_path: Path) -> None:
    with running(version.etcd, tmp_path, 1) as cluster:
        (server,) = cluster.servers
        database = database_in(server.data)
        assert not is_on_in(database)
        enable_auth(version, server.client_url)
        assert is_on_in(database)
        etcdctl(version, server.client_url, f"--user=root:{PASSWORD}", "auth", "disable")
        assert not is_on_in(database)


def test_a_missing_or_damaged_database_is_unknown(tmp_path: Path) -> None:
    database = tmp_path / "db"
    assert isinstance(try_read(lambda: is_on_in(database)), Unknown)
    database.write_bytes(b"no database" * 1000)
    assert isinstance(try_read(lambda: is_on_in(database)), Unknown)
