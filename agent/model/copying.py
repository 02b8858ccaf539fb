"""A faster `dataclasses.replace` for the Observation and the parts of Memory, which are copied in every round.

It does not call `__init__`, so the class must have no slots and no `__post_init__`.
"""

from typing import TYPE_CHECKING

__all__ = ["replace"]

if TYPE_CHECKING:
    from dataclasses import replace  # mypy checks the names and types of the changes only for this function
else:

    def replace(value, /, **changes):
        changed = object.__new__(type(value))
        object.__setattr__(changed, "__dict__", vars(value) | changes)
        return changed
