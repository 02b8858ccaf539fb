"""Replaces this process with another program, which keeps its ID, its streams and its terminal."""

import os
import signal
from collections.abc import Mapping, Sequence
from typing import NoReturn


def become(command: Sequence[str], environment: Mapping[str, str]) -> NoReturn:
    """Execute the command. Raise OSError if it cannot be run."""
    for ignored_by_python in (signal.SIGPIPE, signal.SIGXFSZ):  # the program would inherit that
        signal.signal(ignored_by_python, signal.SIG_DFL)
    os.execvpe(command[0], list(command), environment)  # noqa: S606 - the user's own command, without a shell
