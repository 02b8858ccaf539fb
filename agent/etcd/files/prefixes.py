"""Divides keys into levels, for the command `space` and for the largest prefix in `status`.

It is a module of its own so that the agent need not import that command's code, which loads SQLite.
"""


def child_of(prefix: bytes, key: bytes, separator: bytes) -> tuple[bytes, bool]:
    """Return the next longer prefix of a key, or else the key itself, and whether it is the key.

    After `/registry/`, the key `/registry/pods/a` gives `/registry/pods/`. A separator at the start of a key ends no
    level, so `/registry/` is on the first.
    """
    at = key.find(separator, len(prefix) or 1)
    return (key, True) if at < 0 else (key[: at + len(separator)], False)
