"""The file of `snapshot save` is whole or absent, and destroys nothing."""

import errno
import os
import signal

import pytest

from agent.cli.snapshot.new_file import NewFile
from agent.model.faults import Refused


@pytest.fixture
def path(tmp_path):
    return tmp_path / "backup.db"


def contents(folder):
    return {each.name: each.read_bytes() for each in folder.iterdir()}


def write(target, then=lambda: None):
    with target.writing() as file:
        file.write(b"new")
        then()


@pytest.mark.parametrize("overwrite", [False, True])
def test_it_appears_at_the_end_and_only_its_owner_reads_it(path, overwrite):
    seen = []
    write(NewFile(path, overwrite), lambda: seen.append(path.exists()))
    assert (seen, contents(path.parent), path.stat().st_mode & 0o777) == ([False], {path.name: b"new"}, 0o600)


def test_a_file_that_appears_meanwhile_stays(path):
    with pytest.raises(Refused, match="pass --overwrite"):
        write(NewFile(path), lambda: path.write_bytes(b"other"))
    assert contents(path.parent) == {path.name: b"other"}


def fill_the_disk():
    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


@pytest.mark.parametrize(
    ("failure", "error", "said"),
    [
        (fill_the_disk, Refused, "was not written: .* the disk is full"),
        (lambda: signal.raise_signal(signal.SIGTERM), KeyboardInterrupt, None),
    ],
)
def test_a_failure_leaves_only_the_old_file(path, failure, error, said):
    path.write_bytes(b"old")
    with pytest.raises(error, match=said):
        write(NewFile(path, overwrite=True), failure)
    assert contents(path.parent) == {path.name: b"old"}


def test_a_bad_place_is_refused_before_any_download(path, tmp_path):
    path.write_bytes(b"old")
    (tmp_path / "link").symlink_to(path)
    for target, size_bytes, said in (
        (NewFile(path), 0, "pass --overwrite"),
        (NewFile(tmp_path, overwrite=True), 0, "not a regular file"),
        (NewFile(tmp_path / "link", overwrite=True), 0, "not a regular file"),
        (NewFile(tmp_path / "absent" / "x"), 0, "No such file or directory"),
        (NewFile(path / "x"), 0, "is not a folder"),
        (NewFile(path, overwrite=True), 1 << 60, "are free there"),
    ):
        with pytest.raises(Refused, match=said):
            target.check(size_bytes)
    NewFile(path, overwrite=True).check(1)
