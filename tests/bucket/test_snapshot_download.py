"""The last step of a download: its file."""

import os
import threading

from agent.bucket.snapshot_download import atomic_file, partial_of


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
