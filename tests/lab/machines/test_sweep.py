"""Removes what a lab has left behind."""

import itertools
import threading
import time
from contextlib import suppress
from pathlib import Path

from lab.machines.sweep import remove_files


def test_files_that_a_dying_process_still_creates_are_removed(tmp_path: Path) -> None:
    folder = tmp_path / "lab"
    machine = folder / "machines" / "i-1"
    machine.mkdir(parents=True)
    until = time.monotonic() + 0.5
    maker = threading.Thread(target=_make_files, args=(machine, until))
    maker.start()
    remove_files(folder)
    maker.join()
    assert not folder.exists()


def _make_files(folder: Path, until: float) -> None:
    numbers = itertools.count()
    with suppress(OSError):  # the folder is gone
        while time.monotonic() < until:
            (folder / str(next(numbers))).touch()
