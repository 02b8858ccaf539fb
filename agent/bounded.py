"""Reads files and streams up to a limit, and no further."""

from __future__ import annotations

import os
from contextlib import closing
from pathlib import Path
from typing import Protocol

from agent.model.limits import Limit

PIECE_BYTES = 64 << 10


class Stream(Protocol):
    """An open file, or the body of an answer."""

    def read(self, most: int, /) -> bytes: ...

    def close(self) -> None: ...


def beginning(stream: Stream, limit: Limit, piece_bytes: int = PIECE_BYTES) -> bytes:
    """Read to the end or to one byte over the limit, whichever comes first, and close the stream."""
    pieces, left = [], limit.most + 1
    with closing(stream):
        while left > 0 and (piece := stream.read(min(left, piece_bytes))):
            pieces.append(piece)
            left -= len(piece)
    return b"".join(pieces)


def file(path: Path, limit: Limit) -> bytes:
    """The content of a file, a device or a pipe. Raises OSError or OverLimit."""
    with path.open("rb", buffering=0) as stream:
        size = os.fstat(stream.fileno()).st_size
        limit.check(size)
        content = beginning(stream, limit, max(size, PIECE_BYTES))  # a file in one piece, which join does not copy
    limit.check(len(content))
    return content
