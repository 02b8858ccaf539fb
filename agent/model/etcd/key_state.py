"""What `recover` compares of a key in two databases."""

from collections.abc import Mapping
from typing import NamedTuple

SHORT_VALUE_BYTES = 64


class KeyState(NamedTuple):
    """A key's newest version. It is kept small, because there may be a million of these."""

    lease: int  # its ID; 0: it has none
    create_revision: int
    mod_revision: int
    value: bytes  # or its digest, if it is longer than SHORT_VALUE_BYTES


KeyStates = Mapping[bytes, KeyState]
