"""The last step of a download: its file."""

import os
import threading

import pytest

from agent.bucket.snapshot_download import Discarded, atomic_file, partial_of


def test_a_patched_file_is_synced_before_it_gets_its_name(tmp_path):
    path, calls = tmp_path / "snapshot.db", []
    partial_of(path).write_bytes(b"the base")

    def note(_frame, event, function):
        if event == "c_return" and function in (os.fsync, os.rename):
            calls.append(function)

    threading.setprofile_all_threads(note)
    try:
        with atomic_file(path, lambda _: None) as write:
            write(b"result")
    finally:
        threading.setprofile_all_threads(None)
    assert calls == [os.fsync, os.rename]
    assert path.read_bytes() == b"result"


@pytest.mark.parametrize("more_pieces", [0, 2])
def test_a_download_ends_when_its_file_is_deleted(tmp_path, more_pieces):
    path, written = tmp_path / "snapshot.db", []

    def download():
        with atomic_file(path, lambda _: None) as write:
            partial_of(path).unlink()
            written.extend(write(b"x") for _ in range(more_pieces))

    with pytest.raises(Discarded):
        download()
    assert (written, list(tmp_path.iterdir())) == ([], [])
