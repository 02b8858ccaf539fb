"""A stream over a file's old content."""

import io
import random

import pytest

from agent.system.overwriting import BLOCK_BYTES, USELESS_AFTER, Overwriter

PIECE = 4 * BLOCK_BYTES
NEW = random.Random(1).randbytes(3 * PIECE + 32)


class CountingFile(io.FileIO):
    written = 0

    def write(self, content):
        self.written += len(content)
        return super().write(content)


def written_over(old, new, folder, piece=PIECE):
    """Return the number of bytes written."""
    path = folder / "file"
    path.write_bytes(old)
    overwriter = Overwriter()
    with CountingFile(path, "r+") as file:
        for start in range(0, len(new), piece):
            overwriter.write(file, new[start : start + piece])
    assert path.read_bytes()[: overwriter.size_bytes] == new
    return file.written


def flipped(*places):
    old = bytearray(NEW)
    for place in places:
        old[place] ^= 1
    return bytes(old)


CASES = {
    "missing": (b"", len(NEW)),
    "the same": (NEW, 0),
    "longer": (NEW + bytes(PIECE), 0),
    "shorter": (NEW[: PIECE + 1], len(NEW) - PIECE),
    "useless": (bytes(len(NEW)), len(NEW)),
    "both ends of a block": (flipped(BLOCK_BYTES, 2 * BLOCK_BYTES - 1), BLOCK_BYTES),
    "scattered": (flipped(0, PIECE - 1, PIECE, len(NEW) - 1), 3 * BLOCK_BYTES + 32),
}


@pytest.mark.parametrize("case", CASES)
def test_only_the_blocks_that_differ_are_written(tmp_path, case):
    old, written = CASES[case]
    assert written_over(old, NEW, tmp_path) == written


def test_a_useless_file_is_only_sampled_until_it_matches_again(tmp_path):
    old = bytes(USELESS_AFTER + 1) + b"x" * 100
    assert written_over(old, b"x" * len(old), tmp_path, piece=1) == 2 * USELESS_AFTER


@pytest.mark.parametrize(("kept_blocks", "useless_pieces"), [(1, 1), (2, 0)])
def test_a_piece_is_useful_only_if_half_of_it_is_kept(tmp_path, kept_blocks, useless_pieces):
    """The file's last piece has all of its new content. It is written if it is not compared."""
    piece = (b"x" * kept_blocks * BLOCK_BYTES).ljust(PIECE, b"o")
    old = piece * (USELESS_AFTER + 1) + b"x" * PIECE
    assert written_over(old, b"x" * len(old), tmp_path) == old.count(b"o") + useless_pieces * PIECE
