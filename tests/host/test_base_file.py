"""The file of a replay's base, and how the next download takes it over."""

import fcntl
import os
import resource
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from agent.host.base_file import BaseFile
from agent.host.disk import DataRoot
from agent.system.clock import SystemClock
from tests.kit.etcd.cluster import wait_until

SHA = "ab" * 32


@pytest.fixture
def root(tmp_path):
    root = DataRoot(tmp_path, SystemClock(), "b1")
    root.scratch.mkdir()
    return root


def is_awaited(file):
    """Return whether a thread waits for the lock of this open file."""
    inode = f":{os.fstat(file.fileno()).st_ino} "
    return any("->" in line and inode in line for line in Path("/proc/locks").read_text().splitlines())


def test_a_download_ends_once_its_file_is_taken_over(root):
    base, taken = BaseFile(root.base), root.scratch / "taken"
    base.write(b"first")
    root.reuse_for_download(taken)
    with pytest.raises(FileNotFoundError):
        base.write(b"second")
    assert (taken.read_bytes(), root.base.exists()) == (b"first", False)


def test_a_write_that_has_opened_the_file_before_the_takeover_changes_nothing(root):
    base = BaseFile(root.base)
    with ThreadPoolExecutor() as pool, root.base.open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        writing = pool.submit(base.write, b"late")
        wait_until(lambda: writing.done() or is_awaited(file), "the write does not begin")
        taken = root.base.rename(root.scratch / "taken")
        root.base.touch()  # by the download of another base
    assert isinstance(writing.exception(), FileNotFoundError)
    assert taken.read_bytes() == b""


def test_a_takeover_waits_for_the_write_that_is_under_way(root):
    root.base.write_bytes(b"first")
    with ThreadPoolExecutor() as pool, root.base.open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        taking = pool.submit(root.reuse_for_download, root.scratch / "taken")
        wait_until(lambda: taking.done() or is_awaited(file), "the takeover does not begin")
        assert not taking.done()


def test_a_failed_write_leaves_no_bytes_to_keep(root):
    base, limits = BaseFile(root.base), resource.getrlimit(resource.RLIMIT_FSIZE)
    with root.base.open("rb") as file:  # as a download that has just taken it over
        resource.setrlimit(resource.RLIMIT_FSIZE, (1 << 20, limits[1]))
        try:
            with pytest.raises(OSError, match="too large"):
                base.write(bytes(2 << 20))
        finally:
            resource.setrlimit(resource.RLIMIT_FSIZE, limits)
        assert (len(file.read()), root.base.exists()) == (0, False)


def test_the_largest_download_is_reused_and_the_others_make_room(root):
    root.base.write_bytes(b"a")
    root.source_snapshot(SHA).write_bytes(b"verified")
    (root.scratch / "seed-checked-00-b0.db.partial").write_bytes(b"old")
    root.reuse_for_download(taken := root.scratch / "seed-next.partial")
    assert [(each, each.read_bytes()) for each in root.scratch.iterdir()] == [(taken, b"verified")]


@pytest.mark.parametrize("link", [Path.hardlink_to, Path.symlink_to])
def test_a_file_with_another_name_is_not_reused(root, link):
    saved = root.root / "saved-by-an-operator"
    saved.write_bytes(b"snapshot")
    link(root.source_snapshot(SHA), saved)
    root.reuse_for_download(root.scratch / "taken")
    assert list(root.scratch.iterdir()) == []
