"""Unpacking chunks and snapshots: unusual frames, the bounds on memory, and what the last release reads."""

import io
import os
import subprocess
import sys
from compression import zstd

import google_crc32c
import pytest

from agent.bucket import chunk_format
from agent.bucket.snapshot_download import PIECE_BYTES, unpacked, unpacked_by_magic
from agent.bucket.snapshot_store import FILE_THREADS
from agent.bucket.snapshot_stream import CompressedSnapshot
from agent.bucket.zstd_frames import MAGIC
from agent.model.bucket.log_archive import Chunk
from agent.model.faults import Refused, Unusable
from agent.model.limits import CHUNK
from tests.kit.aws.bucket_contents import BIG, MIB, PART, pieces, with_trailer
from tests.kit.checkout import ROOT
from tests.kit.examples.log_archive import header
from tests.kit.releases import LAST_RELEASE

SKIPPABLE = b"\x50\x2a\x4d\x18\x03\0\0\0abc"
FRAME = zstd.compress(b"content" * 99)


def reading(stored):
    return io.BufferedReader(io.BytesIO(stored))


def with_window(exponent, eighths):
    """Return an empty frame that declares no size. Its window has 2 ** exponent bytes, plus so many eighths of that."""
    return MAGIC + bytes([0, (exponent - 10) * 8 + eighths]) + b"\x01\0\0"


def as_chunk(frame):
    """Return a stored chunk with valid checksums around this frame."""
    text = header().to_json().encode()
    checksums = google_crc32c.value(text), google_crc32c.value(frame)
    return chunk_format.PREFIX.pack(chunk_format.MAGIC, 8 + len(text), *checksums) + text + frame


def run(program, given, code=ROOT):
    """Run a program with the agent's code in this folder, and return its output."""
    environment = os.environ | {"PYTHONPATH": str(code)}
    return subprocess.check_output([sys.executable, "-c", program], cwd=code, env=environment, input=given)


# ---- snapshots


def test_all_frames_of_a_stream_are_unpacked_in_small_pieces():
    stored = FRAME + SKIPPABLE + zstd.compress(bytes(3 * MIB)) + SKIPPABLE
    found = list(unpacked(reading(stored), "the file"))
    assert b"".join(found) == b"content" * 99 + bytes(3 * MIB)
    assert max(map(len, found)) == PIECE_BYTES


@pytest.mark.parametrize("end", [FRAME[:-1], FRAME[:5], SKIPPABLE[:-1], b"no frame at all"])
def test_a_stream_must_end_with_a_whole_frame(end):
    with pytest.raises(Unusable, match="cannot be unpacked"):
        list(unpacked(reading(FRAME + end), "the file"))


def test_a_window_at_the_limit_is_accepted():
    assert list(unpacked_by_magic(reading(with_window(27, 0)), "the file")) == []


SINGLE_SEGMENT = MAGIC + b"\xa0" + (128 * MIB + 1).to_bytes(4, "little")  # `zstd --long=28 FILE` begins so


@pytest.mark.parametrize("stored", [with_window(27, 1), with_window(31, 0), SINGLE_SEGMENT])
def test_a_file_with_a_larger_window_gets_advice(stored):
    with pytest.raises(Refused, match="zstd -d --long=31") as refused:
        list(unpacked_by_magic(reading(stored), "the file"))
    assert not isinstance(refused.value, Unusable)


def test_a_larger_window_is_refused_in_a_later_frame_too():
    with pytest.raises(Unusable, match="too much memory"):
        list(unpacked_by_magic(reading(FRAME + with_window(27, 1)), "the file"))


@pytest.mark.parametrize("length", [4, 5])
def test_a_file_that_ends_in_its_header_is_refused(length):
    with pytest.raises(Unusable, match="cannot be unpacked"):
        list(unpacked_by_magic(reading(FRAME[:length]), "the file"))


# ---- chunks


def test_a_chunk_whose_frame_is_cut_short_is_damaged():
    with pytest.raises(ValueError, match="its frame is cut short"):
        chunk_format.decode(as_chunk(FRAME[:-1]))


def test_a_chunk_that_declares_too_much_is_damaged():
    with pytest.raises(ValueError, match="over the limit of 256 MiB"):
        chunk_format.decode(as_chunk(MAGIC + b"\xa0" + (CHUNK.most + 1).to_bytes(4, "little")))


# ---- memory

WITH_LITTLE_MEMORY = """
import io, resource, sys
from pathlib import Path
from agent.bucket.chunk_format import decode
from agent.bucket.snapshot_download import unpacked

stored = sys.stdin.buffer.read()
used = int(Path("/proc/self/statm").read_text().split()[0]) * resource.getpagesize()
resource.setrlimit(resource.RLIMIT_AS, (used + ({spare_mib} << 20),) * 2)
try:
    {call}
except Exception as error:
    print(repr(error))
"""


@pytest.mark.tier("push")
def test_a_chunk_that_declares_no_size_is_unpacked_only_up_to_the_limit():
    one_mib_of_zeros = b"\x02\0\x10\0" * 8  # blocks that each repeat a byte 128 Ki times
    four_gib = MAGIC + b"\0\x50" + one_mib_of_zeros * 4096 + b"\x01\0\0"
    said = run(WITH_LITTLE_MEMORY.format(spare_mib=1024, call="decode(stored)"), as_chunk(four_gib))
    assert b"over the limit of 256 MiB" in said


@pytest.mark.parametrize("call", ["decode(stored)", "list(unpacked(io.BytesIO(stored), 'the file'))"])
def test_a_lack_of_memory_is_no_damage(call):
    stored = as_chunk(with_window(27, 0))  # to zstd, a chunk is a stream like any other
    said = run(WITH_LITTLE_MEMORY.format(spare_mib=32, call=call), stored)
    assert said.startswith(b"Unavailable(")
    assert b"not enough memory" in said


# ---- the last release

READS = f"""
import sys
import agent
from agent.bucket.chunk_format import decode
from agent.bucket.snapshot_download import unpacked_by_magic

assert agent.__version__ == "{LAST_RELEASE.name}"
sys.stdout.buffer.writelines(%s)
"""


@pytest.fixture(scope="module")
def released(tmp_path_factory):
    folder = tmp_path_factory.mktemp("released")
    LAST_RELEASE.check_out(folder, "agent")
    return folder


@pytest.mark.tier("push")  # it needs git and its history
def test_the_last_release_reads_our_chunks(released):
    entries = [BIG, *(b"entry %d" % number for number in range(9))]
    stored = chunk_format.encode(Chunk(header(), entries))
    assert run(READS % "decode(sys.stdin.buffer.read()).entries", stored, released) == b"".join(entries)


@pytest.mark.tier("push")
@pytest.mark.parametrize("threads", [0, FILE_THREADS])
def test_the_last_release_reads_our_snapshots(released, threads):
    snapshot = with_trailer(BIG + b'{"kind": "Pod"}\n' * MIB)
    stored = CompressedSnapshot(pieces(snapshot), PART, threads=threads).read()
    assert run(READS % "unpacked_by_magic(sys.stdin.buffer, 'the file')", stored, released) == snapshot
