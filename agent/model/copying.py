"""A faster `dataclasses.replace` for the Observation and the parts of Memory, which are copied in every round.

The standard function took a tenth of the time of a simulated round. This one copies the `__dict__`, which has two
consequences:

- The class must have no `cached_property`, because the copy would keep the cached value.
- Only mypy rejects a misspelt field. At run time it would be added silently.

A class with slots or `__post_init__` is built by the standard function.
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
