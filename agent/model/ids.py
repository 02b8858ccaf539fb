"""Identifiers of etcd, raft and AWS. Each has its own type, so that they cannot be mixed up."""

from typing import NewType, Self

from agent.model.addresses import canonical_url

InstanceId = NewType("InstanceId", str)
"""An EC2 instance ID (`i-0abc…`); also the name of the etcd member that runs there."""


def is_instance_id(name: str) -> bool:
    """Return whether a member's name can be an instance's. EC2 can say nothing about any other name."""
    return name.startswith("i-")


def is_foreign_name(name: str) -> bool:
    """Return whether a member's name shows that it has no agent: agents name their members by instance ID.

    The name "" shows nothing, because every member has it until its first start.
    """
    return bool(name) and not is_instance_id(name)


VolumeId = NewType("VolumeId", str)
"""An EBS volume ID (`vol-0abc…`)."""

VOLUME_ID = r"vol-[0-9a-f]{8,17}"
"""The regular expression for a `VolumeId`."""


class _Url(str):
    """A URL with its IPv6 address spelled canonically, so that it can be compared as text."""

    __slots__ = ()

    def __new__(cls, url: str) -> Self:
        return super().__new__(cls, canonical_url(url))


class PeerUrl(_Url):
    """A member's URL for raft messages, e.g. `https://10.0.1.5:2380` or `https://[2001:db8::5]:2380`."""

    __slots__ = ()


class ClientUrl(_Url):
    """A member's URL for clients, e.g. `https://10.0.1.5:2379` or `https://[2001:db8::5]:2379`."""

    __slots__ = ()


GenerationNumber = NewType("GenerationNumber", int)
"""The number of a generation (one incarnation of the cluster), counted from 1."""

Nonce = NewType("Nonce", str)
"""A random value by which an agent recognises its own write."""


class _Hex(int):
    """An unsigned 64-bit number that prints in hex, as etcdctl prints it."""

    __slots__ = ()

    def __str__(self) -> str:
        return f"{self:x}"

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self:#x})"


class MemberId(_Hex):
    """A raft member ID."""

    __slots__ = ()


class ClusterId(_Hex):
    """An etcd cluster ID. etcd derives it from the IDs of the initial members."""

    __slots__ = ()
