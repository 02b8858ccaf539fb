"""Tells what `compression.zstd` has no call for: the size of a frame's window, and whether memory ran out.

The *window* is the amount of unpacked data that a frame may refer back to. Unpacking the frame takes that much memory.
"""

from compression import zstd

MAGIC = b"\x28\xb5\x2f\xfd"  # the first bytes of a frame
HEADER_BYTES = 18  # at most
SINGLE_SEGMENT = 1 << 5  # a flag in the header: the window is the whole content

LACKS_MEMORY = ("not enough memory", "Unable to create ZSTD_DCtx")
"""The words of libzstd when it cannot allocate a window, and those of Python when it cannot allocate a decompressor."""


def window_bytes(header: bytes) -> int:
    """Return the size of the window from a frame's first bytes. Raise `ZstdError` if they are no whole, valid header.

    RFC 8878 has the layout in section 3.1.1.1.
    """
    content_bytes = zstd.get_frame_info(header).decompressed_size
    flags, window = header[len(MAGIC) : len(MAGIC) + 2]
    if flags & SINGLE_SEGMENT:
        assert content_bytes is not None  # such a frame must declare its size
        return content_bytes

    exponent, eighths = divmod(window, 8)
    base = 1024 << exponent
    return base + base // 8 * eighths


def lacks_memory(error: Exception) -> bool:
    """Return whether unpacking failed for a lack of memory. `ZstdError` has no code, so only its message tells."""
    return any(words in str(error) for words in LACKS_MEMORY)
