"""Reads files and streams up to a size limit."""

import errno
import os
import stat
from contextlib import closing
from pathlib import Path
from typing import Protocol

from agent.model.limits import Limit

PIECE_BYTES = 64 << 10


class Stream(Protocol):
    """An open file or a response body."""

    def read(self, most: int, /) -> bytes: ...

    def close(self) -> None: ...


def read_up_to(stream: Stream, limit: Limit) -> bytes:
    """Read to the end or to one byte over the limit, whichever comes first, and close the stream."""
    pieces = []
    bytes_left = limit.most + 1
    with closing(stream):
        while bytes_left > 0 and (piece := stream.read(min(bytes_left, PIECE_BYTES))):
            pieces.append(piece)
            bytes_left -= len(piece)
    return b"".join(pieces)


def file(path: Path, limit: Limit) -> bytes:
    """Return the content of a file, device or pipe. Raise OSError or OverLimit."""
    content = read_up_to(path.open("rb", buffering=0), limit)
    limit.check(len(content))
    return content


def checked(path: Path, limit: Limit) -> os.stat_result:
    """Stat a file that is about to be read whole. Raise OSError unless it is a regular file within the limit."""
    status = path.stat()
    if not stat.S_ISREG(status.st_mode):
        raise OSError(errno.EINVAL, "not a regular file", str(path))
    if status.st_size > limit.most:
        raise OSError(errno.EFBIG, str(limit.exceeded()), str(path))
    return status
