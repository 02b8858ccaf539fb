"""Imports `agent.etcd.library` on first use.

That import takes a quarter of the agent's start time, and an initial member has no etcd to call until it has started
one. Import this module, not a name from it: importing a name loads the library at once.
"""

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from agent.etcd.library import Etcd3Client, etcdrpc, grpc, wire

__all__ = ["Etcd3Client", "etcdrpc", "grpc", "wire"]


def __getattr__(name: str) -> object:
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module("agent.etcd.library"), name)
