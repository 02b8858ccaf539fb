"""Encodes and verifies the chunks of the log archive. Makes no network calls.

A stored chunk is two zstd frames. A *skippable* frame is one that zstd ignores, so it can carry any data:

    skippable frame    magic | length of the rest of this frame | CRC-32C of the header | CRC-32C of the second frame |
                       the `ChunkHeader` as JSON
    compressed frame   length of an entry | the raft entry | length of the next entry | …

All numbers are 32-bit little-endian. The header has its own checksum, so a search of the archive can fetch and verify
it without the entries. And `zstd -d` unpacks the entries of a chunk, because it skips the first frame.
"""

import struct
from compression import zstd

import google_crc32c

from agent.bucket import zstd_frames
from agent.model.bucket.log_archive import Chunk, ChunkHeader
from agent.model.faults import Unavailable
from agent.model.known import UnknownReason
from agent.model.limits import CHUNK

MAGIC = 0x184D2A5E  # one of the numbers that mark a skippable frame in zstd
PREFIX = struct.Struct("<IIII")  # magic, the length of what follows in this frame, and the two checksums
CHECKSUM_BYTES = 8  # of both checksums together
LENGTH = struct.Struct("<I")  # precedes each raft entry
HEADER_BYTES = 4096
"""The header must end within this many bytes of a chunk's start. A reader of the header fetches only these bytes."""


def encode(chunk: Chunk) -> bytes:
    """Return the chunk as it is stored. Raise ValueError if it is too large to be read again."""
    pack = LENGTH.pack
    parts = list[bytes]()
    for entry in chunk.entries:
        parts += (pack(len(entry)), entry)
    plain = b"".join(parts)

    header = chunk.header.to_json().encode()
    packed = zstd.compress(plain, level=1)
    # `decode` applies this limit to the unpacked entries and to the stored object, so both must fit.
    CHUNK.check(max(len(plain), HEADER_BYTES + len(packed)))

    checksums = google_crc32c.value(header), google_crc32c.value(packed)
    return PREFIX.pack(MAGIC, CHECKSUM_BYTES + len(header), *checksums) + header + packed


def decode_header(stored: bytes) -> ChunkHeader:
    """Return the header from the first `HEADER_BYTES` of a chunk. Raise ValueError if it is damaged."""
    return _split(stored)[0]


def decode(stored: bytes) -> Chunk:
    """Return the chunk. Raise ValueError if it is damaged, or `Unavailable` if memory ran out."""
    CHUNK.check(len(stored))
    header, checksum, packed = _split(stored)
    if google_crc32c.value(packed) != checksum:
        raise ValueError("its entries do not match their checksum")

    try:
        plain = _unpacked(packed)
        entries, offset = [], 0
        while offset < len(plain):
            begin = offset + LENGTH.size
            offset = begin + LENGTH.unpack_from(plain, offset)[0]
            entries.append(plain[begin:offset])
    except (zstd.ZstdError, EOFError, struct.error) as error:
        # A lack of memory is no proof of damage, and a damaged chunk would end a replay early.
        if zstd_frames.lacks_memory(error):
            raise Unavailable(UnknownReason.OURS, f"chunk {header.number} of the log archive: {error}") from error
        raise ValueError(f"it cannot be unpacked ({error})") from error

    # The last entry must end where the data ends, and there must be one entry for each raft index from the header's
    # first to its last.
    if offset != len(plain) or len(entries) != header.end.index - header.first_index + 1:
        raise ValueError("it does not have the entries that its header names")

    return Chunk(header, entries)


def _unpacked(frame: bytes) -> bytes:
    """Return the content of a zstd frame. Raise ValueError if it is over the limit, so that it cannot fill memory."""
    CHUNK.check(zstd.get_frame_info(frame).decompressed_size or 0)

    # A frame need not declare its size. One byte more than the limit shows that it is too large.
    unpacker = zstd.ZstdDecompressor()
    plain = unpacker.decompress(frame, max_length=CHUNK.most + 1)
    CHUNK.check(len(plain))
    if not unpacker.eof:
        raise EOFError("its frame is cut short")
    return plain


def _split(stored: bytes) -> tuple[ChunkHeader, int, bytes]:
    """Return the verified header, the checksum of the compressed entries, and those entries, still unverified.

    `stored` may be only the beginning of a chunk. Raise ValueError if the header is damaged.
    """
    # Pad an object that is shorter than the prefix, so that it raises ValueError below, and not `struct.error` here.
    magic, length, header_checksum, checksum = PREFIX.unpack(stored[: PREFIX.size].ljust(PREFIX.size, b"\0"))
    if magic != MAGIC:
        raise ValueError("it is not a chunk of the log archive")

    # `length` counts from the checksums on, which are the last part of `PREFIX`. The header is cut at `HEADER_BYTES`,
    # so that a whole chunk gets the same verdict as its first bytes alone.
    end = PREFIX.size - CHECKSUM_BYTES + length
    header = stored[PREFIX.size : min(end, HEADER_BYTES)]
    if google_crc32c.value(header) != header_checksum:
        raise ValueError("its header does not match its checksum")
    return ChunkHeader.from_json(header.decode()), checksum, stored[end:]
