"""Writes a stream over a file's old content, and skips the blocks that the file has already.

Each byte of the stream is either written, or was just read from its place in the file. So the old content needs no
trust: once the file is cut to the stream's length, a digest of the stream is that of the file.
"""

import os
from itertools import groupby
from typing import IO

from agent.system import durable_files

BLOCK_BYTES = 64 << 10
"""The unit that is kept or written. At gp3's 3,000 IOPS, scattered writes of this size still reach its throughput."""

USELESS_AFTER = 32
"""A piece is useful if at least half of it is kept. After so many useless ones in a row, only one piece in so many is
compared, until one is useful. Reading a file that is not in memory would otherwise double the time."""


class Overwriter:
    """The progress of one stream, from the file's start. No other writer may change the file meanwhile."""

    def __init__(self) -> None:
        self.size_bytes = 0  # of the stream so far
        self._useless_pieces = 0  # in a row

    def write(self, file: IO[bytes], piece: bytes) -> None:
        """Make this piece the next bytes of the file, which is unbuffered and readable. Raise OSError."""
        is_compared = self._useless_pieces < USELESS_AFTER or self._useless_pieces % USELESS_AFTER == 0
        old = os.pread(file.fileno(), len(piece), self.size_bytes) if is_compared else b""

        def is_there(start: int) -> bool:
            block = slice(start, start + BLOCK_BYTES)
            return start < len(old) and old[block] == piece[block]

        written_bytes = 0
        for is_kept, run in groupby(range(0, len(piece), BLOCK_BYTES), is_there):
            if not is_kept:
                starts = list(run)
                changed = piece[starts[0] : starts[-1] + BLOCK_BYTES]
                file.seek(self.size_bytes + starts[0])
                durable_files.write_fully(file, changed)
                written_bytes += len(changed)

        self._useless_pieces = 0 if 2 * written_bytes <= len(piece) else self._useless_pieces + 1
        self.size_bytes += len(piece)
