"""A faster `dataclasses.replace` for the Observation and the parts of Memory, which are copied in every round.

It copies the `__dict__`, so the class must have no `cached_property`. A class with slots or `__post_init__` is built
as usual.
"""

import dataclasses
from typing import TYPE_CHECKING

__all__ = ["replace"]

if TYPE_CHECKING:
    from dataclasses import replace  # mypy checks the names and types of the changes only for this function
else:

    def replace(value, /, **changes):
        if not hasattr(value, "__dict__") or hasattr(value, "__post_init__"):
            return dataclasses.replace(value, **changes)
        changed = object.__new__(type(value))
        object.__setattr__(changed, "__dict__", vars(value) | changes)
        return changed
