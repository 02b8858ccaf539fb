"""Checks the digest at the end of an etcd snapshot.

A snapshot is the bolt file, a whole number of pages, followed by a trailer: the file's sha256 in 32 bytes. etcd's
`snapshot save` writes this format, and its `restore` recognises it by `size % 512 == 32`.
"""

from hashlib import sha256

SECTOR = 512
TRAILER_BYTES = 32


class SnapshotDigest:
    """The running size and sha256 of a database stream whose last 32 bytes should be that sha256."""

    def __init__(self) -> None:
        self._digest = sha256()
        self._tail = b""  # the last 32 bytes so far. They may be the trailer, so they are not hashed yet
        self.size_bytes = 0  # trailer included

    def update(self, blob: bytes) -> None:
        """Take in the next piece, and hash all but the stream's last 32 bytes."""
        self.size_bytes += len(blob)
        if len(blob) < TRAILER_BYTES:
            self._tail += blob
            self._digest.update(self._tail[:-TRAILER_BYTES])
            self._tail = self._tail[-TRAILER_BYTES:]
        else:
            # The piece has a whole new tail. It is hashed through a view, so that a large piece is not copied.
            self._digest.update(self._tail)
            self._digest.update(memoryview(blob)[:-TRAILER_BYTES])
            self._tail = bytes(blob[-TRAILER_BYTES:])

    def trailer(self) -> bytes:
        """Return the trailer that would complete the stream so far."""
        whole = self._digest.copy()
        whole.update(self._tail)
        return whole.digest()

    @property
    def has_trailer(self) -> bool:
        """Whether the size implies a trailer. A truncated stream very rarely has such a size."""
        return self.size_bytes % SECTOR == TRAILER_BYTES

    @property
    def agrees(self) -> bool:
        """Whether the last 32 bytes are the sha256 of all bytes before them."""
        return self._digest.digest() == self._tail

    @property
    def sha256(self) -> str:
        """The sha256 of the database without the trailer, in hex."""
        return self._digest.hexdigest()
