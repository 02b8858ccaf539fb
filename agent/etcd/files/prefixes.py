"""Divides keys into levels. It imports nothing, so that the agent does not load SQLite for it."""


def child_of(prefix: bytes, key: bytes, separator: bytes) -> tuple[bytes, bool]:
    """Return the next longer prefix of a key, or else the key itself, and whether it is the key.

    A separator at the start of a key begins no level: `/registry/` is on the first.
    """
    at = key.find(separator, len(prefix) or 1)
    return (key, True) if at < 0 else (key[: at + len(separator)], False)
