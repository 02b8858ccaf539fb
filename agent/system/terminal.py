"""Escapes the characters that a terminal would interpret instead of displaying.

Tags, member names, reasons and error messages are untrusted: a control sequence in one could rewrite the operator's
screen. `escaping` filters both output streams, so that no command can forget to escape. Line breaks pass that filter.
So use `one_line` for untrusted text within a line, or the text could add lines that look like the command's own.
"""

import re
import sys
import unicodedata
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from typing import Any, TextIO, cast

NOT_PLAIN = re.compile(r"[^\n\t -~]")
"""Matches a character that may need an escape: all but a line break, a tab and printable ASCII."""
PLAIN = bytes(code for code in range(128) if not NOT_PLAIN.match(chr(code)))
"""The bytes that `NOT_PLAIN` does not match."""


def escaped(text: str) -> str:
    """Replace control and invisible characters with Python's escape sequences. Keep line breaks and tabs."""
    return NOT_PLAIN.sub(lambda match: _visible(match[0]), text)


def one_line(text: str) -> str:
    """Escape the text as `escaped` does, and its line breaks too."""
    return escaped(text).replace("\n", r"\n")


def _visible(character: str) -> str:
    """Return the character if it is printable or a kind of space, and otherwise its escape sequence."""
    # `isprintable` is false for every space but the ASCII one. "Zs" is Unicode's category of spaces.
    harmless = character.isprintable() or unicodedata.category(character) == "Zs"
    return character if harmless else ascii(character)[1:-1]  # without the quotes that `ascii` adds


class _Escaping:
    """A text stream that escapes what is written to it."""

    def __init__(self, stream: TextIO) -> None:
        self.stream = stream

    def write(self, text: str) -> int:
        """Write the escaped text. Return the length of the original text, all of which has been consumed."""
        # Most text needs no escape: nothing remains if its `PLAIN` bytes are deleted. That test is much faster than
        # `escaped`.
        if text.isascii() and not text.encode().translate(None, PLAIN):
            self.stream.write(text)
            return len(text)

        # A character that the stream's encoding lacks becomes an escape too, so that the write does not fail.
        encoding = self.stream.encoding or "utf-8"
        self.stream.write(escaped(text).encode(encoding, "backslashreplace").decode(encoding))
        return len(text)

    def writelines(self, lines: Iterable[str]) -> None:
        for line in lines:
            self.write(line)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.stream, name)


@contextmanager
def escaping() -> Iterator[None]:
    """Filter standard output and standard error, even if they are pipes: those often end at a terminal."""
    # A stream is None if the process was started without it, and then stays None.
    out, err = (stream and cast("TextIO", _Escaping(stream)) for stream in (sys.stdout, sys.stderr))
    with redirect_stdout(out), redirect_stderr(err):
        yield


def unfiltered(stream: TextIO | _Escaping) -> TextIO:
    """Return the stream behind the filter, for the agent's own control sequences."""
    return stream.stream if isinstance(stream, _Escaping) else stream
