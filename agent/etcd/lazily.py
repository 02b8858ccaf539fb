"""`etcd_library`, imported when something of it is first used.

It takes a quarter of the time in which an agent starts, and an instance that founds a cluster has an etcd to ask only
once it has started one. Import this module, not a name out of it: that would import the library at once.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from agent.etcd.library import Etcd3Client, etcdrpc, grpc, wire

__all__ = ["Etcd3Client", "etcdrpc", "grpc", "wire"]


def __getattr__(name: str) -> object:
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module("agent.etcd.library"), name)
