"""Start failures that are not caused by the data: a full or read-only disk, a taken port, a missing binary."""

import os
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from agent.host.start_failures import MIN_FREE_BYTES, find_failure, is_in_use
from agent.model.faults import Refused, Unavailable
from agent.model.host.disk import StartFailureKind
from agent.model.ids import PeerUrl
from agent.model.known import UnknownReason

HERE = "127.0.0.1"


def version() -> str:
    return "3.5.30"


@contextmanager
def mounted(at: Path, options: str) -> Iterator[None]:
    """Mount a tmpfs, or skip the test if this user cannot."""
    at.mkdir()
    done = subprocess.run(["mount", "-t", "tmpfs", "-o", options, "tmpfs", at], capture_output=True, check=False)
    if done.returncode != 0:
        pytest.skip("mounting takes root")
    try:
        yield
    finally:
        subprocess.run(["umount", at], check=True)


@contextmanager
def listening() -> Iterator[int]:
    with socket.create_server((HERE, 0)) as server:
        yield server.getsockname()[1]


def test_a_healthy_host_has_no_failure_and_the_probe_leaves_no_file(tmp_path: Path) -> None:
    assert find_failure(tmp_path, HERE, (), version) is None
    assert list(tmp_path.iterdir()) == []


def test_a_taken_port_is_named(tmp_path: Path) -> None:
    with listening() as port:
        found = find_failure(tmp_path, HERE, (port,), version)
        assert found is not None
        assert found.kind is StartFailureKind.PORT
        assert str(port) in found.why
    assert find_failure(tmp_path, HERE, (port,), version) is None


def test_the_previous_peer_port_is_used_only_if_it_is_free() -> None:
    """etcd exits at every start if one of its ports is taken."""
    with listening() as port:
        before = PeerUrl(f"http://{HERE}:{port}")
        assert is_in_use(HERE, before, ())
    assert not is_in_use(HERE, before, (port + 1,))
    assert is_in_use(HERE, before, (port,)), "by another of etcd's own ports"


def test_an_address_that_is_not_here_is_refused(tmp_path: Path) -> None:
    """etcd cannot listen there either, and its data must not be blamed for that."""
    with pytest.raises(Refused, match=r"192\.0\.2\.1 port 2379"):
        find_failure(tmp_path, "192.0.2.1", (2379,), version)


def raising(error: Exception) -> Callable[[], str]:
    def ask() -> str:
        raise error

    return ask


def test_a_missing_binary_is_a_failure_and_a_slow_one_is_unknown(tmp_path: Path) -> None:
    found = find_failure(tmp_path, HERE, (), raising(Refused("there is no etcd")))
    assert found is not None
    assert (found.kind, found.why) == (StartFailureKind.BINARY, "there is no etcd")
    with pytest.raises(Unavailable):
        find_failure(tmp_path, HERE, (), raising(Unavailable(UnknownReason.TIMEOUT, "it did not end in time")))


def test_a_missing_folder_is_refused(tmp_path: Path) -> None:
    with pytest.raises(Refused):
        find_failure(tmp_path / "nowhere", HERE, (), version)


@pytest.mark.root
@pytest.mark.parametrize(
    ("options", "used_bytes", "kind", "message"),
    [
        pytest.param(f"size={MIN_FREE_BYTES // 2}", 0, StartFailureKind.FULL, "", id="no room for a segment"),
        pytest.param("size=4096", 4096, StartFailureKind.FULL, "full", id="no room at all"),
        pytest.param("ro", 0, StartFailureKind.DISK, "read-only", id="read-only"),
    ],
)
def test_an_unusable_disk_is_a_failure(
    tmp_path: Path, options: str, used_bytes: int, kind: StartFailureKind, message: str
) -> None:
    with mounted(tmp_path / "disk", options):
        if used_bytes:
            (tmp_path / "disk" / "filler").write_bytes(bytes(used_bytes))
        found = find_failure(tmp_path / "disk", HERE, (), version)
    assert found is not None
    assert (found.kind, message in found.why) == (kind, True)


@pytest.mark.parametrize(("name", "is_needed"), [("snap/db", True), ("wal/0.wal", True), ("snap/db.copy", False)])
def test_a_file_that_etcd_cannot_write_is_named(tmp_path: Path, name: str, is_needed: bool) -> None:
    path = tmp_path / "data" / "member" / name
    path.parent.mkdir(parents=True)
    path.touch(0o400)
    as_a_user = ["setpriv", "--bounding-set=-all", "--inh-caps=-all"] if os.getuid() == 0 else []
    code = f"from agent.host.start_failures import *; find_failure(Path({str(tmp_path)!r}), '', (), str)"
    said = subprocess.run([*as_a_user, sys.executable, "-c", code], capture_output=True, text=True, check=False).stderr
    assert f"permission to read and write {path}" in said if is_needed else not said
