"""Starts `give-back` on a terminal, and answers its questions."""

import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from tests.kit.keys_rig import KeysRig, Ran


def arguments(keys: KeysRig, prefix: str) -> tuple[str, ...]:
    return ("give-back", "--prefix", prefix, "--from", "latest", "--endpoint", keys.server.client_url)


@contextmanager
def asked(keys: KeysRig, *words: str, prefix: str = "/p/") -> Iterator[Callable[[str], Ran]]:
    """Start the command on a terminal, and wait for its first question. Provide a function that types the answers."""
    keyboard, terminal = os.openpty()
    with keys.start(*arguments(keys, prefix), *words, stdin=terminal, stderr=subprocess.PIPE) as process:

        def answer(text: str) -> Ran:
            os.write(keyboard, f"{text}\n".encode())
            out, err = process.communicate()
            return Ran(process.returncode, out, err)

        try:
            assert process.stderr is not None
            said = b""
            while not (b"Type " in said and said.endswith(b": ")):
                said += (more := os.read(process.stderr.fileno(), 4096))
                assert more, said
            yield answer
        finally:
            process.kill()
            os.close(keyboard)
            os.close(terminal)
