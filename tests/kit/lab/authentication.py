"""A lab whose etcd has authentication on, and whose agents log in with root's password."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from agent.model.ids import ClientUrl
from lab.client import Lab
from lab.etcd import members
from tests.kit.etcd.calls import PASSWORD, enable_auth
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import wait_until, wait_whole
from tests.kit.lab.recovery import PACE, QUICK

ONE_SNAPSHOT = {**QUICK["snapshots"], "interval": "1h"}
"""One snapshot a generation. A later one could hold a survivor's whole log, and would be restored in its place."""


def turn_on_auth(lab: Lab, version: EtcdVersion) -> None:
    enable_auth(version, ClientUrl(f"http://{lab.addresses()[0]}:2379"))


@contextmanager
def lab_with_auth(make_lab: MakeLab, version: EtcdVersion, password_file: Path, **settings: Any) -> Iterator[Lab]:
    """Yield three voters with authentication on. The test's requests are made as root during the block."""
    known = {"auth": {"user": "root", "password_file": str(password_file)}}
    lab = make_lab(etcd=str(version.etcd), settings={**QUICK, **known, **settings}, pace=PACE)
    wait_whole(lab, 3)
    turn_on_auth(lab, version)
    assert members.put(lab.addresses()[0], "user", "none") is None, "an unauthenticated write succeeded"
    with members.as_user("root", PASSWORD):
        wait_until(lambda: members.put(lab.addresses()[0], "user", "root"), 60, "a write as root")
        yield lab
        assert all(PASSWORD not in path.read_text() for path in lab.folder.rglob("agent.log"))


@pytest.fixture
def password_file(tmp_path: Path) -> Path:
    path = tmp_path / "password"
    path.write_text(PASSWORD)
    path.chmod(0o600)
    return path
